//! The replicated metadata: brokers, topics, partitions and share groups.
//!
//! The same commands at the same indexes give the same state on every replica, byte for byte ([`Metadata::encode`]). So
//! there is no clock, no I/O and no randomness here; the proposer draws the ids. The metadata does not say which
//! brokers are up and which ones lead. The nodes know that.
//!
//! [`Metadata::check_invariants`] checks these rules, and more:
//!
//! - A group number is used only once. A group that was created and belongs to no topic is deleted.
//! - A partition is on registered brokers. A broker that holds one cannot be decommissioned.
//! - A disk that was replaced or decommissioned never returns.
//! - Every node knows the feature level of the cluster.
//! - If clients must log in, there is a superuser, who can turn that off again.

pub mod access;
mod apply;
mod assignments;
pub(crate) mod command;
mod compaction;
pub mod configs;
mod deletions;
mod demotion;
mod encoding;
pub(crate) mod entries;
mod fitness;
mod group_queries;
pub mod groups;
pub mod hosts;
mod internal;
mod invariants;
mod level;
mod listeners;
mod metadata;
mod model;
mod names;
pub mod racks;
mod recovery;
mod refused;
mod replicas;
mod settings;
mod timeline;
pub(crate) mod topic_index;

pub use apply::Unreadable;
pub use assignments::{AssignmentChange, Reassignment, Transition};
pub use command::{
    BrokerRegistration, Command, CommandError, NewGroups, Registration, Response, TopicCreated, TopicDeleted,
};
pub use configs::TopicSettings;
pub use deletions::{Deletion, Remains};
pub use demotion::Demotion;
pub use encoding::DecodeError;
pub use fitness::Fitness;
pub use internal::{CONSUMER_OFFSETS, InternalTopic, TRANSACTION_STATE};
pub use level::FeatureLevel;
pub use listeners::ListenerAddresses;
pub use metadata::Metadata;
pub use model::{Broker, BrokerState, Partition, ProducerIdBlock, Topic, TopicKind};
pub use names::TopicRef;
pub use names::{
    BrokerId, MAX_RACK_BYTES, MAX_TOPIC_NAME_BYTES, PartitionId, Rack, RackError, TopicId, TopicName,
    TopicNameError,
};
pub use recovery::LastRecovery;
pub(crate) use refused::count_partitions;
pub use refused::{
    AccessRefused, AddPartitionsRefused, AllocateProducerIdsRefused, AlterSettingsRefused, BrokerRefused,
    CreateTopicRefused, DeleteTopicRefused, PlacementRefused, RaiseLevelRefused, RegisterBrokerRefused,
    ReplaceDiskRefused, SetReplicasRefused, TooOld,
};
pub use replicas::{Replicas, ReplicasError};
pub use settings::{CleanupPolicy, Setting, SettingChange, SettingError, SettingKey, TimestampType};
pub use timeline::Timeline;

/// The largest number of partitions of a topic.
pub const MAX_PARTITIONS_PER_TOPIC: usize = 10_000;

/// The largest number of replicas of a partition: as many as a group may have voters.
pub const MAX_REPLICAS: usize = raft_core::MAX_VOTERS;

/// The highest broker id. Kafka's protocol has 31 bits for it.
pub const MAX_BROKER_ID: u64 = i32::MAX as u64;

/// The number of producer ids that a broker gets at a time.
pub const PRODUCER_IDS_PER_BLOCK: u64 = 1_000;

#[cfg(test)]
mod tests;
