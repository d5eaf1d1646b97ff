//! The whole metadata as bytes: for linearizable reads, for state files, and for comparing replicas.
//!
//! Equal states give equal bytes, also on nodes of different versions. Decoding checks all invariants, so decoded
//! metadata is as valid as applied metadata. `docs/internals/formats/metadata.md` describes the format.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use raft_core::{Configuration, GroupId, LogIndex, NodeId, ReplicaId};
use serde::{Deserialize, Serialize};

use super::access::{Access, Policy};
use super::assignments::Assignments;
use super::command::to_bytes;
use super::configs::{ClusterConfigs, DynamicConfigs};
use super::deletions::Deletion;
use super::level::FeatureLevel;
use super::metadata::Metadata;
use super::model::{Broker, Partition, Topic, TopicKind};
use super::names::{TopicId, TopicName};
use super::recovery::LastRecovery;
use super::replicas::Replicas;
use super::topic_index::TopicIndex;

/// Why bytes are not valid metadata.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DecodeError {
    /// The cluster has a feature level that this program does not know.
    #[error(
        "the metadata has feature level {level}, but this version supports levels only up to {}: upgrade this node",
        FeatureLevel::NEWEST
    )]
    TooNew {
        /// The level of the cluster.
        level: FeatureLevel,
    },
    /// The bytes are not exactly one encoded state.
    #[error("cannot decode {bytes} bytes as metadata")]
    Malformed {
        /// Their length.
        bytes: usize,
    },
    /// The state breaks a rule, so no commands lead to it.
    #[error("the metadata violates an invariant: {rule}")]
    Invalid {
        /// The broken rule.
        rule: &'static str,
    },
}

/// The state at level 1, after the level itself. From level 2 on, [`Access`] follows it, from level 3 on
/// [`LastRecovery`], from level 5 on [`DynamicConfigs`] and [`Assignments`], from level 6 on the held topics, from
/// level 9 on the groups, from level 10 on [`ClusterConfigs`], from level 11 on the timeline, from level 13 on
/// the moves with the demotions and then the listeners, and from level 14 on the access keys, the overridden pins and
/// the slow disks, and from level 15 on the copied ACLs, [`Access::is_chosen`] and the deletions. Empty parts from
/// level 13 on are left out at the end.
#[derive(Serialize, Deserialize)]
struct State {
    managers: Vec<(NodeId, FeatureLevel)>,
    brokers: Vec<Broker>,
    retired: Vec<ReplicaId>,
    /// All first voters of all partitions, sorted. A disk has 16 bytes, and most partitions share a few of them.
    founders: Vec<ReplicaId>,
    topics: Vec<StoredTopic>,
    next_group: u32,
    next_incarnation: u32,
    next_producer_id: i64,
    changed_at: LogIndex,
}

#[derive(Serialize, Deserialize)]
struct StoredTopic {
    name: TopicName,
    id: TopicId,
    kind: TopicKind,
    created_at: LogIndex,
    partitions: Vec<StoredPartition>,
}

#[derive(Serialize, Deserialize)]
struct StoredPartition {
    /// Its number and its incarnation.
    group: (u32, u32),
    /// The positions of the first voters in [`State::founders`]. The one that campaigned first is the first.
    genesis: Vec<usize>,
    replicas: Replicas,
    epoch: u64,
}

