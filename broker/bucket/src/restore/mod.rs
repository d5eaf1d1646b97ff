//! Reads a backup, and changes nothing in it.
//!
//! A [`Backup`] is what the state files say: the topics, the recovery point, and where each group goes on. A [`Replay`] turns the
//! objects of one partition into the steps of a link.

mod backup;
mod replay;

pub use backup::{Backup, Choice, Positions, clusters};
pub use replay::{Replay, ReplayError};
