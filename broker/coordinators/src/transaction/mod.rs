//! Coordinates transactions, in both of Kafka's protocols.
//!
//! ```text
//!   producer --- InitProducerId, AddPartitionsToTxn, EndTxn ---> coordinator ---> store
//!      |                                                          ^      |
//!      | Produce, TxnOffsetCommit                            Join |      | Mark
//!      v                                                          |      v
//!   participant: the leader of a partition, or a group coordinator -------
//! ```
//!
//! The transactional ids are spread over the partitions of an internal topic. Each has a [`TransactionStore`] as its state
//! machine, which judges every request. One committed entry decides a transaction. The leader runs a
//! [`TransactionCoordinator`], which aborts transactions at their timeout, and repeats each marker until its participant has
//! committed it. Both do no I/O: the [coordinator runtime](crate::coordinator) runs them.
//!
//! The arrows are in [`requests`], [`participant`] and [`markers`]. They leave their I/O to a [`TransactionHost`].
//! Backups and links need a [`cut`] to keep transactions whole.
//!
//! The sources are Kafka's protocol and KIP-98, 360, 447, 664 and 890. `docs/internals/transactions.md` explains the design.

mod coordinator;
pub mod cut;
#[cfg(any(test, feature = "testing"))]
pub(crate) mod fuzz;
mod host;
mod join;
pub mod markers;
pub mod participant;
mod pause;
mod progress;
pub mod requests;
pub mod store;
#[cfg(test)]
mod tests;

pub use coordinator::{Delivery, Reply, Request, Settings, TransactionCoordinator};
pub use host::TransactionHost;
pub use join::{Join, Joined, PARTICIPANTS_PER_CALL};
pub use store::TransactionStore;

use crate::coordinator::{CoordinatorPartition, Runtime, StoreMachine, StoreReader};

/// This broker's replica of a partition of the transaction topic.
pub type TransactionPartition = CoordinatorPartition<TransactionCoordinator>;
/// The coordinator of such a partition, while this broker leads it.
pub type TransactionRuntime = Runtime<TransactionCoordinator>;
/// The state machine of such a partition.
pub type TransactionMachine = StoreMachine<TransactionStore>;
/// Reads the store of a [`TransactionMachine`].
pub type TransactionReader = StoreReader<TransactionStore>;
