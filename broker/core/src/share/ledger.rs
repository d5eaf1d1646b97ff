//! The replicated delivery state of a partition. It is deterministic, and part of the partition's snapshot.

use std::collections::BTreeMap;
use std::ops::Range;

use rangemap::RangeMap;
use serde::{Deserialize, Serialize};

use super::host::Dropped;
use super::settle::{Cause, Change, Delay, DelayedJobs, Outcome, Subscription, Transition};
use super::stored_locks::StoredLocks;
use crate::record::Offset;
use crate::service::share::ShareProgress;

/// The delivery state of all share groups.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ledger {
    groups: BTreeMap<u64, GroupLedger>,
}

/// The delivery state of one group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupLedger {
    reset: u64,
    /// Kafka's share-partition start offset. All records before it are settled.
    start: Offset,
    /// The records from there on that were delivered, delayed or skipped.
    #[serde(with = "listed")]
    states: RangeMap<Offset, RecordState>,
    archived: u64,
    dead_lettered: u64,
    /// A snapshot stores these in a section of their own, which only feature level 12 reads.
    #[serde(skip)]
    drops: BTreeMap<Dropped, DropCount>,
    /// These have a section of their own too, from feature level 13 on.
    #[serde(skip)]
    locks: StoredLocks,
}

/// The records that a group has dropped for one reason since its last reset.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DropCount {
    /// How many.
    pub records: u64,
    /// When the last record was dropped, in milliseconds since 1970.
    pub last_ms: i64,
}

/// The dropped records by the number of their group, and by reason.
pub type DropsByGroup = BTreeMap<u64, BTreeMap<Dropped, DropCount>>;

/// The stored locks by the number of their group.
pub type LocksByGroup = BTreeMap<u64, StoredLocks>;

/// The replicated state of a record. Snapshots have its postcard encoding, so never reorder the variants.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RecordState {
    /// It can be acquired, after this many failed deliveries.
    Available(u16),
    /// It waits for the dead-letter topic.
    Archiving(Cause),
    /// It is never delivered again.
    Settled,
    /// It can be acquired once its time has come. Coming due changes nothing here.
    Delayed(Delay),
    /// It is never delivered again. Unlike a settled record, it may lie beyond the records that the group has read.
    Cancelled,
}

impl RecordState {
    /// The state of a record only moves to one of a higher rank. So a repeated delay does not move its time.
    pub fn rank(&self) -> u32 {
        match self {
            Self::Available(failures) => 2 * u32::from(*failures),
            Self::Delayed(delay) => 2 * u32::from(delay.failures) + 1,
            Self::Archiving(cause) if cause.is_exhausted() => (3 << 16) + u32::from(cause.deliveries()),
            Self::Archiving(cause) => (2 << 16) + u32::from(cause.deliveries()),
            Self::Settled | Self::Cancelled => u32::MAX,
        }
    }

    fn is_final(&self) -> bool {
        matches!(self, Self::Settled | Self::Cancelled)
    }

    /// Whether an outcome leaves this state as it is. A postponement keeps the rank, and moves only to a later time.
    fn outranks(&self, state: &Self, outcome: &Outcome) -> bool {
        match (self, outcome) {
            (Self::Delayed(known), Outcome::Postponed(new)) if known.failures == new.failures => {
                known.due_ms >= new.due_ms
            }
            _ => self.rank() >= state.rank(),
        }
    }
}

impl Ledger {
    /// Applies a committed change.
    pub fn apply(&mut self, change: &Change) {
        let Subscription { group, reset } = change.of;
        match (&change.transition, self.groups.get_mut(&group)) {
            (Transition::Begin(start), known) if known.as_ref().is_none_or(|known| known.reset < reset) => {
                self.groups.insert(group, GroupLedger::new(reset, *start));
            }
            (Transition::Forget, Some(known)) if known.reset == reset => drop(self.groups.remove(&group)),
            (Transition::Records(offsets, outcome), Some(known)) if known.reset == reset => {
                known.advance(offsets, outcome);
            }
            (Transition::Dropping(why, wall_ms), Some(known)) if known.reset == reset => {
                let drops = known.drops.entry(*why).or_default();
                drops.last_ms = drops.last_ms.max(*wall_ms);
            }
            (Transition::Lock(change), Some(known)) if known.reset == reset => {
                known.locks.apply(change, known.start);
            }
            (Transition::Due(serial, jobs), Some(known)) if known.reset == reset => {
                known.make_due(*serial, jobs)
            }
            _ => {}
        }
    }

