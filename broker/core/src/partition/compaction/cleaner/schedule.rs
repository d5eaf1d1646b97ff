//! Decides when a partition needs a pass, and how far that goes. Nothing here is replicated.
//!
//! Every replica notes when it first saw records. That is never before they arrived, so a broker that has restarted can only
//! take them for younger than they are.

use super::pass::{CleanerError, Ending};
use super::policy::{Policy, Tuning};
use crate::partition::compaction::base::Base;
use crate::partition::compaction::entries::BeginPass;
use crate::partition::retention::upkeep::GRACE;
use crate::partition::state::{Inner, PartitionState};
use crate::record::Offset;

/// How much longer than [`Tuning::retry_ms`] the pause is after too little room or a damaged log.
const SLOW_RETRY: u64 = 12;
/// How many passes in a row may be interrupted or unconfirmed before that counts as an obstacle.
const TOLERATED_SETBACKS: u32 = 2;
/// While disk space is short, a pass is due once the dirty part has grown by one part in so many.
pub(super) const PRESSED_PARTS: u64 = 8;

/// The disk of a replica. Sizes are in bytes.
#[derive(Clone, Copy, Debug)]
pub struct Disk {
    /// The free space that a pass may use.
    pub free_bytes: u64,
    /// The dirty records of all compacted partitions on it.
    pub dirty_bytes: u64,
}

impl Default for Disk {
    fn default() -> Self {
        Self { free_bytes: u64::MAX, dirty_bytes: 0 }
    }
}

/// A pass that is due.
#[derive(Clone, Copy, Debug)]
pub struct Job {
    pub(super) pass: BeginPass,
    /// Whether the pass is running already.
    pub(super) is_resumed: bool,
    /// Whether `max.compaction.lag.ms` has passed.
    pub(super) is_overdue: bool,
    /// Retention may delete records that are older than this timestamp, before this offset.
    pub(super) expiry: Option<(i64, Offset)>,
    /// Where the dirty part begins.
    dirty_from: Offset,
    /// The size of the dirty batches before the limit and of the expired tombstones.
    dirty_bytes: u64,
    /// The size of all batches that are left to copy.
    pub(super) bytes: u64,
}

impl Job {
    /// How much the pass is needed, from 0 to 1. A running pass comes first, because it pins two copies of its records.
    pub fn urgency(&self) -> f64 {
        if self.is_resumed { 1.0 } else { self.dirty_ratio().min(1.0) }
    }

    fn dirty_ratio(&self) -> f64 {
        self.dirty_bytes as f64 / self.bytes.max(1) as f64
    }
}

/// The local history of one replica. All times are in milliseconds since 1970.
#[derive(Debug, Default)]
pub struct Schedule {
    /// A high watermark, and when it was seen.
    settling: Option<(Offset, i64)>,
    /// The records before this offset have been here long enough.
    settled: Offset,
    /// The number of the last pass, and when a settled record was first dirty after it.
    dirty_since: Option<(u64, i64)>,
    skipped: Option<Skipped>,
    retry_at: i64,
    stopped: Option<CleanerError>,
    setback: Option<Setback>,
    disk: Disk,
    backed_up: Option<Offset>,
}

/// The last passes, which were due and have not finished.
#[derive(Clone, Copy, Debug)]
struct Setback {
    ending: Ending,
    count: u32,
    dirty_from: Offset,
}

/// A pass that was not worth its copy.
#[derive(Clone, Copy, Debug)]
struct Skipped {
    number: u64,
    dirty_bytes: u64,
    could_remove: bool,
    at: i64,
}

impl Schedule {
    /// Looks at the replica. Call it about once a second, on followers too.
    pub fn observe(&mut self, state: &PartitionState, tuning: &Tuning, now: i64) {
        let (start, dirty_from, end, number) = state.with(|it| {
            (it.start, it.dirty_from(), it.end, it.sections.base.as_ref().map_or(0, |base| base.number))
        });
        let (settling, since) = *self.settling.get_or_insert((end, now));
        if now.abs_diff(since) >= tuning.settle_ms {
            // The replica may have been removed and added again.
            (self.settled, self.settling) = (settling.min(end), Some((end, now)));
        }
        self.dirty_since.take_if(|(after, _)| *after != number || self.settled <= dirty_from);
        if self.settled > dirty_from {
            self.dirty_since.get_or_insert((number, now));
        }
        self.skipped.take_if(|skipped| skipped.number <= number);
        self.stopped.take_if(|error| error.offset() < start);
        self.setback.take_if(|setback| setback.dirty_from != dirty_from);
    }

