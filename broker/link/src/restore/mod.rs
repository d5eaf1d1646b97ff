//! `flotilla restore`: a link whose source is a bucket.
//!
//! It chooses the backup (`choose`), refuses groups with `members`, creates linked `topics`, copies their `records`,
//! adds the `settings` and the offsets of groups, checks the result (`verify`), and promotes the topics. Each topic
//! records its `origin`. The command itself keeps no state, so it can be repeated after an interruption.

mod added_partitions;
mod cautions;
mod choose;
mod command;
mod exposure;
mod groups;
mod members;
mod origin;
mod records;
mod report;
mod settings;
mod target;
mod topics;
mod verify;

pub use cautions::Cautions;
pub use choose::{ChoiceError, Selection};
pub use command::{Restore, check};
pub use records::Progress;
pub use report::{Report, RestoredPartition};
pub use target::Target;
