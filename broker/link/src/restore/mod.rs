//! `flotilla restore`: a link whose source is a bucket.
//!
//! It creates linked `topics`, copies their `records`, adds the `settings` and the offsets of groups, and promotes them. Like a
//! link it keeps no state, so it can be repeated after an interruption.

mod command;
mod records;
mod settings;
mod topics;

pub use command::{Restore, Restored, check};
pub use records::Progress;
