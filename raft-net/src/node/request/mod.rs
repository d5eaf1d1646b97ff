//! The requests of the application, from admission to their outcome.
//!
//! | file | what it does |
//! |---|---|
//! | `commands.rs`, `batches.rs`, `queries.rs`, `changes.rs` | the four kinds of requests |
//! | `admission.rs`, `requests.rs`, `waiting.rs` | which requests are taken, and what each waits for |
//! | `dedup.rs`, `unapplied.rs` | why a command that arrives twice is applied once |

pub(super) mod admission;
pub(super) mod batches;
pub(super) mod changes;
pub(super) mod commands;
pub(super) mod dedup;
pub(super) mod queries;
pub(super) mod requests;
pub(super) mod unapplied;
pub(super) mod waiting;