    /// The state of a group.
    pub fn group(&self, group: u64) -> Option<&GroupLedger> {
        self.groups.get(&group)
    }

    /// The state of each group.
    pub fn groups(&self) -> impl ExactSizeIterator<Item = (Subscription, &GroupLedger)> {
        self.groups
            .iter()
            .map(|(group, ledger)| (Subscription { group: *group, reset: ledger.reset }, ledger))
    }

    /// The counts of the groups that have dropped records.
    pub fn drops(&self) -> DropsByGroup {
        let groups = self.groups.iter().filter(|(_, group)| !group.drops.is_empty());
        groups.map(|(number, group)| (*number, group.drops.clone())).collect()
    }

    /// Adds the counts from a snapshot. `None` if a group is unknown.
    pub(crate) fn restore_drops(&mut self, all: DropsByGroup) -> Option<()> {
        for (number, drops) in all {
            self.groups.get_mut(&number)?.drops = drops;
        }
        Some(())
    }

    /// The locks of the groups that have ever stored a lock.
    pub fn locks(&self) -> LocksByGroup {
        let groups = self.groups.iter().filter(|(_, group)| group.locks.serial > 0);
        groups.map(|(number, group)| (*number, group.locks.clone())).collect()
    }

    /// Adds the locks from a snapshot. `None` if a group is unknown.
    pub fn restore_locks(&mut self, all: LocksByGroup) -> Option<()> {
        for (number, locks) in all {
            self.groups.get_mut(&number)?.locks = locks;
        }
        Some(())
    }

    /// Whether commands can lead to this state.
    pub fn is_sound(&self) -> bool {
        self.groups.values().all(|group| {
            group.states.first_range_value().is_none_or(|(first, state)| {
                first.start > group.start || first.start == group.start && !state.is_final()
            })
        })
    }
}

impl GroupLedger {
    /// The state of a group that starts at `start`.
    pub fn new(reset: u64, start: Offset) -> Self {
        Self {
            reset,
            start,
            states: RangeMap::new(),
            archived: 0,
            dead_lettered: 0,
            drops: BTreeMap::new(),
            locks: StoredLocks::default(),
        }
    }

    /// The number of the reset that it belongs to.
    pub fn reset(&self) -> u64 {
        self.reset
    }

    /// The first offset that is not settled.
    pub fn start(&self) -> Offset {
        self.start
    }

    /// The offset after the last record that was delivered, delayed or skipped.
    pub fn end(&self) -> Offset {
        let read = self.states.iter().rfind(|(_, state)| **state != RecordState::Cancelled);
        read.map_or(self.start, |(last, _)| last.end)
    }

    /// The state of one record.
    pub fn state(&self, offset: Offset) -> RecordState {
        let unlisted = if offset < self.start { RecordState::Settled } else { RecordState::Available(0) };
        self.states.get(&offset).cloned().unwrap_or(unlisted)
    }

    /// The records after the start that were delivered, delayed or skipped.
    pub fn states(&self) -> impl Iterator<Item = (&Range<Offset>, &RecordState)> {
        self.states.iter()
    }

    /// The locks that a new leader restores.
    pub fn locks(&self) -> &StoredLocks {
        &self.locks
    }

