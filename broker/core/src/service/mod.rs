//! The services of a broker, in words that are neither Kafka's wire format nor Raft's.
//!
//! `broker-kafka` calls these traits and `broker-server` implements them, so the protocol knows nothing of Raft:
//!
//! - [`Catalog`]: which brokers, topics and leaders there are.
//! - [`Admin`]: changes topics and their placement, allocates producer ids, describes the disk.
//! - [`Configs`]: the configs of topics, brokers and groups.
//! - [`Quorum`]: the state of the managers' group.
//! - [`Partitions`]: appends record batches to a partition, and opens it for reading ([`PartitionRead`]).
//! - [`Security`]: who may do what.
//! - [`Groups`](group::Groups): shares the partitions of topics among the members of a group, and keeps their offsets.
//! - [`SharePartitions`](share::SharePartitions): locks records for the members of share groups, and settles them.
//! - [`ShareGroups`](share::ShareGroups): the members of share groups, and where these begin to read.
//! - [`Transactions`](transaction::Transactions): coordinates transactions, and takes part in them.
//!
//! Brokers are [`NodeId`](raft_core::NodeId)s; topics have the names and ids of [`manager_metadata`]. Errors say what happened.
//! `kafka` translates them into Kafka's error numbers.

mod admin;
mod assignment;
mod catalog;
mod compaction;
mod configs;
mod disk;
mod fetched;
pub mod group;
mod kept;
mod partition;
mod partitions;
mod placement;
mod producer_ids;
mod quorum;
mod security;
pub mod share;
mod topic_admin;
pub mod transaction;

pub use admin::Admin;
pub use assignment::{AssignmentError, parse_assignment};
pub use catalog::{BrokerAddress, Catalog, ClusterInfo, PartitionInfo, TopicInfo};
pub use compaction::CompactionStatus;
pub use configs::{BrokerSettings, ConfigTarget, Configs, Listener, TopicConfigs};
pub use disk::DataDir;
pub use fetched::{Fetched, Part, SPAN_LIFE, Sending};
pub use kept::start_keeping;
pub use partition::{
    CommittedRead, Leadership, Loading, PartitionError, PartitionRead, PartitionView, ReadLimit,
};
pub use partitions::{
    ActiveProducer, BatchRules, KeyRule, OpenTransaction, Partitions, Pending, Produced, RackBrokers,
    TopicKey,
};
pub use placement::MovingPartition;
pub use producer_ids::{ProducerIdError, ProducerIdentity};
pub use quorum::{Quorum, QuorumReplica, QuorumState};
pub use security::{ACCOUNTS_NEED_LOGIN, Denied, Security, SecurityError};
pub use topic_admin::{CreatedTopic, Intent, NewTopic, TopicError};

/// All services together: what the Kafka port needs of the broker behind it.
///
/// It is used as a trait object, so that the request handlers need no type parameter.
pub trait Backend:
    Catalog
    + Admin
    + Configs
    + Quorum
    + Partitions
    + Security
    + group::Groups
    + share::SharePartitions
    + share::ShareGroups
    + transaction::Transactions
{
}

impl<
    T: Catalog
        + Admin
        + Configs
        + Quorum
        + Partitions
        + Security
        + group::Groups
        + share::SharePartitions
        + share::ShareGroups
        + transaction::Transactions,
> Backend for T
{
}
