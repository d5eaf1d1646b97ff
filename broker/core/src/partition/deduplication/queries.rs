//! What a leader asks about the deduplication ids of a partition.

use std::sync::Arc;

use manager_metadata::groups::ShareStart;

use super::commands::{DeduplicationPolicy, FollowedQueue};
use super::jobs::Jobs;
use super::permit::ReplacementPermit;
use super::table::{DeduplicationIds, Entry, NO_TIMESTAMP, SLACK_MS};
use crate::job_state::JobState;
use crate::partition::Command;
use crate::partition::state::PartitionState;
use crate::record::named::{BatchIds, FoundJob, HashedId, IdHash, Repeat, Repeats};
use crate::record::{LeaderEpoch, Offset};
use crate::share::{CapturedQueue, Ending, Endings, Ledger, RecordState, Schedule};

/// Without new ids, a partition gets about this many commands within a window.
const DATES_PER_WINDOW: i64 = 64;
/// A timestamp that is at most this far ahead comes from a fast clock, and schedules nothing.
const CLOCK_SKEW_MS: i64 = 1_000;

/// The ids of a partition, for an operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeduplicationUsage {
    /// How many ids the partition remembers.
    pub count: u64,
    /// How far back the partition remembers every id.
    pub window_ms: i64,
    /// Whether that is less than `job.id.window.ms`, because the partition has reached `job.id.max.count`.
    pub is_shortened: bool,
    /// How many of the ids the partition remembers only because their jobs are unfinished.
    pub unfinished: u64,
    /// Whether that number has reached `job.id.max.unfinished`.
    pub is_at_unfinished_limit: bool,
}

impl PartitionState {
    /// The command that a leader must commit before it checks and proposes a named batch, if any.
    pub fn dating_before_named(&self, policy: DeduplicationPolicy, time_ms: i64) -> Option<Command> {
        let is_current = self.with_ids(|ids, _| {
            has_policy(ids, policy) && time_ms.abs_diff(ids.last.time_ms) <= SLACK_MS.unsigned_abs()
        });
        (is_current != Some(true)).then(|| policy.command(time_ms))
    }

    /// The command that a leader should propose now to free the memory of old ids, if any.
    pub fn deduplication_expiry(&self, policy: DeduplicationPolicy, time_ms: i64) -> Option<Command> {
        let is_due = self.with_ids(|ids, jobs| {
            let period_ms = policy.window.window_ms / DATES_PER_WINDOW;
            let is_late = time_ms.saturating_sub(ids.last.time_ms) >= period_ms;

            is_late && ids.has_expired(time_ms)
                || ids.is_untidy(jobs)
                || ids.len() > 0 && !has_policy(ids, policy)
        })?;
        is_due.then(|| policy.command(time_ms))
    }

    /// The records of a named batch that repeat a committed job. `None` if there are none. `schedule` is that of a
    /// topic that delays jobs. Only the group's leader knows the locks, so a running job counts as waiting.
    pub fn repeats(&self, batch: &BatchIds, schedule: Option<Schedule>) -> Option<Repeats> {
        let repeats: Box<[_]> = self.with_ids(|ids, jobs| {
            let repeats = batch.iter().enumerate().filter_map(|(position, new)| {
                let first = repeated_by(new, ids, jobs)?;
                let (state, due_ms) = status(ids, jobs, first, schedule);

                Some(Repeat {
                    position,
                    offset: first.offset.as_i64(),
                    is_same: first.content == new.content,
                    has_other_time: has_other_time(first, new.timestamp_ms, schedule),
                    state,
                    due_ms,
                    timestamp_ms: (first.timestamp_ms != NO_TIMESTAMP).then_some(first.timestamp_ms),
                })
            });
            repeats.collect()
        })?;
        (!repeats.is_empty()).then_some(Repeats(repeats))
    }

    /// The job that has an id.
    pub fn find_id(&self, id: IdHash) -> Option<FoundJob> {
        self.with_ids(|ids, jobs| {
            let entry = ids.get(id, jobs)?;
            Some(FoundJob { offset: entry.offset.as_i64(), state: status(ids, jobs, entry, None).0 })
        })?
    }

