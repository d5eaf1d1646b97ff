//! Idempotent producers (KIP-98).
//!
//! `table` recognises retries, and `early` the batches that overtake their predecessors. `ages` and `aging` forget idle producers.

pub(super) mod ages;
pub(super) mod aging;
pub(super) mod early;
pub(super) mod history;
mod partition;
pub(super) mod table;
