//! When the unfinished records were first delivered, which SQS reports to its workers.
//!
//! Only a lease that chooses its lock duration is recorded, so Kafka's clients pay nothing. The times end with the
//! leader, and the next leader takes its own first delivery of a record for the first.

use std::ops::Range;

use rangemap::RangeMap;

use crate::record::Offset;
use crate::service::share::{AcquireLimit, Acquired};
use crate::share::ledger::overlap;

/// No further delivery is recorded while this many ranges have a time. That is more than a group can lock.
const RANGES_MAX: usize = 65_536;

/// By the wall clock, in milliseconds since 1970.
#[derive(Debug, Default)]
pub(in crate::share) struct FirstDeliveries(RangeMap<Offset, i64>);

impl FirstDeliveries {
    /// Records the deliveries that are first ones, and adds the times of all records to the result.
    pub(in crate::share) fn stamp(
        &mut self,
        mut acquired: Acquired,
        limit: AcquireLimit,
        wall_ms: i64,
    ) -> Acquired {
        if limit.lock.is_none() {
            return acquired;
        }

        for offsets in acquired.records.iter().map(|record| &record.offsets) {
            let known =
                self.0.overlapping(offsets).map(|(known, time_ms)| (overlap(known, offsets), *time_ms));
            acquired.first_deliveries.extend(known);

            let known_end = acquired.first_deliveries.len();
            acquired.first_deliveries.extend(self.0.gaps(offsets).map(|new| (new, wall_ms)));
            if self.0.len() < RANGES_MAX {
                self.0.extend(acquired.first_deliveries[known_end..].iter().cloned());
            }
        }
        acquired
    }

    pub(in crate::share) fn get(&self, offset: Offset) -> Option<i64> {
        self.0.get(&offset).copied()
    }

    pub(super) fn forget(&mut self, offsets: &Range<Offset>) {
        if !self.0.is_empty() {
            self.0.remove(offsets.clone());
        }
    }
}
