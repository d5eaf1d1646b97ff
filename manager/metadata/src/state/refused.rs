//! Why the managers refuse a command.
//!
//! The log replays these decisions on all nodes, and state files hold some of the answers. So all versions must give the
//! same answer to the same command at the same feature level. A new reason needs a new level.

use raft_core::{DiskId, GroupId, NodeId};
use serde::{Deserialize, Serialize};

use super::access::{KeyId, MAX_KEYS_PER_USER, Mechanism, UserName};
use super::level::FeatureLevel;
use super::names::{BrokerId, TopicId, TopicName, TopicRef};
use super::settings::SettingError;
use super::{MAX_BROKER_ID, MAX_PARTITIONS_PER_TOPIC};

/// The program of a node is older than the metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error(
    "node {node} supports feature levels up to {knows}, but the cluster is at level {level}: upgrade this node"
)]
pub struct TooOld {
    /// The node.
    pub node: NodeId,
    /// The highest level that it knows.
    pub knows: FeatureLevel,
    /// The level of the cluster.
    pub level: FeatureLevel,
}

/// Why a broker was not registered.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum RegisterBrokerRefused {
    /// The broker is registered with another disk.
    #[error(
        "broker {broker} is registered with disk {registered}, but now has disk {offered}: its data directory was \
         wiped or replaced. Start it with the old data directory. If that is lost, run: flotilla cluster replace {broker}"
    )]
    OtherDisk {
        /// The broker.
        broker: BrokerId,
        /// The disk that it registered with.
        registered: DiskId,
        /// The disk that it has now.
        offered: DiskId,
    },
    /// The broker has a disk that was replaced, or that belonged to a decommissioned broker.
    #[error(
        "disk {disk} of broker {broker} was replaced or decommissioned, so it cannot be used again: start the broker with \
         an empty data directory"
    )]
    Retired {
        /// The broker.
        broker: BrokerId,
        /// Its disk.
        disk: DiskId,
    },
    /// Kafka's protocol cannot carry the id.
    #[error("broker id {broker} is too high for Kafka's protocol: use at most {MAX_BROKER_ID}")]
    IdTooHigh {
        /// The broker.
        broker: BrokerId,
    },
    /// See [`TooOld`].
    #[error(transparent)]
    TooOld(TooOld),
}

/// Why a broker got no new disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum ReplaceDiskRefused {
    /// The broker is not registered.
    #[error("broker {broker} is not registered")]
    UnknownBroker {
        /// The broker.
        broker: BrokerId,
    },
    /// The broker is registered with a disk other than the one to replace.
    #[error("broker {broker} is registered with disk {registered}, which is not the disk to be replaced")]
    OtherDisk {
        /// The broker.
        broker: BrokerId,
        /// The disk that it is registered with.
        registered: DiskId,
    },
    /// The new disk was replaced or decommissioned earlier.
    #[error(
        "disk {disk} was replaced or decommissioned earlier, so it cannot be used again: use an empty data directory"
    )]
    Retired {
        /// The new disk.
        disk: DiskId,
    },
}

/// Why the state of a broker was not changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum BrokerRefused {
    /// The broker is not registered.
    #[error("broker {broker} is not registered")]
    Unknown {
        /// The broker.
        broker: BrokerId,
    },
    /// The broker still holds partitions.
    #[error("broker {broker} still holds {}: drain it first", count_partitions(*.partitions))]
    HoldsPartitions {
        /// The broker.
        broker: BrokerId,
        /// How many.
        partitions: u64,
    },
    /// Another command has changed the broker's demotion.
    #[error("the demotion of broker {broker} has just changed: try again")]
    OtherDemotion {
        /// The broker.
        broker: BrokerId,
    },
}

/// Why brokers cannot hold a partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum PlacementRefused {
    /// A broker is not registered.
    #[error("broker {broker} is not registered")]
    UnknownBroker {
        /// The broker.
        broker: BrokerId,
    },
    /// A broker takes no new partitions.
    #[error("broker {broker} is draining, so it accepts no new partitions")]
    Draining {
        /// The broker.
        broker: BrokerId,
    },
    /// A record is acknowledged when a majority has it, which is fewer than the topic demands.
    #[error("min.insync.replicas={demanded} needs more replicas: a majority of {replicas} is {majority}")]
    MinInsync {
        /// The setting of the topic.
        demanded: usize,
        /// The number of replicas.
        replicas: usize,
        /// A majority of them.
        majority: usize,
    },
}

