//! Sample batches and fuzz entry points, for the tests of this crate and of those above it.

pub mod edits;
pub mod fuzz;
pub mod sample;
