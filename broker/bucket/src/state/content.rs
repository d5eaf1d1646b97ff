//! What state files have, in JSON. A reader ignores unknown fields. Never rename one.

use std::collections::BTreeMap;

use broker_core::record::{LeaderEpoch, Offset};
use raft_core::GroupId;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// Values by name.
pub type Configs = BTreeMap<String, String>;

/// What one broker leads.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerState {
    /// The partitions that are backed up.
    #[serde(with = "by_group")]
    pub partitions: BTreeMap<GroupId, PartitionEntry>,
    /// The partitions that coordinate consumer groups.
    #[serde(with = "by_group")]
    pub coordinators: BTreeMap<GroupId, CoordinatorEntry>,
}

/// A partition, as its leader sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionEntry {
    /// The epoch of that leader.
    pub epoch: LeaderEpoch,
    /// The log start offset.
    pub start: Offset,
    /// The first offset that no object has.
    pub end: Offset,
    /// See [`Schedule::complete_ms`](crate::upload::Schedule::complete_ms).
    pub complete_ms: Option<i64>,
    /// The start offset of each share group.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub share_starts: BTreeMap<String, Offset>,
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
    /// The Raft group of each partition.
    #[serde(with = "groups")]
    pub partitions: Vec<GroupId>,
}

/// An ACL, with the numbers of Kafka's protocol.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the fields of CreateAcls")]
pub struct Acl {
    pub resource_type: i8,
    pub resource_name: String,
    pub pattern_type: i8,
    pub principal: String,
    pub host: String,
    pub operation: i8,
    pub permission_type: i8,
}

/// A quota, with the names of Kafka's protocol.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quota {
    /// The name of each part of the entity, or `None` for its default.
    pub entity: BTreeMap<String, Option<String>>,
    /// Such as `producer_byte_rate`.
    pub key: String,
    /// In bytes per second.
    pub value: u64,
}

/// Groups as the names of their folders.
mod groups {
    use raft_core::GroupId;
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(groups: &[GroupId], out: S) -> Result<S::Ok, S::Error> {
        out.collect_seq(groups.iter().map(GroupId::to_string))
    }

    pub(super) fn deserialize<'a, D: Deserializer<'a>>(input: D) -> Result<Vec<GroupId>, D::Error> {
        Vec::<String>::deserialize(input)?.iter().map(|name| name.parse().map_err(Error::custom)).collect()
    }
}

/// The same for keys.
mod by_group {
    use std::collections::BTreeMap;

    use raft_core::GroupId;
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    pub(super) fn serialize<T: Serialize, S: Serializer>(
        map: &BTreeMap<GroupId, T>,
        out: S,
    ) -> Result<S::Ok, S::Error> {
        out.collect_map(map.iter().map(|(group, value)| (group.to_string(), value)))
    }

    pub(super) fn deserialize<'a, T: Deserialize<'a>, D: Deserializer<'a>>(
        input: D,
    ) -> Result<BTreeMap<GroupId, T>, D::Error> {
        let named = BTreeMap::<String, T>::deserialize(input)?.into_iter();
        named.map(|(name, value)| Ok((name.parse().map_err(Error::custom)?, value))).collect()
    }
}
