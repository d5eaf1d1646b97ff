//! What state files have, in JSON. A reader ignores unknown fields. Never rename one.

use std::collections::BTreeMap;

use broker_core::partition::{ObjectId, TimelineId};
use broker_core::protocol::acl::Acl;
use broker_core::record::{LeaderEpoch, Offset};
use raft_core::GroupId;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::cut::CatalogCut;
use super::job_files::StoredQueue;

/// Values by name.
pub type Configs = BTreeMap<String, String>;

/// For each broker, the greatest tick among the heads that the writer had seen. A list may omit a head, so a broker can take a
/// tick that is too low. Only a head of that broker itself proves that its files up to a tick were read earlier.
pub type SeenTicks = BTreeMap<u64, u64>;

/// What one broker leads.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerState {
    /// The partitions that are backed up.
    #[serde(with = "by_name")]
    pub partitions: BTreeMap<GroupId, PartitionEntry>,
    /// The partitions that coordinate consumer groups.
    #[serde(with = "by_name")]
    pub coordinators: BTreeMap<GroupId, CoordinatorEntry>,
    /// When the content was read, in milliseconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub read_ms: Option<i64>,
    /// A live broker whose heads did not advance in this bucket.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missing_peer: Option<u64>,
    /// What the broker had seen at each `complete_tick` of its partitions.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub seen_ticks: BTreeMap<u64, SeenTicks>,
}

/// A partition, as its leader sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionEntry {
    /// The epoch of that leader.
    pub epoch: LeaderEpoch,
    /// The log start offset.
    pub start: Offset,
    /// The log start offset when that leader began its backup, unless it was 0. Earlier releases did not write it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_start: Option<Offset>,
    /// The first offset that no object has.
    pub end: Offset,
    /// The objects contain every record that was acknowledged before this time, in milliseconds since 1970.
    pub complete_ms: Option<i64>,
    /// They also contain every record that was acknowledged before a state file up to this tick was read, if the broker had
    /// [seen](BrokerState::seen_ticks) that file's head.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub complete_tick: Option<u64>,
    /// The offset after the last acknowledged record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub high_watermark: Option<Offset>,
    /// The offset after the records that a link or a restore has copied.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copied_end: Option<Offset>,
    /// Whether a transaction of this cluster has written to the partition.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_transactions: bool,
    /// Rises with each step of the cleaner.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<u64>,
    /// The greatest id that the table has taken.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_object: Option<ObjectId>,
    /// The ancestors of the timeline to which the table refers, each with the greatest id there. Their later objects belong to
    /// another history.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty", with = "by_name")]
    pub inherited: BTreeMap<TimelineId, ObjectId>,
    /// The start offset of each share group.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub share_starts: BTreeMap<String, Offset>,
    /// The state of each of those groups, at the same moment. Earlier releases wrote only the start offsets.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub share_states: BTreeMap<String, StoredQueue>,
}

/// The committed offsets of each consumer group.
pub type CoordinatorEntry = BTreeMap<String, Vec<Committed>>;

/// A committed offset. It has no leader epoch, because a restored partition has other ones.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the fields of OffsetCommit")]
pub struct Committed {
    pub topic: Uuid,
    pub partition: u32,
    pub offset: Offset,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub metadata: String,
}

/// The metadata of the cluster, without passwords.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Catalog {
    /// The topics that are backed up.
    pub topics: Vec<CatalogTopic>,
    /// The partitions that coordinate consumer groups.
    #[serde(with = "groups")]
    pub coordinators: Vec<GroupId>,
    /// The cluster configs that were set at run time.
    pub cluster_configs: Configs,
    /// The configs of each group that has any.
    pub group_configs: BTreeMap<String, Configs>,
    /// All ACLs.
    pub acls: Vec<Acl>,
    /// All quotas.
    pub quotas: Vec<Quota>,
    /// The catalog contains every change from before this time, in milliseconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub complete_ms: Option<i64>,
    /// The catalog was read after all state files up to this tick whose heads the broker had seen.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub complete_tick: Option<u64>,
    /// What the broker had seen at that tick.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seen_ticks: Option<SeenTicks>,
    /// The greatest number of a Raft group in any topic, backed up or not. A partition with a greater number did not exist yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_group: Option<u32>,
    /// The topics that are not backed up.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub excluded_topics: Vec<String>,
    /// The partitions of those topics.
    #[serde(default, skip_serializing_if = "Vec::is_empty", with = "groups")]
    pub excluded_partitions: Vec<GroupId>,
    /// The names of the users. A backup contains no passwords.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub users: Vec<String>,
    /// Whether clients had to log in.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub requires_login: bool,
    /// Which transactions were committed. From feature level 15 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cut: Option<CatalogCut>,
}

impl Catalog {
    /// The partitions of all its topics.
    pub fn partitions(&self) -> impl Iterator<Item = GroupId> {
        self.topics.iter().flat_map(|topic| topic.partitions.iter().copied())
    }

    /// Whether the catalog proves that a partition was created later. A partition that it merely lacks may have had no backup.
    pub(crate) fn predates(&self, group: GroupId) -> bool {
        self.last_group.is_some_and(|last| group.number() > last)
    }
}

/// A topic.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CatalogTopic {
    /// Its name.
    pub name: String,
    /// Its id.
    pub id: Uuid,
    /// Its replication factor.
    pub replicas: u16,
    /// Its own configs, and those that it inherits from the cluster.
    pub configs: Configs,
    /// The names of the inherited configs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub inherited_configs: Vec<String>,
    /// The Raft group of each partition.
    #[serde(with = "groups")]
    pub partitions: Vec<GroupId>,
}

/// A quota, with the names of Kafka's protocol.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quota {
    /// The name of each part of the entity, or `None` for its default.
    pub entity: BTreeMap<String, Option<String>>,
    /// Such as `producer_byte_rate`.
    pub key: String,
    /// In bytes per second. For another kind of quota, the bits of its 64-bit float.
    pub value: u64,
}

/// Groups as the names of their folders.
pub(super) mod groups {
    use raft_core::GroupId;
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serializer};

    pub(in crate::state) fn serialize<S: Serializer>(groups: &[GroupId], out: S) -> Result<S::Ok, S::Error> {
        out.collect_seq(groups.iter().map(GroupId::to_string))
    }

    pub(in crate::state) fn deserialize<'a, D: Deserializer<'a>>(input: D) -> Result<Vec<GroupId>, D::Error> {
        Vec::<String>::deserialize(input)?.iter().map(|name| name.parse().map_err(Error::custom)).collect()
    }
}

/// Groups and timelines as keys, with the names of their folders.
pub(super) mod by_name {
    use std::collections::BTreeMap;
    use std::fmt::Display;
    use std::str::FromStr;

    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    pub(in crate::state) fn serialize<K: Display, T: Serialize, S: Serializer>(
        map: &BTreeMap<K, T>,
        out: S,
    ) -> Result<S::Ok, S::Error> {
        out.collect_map(map.iter().map(|(key, value)| (key.to_string(), value)))
    }

    pub(in crate::state) fn deserialize<
        'a,
        K: FromStr<Err: Display> + Ord,
        T: Deserialize<'a>,
        D: Deserializer<'a>,
    >(
        input: D,
    ) -> Result<BTreeMap<K, T>, D::Error> {
        let named = BTreeMap::<String, T>::deserialize(input)?.into_iter();
        named.map(|(name, value)| Ok((name.parse().map_err(Error::custom)?, value))).collect()
    }
}
