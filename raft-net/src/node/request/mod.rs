//! The requests of the application, from admission to their outcome.
//!
//! | file | what it does |
//! |---|---|
//! | `commands.rs`, `batches.rs`, `queries.rs`, `changes.rs` | the four kinds of requests |
//! | `admission.rs`, `requests.rs`, `waiting.rs` | which requests are taken, and what each waits for |
//! | `unapplied.rs` | why a command that arrives twice is appended once |

mod admission;
mod batches;
mod changes;
mod commands;
mod queries;
pub(super) mod requests;
pub(super) mod unapplied;
pub(super) mod waiting;
