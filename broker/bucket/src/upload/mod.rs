//! What the leader of a partition does to the bucket, without I/O.
//!
//! A [`Schedule`] says which [`Job`] is due. Its driver runs one job of a partition at a time:
//!
//! - It feeds an [`Upload`] with reads, PUTs the object, and only then proposes its command.
//! - It gives a [`Sweep`] the list of the partition's objects, and deletes the garbage.

mod builder;
mod schedule;
mod sweep;
mod tuning;

pub use builder::{NewObject, Upload, UploadError};
pub use schedule::{Job, Policy, Schedule};
pub use sweep::{Sweep, Swept};
pub use tuning::Tuning;
