//! Links, without I/O: how a partition follows one of another cluster, at the same offsets.
//!
//! A link fetches from its source, and sends the records here as a [`CopyStep`]. The partition takes a step only at its end, so
//! one that is repeated, late or from a second link changes nothing. All that a link must remember is the partition's
//! [`LinkState`].
//!
//! - `state`: the step, the state and the reasons to stop.
//! - `follow`: the next step, from what the source has answered.

mod follow;
mod state;

pub use follow::Fetched;
pub use state::{CheckedCopy, CopyStep, LINK_TAG, LinkState, LinkStop, LinkTotals};
