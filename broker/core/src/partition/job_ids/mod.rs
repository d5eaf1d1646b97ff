//! The ids of the jobs that a partition has stored recently, so that a job which is sent twice is stored once.
//!
//! | module | what it does |
//! |---|---|
//! | `table` | the committed ids, and the command that dates and forgets them |
//! | `pending` | the ids of the batches that are appended but not applied |
//! | `partition` | what a leader asks before it proposes a [named batch](crate::record::named) |

pub(super) mod partition;
pub(super) mod pending;
pub(super) mod table;
#[cfg(test)]
mod tests;
