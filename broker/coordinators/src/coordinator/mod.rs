//! The runtime for any coordinator. It knows no protocol.
//!
//! A coordinator owns one partition of an internal topic, and has two halves. Every replica applies the log to a
//! [`Store`]. The leader also runs a [`Coordinator`], which has the soft state and turns requests into commands.
//!
//! ```text
//!   request -> CoordinatorPartition -> Runtime -> Coordinator -> Log -> StoreMachine -> Store
//! ```
//!
//! - [`CoordinatorPartition`] follows the elections, and starts a [`Runtime`] for each epoch that this replica leads.
//! - [`Runtime`] adds a task, a clock and backpressure to a [`Driver`].
//! - [`Driver`] matches replies with requests, and outcomes with commands. It does no I/O; the simulator runs it, too.
//! - [`StoreMachine`] is the Raft state machine around a store.
//!
//! `tests.rs` has a complete small coordinator.

mod contract;
mod driver;
mod entry;
mod error;
mod log;
mod log_time;
mod machine;
mod partition;
mod refusal;
mod runtime;
#[cfg(test)]
mod tests;

pub use contract::{AppliedOf, CommandOf, Coordinator, Output, ProposalId, Store, Ticket};
pub use driver::{Action, Driver};
pub use entry::Entry;
pub(crate) use entry::encode;
pub use error::{CoordinatorError, NotReplicated};
pub use log::{Log, Replicating};
pub use log_time::LogTime;
pub(crate) use machine::newer_version;
pub use machine::{StoreMachine, StoreReader};
pub use partition::CoordinatorPartition;
pub(crate) use refusal::LastRefusal;
pub use runtime::{COMMANDS_MAX, Runtime};
