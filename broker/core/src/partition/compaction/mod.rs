//! Keeps the last record of each key.
//!
//! The [`cleaner`] runs on the leader and proposes `entries`. They build the `base` on all replicas.

pub(super) mod base;
pub mod cleaner;
pub(super) mod entries;
mod partition;
pub(super) mod rows;
