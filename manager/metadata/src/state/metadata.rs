//! The state of the metadata, and how to read it.
//!
//! Successive versions share their maps and topics. So a change copies one topic or broker, however many there are.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use raft_core::{Configuration, GroupId, LogIndex, NodeId, ReplicaId};
use rpds::RedBlackTreeMapSync;

use super::access::Access;
use super::assignments::Assignments;
use super::configs::{ClusterConfigs, DynamicConfigs};
use super::deletions::Deletion;
use super::demotion::Demotion;
use super::groups::Groups;
use super::hosts::Hosts;
use super::level::FeatureLevel;
use super::listeners::ListenerAddresses;
use super::model::{Broker, Partition, Topic};
use super::names::{BrokerId, PartitionId, TopicId, TopicName};
use super::racks::Racks;
use super::recovery::LastRecovery;
use super::replicas::Replicas;
use super::timeline::Timeline;
use super::topic_index::TopicIndex;

/// The metadata of a cluster after one entry of the log. A clone copies only a few pointers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Metadata {
    pub(super) level: FeatureLevel,
    /// The highest level that each manager knows.
    pub(super) managers: Arc<BTreeMap<NodeId, FeatureLevel>>,
    pub(super) brokers: Arc<BTreeMap<BrokerId, Arc<Broker>>>,
    /// Disks that were replaced or decommissioned, with their brokers. None of them ever returns: other replicas may
    /// have been replaced meanwhile, and it does not know that.
    pub(super) retired: Arc<BTreeSet<ReplicaId>>,
    pub(super) topics: RedBlackTreeMapSync<TopicName, Arc<Topic>>,
    /// The topics by their ids.
    pub(super) by_id: RedBlackTreeMapSync<TopicId, Arc<Topic>>,
    /// The topics by the numbers of their groups: see [`Topic::runs`].
    pub(super) by_group: RedBlackTreeMapSync<u32, (TopicId, PartitionId)>,
    pub(super) topic_index: TopicIndex,
    /// The number of the next group, from 1. `u32::MAX` is never used.
    pub(super) next_group: u32,
    /// The incarnation of the groups of the next topic, from 1. `u32::MAX` is never used.
    pub(super) next_incarnation: u32,
    /// The first producer id of the next block.
    pub(super) next_producer_id: i64,
    pub(super) dynamic_configs: Arc<DynamicConfigs>,
    pub(super) access: Arc<Access>,
    pub(super) recovery: Arc<LastRecovery>,
    pub(super) assignments: Arc<Assignments>,
    /// See [`Metadata::is_held`].
    pub(super) held: Arc<BTreeSet<TopicId>>,
    pub(super) groups: Groups,
    pub(super) cluster_configs: Arc<ClusterConfigs>,
    pub(super) timeline: Timeline,
    /// The partitions that the managers are moving, with their replicas from before the move.
    pub(super) moves: RedBlackTreeMapSync<GroupId, Replicas>,
    pub(super) demotions: Arc<BTreeMap<BrokerId, Demotion>>,
    pub(super) slow_disks: Arc<BTreeSet<BrokerId>>,
    /// No entry is empty.
    pub(super) listeners: Arc<BTreeMap<BrokerId, ListenerAddresses>>,
    /// The oldest first.
    pub(super) deletions: Arc<VecDeque<Arc<Deletion>>>,
    pub(super) changed_at: LogIndex,
}

impl Default for Metadata {
    /// The metadata of a new cluster.
    fn default() -> Self {
        Self {
            level: FeatureLevel::FIRST,
            managers: Arc::default(),
            brokers: Arc::default(),
            retired: Arc::default(),
            topics: RedBlackTreeMapSync::new_sync(),
            by_id: RedBlackTreeMapSync::new_sync(),
            by_group: RedBlackTreeMapSync::new_sync(),
            topic_index: TopicIndex::default(),
            next_group: 1,
            next_incarnation: 1,
            next_producer_id: 0,
            dynamic_configs: Arc::default(),
            access: Arc::default(),
            recovery: Arc::default(),
            assignments: Arc::default(),
            held: Arc::default(),
            groups: Groups::default(),
            cluster_configs: Arc::default(),
            timeline: Timeline::default(),
            moves: RedBlackTreeMapSync::new_sync(),
            demotions: Arc::default(),
            slow_disks: Arc::default(),
            listeners: Arc::default(),
            deletions: Arc::default(),
            changed_at: LogIndex::ZERO,
        }
    }
}

impl Metadata {
    /// The last entry that changed anything; zero if there was none.
    pub fn changed_at(&self) -> LogIndex {
        self.changed_at
    }

    /// The feature level of the cluster. All its nodes know it.
    pub fn level(&self) -> FeatureLevel {
        self.level
    }

    /// The first producer id that no broker has been given yet.
    pub fn next_producer_id(&self) -> i64 {
        self.next_producer_id
    }

    /// Who may do what.
    pub fn access(&self) -> &Arc<Access> {
        &self.access
    }

    /// The highest level that a manager knows. `None` if it has not registered yet.
    pub fn manager_knows(&self, manager: NodeId) -> Option<FeatureLevel> {
        self.managers.get(&manager).copied()
    }

