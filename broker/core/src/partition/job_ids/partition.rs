//! What job ids do to a partition, and what a leader asks before it proposes a named batch.

use manager_metadata::TopicSettings;

use super::table::{DateJobIds, JobIdPolicy, JobIds, SLACK_MS};
use crate::partition::state::PartitionState;
use crate::record::named::{Claims, Repeat, Repeats};

/// Without new ids, a partition gets at most this many commands within a window.
const DATES_PER_WINDOW: i64 = 64;

/// The ids of a partition, for an operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JobIdUsage {
    /// How many ids the partition remembers.
    pub count: u64,
    /// How far back the partition remembers every id.
    pub window_ms: i64,
    /// Whether that is less than `job.id.window.ms`, because the partition has reached `job.id.max.count`.
    pub is_shortened: bool,
}

impl JobIdPolicy {
    /// The policy of a topic.
    pub fn of(configs: &TopicSettings) -> Self {
        Self { window_ms: configs.job_id_window_ms(), max_count: configs.job_id_max_count() }
    }
}

impl PartitionState {
    /// The command that a leader must commit before it checks and proposes a named batch, if any.
    pub fn dating_before_named(&self, policy: JobIdPolicy, time_ms: i64) -> Option<DateJobIds> {
        let is_current = |ids: &JobIds| {
            ids.last.policy == policy && time_ms.abs_diff(ids.last.time_ms) <= SLACK_MS.unsigned_abs()
        };
        self.job_ids(is_current)
            .is_none_or(|is_current| !is_current)
            .then_some(DateJobIds { time_ms, policy })
    }

    /// The command that a leader should propose now to free the memory of old ids, if any.
    pub fn job_id_expiry(&self, policy: JobIdPolicy, time_ms: i64) -> Option<DateJobIds> {
        let is_due = self.job_ids(|ids| {
            let is_late = time_ms.saturating_sub(ids.last.time_ms) >= policy.window_ms / DATES_PER_WINDOW;
            is_late && ids.has_expired(time_ms) || ids.len() > 0 && ids.last.policy != policy
        })?;
        is_due.then_some(DateJobIds { time_ms, policy })
    }

    /// The records of a named batch whose ids are committed already. `None` if there are none.
    pub fn repeats(&self, claims: &Claims) -> Option<Repeats> {
        let repeats: Box<[_]> = self.job_ids(|ids| {
            let repeats = claims.0.iter().enumerate().filter_map(|(position, claim)| {
                let first = ids.get(claim.id)?;
                Some(Repeat {
                    position,
                    offset: first.offset.as_i64(),
                    is_same: first.content == claim.content,
                })
            });
            repeats.collect()
        })?;
        (!repeats.is_empty()).then_some(Repeats(repeats))
    }

    /// `None` if the partition remembers no id.
    pub fn job_id_usage(&self, time_ms: i64) -> Option<JobIdUsage> {
        let usage = self.job_ids(|ids| {
            let configured_ms = ids.last.policy.window_ms;
            let since_eviction_ms =
                ids.evicted_ms.map(|evicted_ms| time_ms.saturating_sub(evicted_ms).max(0));
            let window_ms = since_eviction_ms.unwrap_or(i64::MAX).min(configured_ms);
            JobIdUsage { count: ids.len() as u64, window_ms, is_shortened: window_ms < configured_ms }
        });
        usage.filter(|usage| usage.count > 0)
    }

    pub(crate) fn date_job_ids(&self, command: DateJobIds) {
        self.lock().sections.job_ids.get_or_insert_with(|| JobIds::new(command)).date(command);
    }

    pub(super) fn note_job_ids(&self, claims: &Claims) {
        if let Some(ids) = &mut self.lock().sections.job_ids {
            ids.note(&claims.0);
        }
    }

    fn job_ids<T>(&self, look: impl FnOnce(&JobIds) -> T) -> Option<T> {
        self.lock().sections.job_ids.as_ref().map(look)
    }
}
