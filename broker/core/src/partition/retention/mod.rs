//! Deletes old records.
//!
//! `policy` says which may go, and `expiry` checks them. `seals` end blocks, and `upkeep` frees their part of the log.
//! `jobs` says what a queue must keep longer.

pub(super) mod expiry;
pub(super) mod jobs;
mod partition;
pub(super) mod policy;
pub(super) mod seals;
pub(super) mod upkeep;
