//! Which records of an ordered share group wait for others with the same key.

use std::collections::BTreeSet;
use std::ops::Range;

use broker_core::record::{Isolation, Offset};
use broker_core::share::{RecordState, SharePolicy};
use bytes::Bytes;

use super::each;
use super::tally::Tally;
use crate::full::app::compaction::Ledger as Records;

/// The records of a partition, as one group sees them.
pub(super) struct Keys<'a> {
    pub(super) records: &'a Records,
    pub(super) policy: SharePolicy,
    pub(super) tally: &'a Tally,
}

impl Keys<'_> {
    fn reads_committed(&self) -> bool {
        self.policy.isolation == Isolation::ReadCommitted
    }

    pub(super) fn of(&self, offset: Offset) -> Option<&Bytes> {
        self.records.original(offset, self.reads_committed())?.key.as_ref()
    }

    /// The records before this one that may still be delivered.
    pub(super) fn unfinished_before(&self, offset: Offset) -> impl Iterator<Item = Offset> {
        let may_return = |at: &Offset| {
            matches!(self.tally.state(*at), RecordState::Available(_) | RecordState::Delayed(_))
        };
        each(&(self.tally.start..offset))
            .filter(may_return)
            .filter(|at| !self.records.is_gone(*at, self.reads_committed()))
    }

    /// The records among these that wait for one of the `stuck` records, directly or behind the limit on blocked
    /// ranges.
    pub(super) fn blocked_by(&self, stuck: &BTreeSet<Offset>, offsets: Range<Offset>) -> BTreeSet<Offset> {
        let mut stuck_keys = BTreeSet::new();
        let mut blocked = BTreeSet::new();
        let mut ranges = 0;

        for offset in each(&offsets).filter(|at| !self.tally.is_finished(*at)) {
            let key = self.of(offset);
            if ranges >= self.policy.local.max_blocked_ranges {
                blocked.insert(offset);
            } else if key.is_some_and(|key| stuck_keys.contains(key)) {
                let previous = Offset::new(offset.as_i64() - 1);
                ranges += u32::from(!blocked.contains(&previous) || self.of(previous) != key);
                blocked.insert(offset);
            } else if stuck.contains(&offset) {
                stuck_keys.extend(key);
            }
        }
        blocked
    }
}
