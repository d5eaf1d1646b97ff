//! The ready records of an ordered group, in the order in which they became ready.
//!
//! A key has at most one ready record, and its next record joins at the back. So a ready key waits for at most one job
//! of each key before it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::ledger::count;
use crate::record::Offset;

#[derive(Debug, Default)]
pub(super) struct Turns {
    /// By first offset: the end and the turn of each range. The ranges do not overlap.
    by_offset: BTreeMap<Offset, (Offset, u64)>,
    /// The turn and the first offset of each range.
    by_turn: BTreeSet<(u64, Offset)>,
    next_turn: u64,
    records: u64,
}

impl Turns {
    pub(super) fn records(&self) -> u64 {
        self.records
    }

    /// The record whose turn it is.
    pub(super) fn first(&self) -> Option<Offset> {
        self.by_turn.first().map(|(_, start)| *start)
    }

    /// The ranges in the order of their offsets.
    pub(super) fn ascending(&self) -> impl Iterator<Item = Range<Offset>> {
        self.by_offset.iter().map(|(start, (end, _))| *start..*end)
    }

    /// Puts records that were not ready behind all others.
    pub(super) fn push(&mut self, offsets: Range<Offset>) {
        self.insert(offsets, self.next_turn);
        self.next_turn += 1;
    }

    pub(super) fn remove(&mut self, offsets: &Range<Offset>) {
        while let Some((&start, &(end, turn))) = self.by_offset.range(..offsets.end).next_back()
            && offsets.start.max(start) < offsets.end.min(end)
        {
            self.by_offset.remove(&start);
            self.by_turn.remove(&(turn, start));
            self.records -= end.since(start);

            self.insert(start..offsets.start, turn);
            self.insert(offsets.end..end, turn);
        }
    }

    fn insert(&mut self, offsets: Range<Offset>, turn: u64) {
        if !offsets.is_empty() {
            self.records += count(&offsets);
            self.by_turn.insert((turn, offsets.start));
            self.by_offset.insert(offsets.start, (offsets.end, turn));
        }
    }

    /// Checks that both indexes have the same ranges, and that no record is ready twice.
    pub(super) fn check_invariants(&self) {
        let turns = self.by_offset.iter().map(|(start, (_, turn))| (*turn, *start));
        assert_eq!(self.by_turn, turns.collect(), "each ready range has one turn");
        assert!(self.ascending().is_sorted_by(|one, next| one.end <= next.start), "no record is ready twice");
        assert_eq!(self.records, self.ascending().map(|offsets| count(&offsets)).sum::<u64>());
    }
}
