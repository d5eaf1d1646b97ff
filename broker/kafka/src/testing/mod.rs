//! A broker in memory and fuzz entry points, for the tests of this crate and of those above it.
#![allow(missing_docs, reason = "a test double, whose controls are named for what they do")]

pub(crate) mod broker;
mod configs;
pub mod fuzz;
mod groups;
mod partitions;
mod share_groups;
mod share_partitions;
mod transactions;

pub use broker::{Commits, FakeBroker, broker};
pub use partitions::FakePartition;
