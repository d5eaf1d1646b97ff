//! One running broker: a node of the cluster, with the services that clients use.
//!
//! A broker is a learner of the managers' Raft group, so it has a copy of the cluster's metadata. It hosts a Raft group
//! for each partition with a replica on this node and disk, and connects to all other brokers.
//!
//! - `broker` starts and stops everything, `capacity` divides its memory, and `health` serves the probes and the metrics.
//! - `backend` serves requests: it implements the traits of [`broker_core::service`].
//! - `replicas` works in the background: it opens, moves, trims and removes replicas.
//! - `http` is the queue over HTTP. It shares [`group_view`] and [`shorter_retention`] with the command line.
#![forbid(unsafe_code)]

mod backend;
mod broker;
mod capacity;
mod config;
mod config_file;
mod findings;
pub mod group_view;
mod health;
mod http;
mod join;
mod leaders;
mod links;
mod overdue;
mod replicas;
pub mod shorter_retention;
#[cfg(test)]
mod testing;

pub use backend::ClusterBackend;
pub use backend::topic_defaults::{DEFAULT_COORDINATORS, DEFAULT_REPLICAS, TopicDefaults};
pub use broker::Broker;
pub use config::{BrokerConfig, OutsideListener, StartBrokerError};
pub use replicas::cleaner::DEFAULT_CLEANER_RATE;
pub use replicas::registry::Registry;
