//! Adds replicas to the internal topics when brokers join a small cluster. No I/O, no clock.
//!
//! Each is created with as many replicas as there are brokers, so that groups and transactions work on one or two of them.

use raft_core::GroupId;

use crate::state::{BrokerId, BrokerState, Metadata, Replicas};

/// The replication factor that the topic grows to.
pub const OFFSETS_REPLICAS: usize = 3;

/// More replicas for one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Growth {
    /// The Raft group of the partition.
    pub group: GroupId,
    /// The epoch of its replicas before the change.
    pub epoch: u64,
    /// Its present replicas, followed by the new ones.
    pub replicas: Replicas,
}

/// The partitions that can get more replicas now. `is_ready` says whether a broker is live and can take one.
///
/// A pinned partition keeps the replication factor that its user chose. One on a draining broker moves first: otherwise it
/// would take the broker that the drain needs.
pub fn grow(metadata: &Metadata, is_ready: impl Fn(BrokerId) -> bool) -> Vec<Growth> {
    let is_in_service =
        |id: &BrokerId| metadata.broker(*id).is_some_and(|it| it.state == BrokerState::InService);
    let hosts = metadata.hosts();
    let mut growths = Vec::new();
    for (number, partition) in metadata.internal_partitions() {
        let mut brokers = partition.replicas.as_slice().to_vec();
        if brokers.len() >= OFFSETS_REPLICAS
            || metadata.is_pinned(partition.group)
            || !brokers.iter().all(is_in_service)
        {
            continue;
        }
        let all = metadata.brokers().map(|broker| broker.id());
        let can_take =
            |id: &BrokerId| is_in_service(id) && is_ready(*id) && !metadata.fitness(*id).counts_as_away();
        let mut free: Vec<_> = all.filter(|id| can_take(id) && !brokers.contains(id)).collect();
        // Spreads the new replicas if several brokers join at once. Balancing does the rest, and minds the racks.
        let Some(first) = number.checked_rem(free.len()) else { continue };
        free.rotate_left(first);

        let rank = |id: BrokerId, others: &[BrokerId]| {
            (metadata.fitness(id), hosts.count(id, others.iter().copied()))
        };
        while brokers.len() < OFFSETS_REPLICAS
            && let Some(best) = (0..free.len()).min_by_key(|nth| rank(free[*nth], &brokers))
        {
            brokers.push(free.remove(best));
        }

        let Ok(replicas) = Replicas::new(brokers) else { continue };
        growths.push(Growth { group: partition.group, epoch: partition.epoch, replicas });
    }
    growths
}

#[cfg(test)]
mod tests {
    use raft_core::NodeId;

    use super::*;
    use crate::state::{AssignmentChange, CONSUMER_OFFSETS, Command, TopicKind};
    use crate::testing::{apply_all, create, create_with, register, replicas};

    /// The new replicas of two partitions on broker 1, in a cluster of four registered brokers.
    fn grown(ready: &[u64], then: Option<Command>) -> Vec<Replicas> {
        let mut commands: Vec<_> = (1..=4).map(register).collect();
        commands.push(create_with(CONSUMER_OFFSETS, 8, TopicKind::ConsumerOffsets, &[&[1], &[1]]));
        commands.push(create("lines", 7, &[&[1]]));
        commands.extend(then);
        let growths = grow(&apply_all(&commands), |id| ready.contains(&id.as_u64()));
        growths.into_iter().map(|growth| growth.replicas).collect()
    }

    #[test]
    fn the_topic_grows_onto_ready_brokers_up_to_three_replicas() {
        assert_eq!(grown(&[1], None), []);
        assert_eq!(grown(&[1, 3], None), [replicas(&[1, 3]), replicas(&[1, 3])]);
        assert_eq!(grown(&[1, 2, 3, 4], None), [replicas(&[1, 2, 3]), replicas(&[1, 3, 4])]);
    }

    #[test]
    fn draining_brokers_and_pinned_partitions_are_left_alone() {
        let drain =
            |id| Some(Command::SetBrokerState { broker: NodeId::new(id), state: BrokerState::Draining });
        assert_eq!(grown(&[1, 2], drain(1)), []);
        assert_eq!(grown(&[1, 2], drain(2)), []);
        let pin = AssignmentChange::Reassign { group: GroupId::new(1, 1), replicas: replicas(&[1]) };
        assert_eq!(grown(&[1, 2], Some(Command::Assign(pin))), [replicas(&[1, 2])]);
    }
}
