//! What a broker has to change on its disk to match the metadata. No I/O.

use std::collections::BTreeSet;
use std::sync::Arc;

use manager_metadata::{CONSUMER_OFFSETS, InternalTopic, Metadata, Partition, Topic, TopicKind};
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

/// The partitions that may need a change, sorted: those of the topics that have changed since the disk matched
/// `settled`, or else all partitions in the metadata, on the disk and among the `open` ones.
pub(super) fn scope(
    metadata: &Metadata,
    settled: Option<&Metadata>,
    disk: &Disk,
    open: impl FnOnce() -> Vec<GroupId>,
) -> Vec<GroupId> {
    let groups_of =
        |topic: &Arc<Topic>| Vec::from_iter(topic.partitions.iter().map(|partition| partition.group));

    let mut groups: Vec<GroupId> = match settled
        .and_then(|settled| Some((settled, metadata.topics_changed_since(settled)?)))
    {
        Some((settled, changed)) => {
            let versions =
                changed.into_iter().flat_map(|id| [settled.topic_by_id(id), metadata.topic_by_id(id)]);
            versions.flatten().flat_map(groups_of).collect()
        }
        None => {
            metadata.topics().flat_map(groups_of).chain(disk.found.iter().copied()).chain(open()).collect()
        }
    };

    groups.sort_unstable();
    groups.dedup();
    groups
}

impl Plan {
    /// Compares the metadata with the logs on this disk and with the open ones, for the partitions in [`scope`].
    pub(super) fn new(
        metadata: &Metadata,
        me: ReplicaId,
        disk: &Disk,
        scope: &[GroupId],
        is_open: impl Fn(GroupId) -> bool,
    ) -> Self {
        let is_registered = metadata.broker(me.node).is_some_and(|broker| broker.replica == me);
        let mut plan = Self::default();

        for &group in scope {
            let Some((topic, number)) = metadata.partition_of(group) else {
                let is_here = is_open(group) || disk.found.contains(&group);
                plan.remove.extend((is_here && metadata.is_deleted(group)).then_some(group));
                continue;
            };

            // A first voter begins its log even if the partition has moved away, because the move may need its vote.
            let is_wanted = |partition: &&Partition| {
                partition.replicas.contains(me.node)
                    || partition.genesis.is_voter(me) && disk.is_new_to(partition)
            };
            let missing =
                topic.partition(number).filter(is_wanted).filter(|_| is_registered && !is_open(group));
            let Some(partition) = missing else { continue };

            let new_voters = || match disk.is_new_to(partition) {
                true => metadata.voters_of_new_log(partition, me),
                false => Configuration::none(),
            };
            let label = match topic.kind {
                TopicKind::TransactionState => format!("{} {number}{OF_TRANSACTIONS}", topic.name),
                _ => format!("{} {number}", topic.name),
            };
            plan.open.push(PartitionLog {
                group,
                label,
                voters: (!disk.found.contains(&group)).then(new_voters),
            });
        }
        plan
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

    fn plan_all(metadata: &Metadata, me: ReplicaId, disk: &Disk, open: &[GroupId]) -> Plan {
        let scope = scope(metadata, None, disk, || open.to_vec());
        Plan::new(metadata, me, disk, &scope, |group| open.contains(&group))
    }

    #[test]
    fn after_a_settled_round_only_the_changed_topics_are_compared() {
        let settled = cluster();
        let group = lines(&settled).partitions[0].group;
        let disk = Disk::default();
        let scope_of = |metadata: &Metadata| scope(metadata, Some(&settled), &disk, || vec![GroupId::ROOT]);
        assert_eq!(scope_of(&settled), []);

        let mut deleted = settled.clone();
        apply(&mut deleted, Command::DeleteTopic { topic: TopicRef::Name("lines".parse().unwrap()) });
        assert_eq!(scope_of(&deleted), [group]);
        assert_eq!(Plan::new(&deleted, broker(1), &disk, &[group], |_| true).remove, [group]);

        let restored = Metadata::decode(&settled.encode()).unwrap();
        assert_eq!(scope_of(&restored), [GroupId::ROOT, group]);
    }

    fn voters(metadata: &Metadata, on: u64, disk: &Disk) -> Vec<Option<Vec<u64>>> {
        let plan = plan_all(metadata, broker(on), disk, &[]);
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
        assert!(plan_all(&metadata, broker(1), &found, &open).is_empty());
        // Its partition moves away, but the metadata does not tell whether the new broker has it yet.
        apply(&mut metadata, Command::SetReplicas { group, epoch: 0, replicas: replicas(&[4]) });
        assert!(plan_all(&metadata, broker(1), &found, &open).is_empty());
        let topic = TopicRef::Id(lines(&metadata).id);
        apply(&mut metadata, Command::DeleteTopic { topic });
        for (found, open) in [(&found, &open[..]), (&found, &[]), (&Disk::default(), &open)] {
            assert_eq!(plan_all(&metadata, broker(1), found, open).remove, [group]);
        }
    }
}
