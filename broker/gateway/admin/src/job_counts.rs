//! The jobs of a share group in the words of `flotilla queue list`, for `GET /queues`, `GET /groups` and `GET
//! /groups/G`.

use broker_core::service::share::ShareProgress;
use serde::Serialize;

/// The schema `JobCounts` of the OpenAPI document describes the fields.
#[derive(Serialize)]
pub(crate) struct JobCounts {
    waiting: u64,
    blocked: u64,
    delayed: u64,
    running: u64,
    failed: Option<u64>,
    held: u64,
    oldest_waiting_ms: u64,
    oldest_blocked_ms: u64,
    behind_transaction: u64,
    dropped: u64,
    held_back: u64,
    stalled: bool,
    paused: bool,
    ordered: bool,
    at_blocked_limit: bool,
    at_backoff_limit: bool,
    at_memory_limit: bool,
    at_lock_limit: bool,
    awaits_promotion: bool,
}

impl JobCounts {
    /// `progress` is the sum of all partitions, and `letters` counts the dead letters that await a redrive.
    pub(crate) fn of(progress: &ShareProgress, letters: Option<u64>) -> Self {
        Self {
            waiting: progress.waiting(),
            blocked: progress.blocked,
            delayed: progress.delayed,
            running: progress.locked,
            failed: letters
                .map(|letters| letters.saturating_add(progress.archiving).saturating_add(progress.held)),
            held: progress.held,
            oldest_waiting_ms: progress.oldest_waiting_ms,
            oldest_blocked_ms: progress.oldest_blocked_ms,
            behind_transaction: progress.behind_transaction,
            dropped: progress.dropped,
            held_back: progress.held_back,
            stalled: progress.is_stalled,
            paused: progress.is_paused,
            ordered: progress.is_ordered,
            at_blocked_limit: progress.is_at_blocked_limit,
            at_backoff_limit: progress.is_at_backoff_limit,
            at_memory_limit: progress.is_at_memory_limit,
            at_lock_limit: progress.is_at_lock_limit,
            awaits_promotion: progress.awaits_promotion,
        }
    }
}
