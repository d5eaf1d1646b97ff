//! The committed state of one share group, record by record.

use std::collections::BTreeMap;

use broker_core::record::Offset;
use broker_core::share::{Cause, Delay, GroupLedger, Outcome, RecordState};

use super::each;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Tally {
    pub(super) reset: u64,
    /// The first record that is not settled.
    pub(super) start: Offset,
    states: BTreeMap<Offset, RecordState>,
    archived: u64,
    dead_lettered: u64,
}

/// The order in which a record passes its states.
fn stage(state: &RecordState) -> (u8, u16, bool) {
    match state {
        RecordState::Available(failures) => (0, *failures, false),
        RecordState::Delayed(delay) => (0, delay.failures, true),
        RecordState::Archiving(Cause::Rejected(count) | Cause::Explained(count, _)) => (1, *count, false),
        RecordState::Archiving(Cause::Exhausted(count)) => (2, *count, false),
        RecordState::Settled => (3, 0, false),
    }
}

impl Tally {
    pub(super) fn new(reset: u64, start: Offset) -> Self {
        Self { reset, start, states: BTreeMap::new(), archived: 0, dead_lettered: 0 }
    }

    /// What a replica has.
    pub(super) fn of(ledger: &GroupLedger) -> Self {
        let states = ledger.states().flat_map(|(offsets, state)| each(offsets).map(|at| (at, state.clone())));
        let progress = ledger.progress(Offset::ZERO..Offset::ZERO);
        Self {
            states: states.collect(),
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

    /// The offset after the last record that the log has moved.
    pub(super) fn end(&self) -> Offset {
        self.states.last_key_value().map_or(self.start, |(last, _)| last.plus(1))
    }

    /// How many records before the [end](Self::end) can be delivered, and have failed less often than `limit`.
    pub(super) fn begun(&self, limit: u16) -> u64 {
        let past = self.states.values().filter(|state| stage(state) >= (0, limit, false));
        self.end().since(self.start) - past.count() as u64
    }

    /// The records that are delayed beyond this time.
    pub(super) fn delayed_beyond(&self, time_ms: i64) -> impl Iterator<Item = Offset> {
        let is_far = move |state: &RecordState| matches!(state, RecordState::Delayed(Delay { due_ms, .. }) if *due_ms > time_ms);
        self.states.iter().filter(move |(_, state)| is_far(state)).map(|(offset, _)| *offset)
    }

    /// Moves a record on. Returns its former state, or `None` if it had come that far already.
    pub(super) fn advance(&mut self, offset: Offset, outcome: &Outcome) -> Option<RecordState> {
        let state = match outcome {
            Outcome::Failed(count) => RecordState::Available(*count),
            Outcome::Delayed(delay) => RecordState::Delayed(*delay),
            Outcome::Archiving(cause) => RecordState::Archiving(cause.clone()),
            Outcome::Settled | Outcome::Archived | Outcome::DeadLettered | Outcome::Expired => {
                RecordState::Settled
            }
        };
        let former = Some(self.state(offset)).filter(|former| stage(former) < stage(&state))?;
        self.states.insert(offset, state);
        self.archived += u64::from(matches!(outcome, Outcome::Archived | Outcome::DeadLettered));
        self.dead_lettered += u64::from(*outcome == Outcome::DeadLettered);
        while self.state(self.start) == RecordState::Settled {
            self.states.remove(&self.start);
            self.start = self.start.plus(1);
        }
        Some(former)
    }
}
