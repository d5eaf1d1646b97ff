//! Remembers the earliest timestamps of the unread records behind the limit on delayed records.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::record::Offset;

/// A block grows until it has this many offsets, so that a trickle of records takes little memory.
const BLOCK_OFFSETS: u64 = 1_024;

/// Blocks of unread records, by first offset: the end of each block, and its earliest timestamp.
#[derive(Debug, Default)]
pub(super) struct Examined(BTreeMap<Offset, (Offset, i64)>);

impl Examined {
    /// The earliest timestamp in the blocks from an offset on.
    pub(super) fn earliest_ms(&self, from: Offset) -> Option<i64> {
        self.0.range(from..).map(|(_, (_, earliest_ms))| *earliest_ms).min()
    }

    /// Has the block of a cancelled record examined again.
    pub(super) fn forget(&mut self, offset: Offset) {
        self.0.retain(|start, (end, _)| !(*start..*end).contains(&offset));
    }

    /// Forgets the blocks that begin before these offsets, and returns the first offsets that no block covers.
    pub(super) fn next_gap(&mut self, mut offsets: Range<Offset>) -> Option<Range<Offset>> {
        self.0 = self.0.split_off(&offsets.start);
        for (start, (end, _)) in &self.0 {
            if *start > offsets.start {
                return Some(offsets.start..*start);
            }
            offsets.start = offsets.start.max(*end);
        }
        (!offsets.is_empty()).then_some(offsets)
    }

    pub(super) fn add(&mut self, offsets: Range<Offset>, earliest_ms: i64) {
        match self.0.range_mut(..offsets.start).next_back() {
            Some((start, (end, known_ms))) if *end == offsets.start && end.since(*start) < BLOCK_OFFSETS => {
                *end = offsets.end;
                *known_ms = earliest_ms.min(*known_ms);
            }
            _ => drop(self.0.insert(offsets.start, (offsets.end, earliest_ms))),
        }
    }
}
