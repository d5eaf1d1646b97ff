//! One running broker: a node of the cluster, with the services that clients use.
//!
//! A broker is a learner of the managers' Raft group, so it has a copy of the cluster's metadata. It hosts a Raft group
//! for each partition with a replica on this node and disk, and connects to all other brokers.
//!
//! - `broker` starts and stops everything, `capacity` divides its memory, and `health` serves the probes and the metrics.
//! - `backend` serves requests: it implements the traits of [`broker_core::service`].
//! - `replicas` works in the background: it opens, moves, trims and removes replicas.
//! - `transactions` and `share` have all that this broker does for transactions and for share groups.
//! - `backup` writes to the bucket.
//! - `calls` talks to the other brokers.
#![forbid(unsafe_code)]

mod address_check;
mod backend;
mod backup;
mod broker;
mod calls;
mod capacity;
mod config;
mod config_file;
mod elections;
mod findings;
mod health;
mod join;
mod leaders;
mod listeners;
mod overdue;
mod pace;
mod replicas;
mod share;
#[cfg(test)]
mod testing;
mod transactions;

pub use backend::ClusterBackend;
pub use backend::topic_defaults::{DEFAULT_COORDINATORS, DEFAULT_REPLICAS, TopicDefaults};
pub use backup::backups::{BackupConfig, DEFAULT_BACKUP_INTERVAL};
pub use backup::completion::IncompleteBackup;
pub use broker::Broker;
pub use config::{BrokerConfig, Exposure, StartBrokerError};
pub use config_file::CONFIG_FILE_DELAY;
pub use listeners::{KAFKA_LISTENER, ListenerConfig};
pub use replicas::cleaner::DEFAULT_CLEANER_RATE;
pub use replicas::plan::internal_topic_of;
pub use replicas::registry::Registry;
