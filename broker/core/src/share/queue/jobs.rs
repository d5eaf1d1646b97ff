//! What an operator can do with unfinished records: cancel some or all, retry some, or end their locks.

use std::ops::Range;

use rangemap::RangeSet;

use super::{END, Queue};
use crate::record::Offset;
use crate::service::share::{JOB_IS_RUNNING, JobChange, LockEnd, Purge, Unchanged};
use crate::share::delays::Among;
use crate::share::ledger::{count, overlap};
use crate::share::settle::{DelayedJobs, Outcome};

/// Into how many ranges cancellations may split the records that the group has not read. Each range is replicated state.
const UNREAD_RANGES_MAX: usize = 10_000;
pub(super) const TOO_MANY_CANCELLED: &str =
    "too many cancelled jobs lie ahead of the workers' position: run a worker first";

impl Queue {
    /// Whether a change of one of the records is not committed yet.
    pub(in crate::share) fn is_changing(&self, offsets: &Range<Offset>) -> bool {
        self.settling.overlaps(offsets)
    }

    /// Cancels the records before `end`. Returns their number.
    pub(in crate::share) fn purge(&mut self, end: Offset, scope: Purge) -> u64 {
        let waiting = self.purge_waiting(end);

        match scope {
            Purge::Waiting => waiting,
            Purge::WithRunning => waiting + self.finish_running(&(Offset::ZERO..end), &Outcome::Cancelled),
        }
    }

    /// Cancels all records before `end` that wait for a worker or for their time. Returns their number.
    ///
    /// One change covers all offsets between two records that must stay, however many of them are settled already.
    fn purge_waiting(&mut self, end: Offset) -> u64 {
        let first = self.first_available().min(self.delayed.first_offset().unwrap_or(END));
        if first >= end {
            return 0;
        }

        // Reading the keys of the remaining records again is cheaper than removing a million keys.
        let order = self.order.take();
        let kept: RangeSet<Offset> = self.busy_ranges().collect();
        let mut records = 0;

        for offsets in kept.gaps(&(first..end)) {
            let available =
                self.available.overlapping(&offsets).map(|(range, _)| count(&overlap(range, &offsets)));
            let cancelled = available.sum::<u64>() + self.delayed.remove(&offsets);
            if cancelled == 0 {
                continue;
            }

            records += cancelled;
            self.take(&offsets);
            self.emit(offsets, Outcome::Cancelled);
        }

        self.order = order;
        if self.order.is_some() {
            self.begin_order();
        }
        records
    }

    /// Takes the locked records among these offsets from their workers. Returns their number.
    pub(in crate::share) fn end_locks(&mut self, offsets: &Range<Offset>, end: LockEnd) -> u64 {
        if offsets.is_empty() {
            return 0;
        }

        let mut records = 0;
        for (offsets, lock) in self.locks.among(offsets) {
            records += count(&offsets);
            match end {
                LockEnd::Retry => self.interrupt(offsets, lock),
                LockEnd::Cancel => _ = self.finish_running(&offsets, &Outcome::Cancelled),
            }
        }
        records
    }

    /// Changes those of the records that are among the `stored` offsets.
    pub(in crate::share) fn change_jobs(&mut self, change: &JobChange, stored: &Range<Offset>) -> Unchanged {
        let mut room = self.room_to_cancel();
        let mut changed = RangeSet::new();

        for offsets in change.offsets.iter().map(|it| overlap(it, stored)).filter(|it| !it.is_empty()) {
            if change.includes_running {
                changed.extend(self.locks.among(&offsets).into_iter().map(|(locked, _)| locked));
                self.end_locks(&offsets, change.action);
            }

            if change.action == LockEnd::Retry {
                changed.extend(self.delayed_or_held(&offsets));
                self.make_due(&DelayedJobs { offsets, includes_scheduled: true });
            } else if offsets.end <= self.unseen || room > 0 {
                room -= usize::from(offsets.end > self.unseen);
                changed.extend(self.cancel_idle(&offsets));
            } else if offsets.start < self.unseen {
                changed.extend(self.cancel_idle(&(offsets.start..self.unseen)));
            }
        }

        let gaps = change.offsets.iter().flat_map(|offsets| changed.gaps(offsets));
        let unchanged = gaps.flat_map(|gap| gap.start.as_i64()..gap.end.as_i64()).map(Offset::new);
        unchanged.map(|offset| (offset, self.why_not_cancelled(offset, stored).to_owned())).collect()
    }

    fn why_not_cancelled(&self, offset: Offset, stored: &Range<Offset>) -> &'static str {
        if offset < stored.start {
            "the job has already ended, and its record is deleted"
        } else if offset >= stored.end {
            "the partition has no such record"
        } else if self.locks.contains_key(&offset) {
            JOB_IS_RUNNING
        } else if self.settling.contains_key(&offset) {
            "the job is changing state: try again"
        } else if self.exhausted.contains_key(&offset) || self.archiving.contains_key(&offset) {
            "the job has failed, and is being moved to the dead-letter topic"
        } else if self.available.contains_key(&offset) {
            TOO_MANY_CANCELLED
        } else {
            "the job is already finished or cancelled"
        }
    }

    /// How often cancellations may still split the unread records.
    pub(super) fn room_to_cancel(&self) -> usize {
        UNREAD_RANGES_MAX.saturating_sub(self.available.overlapping(&(self.unseen..END)).count())
    }

    /// Whether cancelling this record would split the unread records into too many ranges.
    pub(super) fn has_too_many_cancelled(&self, offset: Offset) -> bool {
        offset >= self.unseen && self.room_to_cancel() == 0
    }

    /// Cancels the records that are available, delayed or held, and returns them.
    pub(super) fn cancel_idle(&mut self, offsets: &Range<Offset>) -> RangeSet<Offset> {
        let mut idle = self.delayed_or_held(offsets);
        idle.extend(self.available.overlapping(offsets).map(|(range, _)| overlap(range, offsets)));

        for part in idle.iter() {
            self.withdraw(part);
            self.delayed.remove(part);
            self.held.take(part);
            self.examined.forget(part);
            self.emit(part.clone(), Outcome::Cancelled);
        }
        idle
    }

    fn delayed_or_held(&self, offsets: &Range<Offset>) -> RangeSet<Offset> {
        let delayed = self.delayed.within(offsets.clone(), Among::All).map(|(range, _)| range);
        delayed.chain(self.held.overlapping(offsets).map(|(range, _)| overlap(range, offsets))).collect()
    }
}
