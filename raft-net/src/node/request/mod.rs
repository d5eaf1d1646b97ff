//! The requests of the application, from admission to their outcome.
//!
//! | file | what it does |
//! |---|---|
//! | `commands.rs`, `batches.rs`, `queries.rs`, `changes.rs` | the four kinds of requests |
//! | `admission.rs`, `requests.rs`, `waiting.rs` | which requests are taken, and what each waits for |
//! | `offered.rs`, `unapplied.rs` | a command at the leader, and why one that arrives twice is appended once |
//! | `ordered.rs` | how the commands of a list keep their order |
//! | `receipts.rs` | how the answers of an idle node are freed |
//! | `remote_queries.rs`, `held_queries.rs`, `remote_answers.rs` | remote queries, and the leader's answers |
//! | `remote_types.rs` | whether a leader reads the commands of a node without a replica |

mod admission;
mod batches;
mod changes;
pub(super) mod commands;
pub(super) mod held_queries;
pub(super) mod leader_types;
pub(super) mod offered;
mod ordered;
mod queries;
mod receipts;
mod remote_answers;
mod remote_queries;
mod remote_types;
pub(super) mod requests;
pub(super) mod unapplied;
pub(super) mod waiting;
