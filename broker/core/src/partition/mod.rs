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
//!
//! Each feature is a *section* with a folder: `producers`, `retention`, `compaction`, `transactions`, `share`,
//! `deduplication`, `link` and `remote`. It has the feature's state, its entries, and its part of the snapshot.

mod answer;
mod cold_reads;
mod command;
mod compaction;
mod damage;
mod deduplication;
mod ends;
mod epochs;
mod followed;
#[cfg(any(test, feature = "testing"))]
pub(crate) mod fuzz;
mod index;
mod link;
mod machine;
mod membership;
mod producers;
mod read;
mod read_ahead;
mod reader;
mod remote;
mod retention;
mod section;
mod share;
mod snapshot;
mod state;
mod step;
mod summary;
#[cfg(test)]
mod tests;
mod transactions;

pub use answer::{Answer, BatchRefusal};
pub use cold_reads::ColdReads;
pub use command::Command;
pub use compaction::cleaner;
pub use compaction::entries::{BeginPass, Keep};
pub use damage::fillers::{Fillers, Loss};
pub use damage::holes::Holes;
pub use deduplication::commands::{
    DateIds, DeduplicationPolicy, DeduplicationWindow, FollowJobs, FollowedQueue,
};
pub use deduplication::permit::ReplacementPermit;
pub use deduplication::queries::DeduplicationUsage;
pub use epochs::EpochTable;
pub use followed::Followed;
pub use machine::{PartitionMachine, producers_of};
pub use membership::{keeping_leader, next_change, removes};
pub use producers::ages::AgeProducers;
pub use producers::aging::{Aging, ProducerPolicy};
pub use producers::history::ProducerHistory;
pub use producers::table::{PRODUCERS_MAX, WINDOW};
pub use read::{BatchRead, MissingRecords, WantedEntries};
pub use read_ahead::ReadAhead;
pub use reader::PartitionReader;
pub use remote::chunk::{RemoteChunk, RemoteRead, RemoteTier, read_tier};
pub use remote::entries::{ForgetUploads, ObjectId, ObjectName, TimelineId, Uploaded};
pub use remote::tiers::Tiers;
pub use retention::expiry::{Expired, Expiry};
pub use retention::jobs::{LinkProgress, Unfinished};
pub use retention::policy::{AgeRule, Retention};
pub use retention::seals::Seal;
pub use retention::upkeep::{LogBounds, Periods, Steps, Upkeep};
pub use state::PartitionState;
pub use step::{MAX_STEP_BYTES, Step};
pub use transactions::open::UseTransactions;

/// How many slots an empty queue of unapplied entries keeps. A replica needs thousands only while it catches up.
const SPARE_SLOTS: usize = 128;