impl Metadata {
    /// The whole state as bytes, never empty. Equal states give equal bytes.
    pub fn encode(&self) -> Bytes {
        let partitions = self.topics.values().flat_map(|topic| &topic.partitions);
        let founders: BTreeSet<ReplicaId> =
            partitions.flat_map(|partition| partition.genesis.voters()).copied().collect();
        let founders: Vec<ReplicaId> = founders.into_iter().collect();
        let state = State {
            managers: self.managers.iter().map(|(id, knows)| (*id, *knows)).collect(),
            brokers: self.brokers.values().map(|broker| Broker::clone(broker)).collect(),
            retired: self.retired.iter().copied().collect(),
            topics: self.topics.values().map(|topic| StoredTopic::new(topic, &founders)).collect(),
            founders,
            next_group: self.next_group,
            next_incarnation: self.next_incarnation,
            next_producer_id: self.next_producer_id,
            changed_at: self.changed_at,
        };
        let moves: BTreeMap<_, _> = self.moves.iter().collect();
        let deletions: Vec<&Deletion> = self.deletions.iter().map(|deletion| &**deletion).collect();
        let has_deletions = !deletions.is_empty();
        let has_access_choice = self.access.is_chosen || has_deletions;
        let has_copies = !self.access.copies.is_empty() || has_access_choice;
        let has_slow_disks = !self.slow_disks.is_empty() || has_copies;
        let has_choices = !self.assignments.chosen.is_empty() || has_slow_disks;
        let has_keys = !self.access.keys.is_empty() || has_choices;
        let has_listeners = !self.listeners.is_empty() || has_keys;
        let has_moves = !moves.is_empty() || !self.demotions.is_empty() || has_listeners;
        let parts = [
            (FeatureLevel::FIRST, to_bytes(&(self.level, state))),
            (FeatureLevel::ACCESS, to_bytes(&*self.access)),
            (FeatureLevel::RECOVERY, to_bytes(&*self.recovery)),
            (FeatureLevel::KAFKA_PARITY, to_bytes(&(&*self.dynamic_configs, &*self.assignments))),
            (FeatureLevel::COMPACTION, to_bytes(&*self.held)),
            (FeatureLevel::SHARE_GROUPS, to_bytes(&self.groups)),
            (FeatureLevel::CLUSTER_CONFIGS, to_bytes(&*self.cluster_configs)),
            (FeatureLevel::TIMELINES, to_bytes(&self.timeline)),
            (
                FeatureLevel::MOVES,
                if has_moves { to_bytes(&(moves, &*self.demotions)) } else { Default::default() },
            ),
            (
                FeatureLevel::LISTENERS,
                if has_listeners { to_bytes(&*self.listeners) } else { Default::default() },
            ),
            (
                FeatureLevel::ACCESS_KEYS,
                if has_keys { to_bytes(&self.access.keys) } else { Default::default() },
            ),
            (
                FeatureLevel::ACCESS_KEYS,
                if has_choices { to_bytes(&self.assignments.chosen) } else { Default::default() },
            ),
            (
                FeatureLevel::SLOW_DISKS,
                if has_slow_disks { to_bytes(&*self.slow_disks) } else { Default::default() },
            ),
            (
                FeatureLevel::COPIED_ACLS,
                if has_copies { to_bytes(&self.access.copies) } else { Default::default() },
            ),
            (
                FeatureLevel::CLOSED_START,
                if has_access_choice { to_bytes(&self.access.is_chosen) } else { Default::default() },
            ),
            (
                FeatureLevel::TOPIC_CHANGES,
                if has_deletions { to_bytes(&deletions) } else { Default::default() },
            ),
        ];
        let parts = parts.iter().filter(|(since, _)| *since <= self.level);
        parts.map(|(_, part)| &part[..]).collect::<Vec<_>>().concat().into()
    }

    /// Decodes the bytes of [`Metadata::encode`].
    ///
    /// # Errors
    /// See [`DecodeError`].
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let malformed = || DecodeError::Malformed { bytes: bytes.len() };
        let (level, state): (FeatureLevel, _) = postcard::take_from_bytes(bytes).map_err(|_| malformed())?;
        if level < FeatureLevel::FIRST {
            return Err(malformed());
        }
        if level > FeatureLevel::NEWEST {
            return Err(DecodeError::TooNew { level });
        }
        let (state, rest): (State, _) = postcard::take_from_bytes(state).map_err(|_| malformed())?;
        let metadata = state.restore(AddedParts { level, rest }).ok_or_else(malformed)?;
        metadata.check_invariants().map_err(|rule| DecodeError::Invalid { rule })?;
        Ok(metadata)
    }
}

impl StoredTopic {
    fn new(topic: &Topic, founders: &[ReplicaId]) -> Self {
        let place = |voter: &ReplicaId| founders.partition_point(|founder| founder < voter);
        let partition = |partition: &Partition| {
            let mut voters = partition.genesis.voters().to_vec();
            voters.sort_by_key(|voter| Some(voter.node) != partition.genesis.first());
            StoredPartition {
                group: (partition.group.number(), partition.group.incarnation()),
                genesis: voters.iter().map(place).collect(),
                replicas: partition.replicas.clone(),
                epoch: partition.epoch,
            }
        };
        Self {
            name: topic.name.clone(),
            id: topic.id,
            kind: topic.kind.clone(),
            created_at: topic.created_at,
            partitions: topic.partitions.iter().map(partition).collect(),
        }
    }

    /// The topic. `None` if the first voters of a partition are not in the list or make no configuration.
    fn restore(self, founders: &[ReplicaId], cluster: &ClusterConfigs) -> Option<Topic> {
        let partition = |stored: StoredPartition| {
            let voters: Option<Vec<ReplicaId>> =
                stored.genesis.into_iter().map(|place| founders.get(place).copied()).collect();
            Some(Partition {
                group: GroupId::new(stored.group.0, stored.group.1),
                genesis: Configuration::new(voters?).ok()?,
                replicas: stored.replicas,
                epoch: stored.epoch,
            })
        };
        let partitions = self.partitions.into_iter().map(partition).collect::<Option<Vec<_>>>()?;
        let Self { name, id, kind, created_at, .. } = self;
        Some(Topic { name, id, kind: kind.inheriting(cluster), partitions, created_at })
    }
}

