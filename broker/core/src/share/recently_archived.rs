//! Remembers which records a group has archived last. The ledger knows only that they are settled, so a new leader
//! would take a late acceptance of such a record for the repeat of a committed one.

use std::collections::VecDeque;
use std::ops::Range;

use super::ledger::overlap;
use crate::record::Offset;

/// The most ranges of one group in one partition. They take 16 KiB.
const RANGES_MAX: usize = 1_024;

/// Each replica collects the ranges from the entries that it applies. They are no part of the replicated state.
#[derive(Clone, Debug, Default)]
pub(super) struct RecentlyArchived(VecDeque<Range<Offset>>);

impl RecentlyArchived {
    pub(super) fn add(&mut self, offsets: Range<Offset>) {
        if let Some(last) = self.0.back_mut().filter(|last| last.end == offsets.start) {
            last.end = offsets.end;
            return;
        }

        if self.0.len() == RANGES_MAX {
            self.0.pop_front();
        }
        self.0.push_back(offsets);
    }

    pub(super) fn overlaps(&self, offsets: &Range<Offset>) -> bool {
        self.0.iter().any(|archived| !overlap(archived, offsets).is_empty())
    }
}

impl PartialEq for RecentlyArchived {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for RecentlyArchived {}
