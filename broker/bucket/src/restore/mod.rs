//! Reads a backup, and changes nothing in it.
//!
//! A [`Backup`] is what the state files of one timeline say: the topics, the recovery point, and where each group continues. A
//! [`Replay`] turns the objects of one partition into the steps of a link.

mod backup;
mod catalogs;
mod coverage;
mod cut;
mod extent;
mod listing;
mod reader;
mod replay;
mod retrying;
mod rollback;

pub use backup::{Backup, Positions};
pub use catalogs::Choice;
pub use coverage::{Chosen, Coverage};
pub use extent::{Extent, Until};
pub use replay::{Findings, Gap, Replay, ReplayError, record_batches};
pub use retrying::Retrying;
