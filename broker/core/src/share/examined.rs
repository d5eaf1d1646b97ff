//! Remembers the timestamps of the unread records of a group that is near its limit on delayed records.

use std::collections::BTreeMap;
use std::ops::Range;

use super::moment::later;
use super::offer::Schedule;
use crate::record::Offset;

/// A block grows until it has this many offsets, so that a trickle of records takes little memory.
const BLOCK_OFFSETS: u64 = 1_024;

/// Blocks of unread records, by first offset: the end of each block, and its timestamps.
#[derive(Debug, Default)]
pub(super) struct Examined(BTreeMap<Offset, (Offset, Times)>);

/// The timestamps of some records.
#[derive(Clone, Copy, Debug)]
pub(super) struct Times {
    pub(super) earliest_ms: i64,
    pub(super) latest_ms: i64,
    /// How many records were not due when they were examined.
    pub(super) scheduled: u64,
}

impl Times {
    pub(super) const NONE: Self = Self { earliest_ms: i64::MAX, latest_ms: i64::MIN, scheduled: 0 };

    pub(super) fn and(self, other: Self) -> Self {
        Self {
            earliest_ms: self.earliest_ms.min(other.earliest_ms),
            latest_ms: self.latest_ms.max(other.latest_ms),
            scheduled: self.scheduled + other.scheduled,
        }
    }
}

impl Examined {
    /// The earliest timestamp in the blocks from an offset on.
    pub(super) fn earliest_ms(&self, from: Offset) -> Option<i64> {
        self.0.range(from..).map(|(_, (_, times))| times.earliest_ms).min()
    }

    /// About how many records are not due in the blocks from an offset on, and when the last of them is due.
    pub(super) fn scheduled(&self, from: Offset, schedule: Schedule) -> (u64, Option<i64>) {
        let blocks = self.0.range(from..).map(|(_, (_, times))| *times);
        let all = blocks.filter(|times| schedule.not_before_ms(times.latest_ms).is_some()).reduce(Times::and);
        all.map_or((0, None), |times| (times.scheduled, Some(later(times.latest_ms, schedule.delay))))
    }

    /// Has the blocks of cancelled records examined again.
    pub(super) fn forget(&mut self, offsets: &Range<Offset>) {
        self.0.retain(|start, (end, _)| *end <= offsets.start || offsets.end <= *start);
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

    pub(super) fn add(&mut self, offsets: Range<Offset>, times: Times) {
        match self.0.range_mut(..offsets.end).next_back() {
            // Another request has examined some of these records meanwhile.
            Some((_, (end, _))) if *end > offsets.start => {}
            Some((start, (end, known))) if *end == offsets.start && end.since(*start) < BLOCK_OFFSETS => {
                *end = offsets.end;
                *known = known.and(times);
            }
            _ => drop(self.0.insert(offsets.start, (offsets.end, times))),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn records_that_two_requests_examine_count_once() {
        let times = Times { earliest_ms: 500, latest_ms: 500, scheduled: 10 };
        let mut examined = Examined::default();
        for start in [0, 10, 10] {
            examined.add(Offset::new(start)..Offset::new(start + 10), times);
        }

        let schedule = Schedule { delay: Duration::ZERO, wall_ms: 0 };
        assert_eq!(examined.scheduled(Offset::ZERO, schedule), (20, Some(500)));
    }
}