    /// All registered brokers, live or not, sorted by id.
    pub fn brokers(&self) -> impl ExactSizeIterator<Item = &Arc<Broker>> {
        self.brokers.values()
    }

    /// The broker with this id, live or not.
    pub fn broker(&self, id: BrokerId) -> Option<&Arc<Broker>> {
        self.brokers.get(&id)
    }

    /// All topics, sorted by name.
    pub fn topics(&self) -> impl ExactSizeIterator<Item = &Arc<Topic>> {
        self.topics.values()
    }

    /// The topic with this name.
    pub fn topic(&self, name: &str) -> Option<&Arc<Topic>> {
        self.topics.get(name)
    }

    /// The topic with this id.
    pub fn topic_by_id(&self, id: TopicId) -> Option<&Arc<Topic>> {
        self.by_id.get(&id)
    }

    /// The topics that have a group with a higher number than this one, each once. Costs nothing for older topics.
    pub fn topics_after(&self, number: u32) -> impl Iterator<Item = &Arc<Topic>> {
        let runs = self.by_group.iter().rev().filter_map(|(_, (topic, _))| self.topic_by_id(*topic));
        // The run that contains `number` may go on after it.
        let count = self.by_group.range(number..).count() + 1;
        let is_newer =
            move |topic: &&Arc<Topic>| topic.partitions.last().is_some_and(|it| it.group.number() > number);
        let mut seen = BTreeSet::new();
        runs.take(count).filter(is_newer).filter(move |topic| seen.insert(topic.id))
    }

    /// The partition with this group, and its topic. `None` for a group that is unknown or deleted.
    pub fn partition_of(&self, group: GroupId) -> Option<(&Arc<Topic>, PartitionId)> {
        // The iterator of a range allocates, which the first partition of a run can avoid.
        let number = group.number();
        let run = self.by_group.get_key_value(&number).or_else(|| self.by_group.range(..number).next_back());

        let (start, (topic, first)) = run?;
        let topic = self.topic_by_id(*topic)?;
        let id = PartitionId::new(first.as_u32().checked_add(number - start)?);
        (topic.partition(id)?.group == group).then_some((topic, id))
    }

    /// The partition with this group. `None` for a group that is unknown or deleted.
    pub fn partition(&self, group: GroupId) -> Option<&Partition> {
        self.partition_of(group).and_then(|(topic, id)| topic.partition(id))
    }

    /// The partitions that should be on this disk now, sorted by topic name and then by number.
    pub fn partitions_on(
        &self,
        replica: ReplicaId,
    ) -> impl Iterator<Item = (&Arc<Topic>, PartitionId, &Partition)> {
        self.partitions_for(replica).filter(move |(.., partition)| partition.replicas.contains(replica.node))
    }

    /// Like [`Self::partitions_on`], but also with the partitions that began on this disk and have moved away.
    pub fn partitions_for(
        &self,
        replica: ReplicaId,
    ) -> impl Iterator<Item = (&Arc<Topic>, PartitionId, &Partition)> {
        let is_current = self.broker(replica.node).is_some_and(|broker| broker.replica == replica);
        let topics = self.topics.values().filter(move |_| is_current);
        let all =
            topics.flat_map(|topic| topic.numbered().map(move |(id, partition)| (topic, id, partition)));
        all.filter(move |(.., partition)| {
            partition.replicas.contains(replica.node) || partition.genesis.is_voter(replica)
        })
    }

    /// The voters that a group on these brokers should have: each broker with the disk that it has now.
    pub fn voters(&self, replicas: &Replicas) -> Configuration {
        let on = |broker: &BrokerId| self.broker(*broker).map(|known| known.replica);
        // The brokers of a partition are registered, so this is a configuration of all of them. `check_invariants`
        // relies on the result if they are not.
        Configuration::new(replicas.as_slice().iter().filter_map(on)).unwrap_or_default()
    }

    /// The voters with which a replica begins the log of a partition that it has never held.
    ///
    /// These are the first voters if the replica is one of them. Perhaps it was away when the topic was created, and the
    /// others need its vote. To them, it is a member that has received nothing yet, even if the partition has moved since.
    /// Any other replica begins without a vote, and the leader makes it a voter.
    pub fn voters_of_new_log(&self, partition: &Partition, replica: ReplicaId) -> Configuration {
        if partition.genesis.is_voter(replica) { partition.genesis.clone() } else { Configuration::none() }
    }

    /// Whether a committed command deleted this group. A group that was created and belongs to no topic is deleted.
    pub fn is_deleted(&self, group: GroupId) -> bool {
        self.is_allocated(group) && self.partition_of(group).is_none()
    }

    pub(super) fn is_allocated(&self, group: GroupId) -> bool {
        (1..self.next_group).contains(&group.number())
            && (1..self.next_incarnation).contains(&group.incarnation())
            && !self.recovery.skipped.iter().any(|skipped| skipped.contains(&group.number()))
    }

    /// The hosts that brokers share.
    pub fn hosts(&self) -> Hosts {
        Hosts::new(self.brokers().map(|broker| &**broker))
    }

    /// The racks of all brokers.
    pub fn racks(&self) -> Racks {
        Racks::new(self.brokers().map(|broker| &**broker))
    }
}
