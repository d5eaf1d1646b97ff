//! One running broker: a node of the cluster, with the services that clients use.
//!
//! A broker is a learner of the managers' Raft group, so it has a copy of the cluster's metadata. It hosts a Raft group
//! for each partition with a replica on this node and disk, and connects to all other brokers. When the metadata
//! changes, `plan` says what is missing, and `reconcile` does it. `members` changes who votes in the partitions that this
//! broker leads, and `balance` hands them over to the brokers that should lead them.
//!
//! A broker removes the data of a partition only after a committed delete of its topic, or once the partition has
//! committed that it goes on with other brokers (`moved`).

mod assignment;
mod backend;
mod balance;
mod broker;
mod catalog;
mod config;
mod coordinator;
mod first_use;
mod groups;
mod hearsay;
mod history;
mod join;
mod leaders;
mod members;
mod monitor;
mod moved;
mod placement;
mod plan;
mod produce;
mod producer_ids;
mod reassignments;
mod reconcile;
mod recovered;
mod registry;
mod retention;
mod segments;
mod throttles;
mod topic_changes;
mod topic_defaults;
mod topic_errors;

pub use backend::ClusterBackend;
pub use broker::Broker;
pub use config::{BrokerConfig, OutsideListener, StartBrokerError};
pub use members::next_change;
pub use registry::Registry;
pub use topic_defaults::{DEFAULT_COORDINATORS, DEFAULT_REPLICAS, TopicDefaults};
