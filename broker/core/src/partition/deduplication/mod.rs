//! The deduplication ids that a partition remembers, so that a job which is sent twice is stored once.
//!
//! | module | what it does |
//! |---|---|
//! | `commands` | the commands that date the ids, and say which queue they follow |
//! | `table` | the committed ids, and when they are forgotten |
//! | `jobs` | what has become of the job of an id |
//! | `sorted` | the container that makes a clone of the table cheap |
//! | `stored` | the table in a snapshot |
//! | `pending` | the ids of the batches that are appended but not applied |
//! | `permit` | the leader's permission to append a replacement |
//! | `partition` | what the entries of the log do to the ids |
//! | `queries` | what a leader asks before it proposes a [named batch](crate::record::named) |

pub(super) mod commands;
mod jobs;
mod partition;
pub(super) mod pending;
pub(super) mod permit;
pub(super) mod queries;
mod sorted;
pub(super) mod stored;
pub(super) mod table;
#[cfg(test)]
mod tests;
