//! What a partition has learned from the [`Seal`] commands in its log. Replicated.

use std::collections::VecDeque;
use std::ops::Range;

use serde::{Deserialize, Serialize};

use crate::partition::section::Section;
use crate::record::Offset;

/// A command that ends the partition's last block of records, so that retention can delete it by itself. Blocks without
/// timestamps count as having arrived at `time_ms`. The answer is empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seal {
    /// The leader's clock, in milliseconds since 1970.
    pub time_ms: i64,
}

/// The effects of all seals. A partition has none until its first seal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Seals {
    /// The high watermark at the first seal. From here on, the largest timestamp in each header is one that a broker has
    /// computed. Earlier batches may come from a version that believed the producer.
    pub(crate) checked_from: Offset,
    /// The high watermark at the last seal. A block begins there.
    pub(crate) last: Offset,
    /// Offsets before which there is a block without timestamps, with the time of their seals. The offsets increase.
    arrivals: VecDeque<(Offset, i64)>,
}

impl Section for Seals {
    const TAG: u8 = 1;

    fn fits(&self, offsets: &Range<Offset>) -> bool {
        let is_sorted = self.arrivals.iter().is_sorted_by(|one, next| one.0 < next.0);
        is_sorted && self.checked_from <= self.last && self.last <= offsets.end
    }
}

impl Seals {
    /// The state before the first seal, which comes at the offset `end`.
    pub(crate) fn new(end: Offset) -> Self {
        Self { checked_from: end, last: end, arrivals: VecDeque::new() }
    }

    /// Records that the records before `end` had arrived at `time_ms`, unless that is known already.
    pub(crate) fn note_arrival(&mut self, end: Offset, time_ms: i64) {
        if self.arrivals.back().is_none_or(|(last, _)| *last < end) {
            self.arrivals.push_back((end, time_ms));
        }
    }

    /// A time at which the records before `end` had arrived, in milliseconds since 1970.
    pub(crate) fn arrival(&self, end: Offset) -> Option<i64> {
        let first = self.arrivals.partition_point(|(before, _)| *before < end);
        self.arrivals.get(first).map(|(_, time_ms)| *time_ms)
    }

    /// Forgets the arrivals of the records before `start`.
    pub(crate) fn start_at(&mut self, start: Offset) {
        self.arrivals.drain(..self.arrivals.partition_point(|(before, _)| *before <= start));
    }
}