impl State {
    /// The state with its indexes. `None` if something is not in its place, or is listed twice.
    fn restore(self, mut added: AddedParts<'_>) -> Option<Metadata> {
        let level = added.level;
        let mut access: Access = added.take(FeatureLevel::ACCESS)?;
        let recovery: LastRecovery = added.take(FeatureLevel::RECOVERY)?;
        let (configs, mut assignments): (DynamicConfigs, Assignments) =
            added.take(FeatureLevel::KAFKA_PARITY)?;
        let held = added.take(FeatureLevel::COMPACTION)?;
        let groups = added.take(FeatureLevel::SHARE_GROUPS)?;
        let cluster: ClusterConfigs = added.take(FeatureLevel::CLUSTER_CONFIGS)?;
        let timeline = added.take(FeatureLevel::TIMELINES)?;
        let (moves, demotions): (BTreeMap<GroupId, Replicas>, _) =
            added.take_optional(FeatureLevel::MOVES)?;
        let listeners = added.take_optional(FeatureLevel::LISTENERS)?;
        access.keys = added.take_optional(FeatureLevel::ACCESS_KEYS)?;
        assignments.chosen = added.take_optional(FeatureLevel::ACCESS_KEYS)?;
        let slow_disks = added.take_optional(FeatureLevel::SLOW_DISKS)?;
        access.copies = added.take_optional(FeatureLevel::COPIED_ACLS)?;
        access.is_chosen = added.take_optional(FeatureLevel::CLOSED_START)?;
        let deletions: Vec<Deletion> =
            added.take_optional(FeatureLevel::TOPIC_CHANGES).filter(|_| added.rest.is_empty())?;
        access.policy = Policy::of(&cluster);
        let founders = self.founders;
        let topics = self.topics.into_iter().map(|topic| topic.restore(&founders, &cluster).map(Arc::new));
        let topics = topics.collect::<Option<Vec<_>>>()?;
        let brokers = self.brokers.into_iter().map(|broker| (broker.id(), Arc::new(broker)));
        Some(Metadata {
            level,
            managers: sorted(self.managers)?,
            brokers: sorted(brokers)?,
            retired: Arc::new(
                sorted(self.retired.into_iter().map(|disk| (disk, ())))?.keys().copied().collect(),
            ),
            topic_index: TopicIndex::of(&topics),
            by_id: topics.iter().map(|topic| (topic.id, topic.clone())).collect(),
            by_group: topics.iter().flat_map(|topic| topic.runs()).collect(),
            topics: Arc::unwrap_or_clone(sorted(
                topics.into_iter().map(|topic| (topic.name.clone(), topic)),
            )?)
            .into_iter()
            .collect(),
            next_group: self.next_group,
            next_incarnation: self.next_incarnation,
            next_producer_id: self.next_producer_id,
            dynamic_configs: Arc::new(configs),
            access: Arc::new(access),
            recovery: Arc::new(recovery),
            assignments: Arc::new(assignments),
            held: Arc::new(held),
            groups,
            cluster_configs: Arc::new(cluster),
            timeline,
            moves: moves.into_iter().collect(),
            demotions: Arc::new(demotions),
            slow_disks: Arc::new(slow_disks),
            listeners: Arc::new(listeners),
            deletions: Arc::new(deletions.into_iter().map(Arc::new).collect()),
            changed_at: self.changed_at,
        })
    }
}

/// What follows [`State`] at a feature level.
struct AddedParts<'a> {
    level: FeatureLevel,
    rest: &'a [u8],
}

impl<'a> AddedParts<'a> {
    /// Decodes the next part, which is empty below the level `since`. If its lists are not sorted, its own encoding is another
    /// one, and the result is `None`.
    fn take<T: Default + Serialize + Deserialize<'a>>(&mut self, since: FeatureLevel) -> Option<T> {
        if self.level < since {
            return Some(T::default());
        }
        let (part, _) = postcard::take_from_bytes(self.rest).ok()?;
        self.rest = self.rest.strip_prefix(&to_bytes(&part)[..])?;
        Some(part)
    }

    /// Decodes a part that is left out while it and all later parts are empty.
    fn take_optional<T: Default + PartialEq + Serialize + Deserialize<'a>>(
        &mut self,
        since: FeatureLevel,
    ) -> Option<T> {
        if self.rest.is_empty() {
            return Some(T::default());
        }
        self.take(since).filter(|part| *part != T::default() || !self.rest.is_empty())
    }
}

/// A map with these entries. `None` if they are not in ascending order, so that each state has only one encoding.
fn sorted<K: Ord + Clone, V>(entries: impl IntoIterator<Item = (K, V)>) -> Option<Arc<BTreeMap<K, V>>> {
    let mut map = BTreeMap::new();
    for (key, value) in entries {
        if map.last_key_value().is_some_and(|(last, _)| *last >= key) {
            return None;
        }
        map.insert(key, value);
    }
    Some(Arc::new(map))
}
