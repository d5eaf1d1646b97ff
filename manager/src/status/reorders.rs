//! Why the leading manager has given partitions another preferred leader. No I/O, no clock.
//!
//! The metadata does not record the cause. The leading manager therefore repeats its last decisions in its
//! [report](super::reports), and each manager remembers them until the leaderships have moved.

use std::collections::BTreeMap;
use std::time::Duration;

use manager_metadata::reassign::balance::Imbalance;
use manager_metadata::{BrokerId, Metadata};
use raft_core::GroupId;
use serde::{Deserialize, Serialize};

/// The status and the leading manager's report contain a decision for this long.
const RECENT_FOR: Duration = Duration::from_secs(30);

/// A partition has got another preferred leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Decision {
    /// The group of the partition.
    pub group: GroupId,
    /// The epoch of its replicas after the change.
    pub epoch: u64,
    /// What the change evens out.
    pub cause: Imbalance,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Remembered {
    decision: Decision,
    age: Duration,
    /// For how long the new preferred leader has led.
    done_for: Duration,
}

/// The last decision for each partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reorders(BTreeMap<GroupId, Remembered>);

impl Reorders {
    /// Remembers a decision, unless it is known already.
    pub fn add(&mut self, decision: Decision) {
        if self.0.get(&decision.group).is_none_or(|known| known.decision.epoch < decision.epoch) {
            let remembered = Remembered { decision, age: Duration::ZERO, done_for: Duration::ZERO };
            self.0.insert(decision.group, remembered);
        }
    }

    /// Begins a round. Forgets the decisions that can explain no further change of a leader.
    pub fn advance(
        &mut self,
        metadata: &Metadata,
        leader_of: impl Fn(GroupId) -> Option<BrokerId>,
        elapsed: Duration,
    ) {
        self.0.retain(|group, known| {
            let Some(partition) = metadata.partition(*group) else { return false };
            known.age += elapsed;
            if !known.done_for.is_zero() || leader_of(*group) == Some(partition.replicas.preferred_leader()) {
                known.done_for += elapsed;
            }

            partition.epoch <= known.decision.epoch && known.done_for < RECENT_FOR
        });
    }

    /// Why this partition has its present preferred leader, if a remembered decision is the reason.
    pub fn cause(&self, group: GroupId) -> Option<Imbalance> {
        self.0.get(&group).map(|known| known.decision.cause)
    }

    /// The decisions of the last 30 seconds.
    pub fn recent(&self) -> impl Iterator<Item = Decision> {
        self.0.values().filter(|known| known.age < RECENT_FOR).map(|known| known.decision)
    }
}

/// Continues "to even out ".
pub(crate) fn evened_out(cause: Imbalance) -> &'static str {
    match cause {
        Imbalance::Counts => "the number of partitions that each broker leads",
        Imbalance::Traffic => "the traffic of the brokers",
    }
}

#[cfg(test)]
mod tests {
    use manager_metadata::Command;
    use manager_metadata::testing::{create, newest_cluster, replicas};

    use super::*;

    const GROUP: GroupId = GroupId::new(1, 1);

    #[test]
    fn a_cause_outlasts_a_slow_handover_but_explains_no_later_change() {
        let reordered = Command::SetReplicas { group: GROUP, epoch: 0, replicas: replicas(&[2, 1]) };
        let metadata = newest_cluster(2, &[create("lines", 7, &[&[1, 2]]), reordered]);
        let mut reorders = Reorders::default();
        reorders.add(Decision { group: GROUP, epoch: 1, cause: Imbalance::Traffic });

        let mut after = |leader, seconds| {
            reorders.advance(&metadata, |_| Some(BrokerId::new(leader)), Duration::from_secs(seconds));
            (reorders.cause(GROUP), reorders.recent().count())
        };

        assert_eq!(after(1, 1), (Some(Imbalance::Traffic), 1));
        assert_eq!(after(1, 600), (Some(Imbalance::Traffic), 0));
        assert_eq!(after(2, 1), (Some(Imbalance::Traffic), 0));
        assert_eq!(after(1, 30), (None, 0));
    }
}
