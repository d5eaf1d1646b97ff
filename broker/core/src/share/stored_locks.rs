//! The locks that outlast their leader. They are part of the replicated state, so never reorder their fields.
//!
//! A stored lock has no deadline. A new leader restores it for a full lock duration, so a renewal writes nothing.

use std::ops::Range;

use rangemap::RangeMap;
use serde::{Deserialize, Serialize};

use super::keys::KeyHash;
use super::ledger::overlap;
use super::states::RecordState;
use crate::record::Offset;
use crate::service::share::LockOwner;

/// What a new leader needs to know about a lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredLock {
    /// Who holds the lock.
    pub owner: LockOwner,
    /// The number of this delivery, from 1.
    pub delivery_count: u16,
    /// In an ordered group, the record's key. Retention or compaction may remove the record while its job runs.
    pub key: Option<KeyHash>,
}

/// Stores or removes a lock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockChange {
    /// Counts the lock changes and the [`Due`](super::Transition::Due) changes of a group since its last reset, so that
    /// a repeated command cannot undo a later change.
    pub serial: u64,
    /// The locked records.
    pub offsets: Range<Offset>,
    /// `None` removes the lock. That is necessary only after a delivery that does not count.
    pub lock: Option<StoredLock>,
}

/// The stored locks of one group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredLocks {
    /// The serial of the last change.
    pub(super) serial: u64,
    #[serde(with = "listed")]
    pub(super) held: RangeMap<Offset, StoredLock>,
}

impl StoredLocks {
    /// Each lock with its records, in the order of their offsets.
    pub fn iter(&self) -> impl Iterator<Item = (&Range<Offset>, &StoredLock)> {
        self.held.iter()
    }

    /// Applies a committed change to a group that has settled all records before `start`.
    pub(super) fn apply(&mut self, change: &LockChange, start: Offset) {
        let offsets = change.offsets.start.max(start)..change.offsets.end;
        if change.serial <= self.serial || offsets.is_empty() {
            return;
        }

        self.serial = change.serial;
        match change.lock {
            Some(lock) => self.held.insert(offsets, lock),
            None => self.held.remove(offsets),
        }
    }

    /// Removes the locks whose deliveries must have ended, because their records have reached `state`.
    pub(super) fn end(&mut self, offsets: &Range<Offset>, state: &RecordState) {
        let has_ended =
            |lock: &StoredLock| state.rank() >= RecordState::Available(lock.delivery_count).rank();
        let ended = self.held.overlapping(offsets).filter(|(_, lock)| has_ended(lock));
        let ended: Vec<_> = ended.map(|(locked, _)| overlap(locked, offsets)).collect();

        for offsets in ended {
            self.held.remove(offsets);
        }
    }
}

/// Ranges as a sorted list.
mod listed {
    use serde::de::Error;
    use serde::{Deserializer, Serializer};

    use super::*;

    pub(super) fn serialize<V: Serialize, S: Serializer>(
        ranges: &RangeMap<Offset, V>,
        out: S,
    ) -> Result<S::Ok, S::Error> {
        ranges.iter().collect::<Vec<_>>().serialize(out)
    }

    pub(super) fn deserialize<'a, V, D>(bytes: D) -> Result<RangeMap<Offset, V>, D::Error>
    where
        V: Deserialize<'a> + Clone + Eq,
        D: Deserializer<'a>,
    {
        let list = Vec::<(Range<Offset>, V)>::deserialize(bytes)?;
        let is_sound = list.iter().all(|(range, _)| Offset::ZERO <= range.start && range.start < range.end)
            && list.is_sorted_by(|(one, _), (next, _)| one.end <= next.start);
        is_sound.then(|| list.into_iter().collect()).ok_or_else(|| D::Error::custom("the ranges overlap"))
    }
}