    /// The positions of the records of a replacement that the same request has stored, and whose jobs are still what
    /// the request asks for: such a job has neither failed nor been cancelled, and is not due before its time.
    pub fn stored_replacements(&self, batch: &BatchIds, schedule: Option<Schedule>) -> Vec<usize> {
        let positions = self.with_ids(|ids, jobs| {
            let is_stored = |new: &HashedId| {
                let Some(stored) = ids.get(new.id, jobs) else { return false };
                let is_same = stored.content == new.content
                    && stored.headers == new.headers
                    && stored.timestamp_ms == new.timestamp_ms;

                let (state, due_ms) = status(ids, jobs, stored, schedule);
                let is_early = is_ahead(new.timestamp_ms, schedule)
                    && due_ms.is_none_or(|due_ms| due_ms < new.timestamp_ms);
                is_same && !is_early && !state.is_some_and(JobState::is_abandoned)
            };
            batch.iter().enumerate().filter(|(_, new)| is_stored(new)).map(|(position, _)| position).collect()
        });
        positions.unwrap_or_default()
    }

    /// A closed permit for the leader of `epoch`. `None` if the batch is no replacement, if the ids do not follow the
    /// jobs of `group`, or if the leader has another permit for one of the ids.
    pub fn permit_replacement(
        &self,
        batch: &BatchIds,
        group: u64,
        epoch: LeaderEpoch,
    ) -> Option<Arc<ReplacementPermit>> {
        let queue = self.with_ids(|ids, _| ids.queue())?;
        if !batch.is_replacement() || queue != FollowedQueue::Group(group) {
            return None;
        }
        self.permits.issue(epoch, batch, self.offsets_of(batch))
    }

    /// `None` if the partition remembers no id.
    pub fn deduplication_usage(&self, time_ms: i64) -> Option<DeduplicationUsage> {
        let usage = self.with_ids(|ids, _| {
            let configured_ms = ids.last.window.window_ms;
            let since_eviction_ms =
                ids.evicted_ms.map(|evicted_ms| time_ms.saturating_sub(evicted_ms).max(0));
            let window_ms = since_eviction_ms.unwrap_or(i64::MAX).min(configured_ms);
            let unfinished = ids.outlived() as u64;

            DeduplicationUsage {
                count: ids.len() as u64,
                window_ms,
                is_shortened: window_ms < configured_ms,
                unfinished,
                is_at_unfinished_limit: ids
                    .follow
                    .is_some_and(|follow| (1..=unfinished).contains(&follow.max_unfinished)),
            }
        });
        usage.filter(|usage| usage.count > 0)
    }

    /// [Captures](Ledger::capture) the state of a share group, with the endings of its jobs if the ids follow them.
    pub fn capture_queue(&self, group: u64, chosen: ShareStart) -> Option<CapturedQueue> {
        let inner = self.lock();
        let captured = match &inner.sections.deliveries {
            Some(deliveries) => deliveries.ledger.capture(group, chosen)?,
            None => Ledger::default().capture(group, chosen)?,
        };
        let ids =
            inner.sections.deduplication.as_ref().filter(|ids| ids.queue() == FollowedQueue::Group(group));
        let Some(ids) = ids.cloned() else { return Some(captured) };
        drop(inner);

        let jobs = Jobs { ledger: Some(captured.ledger()), start: captured.start() };
        let recent = ids.entries.iter_from(ids.recent_from);
        let endings = Endings::of(recent.map(|entry| {
            let ending = ids.ending(entry).filter(|_| !jobs.is_unfinished(entry.offset));
            (entry.offset, ending)
        }));
        Some(captured.with_endings(endings))
    }

    /// For each record, the job that has its id.
    pub(super) fn offsets_of(&self, batch: &BatchIds) -> Vec<Option<Offset>> {
        let offsets = self.with_ids(|ids, jobs| {
            batch.iter().map(|new| ids.get(new.id, jobs).map(|entry| entry.offset)).collect()
        });
        offsets.unwrap_or_default()
    }

