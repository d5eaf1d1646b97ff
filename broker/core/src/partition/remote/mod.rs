//! The objects that a partition has in the bucket, and the records that only they hold.
//!
//! ```text
//! log start        local start        uploaded end        last stable offset
//!     | only in objects | in both tiers     | only in the log     |
//! ```
//!
//! The leader's uploader, in `broker-bucket`, looks at the [`Tiers`](tiers::Tiers) and proposes `entries`. They build the `table`
//! on all replicas. `chunk` has the records on their way into an object and out of it.

pub(super) mod chunk;
pub(super) mod entries;
mod partition;
pub(super) mod table;
pub(super) mod tiers;
