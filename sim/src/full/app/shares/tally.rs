//! The committed state of one share group, record by record.

use std::collections::BTreeMap;

use broker_core::record::Offset;
use broker_core::share::{
    DelayedJobs, GroupLedger, LockChange, Outcome, OwnDeadline, RecordState, StoredLock,
};

use super::each;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Tally {
    pub(super) reset: u64,
    /// The first record that is not settled.
    pub(super) start: Offset,
    states: BTreeMap<Offset, RecordState>,
    pub(super) locks: BTreeMap<Offset, StoredLock>,
    pub(super) deadlines: BTreeMap<Offset, OwnDeadline>,
    archived: u64,
    dead_lettered: u64,
}

/// The order in which a record passes its states.
fn stage(state: &RecordState) -> (u8, u16, u8) {
    match state {
        RecordState::Available(failures) => (0, *failures, 0),
        RecordState::Delayed(delay) => (0, delay.failures, 1),
        RecordState::Held(cause) => (0, cause.deliveries(), 2),
        RecordState::Deferred(delay) => (0, delay.failures, 3),
        RecordState::Archiving(cause) => (1 + u8::from(cause.is_exhausted()), cause.deliveries(), 0),
        RecordState::Settled | RecordState::Cancelled => (3, 0, 0),
    }
}

impl Tally {
    pub(super) fn new(reset: u64, start: Offset) -> Self {
        Self {
            reset,
            start,
            states: BTreeMap::new(),
            locks: BTreeMap::new(),
            deadlines: BTreeMap::new(),
            archived: 0,
            dead_lettered: 0,
        }
    }

    /// What a replica has.
    pub(super) fn of(ledger: &GroupLedger) -> Self {
        let states =
            ledger.states().flat_map(|(offsets, state)| each(&offsets).map(move |at| (at, state.clone())));
        let locks = ledger.locks().iter().flat_map(|(offsets, lock)| each(offsets).map(|at| (at, *lock)));
        let deadlines = ledger.locks().with_deadlines();
        let deadlines =
            deadlines.flat_map(|(offsets, _, own)| each(&offsets).filter_map(move |at| Some((at, own?))));
        let progress = ledger.progress(Offset::ZERO..Offset::ZERO);
        Self {
            states: states.collect(),
            locks: locks.collect(),
            deadlines: deadlines.collect(),
            archived: progress.archived,
            dead_lettered: progress.dead_lettered,
            ..Self::new(ledger.reset(), ledger.start())
        }
    }

    pub(super) fn state(&self, offset: Offset) -> RecordState {
        match self.states.get(&offset) {
            Some(state) => state.clone(),
            None if offset < self.start => RecordState::Settled,
            None => RecordState::Available(0),
        }
    }

    pub(super) fn is_finished(&self, offset: Offset) -> bool {
        matches!(self.state(offset), RecordState::Settled | RecordState::Cancelled)
    }

    /// Whether the log has counted the end of a record's delivery.
    pub(super) fn has_ended(&self, offset: Offset, delivery_count: u16) -> bool {
        stage(&self.state(offset)) >= (0, delivery_count, 0)
    }

    /// The offset after the last record that the log has moved, other than by cancelling it.
    pub(super) fn end(&self) -> Offset {
        self.states
            .iter()
            .rfind(|(_, state)| **state != RecordState::Cancelled)
            .map_or(self.start, |(last, _)| last.plus(1))
    }

    /// How many records before the [end](Self::end) can be delivered, and have failed less often than `limit`.
    pub(super) fn begun(&self, limit: u16) -> u64 {
        let past = self.states.range(..self.end()).filter(|(_, state)| stage(state) >= (0, limit, 0));
        self.end().since(self.start) - past.count() as u64
    }

    /// The records after the start that the log has moved.
    pub(super) fn states(&self) -> impl Iterator<Item = (Offset, &RecordState)> {
        self.states.iter().map(|(offset, state)| (*offset, state))
    }

    /// Stores or removes a lock.
    pub(super) fn change_lock(&mut self, change: &LockChange, deadline: Option<OwnDeadline>) {
        for offset in each(&change.offsets) {
            match change.lock {
                Some(lock) => self.locks.insert(offset, lock),
                None => self.locks.remove(&offset),
            };
            match deadline {
                Some(deadline) => self.deadlines.insert(offset, deadline),
                None => self.deadlines.remove(&offset),
            };
        }
    }

    /// Makes delayed records due, and returns them.
    pub(super) fn make_due(&mut self, jobs: &DelayedJobs) -> Vec<Offset> {
        let mut due = Vec::new();
        for (offset, state) in self.states.range_mut(jobs.offsets.clone()) {
            if let RecordState::Delayed(delay) | RecordState::Deferred(delay) = state
                && (jobs.includes_scheduled || delay.failures > 0)
            {
                delay.due_ms = 0;
                due.push(*offset);
            }
        }
        due
    }

    /// Moves a record on. Returns its former state, or `None` if it had come that far already.
    pub(super) fn advance(&mut self, offset: Offset, outcome: &Outcome) -> Option<RecordState> {
        let state = match outcome {
            Outcome::Failed(count) => RecordState::Available(*count),
            Outcome::Delayed(delay) | Outcome::Postponed(delay) => RecordState::Delayed(*delay),
            Outcome::Archiving(cause) => RecordState::Archiving(cause.clone()),
            Outcome::Settled
            | Outcome::Archived
            | Outcome::DeadLettered
            | Outcome::Expired
            | Outcome::Compacted => RecordState::Settled,
            Outcome::Cancelled
                if matches!(self.state(offset), RecordState::Delayed(_) | RecordState::Deferred(_)) =>
            {
                RecordState::Settled
            }
            Outcome::Cancelled => RecordState::Cancelled,
            Outcome::Held(cause) => RecordState::Held(cause.clone()),
            Outcome::Deferred(delay) => RecordState::Deferred(*delay),
        };
        if self.locks.get(&offset).is_some_and(|lock| stage(&state) >= (0, lock.delivery_count, 0)) {
            self.locks.remove(&offset);
            self.deadlines.remove(&offset);
        }

        // A postponement moves a delayed record only to a later time.
        let former = self.state(offset);
        let moves = match (&former, outcome) {
            (
                RecordState::Delayed(old) | RecordState::Deferred(old),
                Outcome::Postponed(new) | Outcome::Deferred(new),
            ) if old.failures == new.failures => old.due_ms < new.due_ms,
            _ => stage(&former) < stage(&state),
        };
        if !moves {
            return None;
        }

        self.states.insert(offset, state);
        self.archived += u64::from(matches!(outcome, Outcome::Archived | Outcome::DeadLettered));
        self.dead_lettered += u64::from(*outcome == Outcome::DeadLettered);
        while self.is_finished(self.start) {
            self.states.remove(&self.start);
            self.start = self.start.plus(1);
        }
        Some(former)
    }
}
