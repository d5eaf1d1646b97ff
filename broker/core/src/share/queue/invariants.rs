//! Checks the soft state of a group. The checks take linear time, so only tests and the simulator run them.

use std::ops::Range;

use super::Queue;
use crate::record::Offset;
use crate::share::delays::Among;
use crate::share::ledger::{ALL, count};

impl Queue {
    /// # Panics
    /// If an offset has two states, or if a count or an index differs from the ranges that it describes.
    pub(in crate::share) fn check_invariants(&self) {
        self.locks.check_invariants();
        self.delayed.check_invariants();
        self.overdue.check_invariants();

        let delayed = self.delayed.within(ALL, Among::All).map(|(offsets, _)| offsets);
        let mut all: Vec<_> = self.busy_ranges().chain(ranges(&self.available)).chain(delayed).collect();
        all.sort_unstable_by_key(|offsets| offsets.start);
        assert!(all.is_sorted_by(|one, next| one.end <= next.start), "an offset has one state: {all:?}");

        let scheduling = records(self.scheduling.iter().cloned());
        let locked = records(ranges(&self.locks)) + records(ranges(&self.settling)) - scheduling;
        assert_eq!(self.locked, locked, "the count of locked records");
        assert_eq!(self.held_records, records(ranges(&self.held)), "the count of held records");
        assert!(scheduling + self.backing_off <= self.delaying, "these records are among the delaying");
        assert!(self.delaying <= records(ranges(&self.settling)), "a delaying record is settling");
        assert!(self.scheduling.iter().all(|offsets| self.settling.gaps(offsets).next().is_none()));
        assert!(self.overruled.iter().all(|offsets| self.settling.gaps(offsets).next().is_none()));

        let mut overdue = self.overdue.within(ALL, Among::All);
        assert!(
            overdue.all(|(offsets, _)| self.available.gaps(&offsets).next().is_none()),
            "overdue is available"
        );

        let earliest = self.locks.next_deadline();
        assert!(earliest.is_none() || self.next_deadline.is_some_and(|next| Some(next) <= earliest));
        assert_eq!(self.order.is_some(), self.policy.local.is_ordered);
        self.check_order();
        self.check_rotation();
    }

    /// Plants a fault that only [`check_invariants`](Self::check_invariants) can see.
    #[cfg(test)]
    pub(in crate::share) fn miscount_locks(&mut self) {
        self.locked += 1;
    }
}

fn ranges<V>(map: &rangemap::RangeMap<Offset, V>) -> impl Iterator<Item = Range<Offset>> {
    map.iter().map(|(offsets, _)| offsets.clone())
}

fn records(ranges: impl Iterator<Item = Range<Offset>>) -> u64 {
    ranges.map(|offsets| count(&offsets)).sum()
}