    /// Counts the records, of which the group can read the offsets `readable`. Only the leader knows which are locked, or
    /// still delayed.
    pub fn progress(&self, readable: Range<Offset>) -> ShareProgress {
        let from = self.start.max(readable.start);
        // Archived records were also counted below feature level 12.
        let archived = self.archived.saturating_sub(self.dead_lettered);
        let deleted = self.drops.iter().filter(|(why, _)| **why != Dropped::Archived);

        let mut progress = ShareProgress {
            start_offset: Some(from.as_i64()),
            lag: readable.end.since(from),
            archived: self.archived,
            dead_lettered: self.dead_lettered,
            dropped: deleted.fold(archived, |sum, (_, drops)| sum.saturating_add(drops.records)),
            last_dropped_ms: self.drops.values().map(|drops| drops.last_ms).max(),
            ..ShareProgress::default()
        };
        for (offsets, state) in self.states() {
            let (all, kept) = (count(offsets), offsets.end.min(readable.end).since(offsets.start.max(from)));
            match state {
                RecordState::Delayed(Delay { failures: 0, .. }) => {}
                RecordState::Available(_) | RecordState::Delayed(_) => progress.retried += kept,
                // Its letter is written even if retention has deleted the record.
                RecordState::Archiving(_) => {
                    progress.archiving += all;
                    progress.lag += all - kept;
                }
                RecordState::Settled | RecordState::Cancelled => progress.lag -= kept,
            }
        }
        progress
    }

    fn make_due(&mut self, serial: u64, jobs: &DelayedJobs) {
        if serial <= self.locks.serial {
            return;
        }
        self.locks.serial = serial;

        let due = |(offsets, state): (&Range<Offset>, &RecordState)| match *state {
            RecordState::Delayed(delay) => {
                Some((jobs.among(offsets, delay)?, RecordState::Delayed(Delay { due_ms: 0, ..delay })))
            }
            _ => None,
        };
        let due: Vec<_> = self.states.iter().filter_map(due).collect();
        self.states.extend(due);
    }

    fn advance(&mut self, offsets: &Range<Offset>, outcome: &Outcome) {
        let offsets = offsets.start.max(self.start)..offsets.end;
        if offsets.is_empty() || *outcome == Outcome::Failed(0) {
            return;
        }
        let state = match outcome {
            Outcome::Failed(count) => RecordState::Available(*count),
            Outcome::Delayed(delay) | Outcome::Postponed(delay) => RecordState::Delayed(*delay),
            Outcome::Archiving(cause) => RecordState::Archiving(cause.clone()),
            Outcome::Settled
            | Outcome::Archived
            | Outcome::DeadLettered
            | Outcome::Expired
            | Outcome::Compacted => RecordState::Settled,
            Outcome::Cancelled => RecordState::Cancelled,
        };
        self.locks.end(&offsets, &state);

        let further = self.states.overlapping(&offsets).filter(|(_, known)| known.outranks(&state, outcome));
        let further: Vec<_> =
            further.map(|(range, known)| (overlap(range, &offsets), known.clone())).collect();
        let moved = count(&offsets) - further.iter().map(|(range, _)| count(range)).sum::<u64>();
        self.states.insert(offsets, state);
        self.states.extend(further);
        if matches!(outcome, Outcome::Archived | Outcome::DeadLettered) {
            self.archived = self.archived.saturating_add(moved);
        }
        if *outcome == Outcome::DeadLettered {
            self.dead_lettered = self.dead_lettered.saturating_add(moved);
        }
        if let Some(drops) = outcome.dropped().and_then(|why| self.drops.get_mut(&why)) {
            drops.records = drops.records.saturating_add(moved);
        }
        while let Some((first, _)) =
            self.states.get_key_value(&self.start).filter(|(_, state)| state.is_final())
        {
            let first = first.clone();
            self.start = first.end;
            self.states.remove(first);
        }
    }
}

pub(super) fn count(offsets: &Range<Offset>) -> u64 {
    offsets.end.since(offsets.start)
}

pub(super) fn overlap(one: &Range<Offset>, other: &Range<Offset>) -> Range<Offset> {
    one.start.max(other.start)..one.end.min(other.end)
}

/// Ranges as a sorted list.
pub(super) mod listed {
    use serde::de::Error;
    use serde::{Deserializer, Serializer};

    use super::*;

    pub(in crate::share) fn serialize<V: Serialize, S: Serializer>(
        ranges: &RangeMap<Offset, V>,
        out: S,
    ) -> Result<S::Ok, S::Error> {
        ranges.iter().collect::<Vec<_>>().serialize(out)
    }

    pub(in crate::share) fn deserialize<'a, V, D>(bytes: D) -> Result<RangeMap<Offset, V>, D::Error>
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
