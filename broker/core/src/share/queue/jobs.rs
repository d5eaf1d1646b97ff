//! What an operator can do with unfinished records: list them, and cancel one or all.

use std::ops::Range;

use super::{END, Queue};
use crate::record::Offset;
use crate::service::share::{JobRange, JobState, ShareError};
use crate::share::ledger::{count, overlap};
use crate::share::settle::Outcome;

/// Into how many ranges cancellations may split the records that the group has not read. Each range is replicated state.
const UNREAD_RANGES_MAX: usize = 10_000;

impl Queue {
    /// The first `most` ranges of unfinished records among these offsets.
    pub(in crate::share) fn unfinished(&self, wanted: &Range<Offset>, most: usize) -> Vec<JobRange> {
        let mut all = Vec::new();
        let mut add = |offsets: &Range<Offset>, state, attempts, due_ms| {
            let offsets = overlap(offsets, wanted);
            if !offsets.is_empty() {
                let offsets = offsets.start.as_i64()..offsets.end.as_i64();
                all.push(JobRange { offsets, state, attempts, due_ms, blocked_by: None });
            }
        };

        for (offsets, failures) in self.available.overlapping(wanted).take(most) {
            let mut next = offsets.start;
            for blocked in self.blocked_among(overlap(offsets, wanted)) {
                add(&(next..blocked.start), JobState::Waiting, *failures, None);
                add(&blocked, JobState::Blocked, *failures, None);
                next = blocked.end;
            }
            add(&(next..offsets.end.min(self.unseen)), JobState::Waiting, *failures, None);
            add(&(offsets.start.max(self.unseen)..offsets.end), JobState::Unread, 0, None);
        }
        for offsets in self.scheduling.iter() {
            add(offsets, JobState::Unread, 0, None);
        }
        // A job runs until the end of its lock is committed.
        for (offsets, deliveries) in self.settling.iter().filter(|(_, deliveries)| **deliveries > 0) {
            add(offsets, JobState::Running, *deliveries, None);
        }
        for (offsets, delay) in self.delayed.ranges() {
            let state = if delay.failures == 0 { JobState::Scheduled } else { JobState::Retrying };
            add(&offsets, state, delay.failures, Some(delay.due_ms));
        }
        for (offsets, lock) in self.locks.iter() {
            add(offsets, JobState::Running, lock.delivery_count, None);
        }
        for (offsets, failures) in self.exhausted.iter() {
            add(offsets, JobState::Failing, *failures, None);
        }
        for (offsets, cause) in self.archiving.iter() {
            add(offsets, JobState::Failing, cause.deliveries(), None);
        }

        all.sort_unstable_by_key(|range| range.offsets.start);
        all.truncate(most);
        all
    }

    /// The last reasons for the failures of up to `most` ranges among these offsets.
    pub(in crate::share) fn reasons(&self, wanted: &Range<Offset>, most: usize) -> Vec<(Range<i64>, String)> {
        let known = self.reasons.overlapping(wanted).take(most);
        known
            .map(|(offsets, reason)| (offsets.start.as_i64()..offsets.end.as_i64(), reason.clone()))
            .collect()
    }

    /// Whether a change of the record is not committed yet.
    pub(in crate::share) fn is_changing(&self, offset: Offset) -> bool {
        self.settling.contains_key(&offset)
    }

    /// Cancels all records before `end` that wait for a worker or for their time. Returns their number.
    pub(in crate::share) fn purge(&mut self, end: Offset) -> u64 {
        let mut ranges = self.delayed.take_before(end);
        ranges.extend(std::iter::from_fn(|| self.take_first(Offset::ZERO..end)));
        let records = ranges.iter().map(count).sum();

        for offsets in ranges {
            self.remember(offsets.clone(), None);
            self.emit(offsets, Outcome::Cancelled);
        }
        records
    }

    /// Finishes a record that waits for a worker or for its time.
    pub(in crate::share) fn cancel(&mut self, offset: Offset) -> Result<(), ShareError> {
        let offsets = offset..offset.plus(1);
        let refusal = |why| Err(ShareError::NotCancelled { offset, why });

        if self.locks.contains_key(&offset) {
            return refusal("a worker is running the job");
        }
        if self.is_changing(offset) {
            return refusal("the job is changing state: try again");
        }
        if self.exhausted.contains_key(&offset) || self.archiving.contains_key(&offset) {
            return refusal("the job has failed, and is being moved to the dead-letter topic");
        }
        if offset >= self.unseen
            && self.available.overlapping(&(self.unseen..END)).count() >= UNREAD_RANGES_MAX
        {
            return refusal("too many cancelled jobs lie ahead of the workers' position: run a worker first");
        }

        if self.available.contains_key(&offset) {
            self.available.remove(offsets.clone());
        } else if !self.delayed.remove(offset) {
            return refusal("the job is already finished or cancelled");
        }
        self.examined.forget(offset);
        self.remember(offsets.clone(), None);
        self.emit(offsets, Outcome::Cancelled);
        Ok(())
    }
}
