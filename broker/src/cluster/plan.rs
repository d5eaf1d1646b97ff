//! What a broker has to change on its disk to match the metadata. No I/O.

use std::collections::BTreeSet;

use manager::metadata::{CONSUMER_OFFSETS, Metadata, Partition};
use raft_core::{Configuration, GroupId, ReplicaId};

/// The logs to remove and to open.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Plan {
    /// Logs on this disk whose topics were deleted.
    pub(super) remove: Vec<GroupId>,
    /// Partitions that should be open here and are not.
    pub(super) open: Vec<PartitionLog>,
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
    /// Whether the partition coordinates consumer groups. The name of its topic says that.
    pub(super) fn is_coordinator(&self) -> bool {
        self.label.split(' ').next() == Some(CONSUMER_OFFSETS)
    }
}

impl Plan {
    /// Compares the metadata with the logs on this disk: those that it `found` at its start, open or not, and those that
    /// are `open`, sorted. A log that was `removed` from this disk returns without a vote.
    pub(super) fn new(
        metadata: &Metadata,
        me: ReplicaId,
        found: &BTreeSet<GroupId>,
        removed: &BTreeSet<GroupId>,
        open: &[GroupId],
    ) -> Self {
        let is_open = |group: &GroupId| open.binary_search(group).is_ok();
        let on_disk = open.iter().chain(found.iter().filter(|group| !is_open(group)));
        let remove = on_disk.copied().filter(|group| metadata.is_deleted(*group)).collect();
        let missing = metadata.partitions_on(me).filter(|(.., partition)| !is_open(&partition.group));
        let new_voters = |partition: &Partition| match removed.contains(&partition.group) {
            true => Configuration::none(),
            false => metadata.voters_of_new_log(partition, me),
        };
        let open = missing.map(|(topic, number, partition)| PartitionLog {
            group: partition.group,
            label: format!("{} {number}", topic.name),
            voters: (!found.contains(&partition.group)).then(|| new_voters(partition)),
        });
        Self { remove, open: open.collect() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.remove.is_empty() && self.open.is_empty()
    }
}

#[cfg(test)]
pub(super) mod tests {
    use manager::metadata::{
        Command, FeatureLevel, Introduction, Replicas, Topic, TopicKind, TopicRef, TopicSettings,
    };
    use manager::{TopicId, TopicName};
    use raft_core::{DiskId, LogIndex, NodeId};
    use raft_net::HostPort;

    use super::*;

    pub(in crate::cluster) fn broker(id: u64) -> ReplicaId {
        ReplicaId::new(NodeId::new(id), DiskId::new(id.into()))
    }

    fn replicas(ids: &[u64]) -> Replicas {
        Replicas::new(ids.iter().copied().map(NodeId::new).collect()).expect("different brokers")
    }

    pub(in crate::cluster) fn apply(metadata: &mut Metadata, command: Command) {
        let at = metadata.changed_at().next();
        metadata.apply(at, command);
        assert_eq!(metadata.changed_at(), at, "refused");
    }

    /// Brokers 1 to 4, and the topic `lines` with one partition on the first three.
    pub(in crate::cluster) fn cluster() -> Metadata {
        let mut metadata = Metadata::default();
        for id in 1..=4 {
            let address = HostPort::new("b", id as u16).expect("an address");
            apply(
                &mut metadata,
                Command::RegisterBroker(Introduction {
                    replica: broker(id),
                    kafka: address.clone(),
                    peer: address,
                    rack: None,
                    knows: FeatureLevel::NEWEST,
                }),
            );
        }
        assert_eq!(metadata.changed_at(), LogIndex::new(4));
        let name = TopicName::new("lines").expect("a name");
        let kind = TopicKind::Records(TopicSettings::default());
        let partitions = vec![replicas(&[1, 2, 3])];
        apply(&mut metadata, Command::CreateTopic { name, id: TopicId::random(), kind, partitions });
        metadata
    }

    pub(in crate::cluster) fn lines(metadata: &Metadata) -> &Topic {
        metadata.topic("lines").expect("the topic")
    }

    fn voters(metadata: &Metadata, on: u64, found: &[GroupId], removed: &[GroupId]) -> Vec<Option<Vec<u64>>> {
        let [found, removed] = [found, removed].map(|groups| groups.iter().copied().collect());
        let plan = Plan::new(metadata, broker(on), &found, &removed, &[]);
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
        assert_eq!(voters(&metadata, 3, &[], &[]), [Some(vec![1, 2, 3])]);
        assert_eq!(voters(&metadata, 3, &[group], &[]), [None], "its log is there");
        assert!(voters(&metadata, 4, &[], &[]).is_empty());

        apply(&mut metadata, Command::SetReplicas { group, epoch: 0, replicas: replicas(&[2, 4]) });
        assert!(voters(&metadata, 3, &[], &[]).is_empty());
        assert_eq!(voters(&metadata, 4, &[], &[]), [Some(vec![])], "the leader makes it a voter later");
        apply(&mut metadata, Command::SetReplicas { group, epoch: 1, replicas: replicas(&[1, 2, 3]) });
        assert_eq!(voters(&metadata, 3, &[], &[group]), [Some(vec![])]);
        assert_eq!(voters(&metadata, 3, &[], &[]), [Some(vec![1, 2, 3])], "it was away all the time");
    }

    #[test]
    fn only_deleted_groups_are_removed() {
        let mut metadata = cluster();
        let group = lines(&metadata).partitions[0].group;
        let unknown = GroupId::new(9, 9);
        let (found, open) = (BTreeSet::from([group, unknown]), [group, unknown]);
        assert!(Plan::new(&metadata, broker(1), &found, &BTreeSet::new(), &open).is_empty());
        // Its partition moves away, but the metadata does not tell whether the new broker has it yet.
        apply(&mut metadata, Command::SetReplicas { group, epoch: 0, replicas: replicas(&[4]) });
        assert!(Plan::new(&metadata, broker(1), &found, &BTreeSet::new(), &open).is_empty());
        let topic = TopicRef::Id(lines(&metadata).id);
        apply(&mut metadata, Command::DeleteTopic { topic });
        for (found, open) in [(&found, &open[..]), (&found, &[]), (&BTreeSet::new(), &open)] {
            assert_eq!(Plan::new(&metadata, broker(1), found, &BTreeSet::new(), open).remove, [group]);
        }
    }
}
