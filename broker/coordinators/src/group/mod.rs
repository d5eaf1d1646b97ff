//! Coordinates groups of clients: Kafka's classic group protocol.
//!
//! ```text
//!   requests, time                                    committed entries
//!         |                                                  |
//!         v                                                  v
//!   coordinator (soft, only on the leader)            store (replicated)
//!   who is in a group now, who waits for an           offsets, and the members of
//!   answer, when a session ends                       each group's last generation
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
//! The sources are Kafka's protocol and KIP-134, 211, 345, 394, 496, 559, 800 and 814. `docs/consumer-groups.md` explains
//! the design.

pub mod classic;
#[cfg(any(test, feature = "testing"))]
pub(crate) mod fuzz;
mod requests;
pub mod store;
pub mod subscription;
#[cfg(test)]
mod tests;

pub use classic::GroupCoordinator;
pub use store::GroupStore;

use crate::coordinator::{CoordinatorPartition, Runtime, StoreMachine, StoreReader};

/// This broker's replica of a partition of the offsets topic.
pub type GroupPartition = CoordinatorPartition<GroupCoordinator>;
/// The coordinator of such a partition, while this broker leads it.
pub type GroupRuntime = Runtime<GroupCoordinator>;
/// The state machine of such a partition.
pub type GroupMachine = StoreMachine<GroupStore>;
/// Reads the store of a [`GroupMachine`].
pub type GroupReader = StoreReader<GroupStore>;