    pub(super) fn is_any_repeated(&self, batch: &BatchIds) -> bool {
        self.with_ids(|ids, jobs| batch.iter().any(|new| repeated_by(new, ids, jobs).is_some())) == Some(true)
    }

    fn with_ids<T>(&self, look: impl FnOnce(&DeduplicationIds, &Jobs<'_>) -> T) -> Option<T> {
        self.lock().ids().map(|(ids, jobs)| look(ids, &jobs))
    }
}

fn has_policy(ids: &DeduplicationIds, policy: DeduplicationPolicy) -> bool {
    ids.last.window == policy.window && ids.follow == Some(policy.follow)
}

/// The job that keeps a new record from taking its id. The copy of a failed job takes the id over, unless a later job
/// has the id, or the job that has it may still run. Where different jobs may have one id, only a replacement keeps a
/// copy out.
fn repeated_by<'a>(new: &HashedId, ids: &'a DeduplicationIds, jobs: &Jobs<'_>) -> Option<&'a Entry> {
    let first = ids.get(new.id, jobs)?;
    if let Some(failed) = new.copy_of.filter(|_| ids.has_only_windows()) {
        return (first.offset > failed && first.headers.is_some()).then_some(first);
    }

    let is_taken_over = new.copy_of.is_some_and(|failed| {
        let has_ended = !jobs.is_unfinished(first.offset)
            || matches!(jobs.state(first.offset), RecordState::Archiving(_));
        first.offset <= failed && has_ended && ids.queue() != FollowedQueue::None
    });
    (!is_taken_over).then_some(first)
}

/// What has become of a job, and when it is due if it is scheduled.
fn status(
    ids: &DeduplicationIds,
    jobs: &Jobs<'_>,
    entry: &Entry,
    schedule: Option<Schedule>,
) -> (Option<JobState>, Option<i64>) {
    if ids.queue() == FollowedQueue::None {
        return (None, None);
    }

    let due_ms = match jobs.state(entry.offset) {
        RecordState::Cancelled => return (Some(JobState::Cancelled), None),
        // The table has not seen the end of a job that a reset has skipped.
        RecordState::Settled => return (ids.ending(entry).and_then(Ending::state), None),
        _ if entry.offset < jobs.start => {
            return (ids.ending(entry).unwrap_or(Ending::Failed).state(), None);
        }
        RecordState::Available(0) => schedule.map(|schedule| due_ms(entry.timestamp_ms, schedule)),
        RecordState::Available(_) => None,
        RecordState::Delayed(delay) | RecordState::Deferred(delay) => Some(delay.due_ms),
        RecordState::Archiving(_) => return (Some(JobState::Failed), None),
        RecordState::Held(_) => return (Some(JobState::Held), None),
    };

    let due_ms = due_ms.filter(|due_ms| schedule.is_some_and(|schedule| *due_ms > schedule.wall_ms));
    (Some(if due_ms.is_some() { JobState::Scheduled } else { JobState::Waiting }), due_ms)
}

/// Whether a repeat asks for another time than the first job did. Two times in the past both mean "at once".
fn has_other_time(first: &Entry, timestamp_ms: i64, schedule: Option<Schedule>) -> bool {
    let latest_ms = first.timestamp_ms.max(timestamp_ms);
    is_ahead(latest_ms, schedule) && ![NO_TIMESTAMP, timestamp_ms].contains(&first.timestamp_ms)
}

/// Whether a timestamp schedules a job for later.
fn is_ahead(timestamp_ms: i64, schedule: Option<Schedule>) -> bool {
    schedule.is_some_and(|schedule| timestamp_ms > schedule.wall_ms.saturating_add(CLOCK_SKEW_MS))
}

fn due_ms(timestamp_ms: i64, schedule: Schedule) -> i64 {
    timestamp_ms.saturating_add(schedule.delay.as_millis().try_into().unwrap_or(i64::MAX))
}