    /// Notes how full the disk is. A pass comes early if it might not fit later: once the dirty records on the disk are as many
    /// as the free space that its copy would leave.
    pub fn observe_disk(&mut self, disk: Disk) {
        self.disk = disk;
    }

    /// Notes how far a new pass may go in a partition that is backed up. `None` if it is not.
    pub fn observe_backup(&mut self, limit: Option<Offset>) {
        self.backed_up = limit;
    }

    /// The pass that a leader should run now, if any.
    pub fn due(&self, state: &PartitionState, policy: &Policy, tuning: &Tuning, now: i64) -> Option<Job> {
        let is_stuck =
            self.stopped.as_ref().is_some_and(|error| !matches!(error, CleanerError::Missing { .. }));
        let fits_now = self.setback.is_some_and(
            |setback| matches!(setback.ending, Ending::NoRoom { needed } if needed <= self.disk.free_bytes),
        );
        if is_stuck || now < self.retry_at && !fits_now {
            return None;
        }
        state.with(|inner| self.job(inner, policy, tuning, now))
    }

    fn job(&self, inner: &Inner, policy: &Policy, tuning: &Tuning, now: i64) -> Option<Job> {
        if inner.is_tiered() {
            return None;
        }
        let none = Base::default();
        let base = inner.sections.base.as_ref().unwrap_or(&none);
        let ago = |ms: u64| now.saturating_sub_unsigned(ms);
        let expired = || base.finished_before(ago(policy.delete_retention_ms));
        let horizon = expired().last().map_or(Offset::ZERO, |pass| pass.limit);
        let dirty_from = inner.dirty_from();
        if let Some(running) = base.running {
            let pass = BeginPass { horizon: horizon.min(running.begun.horizon), ..running.begun };
            return Some(Job {
                pass,
                is_resumed: true,
                is_overdue: true,
                expiry: None,
                dirty_from,
                dirty_bytes: 0,
                bytes: inner.bytes_from(running.next).saturating_sub(inner.bytes_from(pass.limit)),
            });
        }
        let clean_bytes = base.bytes_from(Offset::ZERO);
        let spare_bytes = self.disk.free_bytes.saturating_sub(clean_bytes);
        // While its records settled, this partition alone could take the space that the pass needs.
        let is_urgent = inner.bytes_from(dirty_from) >= spare_bytes;
        let is_pressed = is_urgent || self.disk.dirty_bytes >= spare_bytes;
        let settled = if is_urgent { inner.end } else { self.settled };
        let young = (policy.min_lag_ms > 0).then(|| inner.block_from(dirty_from, ago(policy.min_lag_ms)));
        let limit = young.flatten().map_or(inner.end, |block| block.start);
        let backed_up = self.backed_up.unwrap_or(inner.end);
        let limit = limit.min(settled).min(inner.stable()).min(backed_up).max(dirty_from);
        // A batch that lies before the chunks of the last pass would keep the log from dropping them.
        if limit < base.stepped_at || limit > backed_up || limit <= inner.start {
            return None;
        }
        let cleanable = inner.bytes_from(dirty_from).saturating_sub(inner.bytes_from(limit));
        let cleanable = cleanable.max(u64::from(limit > dirty_from));
        let tombstones = expired().fold(0, |sum: u64, pass| sum.saturating_add(pass.tombstone_bytes));
        let age = self.dirty_since.filter(|_| cleanable > 0).map(|(_, since)| now.saturating_sub(since));
        let is_older = |ms: u64| age.is_some_and(|age| age.max(0).unsigned_abs() >= ms);
        let oldest = inner.index.blocks(inner.end).next().map(|block| block.max_timestamp);
        let is_overdue = is_older(policy.max_lag_ms)
            || cleanable > 0 && oldest.is_some_and(|oldest| (0..ago(policy.max_lag_ms)).contains(&oldest))
            || base
                .finished_before(ago(policy.delete_retention_ms.saturating_add(policy.max_lag_ms)))
                .any(|pass| pass.tombstone_bytes > 0);
        let expiry = policy.retention_ms.and_then(|ms| {
            let arrived = base.finished_before(ago(ms.min(GRACE.as_millis() as u64))).last()?;
            Some((ago(ms), arrived.limit))
        });
        let job = Job {
            pass: BeginPass { number: base.number.checked_add(1)?, limit, horizon },
            is_resumed: false,
            is_overdue,
            expiry,
            dirty_from,
            dirty_bytes: cleanable.saturating_add(tombstones),
            bytes: cleanable.saturating_add(clean_bytes),
        };
        let is_ripe = cleanable >= policy.segment_bytes.min(tuning.dirty_bytes)
            || is_older(policy.segment_ms)
            || tombstones > 0;
        let has_grown = |by: u64, of: u64| is_pressed && by >= tuning.pressed_bytes.max(of / PRESSED_PARTS);
        let is_due = is_overdue
            || is_ripe && job.dirty_ratio() > policy.min_dirty_ratio
            || has_grown(job.dirty_bytes, clean_bytes);
        let has_waited = self.skipped.is_none_or(|skipped| {
            let may_differ = job.dirty_bytes != skipped.dirty_bytes && skipped.at <= ago(policy.max_lag_ms);
            job.dirty_bytes / 2 >= skipped.dirty_bytes
                || has_grown(job.dirty_bytes.saturating_sub(skipped.dirty_bytes), skipped.dirty_bytes)
                || is_overdue && (skipped.could_remove || may_differ)
        });
        (is_due && has_waited).then_some(job)
    }

