//! The locks that outlast their leader. They are part of the replicated state, so never reorder their fields.
//!
//! A new leader restores a lock for the group's full lock duration, so a renewal writes nothing. Only a lock whose
//! owner has chosen the duration has a stored deadline.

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

/// The end of a lock whose owner has chosen its duration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnDeadline {
    /// By the wall clock of the leader, in milliseconds since 1970.
    pub wall_ms: i64,
    /// Whether a worker has locked the record again after its lock had ended. That is no further delivery.
    pub is_resumed: bool,
}

/// The own deadlines of one group's stored locks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredDeadlines(#[serde(with = "listed")] pub(super) RangeMap<Offset, OwnDeadline>);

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
    /// A snapshot stores these in a section of their own.
    #[serde(skip)]
    pub(super) deadlines: StoredDeadlines,
}

impl StoredLocks {
    /// Each lock with its records, in the order of their offsets.
    pub fn iter(&self) -> impl Iterator<Item = (&Range<Offset>, &StoredLock)> {
        self.held.iter()
    }

    /// Each lock with its records, and with its own deadline if it has one.
    pub fn with_deadlines(&self) -> impl Iterator<Item = (Range<Offset>, StoredLock, Option<OwnDeadline>)> {
        let StoredDeadlines(deadlines) = &self.deadlines;

        self.held.iter().flat_map(move |(offsets, &lock)| {
            let timed = deadlines.overlapping(offsets);
            let timed = timed.map(move |(range, deadline)| (overlap(range, offsets), lock, Some(*deadline)));
            timed.chain(deadlines.gaps(offsets).map(move |gap| (gap, lock, None)))
        })
    }

    /// Applies a committed change to a group that has settled all records before `start`.
    pub(super) fn apply(&mut self, change: &LockChange, deadline: Option<OwnDeadline>, start: Offset) {
        let offsets = change.offsets.start.max(start)..change.offsets.end;
        if change.serial <= self.serial || offsets.is_empty() {
            return;
        }

        self.serial = change.serial;
        match change.lock.and(deadline) {
            Some(deadline) => self.deadlines.0.insert(offsets.clone(), deadline),
            None => self.deadlines.0.remove(offsets.clone()),
        }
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
            self.deadlines.0.remove(offsets.clone());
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
