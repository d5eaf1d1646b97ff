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

    /// Whether a record has been removed, or is hidden from the group.
    pub(super) fn is_gone(&self, offset: Offset) -> bool {
        self.records.is_gone(offset, self.reads_committed())
    }

    /// The first unfinished record of each key before `end`, unless a record of that key is locked. A record without a
    /// key counts as a key of its own.
    pub(super) fn first_idle(&self, end: Offset) -> impl Iterator<Item = Offset> {
        let mut taken: BTreeSet<_> = self.tally.locks.keys().filter_map(|at| self.of(*at)).collect();

        each(&(self.tally.start..end))
            .filter(|at| !self.tally.is_finished(*at) && !self.tally.locks.contains_key(at))
            .filter(move |at| self.of(*at).is_none_or(|key| taken.insert(key)))
    }

    /// The records before this one that may still be delivered.
    pub(super) fn unfinished_before(&self, offset: Offset) -> impl Iterator<Item = Offset> {
        let may_return = |at: &Offset| {
            !self.tally.is_finished(*at) && !matches!(self.tally.state(*at), RecordState::Archiving(_))
        };
        each(&(self.tally.start..offset)).filter(may_return).filter(|at| !self.is_gone(*at))
    }

    /// The records among these that wait for one of the `stuck` records, directly or behind `most` blocked
    /// ranges.
    pub(super) fn blocked_by(
        &self,
        stuck: &BTreeSet<Offset>,
        offsets: Range<Offset>,
        most: u32,
    ) -> BTreeSet<Offset> {
        let mut stuck_keys = BTreeSet::new();
        let mut blocked = BTreeSet::new();
        let mut ranges = 0;

        for offset in each(&offsets).filter(|at| !self.tally.is_finished(*at)) {
            let key = self.of(offset);
            if ranges >= most {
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
