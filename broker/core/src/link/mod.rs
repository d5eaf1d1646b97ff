//! Links, without I/O: how a partition follows one of another cluster, at the same offsets.
//!
//! A link fetches from its source, and sends the records to the copy as a [`CopyStep`]. The partition takes a step only at its
//! end, so a step that is repeated, late or from a second link changes nothing. All that a link must remember is the partition's
//! [`LinkState`].
//!
//! - `state`: the step, the state and the reasons to stop.
//! - `follow`: the next step, from what the source has answered.
//! - `cuts`: which copied transactions are whole.
//! - [`blockers`]: the batches at which a link would stop.
//! - `compare`, `digest`: whether a copy has the records of its source.
//! - [`problems`]: what a link reports beside the states of the partitions.

pub mod blockers;
mod compare;
mod cuts;
mod digest;
mod follow;
pub mod problems;
mod state;

pub use compare::{Comparison, MismatchKind, Mismatches, Side};
pub(crate) use cuts::Span;
pub use cuts::{CopyCut, CopyCuts, CutCommand, CutStatus, SourceCut, TopicCut};
pub use digest::RecordDigest;
pub use follow::{CatchUp, EpochEnd, Fetched};
pub use state::{CheckedCopy, CopyStep, LinkState, LinkStop, LinkTotals};

/// The leader epoch with which a link commits a group's offset, so that it can later tell its own offsets from those of consumers.
/// No partition reaches this epoch. Brokers show it to other clients as -1.
pub const LINK_EPOCH: i32 = 0x7fff_ff11;

/// The client id of a link. A quota at the source can name it, and a queue keeps the finished jobs that this client has
/// not fetched.
pub const CLIENT_ID: &str = "flotilla-link";