/// Why a topic was not created.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum CreateTopicRefused {
    /// Another topic has the name.
    #[error("topic '{name}' already exists, with id {id}")]
    Exists {
        /// The name.
        name: TopicName,
        /// The id of that topic.
        id: TopicId,
    },
    /// The id is nil, or another topic has it.
    #[error("invalid id {id} for a new topic: the id is nil or already in use. Generate another id")]
    BadId {
        /// The id.
        id: TopicId,
    },
    /// Only the topic with the offsets of consumer groups has this name, and it has no other.
    #[error(
        "topic '{name}' has the wrong kind: consumer offsets must use the name '__consumer_offsets', and other topics must not"
    )]
    ReservedName {
        /// The name.
        name: TopicName,
    },
    /// The topic would have no partitions, or too many.
    #[error("invalid number of partitions {partitions}: use 1 to {MAX_PARTITIONS_PER_TOPIC}")]
    PartitionCount {
        /// The requested number.
        partitions: usize,
    },
    /// The brokers cannot hold a partition.
    #[error("partition {partition}: {why}")]
    Placement {
        /// The partition.
        partition: u32,
        /// The reason.
        why: PlacementRefused,
    },
    /// All group numbers or all incarnations are used up.
    #[error("the cluster has no Raft group numbers left for {partitions} partitions")]
    Exhausted {
        /// The requested number of partitions.
        partitions: usize,
    },
}

/// Why a topic was not deleted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum DeleteTopicRefused {
    /// The topic does not exist.
    #[error("there is no {topic}")]
    Unknown {
        /// The topic that was to be deleted.
        topic: TopicRef,
    },
    /// `delete.topic.enable` is false.
    #[error("topic deletion is disabled, because the cluster config delete.topic.enable is false")]
    Disabled,
}

/// Why a topic got no more partitions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum AddPartitionsRefused {
    /// The topic does not exist.
    #[error("there is no topic with id {topic}")]
    Unknown {
        /// The topic.
        topic: TopicId,
    },
    /// The number of partitions decides which one coordinates a consumer group.
    #[error("the number of partitions of the consumer offsets topic cannot be changed")]
    FixedCount,
    /// The topic has another number of partitions than the command says.
    #[error("the topic now has {partitions} partitions: check the topic and try again")]
    OtherCount {
        /// Its partitions.
        partitions: usize,
    },
    /// There would be no new partitions, or the topic would have too many.
    #[error(
        "the topic would have {partitions} partitions: add at least 1, up to {MAX_PARTITIONS_PER_TOPIC} in total"
    )]
    PartitionCount {
        /// The number that the topic would have.
        partitions: usize,
    },
    /// The brokers cannot hold a partition.
    #[error("partition {partition}: {why}")]
    Placement {
        /// The partition.
        partition: u32,
        /// The reason.
        why: PlacementRefused,
    },
    /// All group numbers are used up.
    #[error("the cluster has no Raft group numbers left")]
    Exhausted,
    /// A share group that reads the topic has a limit that is too low for so many partitions.
    #[error("a share group of the topic would have an {0}")]
    GroupLimit(SettingError),
}

/// Why the settings of a topic were not changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum AlterSettingsRefused {
    /// The topic does not exist.
    #[error("there is no topic with id {topic}")]
    Unknown {
        /// The topic.
        topic: TopicId,
    },
    /// The topic is internal.
    #[error("this internal topic has no configs")]
    NoSettings,
    /// A setting is invalid.
    #[error(transparent)]
    Setting(SettingError),
    /// A partition has too few replicas for the new settings.
    #[error("partition {partition}: {why}")]
    Placement {
        /// The partition.
        partition: u32,
        /// The reason.
        why: PlacementRefused,
    },
}

