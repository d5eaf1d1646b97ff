//! What a broker has to change on its disk to match the metadata. No I/O.

use std::collections::BTreeSet;

use manager_metadata::{CONSUMER_OFFSETS, InternalTopic, Metadata, Partition, TopicKind};
use raft_core::{Configuration, GroupId, ReplicaId};

/// Ends the label of a transaction coordinator's log. The topic's name does not tell, because an ordinary topic may have it.
const OF_TRANSACTIONS: &str = " (transactions)";

/// The logs to remove and to open.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Plan {
    /// Logs on this disk whose topics were deleted.
    pub(super) remove: Vec<GroupId>,
    /// Partitions that should be open here and are not.
    pub(super) open: Vec<PartitionLog>,
}

/// What a disk knows about its logs.
#[derive(Debug, Default)]
pub(super) struct Disk {
    /// The groups that were here at the start, without those that were removed since.
    pub(super) found: BTreeSet<GroupId>,
    /// The groups that were removed at any time.
    pub(super) removed: BTreeSet<GroupId>,
    /// Whether an operator has given up other disks on this one. It may be a backup then, and have forgotten groups.
    pub(super) is_recovered: bool,
}

impl Disk {
    /// Whether a replica here would begin from nothing: it has given no vote, and has never been moved away.
    fn is_new_to(&self, Partition { group, epoch, .. }: &Partition) -> bool {
        !self.found.contains(group) && !self.removed.contains(group) && (*epoch == 0 || !self.is_recovered)
    }
}

/// A partition to open.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PartitionLog {
    pub(super) group: GroupId,
    /// The topic and the partition, for log lines and for the group's note.
    pub(super) label: String,
    /// The voters of a log to create. `None` if the log is on this disk.
    pub(super) voters: Option<Configuration>,
}

impl PartitionLog {
    /// The internal topic that the partition belongs to, if any.
    pub(super) fn internal(&self) -> Option<InternalTopic> {
        internal_topic_of(&self.label)
    }
}

/// The internal topic that a log belongs to, by the note of its group.
pub fn internal_topic_of(label: &str) -> Option<InternalTopic> {
    match label.split(' ').next() {
        Some(CONSUMER_OFFSETS) => Some(InternalTopic::ConsumerOffsets),
        _ => label.ends_with(OF_TRANSACTIONS).then_some(InternalTopic::TransactionState),
    }
}

impl Plan {
    /// Compares the metadata with the logs on this disk, and with those that are `open`, sorted.
    pub(super) fn new(metadata: &Metadata, me: ReplicaId, disk: &Disk, open: &[GroupId]) -> Self {
        let is_open = |group: &GroupId| open.binary_search(group).is_ok();
        let on_disk = open.iter().chain(disk.found.iter().filter(|group| !is_open(group)));
        let remove = on_disk.copied().filter(|group| metadata.is_deleted(*group)).collect();
        // A first voter begins its log even if the partition has moved away, because the move may need its vote.
        let is_wanted =
            |partition: &Partition| partition.replicas.contains(me.node) || disk.is_new_to(partition);
        let missing = metadata
            .partitions_for(me)
            .filter(|(.., partition)| !is_open(&partition.group) && is_wanted(partition));
        let new_voters = |partition: &Partition| match disk.is_new_to(partition) {
            true => metadata.voters_of_new_log(partition, me),
            false => Configuration::none(),
        };
        let open = missing.map(|(topic, number, partition)| PartitionLog {
            group: partition.group,
            label: match topic.kind {
                TopicKind::TransactionState => format!("{} {number}{OF_TRANSACTIONS}", topic.name),
                _ => format!("{} {number}", topic.name),
            },
            voters: (!disk.found.contains(&partition.group)).then(|| new_voters(partition)),
        });
        Self { remove, open: open.collect() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.remove.is_empty() && self.open.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use manager_metadata::testing::replicas;
    use manager_metadata::{Command, TopicRef};

    use super::*;
    use crate::testing::{apply, broker, cluster, lines};

    fn voters(metadata: &Metadata, on: u64, disk: &Disk) -> Vec<Option<Vec<u64>>> {
        let plan = Plan::new(metadata, broker(on), disk, &[]);
        let ids = |voters: Configuration| voters.voters().iter().map(|voter| voter.node.as_u64()).collect();
        plan.open.into_iter().map(|log| log.voters.map(ids)).collect()
    }

    /// Broker 3 was replaced, and came back without its log. It used to create the log again, with the first voters, and
    /// could then vote for broker 1, which was replaced, too. Both together were a majority of the first voters, and
    /// elected a second leader.
    #[test]
    fn only_a_first_voter_that_never_had_the_log_begins_with_voters() {
        let mut metadata = cluster();
        let group = lines(&metadata).partitions[0].group;
        let new = Disk::default();
        let found = Disk { found: [group].into(), ..Disk::default() };
        let removed = Disk { removed: [group].into(), ..Disk::default() };
        let backup = Disk { is_recovered: true, ..Disk::default() };
        assert_eq!(voters(&metadata, 3, &new), [Some(vec![1, 2, 3])]);
        assert_eq!(voters(&metadata, 3, &backup), [Some(vec![1, 2, 3])]);
        assert_eq!(voters(&metadata, 3, &found), [None], "its log is there");
        assert!(voters(&metadata, 4, &new).is_empty());

        apply(&mut metadata, Command::SetReplicas { group, epoch: 0, replicas: replicas(&[2, 4]) });
        assert!(voters(&metadata, 3, &removed).is_empty());
        assert!(voters(&metadata, 3, &found).is_empty());
        assert!(voters(&metadata, 3, &backup).is_empty());
        assert_eq!(voters(&metadata, 3, &new), [Some(vec![1, 2, 3])], "the move may need its vote");
        assert_eq!(voters(&metadata, 4, &new), [Some(vec![])], "the leader makes it a voter later");
        apply(&mut metadata, Command::SetReplicas { group, epoch: 1, replicas: replicas(&[1, 2, 3]) });
        assert_eq!(voters(&metadata, 3, &removed), [Some(vec![])]);
        assert_eq!(voters(&metadata, 3, &backup), [Some(vec![])]);
        assert_eq!(voters(&metadata, 3, &new), [Some(vec![1, 2, 3])], "it was away all the time");
    }

    #[test]
    fn only_deleted_groups_are_removed() {
        let mut metadata = cluster();
        let group = lines(&metadata).partitions[0].group;
        let unknown = GroupId::new(9, 9);
        let (found, open) = (Disk { found: [group, unknown].into(), ..Disk::default() }, [group, unknown]);
        assert!(Plan::new(&metadata, broker(1), &found, &open).is_empty());
        // Its partition moves away, but the metadata does not tell whether the new broker has it yet.
        apply(&mut metadata, Command::SetReplicas { group, epoch: 0, replicas: replicas(&[4]) });
        assert!(Plan::new(&metadata, broker(1), &found, &open).is_empty());
        let topic = TopicRef::Id(lines(&metadata).id);
        apply(&mut metadata, Command::DeleteTopic { topic });
        for (found, open) in [(&found, &open[..]), (&found, &[]), (&Disk::default(), &open)] {
            assert_eq!(Plan::new(&metadata, broker(1), found, open).remove, [group]);
        }
    }
}
