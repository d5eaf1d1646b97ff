//! Makes delayed records due for an operator, and finds the scheduled records that follow waiting records.

use std::ops::Range;

use super::Queue;
use crate::record::{Isolation, Offset};
use crate::share::ledger::{count, overlap};
use crate::share::offer::{Offer, Run};
use crate::share::settle::{Delay, DelayedJobs, Transition};

impl Queue {
    /// Proposes to make delayed records due. Returns their number.
    pub(in crate::share) fn make_due(&mut self, jobs: &DelayedJobs) -> u64 {
        let selected = self.delayed.ranges().filter_map(|(offsets, delay)| jobs.among(&offsets, delay));
        let records = selected.map(|offsets| count(&offsets)).sum();

        if records > 0 {
            self.lock_serial = self.lock_serial.saturating_add(1);
            self.transitions.push(Transition::Due(self.lock_serial, jobs.clone()));
        }
        records
    }

    /// Takes note that the change of [`make_due`](Self::make_due) is committed.
    pub(in crate::share) fn end_delays(&mut self, jobs: &DelayedJobs) {
        for (offsets, delay) in std::mem::take(&mut self.delayed).ranges() {
            let due = jobs.among(&offsets, delay).unwrap_or(offsets.end..offsets.end);

            for rest in [offsets.start..due.start, due.end..offsets.end] {
                if !rest.is_empty() {
                    self.delayed.insert(rest, delay);
                }
            }
            if !due.is_empty() {
                self.failed(due, delay.failures);
            }
        }
    }

    /// How many more records an unordered group may read without a worker. The waiting records that it has passed count
    /// against the limit on delayed records, because each can split a range of the replicated state.
    pub(in crate::share) fn room_to_preview(&self) -> u64 {
        let seen = Offset::ZERO..self.unseen;
        let passed = self.available.overlapping(&seen).map(|(offsets, _)| count(&overlap(offsets, &seen)));
        if self.order.is_some() { 0 } else { self.room_to_delay().saturating_sub(passed.sum()) }
    }

    /// Delays the unread records of an offer that are not due, and leaves the other records available.
    pub(in crate::share) fn preview(&mut self, offer: &Offer) {
        if self.unseen < offer.offsets.start {
            return;
        }
        let room = u32::try_from(self.room_to_preview()).unwrap_or(u32::MAX);
        let mut end = self.unseen.plus(room).min(offer.offsets.end);

        // The offer does not show when the aborted records are due, which such a group gets too.
        if self.policy.isolation == Isolation::ReadUncommitted {
            end = offer.first_hidden(self.unseen).map_or(end, |hidden| hidden.min(end));
        }

        for Run { offsets, not_before_ms } in offer.batches.iter().flat_map(|(_, runs)| runs) {
            let Some(time_ms) = *not_before_ms else { continue };
            for offsets in self.unread_among(offsets.start..offsets.end.min(end)) {
                self.schedule(offsets, Delay::until(time_ms, 0));
            }
        }
        self.unseen = self.unseen.max(end);
    }

    fn unread_among(&self, offsets: Range<Offset>) -> Vec<Range<Offset>> {
        if offsets.end <= offsets.start.max(self.unseen) {
            Vec::new()
        } else {
            self.unread(offsets).collect()
        }
    }
}
