//! A leading manager that reaches no broker lets another one lead.
//!
//! Brokers get the metadata only from the leader. If it alone is cut off from them, it keeps its majority, and the cluster
//! could create and repair nothing. It cannot tell that from brokers that are all stopped. So it waits twice as long each time.

use std::time::Duration;

use flotilla_ops::rounds;
use manager_metadata::ManagerClient;
use raft_core::{GroupId, NodeId};
use raft_net::NodeHandle;

/// How often to look.
const INTERVAL: Duration = Duration::from_secs(1);
/// How long a manager leads without brokers, at first and at most.
const FIRST_WAIT: Duration = Duration::from_secs(10);
const LONGEST_WAIT: Duration = Duration::from_secs(600);
/// How long another manager has to take over.
const HANDING_OVER: Duration = Duration::from_secs(2);

/// How long this manager has led without brokers. No I/O.
struct IsolationTimer {
    waited: Duration,
    limit: Duration,
}

impl IsolationTimer {
    const NEW: Self = Self { waited: Duration::ZERO, limit: FIRST_WAIT };

    /// Call it once in each [`INTERVAL`]. Returns whether to hand over now.
    fn ends(&mut self, leads: bool, is_cut_off: bool) -> bool {
        match (leads, is_cut_off) {
            (_, false) => *self = Self::NEW,
            (false, true) => self.waited = Duration::ZERO,
            (true, true) => self.waited += INTERVAL,
        }
        let ends = self.waited >= self.limit;
        if ends {
            *self = Self { waited: Duration::ZERO, limit: LONGEST_WAIT.min(2 * self.limit) };
        }
        ends
    }
}

/// Watches the connections to the brokers as long as it is polled.
pub(crate) async fn run(client: ManagerClient) {
    let handle = client.handle();
    let mut timer = IsolationTimer::NEW;
    let mut ticks = rounds::every(INTERVAL);
    loop {
        ticks.tick().await;
        let metadata = client.view().current();
        let leads = handle.status(GroupId::ROOT).is_some_and(|status| status.serving);
        let reaches_one =
            handle.read_status(|status| status.live.iter().any(|id| metadata.broker(*id).is_some()));
        if timer.ends(leads, metadata.brokers().len() > 0 && !reaches_one) {
            tracing::warn!(
                "this manager is the leader but cannot reach any broker, so it offers leadership to another manager"
            );
            let _ = handle.transfer_leadership(GroupId::ROOT, successor(handle), HANDING_OVER).await;
        }
    }
}

/// The next manager that is there, in the order of the ids. Otherwise two that are cut off could take turns without end.
fn successor(handle: &NodeHandle) -> Option<NodeId> {
    let members = handle.membership(GroupId::ROOT)?;
    let voters = members.voters().voters().iter().map(|voter| voter.node);
    handle.read_status(|status| {
        let is_fit = |node: &NodeId| status.live.contains(node) && !status.is_behind(GroupId::ROOT, *node);
        voters.filter(is_fit).min_by_key(|node| (*node < handle.id(), *node))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The leader lost its cable to the brokers only. It went on leading, and no topic could be created.
    #[test]
    fn a_leader_without_brokers_hands_over_more_and_more_rarely() {
        let mut timer = IsolationTimer::NEW;
        let wait = |timer: &mut IsolationTimer| (1..1_000).find(|_| timer.ends(true, true));
        assert!((0..100).all(|_| !timer.ends(false, true) && !timer.ends(true, false)));
        let seconds: Vec<u32> = (0..8).filter_map(|_| wait(&mut timer)).collect();
        assert_eq!(seconds, [10, 20, 40, 80, 160, 320, 600, 600]);
        timer.ends(false, false);
        assert_eq!(wait(&mut timer), Some(10), "a broker was there");
    }
}
