//! The replicated delivery state of a partition. It is deterministic, and part of the partition's snapshot.

use std::collections::BTreeMap;
use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::host::Dropped;
use super::last_encoding::LastEncoding;
use super::recently_accepted::RecentlyAccepted;
use super::settle::{Change, DelayedJobs, Outcome, Subscription, Transition};
use super::states::{RecordState, States};
use super::stored_locks::{StoredDeadlines, StoredLocks};
use crate::record::Offset;
use crate::service::share::ShareProgress;

/// All offsets.
pub(super) const ALL: Range<Offset> = Offset::ZERO..Offset::new(i64::MAX);

/// The delivery state of all share groups. A clone shares the delayed records, so a caller can clone the ledger under
/// the partition's lock, and do its work outside.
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
    states: States,
    archived: u64,
    dead_lettered: u64,
    /// A snapshot stores these in a section of their own.
    #[serde(skip)]
    drops: BTreeMap<Dropped, DropCount>,
    /// These have a section of their own too.
    #[serde(skip)]
    locks: StoredLocks,
    #[serde(skip)]
    pub(super) last_encoding: LastEncoding,
    #[serde(skip)]
    pub(super) recently_accepted: RecentlyAccepted,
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

/// The own deadlines of stored locks by the number of their group.
pub type DeadlinesByGroup = BTreeMap<u64, StoredDeadlines>;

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
                known.locks.apply(change, None, known.start);
            }
            (Transition::TimedLock(change, deadline), Some(known)) if known.reset == reset => {
                known.locks.apply(change, Some(*deadline), known.start);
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

    /// The deadlines of the groups that have stored locks with their own durations.
    pub fn deadlines(&self) -> DeadlinesByGroup {
        let groups = self.groups.iter().filter(|(_, group)| !group.locks.deadlines.0.is_empty());
        groups.map(|(number, group)| (*number, group.locks.deadlines.clone())).collect()
    }

    /// Adds the deadlines from a snapshot, after its locks. `None` if a group is unknown.
    pub fn restore_deadlines(&mut self, all: DeadlinesByGroup) -> Option<()> {
        for (number, deadlines) in all {
            self.groups.get_mut(&number)?.locks.deadlines = deadlines;
        }
        Some(())
    }

    /// Whether commands can lead to this state.
    pub fn is_sound(&self) -> bool {
        self.groups.values().all(|group| {
            group.states().next().is_none_or(|(first, state)| {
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
            states: States::default(),
            archived: 0,
            dead_lettered: 0,
            drops: BTreeMap::new(),
            locks: StoredLocks::default(),
            last_encoding: LastEncoding::default(),
            recently_accepted: RecentlyAccepted::default(),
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
        let read = self.states.others.iter().rfind(|(_, state)| **state != RecordState::Cancelled);
        read.map_or(self.start, |(last, _)| last.end)
    }

    /// The state of one record.
    pub fn state(&self, offset: Offset) -> RecordState {
        let unlisted = if offset < self.start { RecordState::Settled } else { RecordState::Available(0) };
        self.states.get(offset).unwrap_or(unlisted)
    }

    /// The records after the start that were delivered, delayed or skipped.
    pub fn states(&self) -> impl Iterator<Item = (Range<Offset>, RecordState)> {
        self.states_from(Offset::ZERO)
    }

    /// The part of [`states`](Self::states) from an offset on.
    pub fn states_from(&self, from: Offset) -> impl Iterator<Item = (Range<Offset>, RecordState)> {
        self.states.iter_from(from)
    }

    /// How many ranges of records have a due time. The memory of the group follows this number.
    pub fn delay_ranges(&self) -> u64 {
        self.states.delays.totals().ranges
    }

    pub(super) fn parts(&self) -> &States {
        &self.states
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

        // The loop counts the delayed records as settled.
        let delayed = self.states.delays.totals_within(&(from..readable.end));
        progress.lag += delayed.records;
        progress.retried = delayed.failed;

        for (offsets, state) in self.states.others.iter() {
            let all = count(offsets);
            let kept = offsets.end.min(readable.end).since(offsets.start.max(from));
            match state {
                RecordState::Available(_) | RecordState::Delayed(_) | RecordState::Deferred(_) => {
                    progress.retried += kept
                }
                RecordState::Held(_) => progress.held += kept,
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
        self.states.make_due(jobs);
    }

    fn advance(&mut self, offsets: &Range<Offset>, outcome: &Outcome) {
        let offsets = offsets.start.max(self.start)..offsets.end;
        if offsets.is_empty() || *outcome == Outcome::Failed(0) {
            return;
        }

        let state = RecordState::after(outcome);
        self.locks.end(&offsets, &state);
        let moved = self.states.advance(&offsets, &state, outcome);
        self.start = self.states.trim(self.start);

        // An SQS delete can follow another final outcome, and then moves nothing.
        if *outcome == Outcome::Settled && moved == count(&offsets) {
            self.recently_accepted.add(offsets);
        }
        if matches!(outcome, Outcome::Archived | Outcome::DeadLettered) {
            self.archived = self.archived.saturating_add(moved);
        }
        if *outcome == Outcome::DeadLettered {
            self.dead_lettered = self.dead_lettered.saturating_add(moved);
        }
        if let Some(drops) = outcome.dropped().and_then(|why| self.drops.get_mut(&why)) {
            drops.records = drops.records.saturating_add(moved);
        }
    }
}

pub(super) fn count(offsets: &Range<Offset>) -> u64 {
    offsets.end.since(offsets.start)
}

pub(super) fn overlap(one: &Range<Offset>, other: &Range<Offset>) -> Range<Offset> {
    one.start.max(other.start)..one.end.min(other.end)
}