    /// Notes how a pass has ended.
    pub fn ended(&mut self, job: &Job, result: Result<Ending, CleanerError>, tuning: &Tuning, now: i64) {
        let pause = match result {
            Ok(Ending::Finished) => 0,
            Ok(Ending::Skipped { could_remove }) => {
                let (number, dirty_bytes) = (job.pass.number, job.dirty_bytes);
                self.skipped = Some(Skipped { number, dirty_bytes, could_remove, at: now });
                0
            }
            Ok(Ending::Interrupted | Ending::Unconfirmed) => tuning.retry_ms,
            // Each attempt reads the rest of the partition again.
            Ok(Ending::DiskFull) => {
                tuning.retry_ms * self.setback.map_or(1, |it| SLOW_RETRY.min(it.count.into()))
            }
            Ok(Ending::NoRoom { .. }) | Err(_) => tuning.retry_ms * SLOW_RETRY,
        };
        self.retry_at = if pause > 0 { now.saturating_add_unsigned(pause) } else { 0 };
        let count = self.setback.map_or(1, |setback| setback.count.saturating_add(1));
        self.setback = match result {
            Ok(Ending::Finished | Ending::Skipped { .. }) | Err(_) => None,
            Ok(ending) => Some(Setback { ending, count, dirty_from: job.dirty_from }),
        };
        self.stopped = result.err();
    }

    /// How the last pass has ended, if one is still due and cannot run. See also [`stopped`](Self::stopped).
    pub fn obstacle(
        &self,
        state: &PartitionState,
        policy: &Policy,
        tuning: &Tuning,
        now: i64,
    ) -> Option<Ending> {
        let Setback { ending, count, .. } = self.setback?;
        let lasts = count > TOLERATED_SETBACKS || matches!(ending, Ending::NoRoom { .. } | Ending::DiskFull);
        (lasts && state.with(|inner| self.job(inner, policy, tuning, now)).is_some()).then_some(ending)
    }

    /// Why the cleaner has stopped in this partition. It goes on once the records before the cause are deleted, or a
    /// damaged log is repaired.
    pub fn stopped(&self) -> Option<&CleanerError> {
        self.stopped.as_ref()
    }
}
