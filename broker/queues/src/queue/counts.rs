//! The numbers of a share group's jobs, as the commands and the HTTP API show them.

use broker_core::service::share::ShareProgress;
use serde::Serialize;

/// The schema `JobCounts` of the OpenAPI document describes the fields.
#[derive(Clone, Copy, Debug, Default, Serialize)]
#[allow(missing_docs, reason = "the OpenAPI document describes the fields")]
pub struct JobCounts {
    pub waiting: u64,
    pub blocked: u64,
    pub delayed: u64,
    pub running: u64,
    pub failed: Option<u64>,
    pub held: u64,
    pub oldest_waiting_ms: u64,
    pub oldest_blocked_ms: u64,
    pub behind_transaction: u64,
    pub dropped: u64,
    pub held_back: u64,
    pub stalled: bool,
    pub paused: bool,
    pub ordered: bool,
    pub at_blocked_limit: bool,
    pub at_backoff_limit: bool,
    pub at_memory_limit: bool,
    pub at_lock_limit: bool,
    pub at_rate_limit: bool,
    pub at_running_limit: bool,
    pub awaits_promotion: bool,
}

impl JobCounts {
    /// `progress` is the sum of all partitions, and `letters` counts the dead letters that await a redrive.
    pub fn of(progress: &ShareProgress, letters: Option<u64>) -> Self {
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
            at_rate_limit: progress.is_at_rate_limit,
            at_running_limit: progress.is_at_running_limit,
            awaits_promotion: progress.awaits_promotion,
        }
    }
}

/// The jobs that have neither finished nor failed.
pub fn unfinished_jobs(progress: &ShareProgress) -> u64 {
    progress.lag.saturating_sub(progress.archiving + progress.held) + progress.behind_transaction
}
