//! The services of a broker, in words that are neither Kafka's wire format nor Raft's.
//!
//! `kafka` and `partition` both stand on this module and do not know each other. `kafka` calls the traits,
//! `partition` and `cluster` implement them:
//!
//! - [`Catalog`]: which brokers, topics and leaders there are.
//! - [`TopicAdmin`]: creates, changes and deletes topics.
//! - [`Configs`]: the configs of topics and brokers.
//! - [`Quorum`]: the state of the managers' group.
//! - [`Partitions`]: appends record batches to a partition, and opens it for reading ([`PartitionRead`]).
//! - [`Placement`]: moves partitions between brokers.
//! - [`Disk`]: how much this broker holds.
//! - [`ProducerIds`]: ids for idempotent producers.
//! - [`Security`]: who may do what.
//! - [`Groups`](group::Groups): shares the partitions of topics among the members of a group, and keeps their offsets.
//!
//! Brokers are [`NodeId`](raft_core::NodeId)s; topics have the names and ids of [`manager`]. Errors say what happened.
//! `kafka` translates them into Kafka's error numbers.

mod assignment;
mod catalog;
mod configs;
mod disk;
pub mod group;
mod partition;
mod partitions;
mod placement;
mod producer_ids;
mod quorum;
mod security;
mod topic_admin;

pub use assignment::AssignmentError;
pub(crate) use assignment::parse_assignment;
pub use catalog::{BrokerAddress, Catalog, ClusterInfo, PartitionInfo, TopicInfo};
pub use configs::{BrokerSettings, ConfigTarget, Configs, Listener, TopicConfigs};
pub use disk::{DataDir, Disk};
pub use partition::{Leadership, PartitionError, PartitionRead, PartitionView, ReadLimit};
pub use partitions::{ActiveProducer, BatchRules, Partitions, Pending, Produced, TopicKey};
pub use placement::{MovingPartition, Placement};
pub use producer_ids::{ProducerIdError, ProducerIdentity, ProducerIds};
pub use quorum::{Quorum, QuorumReplica, QuorumState};
pub use security::{Denied, Security, SecurityError};
pub use topic_admin::{CreatedTopic, Intent, NewTopic, TopicAdmin, TopicError};

/// All services together: what the Kafka edge needs of the broker behind it.
pub trait Backend:
    Catalog
    + TopicAdmin
    + Configs
    + Quorum
    + Placement
    + Partitions
    + Disk
    + ProducerIds
    + Security
    + group::Groups
{
}

impl<
    T: Catalog
        + TopicAdmin
        + Configs
        + Quorum
        + Placement
        + Partitions
        + Disk
        + ProducerIds
        + Security
        + group::Groups,
> Backend for T
{
}
