//! The simulator: the real core, log, node and state machines over a simulated disk, network and clock.
//!
//! Everything runs on one thread, and a seed decides everything. So the same seed always has the same history, and the same
//! hash of it. After each step, checkers outside the product test every [`Invariant`].
//!
//! ```
//! use sim::{Invariant, Mutant, RunOptions};
//!
//! // Processes die, disks tear writes and the network splits. No invariant is broken.
//! let history = sim::run(&RunOptions::new(3), None);
//! assert!(history.crashes > 0 && history.violation.is_none());
//!
//! // With a known bug, a node acknowledges entries before its fsync.
//! let with_bug = |seed| RunOptions { mutant: Some(Mutant::AcknowledgedBeforeFsync), ..RunOptions::new(seed) };
//! let (_, violation) = (0..25).find_map(|seed| sim::run(&with_bug(seed), None).violation).unwrap();
//! assert_eq!(violation.invariant, Invariant::L4);
//! ```
//!
//! | | what is real | use it for |
//! |---|---|---|
//! | [`run`], the full tier | core, log, node and state machines | bugs between the crates, and in the bytes on disk |
//! | [`core`](mod@crate::core), the core tier | `raft-core` | bugs that need many faults; it shrinks them to short scripts |
//! | [`bucket`], the bucket tier | partitions, uploaders, publishers and restores | rollbacks, clones, wrong clocks and wrong buckets |
//! | [`check`], the model checker | `raft-core` | every state of a small group |
//!
//! Threads, sockets, TLS and the Kafka protocol are not simulated. The end-to-end tests cover them.
#![forbid(unsafe_code)]
#![allow(clippy::duplicate_mod, reason = "what runs on a core is built once for each build of the core")]
pub mod bucket;
pub mod check;
pub mod core;
mod ending;
mod full;
mod invariant;
pub mod json;
mod marks;
mod mutants;
mod mutated;
mod real;
mod restored;
pub mod rng;

pub use ending::{Ending, Failure};
pub use full::{FullMark, FullMarks, LEGEND, MIN_STEPS, Mutant, RunOptions, Summary, Workload, run};
pub use invariant::{Invariant, Violation};
