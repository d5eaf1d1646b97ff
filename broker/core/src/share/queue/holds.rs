//! Failed records that hold their keys until an operator retries or discards them.
//!
//! Holding a record can be undone, so the leader does not ask the managers first. A retry keeps the count of failed
//! deliveries, because a record's state never moves back, and grants one more delivery instead.

use std::ops::Range;

use super::Queue;
use crate::record::Offset;
use crate::share::ledger::{count, overlap};
use crate::share::settle::{Cause, Delay, Outcome};

impl Queue {
    pub(in crate::share) fn held_count(&self) -> u64 {
        self.held_records
    }

    /// Ends the deliveries of records that were rejected or have run out of deliveries.
    pub(super) fn give_up(&mut self, offsets: Range<Offset>, cause: Cause) {
        if !self.holds_failed() {
            return self.unlock(offsets, Outcome::Archiving(cause));
        }

        for offset in (offsets.start.as_i64()..offsets.end.as_i64()).map(Offset::new) {
            let outcome = if self.is_keyless(offset) { Outcome::Archiving } else { Outcome::Held };
            self.unlock(offset..offset.plus(1), outcome(cause.clone()));
        }
    }

    pub(super) fn holds_failed(&self) -> bool {
        let local = self.policy.local;
        local.holds_failed && local.is_ordered && local.stores_holds
    }

    pub(super) fn hold(&mut self, offsets: Range<Offset>, cause: Cause) {
        self.held_records += count(&offsets);
        self.held.insert(offsets, cause);
    }

    /// Removes the held records among these offsets.
    pub(super) fn take_held(&mut self, offsets: &Range<Offset>) -> Vec<(Range<Offset>, Cause)> {
        if self.held.is_empty() || offsets.is_empty() {
            return Vec::new();
        }
        let held = self.held.overlapping(offsets);
        let held: Vec<_> = held.map(|(range, cause)| (overlap(range, offsets), cause.clone())).collect();

        self.held.remove(offsets.clone());
        self.held_records -= held.iter().map(|(range, _)| count(range)).sum::<u64>();
        held
    }

    /// Proposes another delivery for the held records among these offsets. Returns their number.
    pub(super) fn retry_held(&mut self, offsets: &Range<Offset>) -> u64 {
        let mut records = 0;
        for (offsets, cause) in self.take_held(offsets) {
            records += count(&offsets);

            // The commit treats the outcome as the end of a lock.
            self.locked += count(&offsets);
            self.propose(offsets, 0, Outcome::Deferred(Delay { failures: cause.deliveries(), due_ms: 0 }));
        }
        records
    }
}
