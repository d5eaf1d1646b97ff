//! The committed state of one share group, record by record.

use std::collections::BTreeMap;

use broker_core::record::Offset;
use broker_core::share::{GroupLedger, Outcome, RecordState};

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

impl Tally {
    pub(super) fn new(reset: u64, start: Offset) -> Self {
        Self { reset, start, states: BTreeMap::new(), archived: 0, dead_lettered: 0 }
    }

    /// What a replica has.
    pub(super) fn of(ledger: &GroupLedger) -> Self {
        let states = ledger.states().flat_map(|(offsets, state)| each(offsets).map(|at| (at, *state)));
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
            Some(state) => *state,
            None if offset < self.start => RecordState::Settled,
            None => RecordState::Available(0),
        }
    }

    /// Moves a record on. Returns its former state, or `None` if it had come that far already.
    pub(super) fn advance(&mut self, offset: Offset, outcome: Outcome) -> Option<RecordState> {
        let state = match outcome {
            Outcome::Failed(count) => RecordState::Available(count),
            Outcome::Archiving(cause) => RecordState::Archiving(cause),
            Outcome::Settled | Outcome::Archived | Outcome::DeadLettered => RecordState::Settled,
        };
        let former = Some(self.state(offset)).filter(|former| *former < state)?;
        self.states.insert(offset, state);
        self.archived += u64::from(matches!(outcome, Outcome::Archived | Outcome::DeadLettered));
        self.dead_lettered += u64::from(outcome == Outcome::DeadLettered);
        while self.state(self.start) == RecordState::Settled {
            self.states.remove(&self.start);
            self.start = self.start.plus(1);
        }
        Some(former)
    }
}
