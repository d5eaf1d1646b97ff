//! The records of one share group that wait for their time, and the two clocks of a leader.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use manager_metadata::configs::table::MAX_DELAY_MS;
use raft_core::Time;
use rangemap::RangeSet;

use super::ledger::count;
use super::settle::Delay;
use crate::record::Offset;

/// Times are rounded up to a multiple of this, so that neighbours share a range.
const STEP_MS: i64 = 100;

/// The present on a leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Moment {
    /// The monotonic clock, which times the locks.
    pub time: Time,
    /// The wall clock, in milliseconds since 1970. It times the delays, which outlast their leader.
    pub wall_ms: i64,
}

impl Moment {
    /// The start of both clocks.
    pub const ZERO: Self = Self { time: Time::ZERO, wall_ms: 0 };
}

/// The time `delay` after a timestamp.
pub(super) fn later(time_ms: i64, delay: Duration) -> i64 {
    time_ms.saturating_add(delay.as_millis().try_into().unwrap_or(i64::MAX))
}

impl Delay {
    /// A delay that ends no earlier than `time_ms`.
    pub(super) fn until(time_ms: i64, failures: u16) -> Self {
        Self { failures, due_ms: time_ms.saturating_add((STEP_MS - time_ms.rem_euclid(STEP_MS)) % STEP_MS) }
    }

    /// The same for a new leader. A retry cannot wait longer than the longest delay, unless its leader's clock was ahead.
    pub(super) fn inherited(self, wall_ms: i64) -> Self {
        let latest = Self::until(wall_ms.saturating_add(MAX_DELAY_MS.into()), self.failures);
        if self.failures > 0 && self.due_ms > latest.due_ms { latest } else { self }
    }
}

/// Records whose delay is committed.
#[derive(Debug, Default)]
pub(super) struct Delayed {
    offsets: RangeSet<Offset>,
    /// By due time and first offset: the end of each range, and its failures.
    by_time: BTreeMap<(i64, Offset), (Offset, u16)>,
    count: u64,
}

impl Delayed {
    /// The number of records.
    pub(super) fn count(&self) -> u64 {
        self.count
    }

    /// The offsets of all delayed records.
    pub(super) fn offsets(&self) -> &RangeSet<Offset> {
        &self.offsets
    }

    pub(super) fn overlaps(&self, offsets: &Range<Offset>) -> bool {
        self.offsets.overlaps(offsets)
    }

    pub(super) fn next_due_ms(&self) -> Option<i64> {
        self.by_time.first_key_value().map(|((due_ms, _), _)| *due_ms)
    }

    pub(super) fn insert(&mut self, offsets: Range<Offset>, Delay { failures, due_ms }: Delay) {
        self.count += count(&offsets);
        self.by_time.insert((due_ms, offsets.start), (offsets.end, failures));
        self.offsets.insert(offsets);
    }

    /// Takes the next records that are due, with the number of their failed deliveries.
    pub(super) fn pop_due(&mut self, wall_ms: i64) -> Option<(Range<Offset>, u16)> {
        let first = self.by_time.first_entry().filter(|first| first.key().0 <= wall_ms)?;
        let ((_, start), (end, failures)) = first.remove_entry();
        self.count -= end.since(start);
        self.offsets.remove(start..end);
        Some((start..end, failures))
    }

    /// Each range with its delay, in no particular order.
    pub(super) fn ranges(&self) -> impl Iterator<Item = (Range<Offset>, Delay)> {
        self.by_time
            .iter()
            .map(|(&(due_ms, start), &(end, failures))| (start..end, Delay { failures, due_ms }))
    }

    /// Takes one record. Returns whether it was delayed.
    pub(super) fn remove(&mut self, offset: Offset) -> bool {
        let Some((offsets, delay)) = self.ranges().find(|(offsets, _)| offsets.contains(&offset)) else {
            return false;
        };
        self.by_time.remove(&(delay.due_ms, offsets.start));
        self.count -= count(&offsets);
        self.offsets.remove(offsets.clone());

        for rest in [offsets.start..offset, offset.plus(1)..offsets.end] {
            if !rest.is_empty() {
                self.insert(rest, delay);
            }
        }
        true
    }

    /// Takes the records before an offset.
    pub(super) fn take_before(&mut self, offset: Offset) -> Vec<Range<Offset>> {
        let before = self.offsets.iter().take_while(|range| range.start < offset);
        let before: Vec<_> = before.map(|range| range.start..range.end.min(offset)).collect();
        if !before.is_empty() {
            for ((due_ms, start), (end, failures)) in std::mem::take(self).by_time {
                if end > offset {
                    self.insert(start.max(offset)..end, Delay { failures, due_ms });
                }
            }
        }
        before
    }
}
