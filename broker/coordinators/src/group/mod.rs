//! Coordinates groups of clients: Kafka's classic group protocol, and the consumer protocol of KIP-848.
//!
//! ```text
//!   requests, time                                    committed entries
//!         |                                                  |
//!         v                                                  v
//!   coordinator (soft, only on the leader)            store (replicated)
//!   who is in a group now, who waits for an           offsets, and the members of
//!   answer, when a session ends                       each group with what they own
//!         |        ^                                         |
//!         |        +---- outcome of a command ---------------+
//!         +---- commands ----> log ------------------------->+
//! ```
//!
//! Both halves do no I/O. The [coordinator runtime](crate::coordinator) runs them.
//!
//! The groups are spread over the partitions of an internal topic. Each partition is a Raft group with a [`GroupStore`]
//! as its state machine, and the leader of the partition runs a [`GroupCoordinator`]. When another broker takes over, it
//! starts a new coordinator from its own copy of the store.
//!
//! The sources are Kafka's protocol and KIP-134, 211, 345, 394, 496, 559, 800, 814, 848 and 1251.
//! `docs/internals/consumer-groups.md` explains the design.

mod classic;
mod consumer;
mod coordinator;
#[cfg(any(test, feature = "testing"))]
pub(crate) mod fuzz;
mod output;
mod requests;
mod settings;
pub mod store;
pub mod subscription;
#[cfg(test)]
mod tests;
mod timers;
mod view;

pub use consumer::{AssignmentJob, Target};
pub use coordinator::GroupCoordinator;
pub use output::{Reply, Request};
pub use settings::{RETENTION, Settings};
pub use store::GroupStore;
pub use view::{ClusterView, FixedView, KnownTopic};

use crate::coordinator::{CoordinatorPartition, Runtime, StoreMachine, StoreReader};

/// This broker's replica of a partition of the offsets topic.
pub type GroupPartition = CoordinatorPartition<GroupCoordinator>;
/// The coordinator of such a partition, while this broker leads it.
pub type GroupRuntime = Runtime<GroupCoordinator>;
/// The state machine of such a partition.
pub type GroupMachine = StoreMachine<GroupStore>;
/// Reads the store of a [`GroupMachine`].
pub type GroupReader = StoreReader<GroupStore>;
