//! One partition: a replicated state machine, and readers of its committed records.
//!
//! [`PartitionMachine`] is the state machine of the partition's Raft group. It assigns offsets and recognises a
//! producer's retries. It does no I/O and knows no clients. [`PartitionReader`] reads committed batches from the log,
//! for any number of tasks at once. They share only a [`PartitionState`].
//!
//! A snapshot of the state machine has no records, so the log keeps them. [`Retention`] says when they go. The
//! [`cleaner`] of a compacted topic copies the survivors forward in the same log, so that the older entries can go.
//!
//! Readers see the records below the high watermark. That is the commit index, expressed as an offset. With
//! `read_committed` they stop earlier, at the first record of an open transaction.

mod aborted;
mod ages;
mod answer;
mod base;
pub mod cleaner;
mod command;
mod deliveries;
mod early;
mod ends;
mod epochs;
mod expiry;
mod followed;
#[cfg(any(test, feature = "testing"))]
pub(crate) mod fuzz;
mod gate;
mod history;
mod index;
mod machine;
mod membership;
mod producers;
mod read;
mod reader;
mod retention;
mod rows;
mod seals;
mod snapshot;
mod state;
mod step;
mod summary;
#[cfg(test)]
mod tests;
mod transactions;
mod upkeep;

pub use ages::{Aging, ProducerPolicy};
pub use answer::{Answer, BatchRefusal};
pub use command::{AgeProducers, BeginPass, Command, Seal, UseTransactions};
pub use epochs::EpochTable;
pub use expiry::{Expired, Expiry};
pub use followed::Followed;
pub use history::{HISTORY_TAG, ProducerHistory};
pub use machine::{PartitionMachine, producers_of};
pub use membership::next_change;
pub use producers::{PRODUCERS_MAX, WINDOW};
pub use read::{BatchRead, MissingRecords, WantedEntries};
pub use reader::PartitionReader;
pub use retention::Retention;
pub use state::PartitionState;
pub use step::{Keep, MAX_STEP_BYTES, Step};
pub use upkeep::{LogBounds, Periods, Steps, Upkeep};
