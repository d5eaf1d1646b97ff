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
//! [`GroupHost`] runs a coordinator. It is the only part that knows a runtime or a clock. [`GroupMachine`] applies the
//! log.
//!
//! The groups are spread over the partitions of an internal topic. Each partition is a Raft group with a [`GroupStore`]
//! as its state machine, and the leader of the partition runs a [`Coordinator`]. When another broker takes over, it
//! starts a new coordinator from its own copy of the store.
//!
//! The sources are Kafka's protocol and KIP-134, 211, 345, 394, 496, 559, 800 and 814. `docs/consumer-groups.md` explains
//! the design.

pub mod classic;
#[cfg(any(test, feature = "testing"))]
pub(crate) mod fuzz;
mod host;
mod machine;
pub mod store;
pub mod subscription;

pub use classic::Coordinator;
pub use host::{GroupHost, GroupLog, Replicating};
pub use machine::{GroupMachine, GroupReader};
pub use store::GroupStore;
