//! The invariants of Raft that every simulator reports to.
//!
//! A simulator names each log by its last entry ([`Entries`]), and reports what its replicas do: a replica is elected,
//! appends, cuts its log, commits, or is about to send a message. A report either becomes a part of the history, or comes back
//! as a violation. Nothing here knows a simulator or its nodes.
//!
//! | file | invariants |
//! |---|---|
//! | `history.rs` | who led each term and what is committed: R1, R4, R5, R8, L2, and of memberships R9 |
//! | `checker.rs` | the logs of the leaders and the votes that were sent: R1, R2, L4, R6, R9, R10 |
//! | `claims.rs` | messages, and the disks of their senders: L4, R1, R6, R7 |
//!
//! The core tier and the full tier report to a [`Checker`]. The model checker jumps between states, so each of its
//! states has a [`History`] of its own.
//!
//! This tree is built once for each build of the core.

mod checker;
mod claims;
mod entries;
mod history;

pub(crate) use checker::Checker;
pub(crate) use claims::{Speaker, check_claims, check_hard_state};
pub(crate) use entries::{Entries, EntryNo, ROOT};
pub(crate) use history::{Commit, History, quorums_meet};

use super::raft_core;
