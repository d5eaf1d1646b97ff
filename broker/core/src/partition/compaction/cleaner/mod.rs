//! The log cleaner, without I/O: it decides which records of a compacted partition survive, and copies them forward.
//!
//! Only the leader cleans. It changes a partition through log entries alone, so all replicas hold the same records.
//!
//! - [`Schedule`] follows a replica through time, and says when a pass is due.
//! - `planner` reads the partition, and finds the offsets that go.
//! - `copier` reads it again, and makes a [`Keep`](crate::partition::Keep) step of each chunk of survivors.
//! - [`Pass`] leads through both, and tells its driver what to read and to propose.
//! - [`Headroom`] keeps disk space for the next pass.

mod copier;
mod headroom;
mod pass;
mod planner;
mod policy;
mod schedule;
#[cfg(test)]
mod tests;

pub use headroom::Headroom;
pub use pass::{Action, CleanerError, Ending, Pass, Work};
pub use policy::{Policy, Tuning};
pub use schedule::{Disk, Job, Schedule};