/// Why a partition keeps its replicas.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum SetReplicasRefused {
    /// The group belongs to no topic.
    #[error("Raft group {group} does not belong to any topic")]
    Unknown {
        /// The group.
        group: GroupId,
    },
    /// The replicas were changed meanwhile.
    #[error(
        "the partition's replicas changed in the meantime (their epoch is now {epoch}): check them and try again"
    )]
    OtherEpoch {
        /// Their epoch.
        epoch: u64,
    },
    /// The brokers cannot hold the partition.
    #[error(transparent)]
    Placement(PlacementRefused),
    /// There is no reassignment to cancel or to complete.
    #[error("no reassignment of the partition is in progress")]
    NoReassignment,
}

/// Why a broker got no producer ids.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum AllocateProducerIdsRefused {
    /// The broker is not registered.
    #[error("broker {broker} is not registered: it must register before it requests producer ids")]
    UnknownBroker {
        /// The broker.
        broker: BrokerId,
    },
    /// All 2^63 producer ids are used up.
    #[error("the cluster has no producer ids left")]
    Exhausted,
}

/// Why the feature level was not raised.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum RaiseLevelRefused {
    /// The cluster has a higher level already.
    #[error("the cluster is already at feature level {level}, and the level cannot be lowered")]
    Lower {
        /// The level of the cluster.
        level: FeatureLevel,
    },
    /// The command names no manager.
    #[error("no managers are listed")]
    NoManagers,
    /// A manager has not registered.
    #[error(
        "manager {manager} has not yet reported which feature levels it supports: start it, or upgrade it"
    )]
    UnknownManager {
        /// The manager.
        manager: NodeId,
    },
    /// A node does not know the level.
    #[error("node {node} supports feature levels only up to {knows}: upgrade it first")]
    Behind {
        /// The node.
        node: NodeId,
        /// The highest level that it knows.
        knows: FeatureLevel,
    },
}

/// Why users or their rights were not changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum AccessRefused {
    /// The user has no such password.
    #[error("user '{user}' has no password for {}", .mechanism.name())]
    NoCredential {
        /// The user.
        user: UserName,
        /// The mechanism.
        mechanism: Mechanism,
    },
    /// The credential does not fit its mechanism.
    #[error("the client encoded the password incorrectly: use another client")]
    BadCredential,
    /// There are as many passwords and superusers as possible.
    #[error(
        "there would be too many passwords and superusers: delete some users, or raise max.metadata.entries"
    )]
    TooManyUsers,
    /// There are as many rules as possible.
    #[error("there would be too many ACLs: use prefixes and '*', or raise max.metadata.entries")]
    TooManyRules,
    /// No user could undo it.
    #[error("access control would be on with no superuser: first run `flotilla cluster superuser NAME`")]
    NoSuperuser,
    /// There are as many quotas as possible.
    #[error("there would be too many quotas: use defaults, or raise max.metadata.entries")]
    TooManyQuotas,
    /// The user is a superuser, and the one who asks is none.
    #[error("only a superuser may change the password of a superuser")]
    Superuser,
    /// The access key belongs to a superuser, and the one who asks is none.
    #[error("only a superuser may create or delete an access key of a superuser")]
    SuperuserKey,
    /// The owner of a new access key has no password.
    #[error("there is no user '{user}': first create the user with `flotilla user create`")]
    NoUser {
        /// The user.
        user: UserName,
    },
    /// No access key has this id.
    #[error("there is no access key {id}: `flotilla user key list` shows all keys")]
    NoKey {
        /// The id.
        id: KeyId,
    },
    /// Another access key has the id of the new key.
    #[error("another access key has the generated id: try again")]
    KeyExists,
    /// The user has as many access keys as possible.
    #[error(
        "user '{user}' already has {MAX_KEYS_PER_USER} access keys: first delete a key with `flotilla user key delete`"
    )]
    TooManyKeys {
        /// The user.
        user: UserName,
    },
}

/// "1 partition" or "2 partitions".
pub(crate) fn count_partitions(count: u64) -> String {
    format!("{count} partition{}", if count == 1 { "" } else { "s" })
}
