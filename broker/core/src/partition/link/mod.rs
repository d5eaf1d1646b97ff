//! The copy of another cluster's partition: see [`crate::link`].
//!
//! A step is one entry of the dirty part, with its gaps inside. So the offsets of entries still have no gaps, and a missing entry
//! never looks like one. Its producer ids stay in the bytes, and enter no table.

mod cuts;
pub(super) mod entries;
pub(super) mod partition;
