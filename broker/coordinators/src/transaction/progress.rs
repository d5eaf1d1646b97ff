//! What a coordinator owes each transaction that has not completed, and when.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use broker_core::service::transaction::{Marker, TransactionalId, Txn};
use raft_core::{GroupId, Time};

use super::store::Progress;

/// The first and the longest pause before a marker is sent again.
const RESEND_FIRST: Duration = Duration::from_millis(10);
const RESEND_MAX: Duration = Duration::from_millis(250);

/// The pause before the store is asked about an id whose last command has no outcome.
const INSPECT_AFTER: Duration = Duration::from_millis(100);

#[derive(Debug)]
enum Phase {
    /// A command may or may not have been applied.
    Unknown,
    Open(Txn),
    /// `missing` is empty once all participants have the marker.
    Decided {
        marker: Marker,
        missing: BTreeSet<GroupId>,
        pause: Duration,
    },
}

#[derive(Debug)]
struct Tracked {
    phase: Phase,
    /// `None` while the next event is an outcome.
    due: Option<Time>,
}

/// Work that is due.
pub(super) enum Due {
    Inspect,
    TimeOut(Txn),
    Mark(Marker, Vec<GroupId>),
}

/// The ids for which the store has a transaction, or may have one.
#[derive(Debug, Default)]
pub(super) struct Tracker {
    ids: BTreeMap<TransactionalId, Tracked>,
    timers: BTreeSet<(Time, TransactionalId)>,
}

impl Tracker {
    pub(super) fn next_deadline(&self) -> Option<Time> {
        self.timers.first().map(|(at, _)| *at)
    }

    /// The decided transaction of this id whose markers some participants lack.
    pub(super) fn marking(&self, id: &TransactionalId) -> Option<Txn> {
        match &self.ids.get(id)?.phase {
            Phase::Decided { marker, missing, .. } if !missing.is_empty() => Some(marker.txn),
            _ => None,
        }
    }

    /// Whether every transaction that may be committed has all its markers.
    pub(super) fn is_settled(&self) -> bool {
        self.ids.values().all(|tracked| match &tracked.phase {
            Phase::Unknown => false,
            Phase::Open(_) => true,
            Phase::Decided { marker, missing, .. } => !marker.commit || missing.is_empty(),
        })
    }

    /// Whether the marker of a commit has failed to reach a participant, which may then be down for long.
    pub(super) fn is_stuck(&self) -> bool {
        self.ids.values().any(|tracked| match &tracked.phase {
            Phase::Decided { marker, missing, pause } => {
                marker.commit && !missing.is_empty() && *pause > RESEND_FIRST
            }
            Phase::Unknown | Phase::Open(_) => false,
        })
    }

    /// Takes what the store has reported, in the order of the log. Returns a transaction that has just completed, because it
    /// has no participants.
    pub(super) fn learn(&mut self, now: Time, id: &TransactionalId, progress: Progress) -> Option<Txn> {
        let known = self.ids.get(id);
        match (progress, known.map(|known| &known.phase)) {
            (Progress::Idle, _) => self.set(id, None),
            (Progress::Open(txn, left), phase) => {
                // The deadline never moves back, whatever the wall clock does.
                let earlier = known
                    .and_then(|it| it.due)
                    .filter(|_| matches!(phase, Some(Phase::Open(open)) if *open == txn));
                let due = Some(earlier.map_or(now.after(left), |earlier| earlier.min(now.after(left))));
                self.set(id, Some(Tracked { phase: Phase::Open(txn), due }));
            }
            (Progress::Decided(marker, _), Some(Phase::Decided { marker: same, .. })) if marker == *same => {}
            (Progress::Decided(marker, participants), _) => {
                let is_complete = participants.is_empty();
                let phase = Phase::Decided {
                    marker,
                    missing: participants.into_iter().collect(),
                    pause: RESEND_FIRST,
                };
                self.set(id, Some(Tracked { phase, due: (!is_complete).then_some(now) }));
                return is_complete.then_some(marker.txn);
            }
        }
        None
    }

    /// A command about this id has no outcome. It may have opened or decided a transaction that would otherwise never end.
    pub(super) fn doubt(&mut self, now: Time, id: &TransactionalId) {
        // Nothing changes a transaction while its markers are on their way, and its `Completed` will report.
        if self.marking(id).is_none() {
            self.set(id, Some(Tracked { phase: Phase::Unknown, due: Some(now.after(INSPECT_AFTER)) }));
        }
    }

    /// Takes the result of one attempt to deliver a marker. Returns whether the transaction has just completed.
    pub(super) fn marked(
        &mut self,
        now: Time,
        id: &TransactionalId,
        txn: Txn,
        confirmed: &[GroupId],
    ) -> bool {
        let Some(Tracked { phase: Phase::Decided { marker, missing, pause }, due }) = self.ids.get_mut(id)
        else {
            return false;
        };
        if marker.txn != txn || missing.is_empty() {
            return false;
        }
        for participant in confirmed {
            missing.remove(participant);
        }
        if !missing.is_empty() && due.is_none() {
            self.timers.insert((*due.insert(now.after(*pause)), id.clone()));
            *pause = RESEND_MAX.min(*pause * 2);
        }
        missing.is_empty()
    }

    pub(super) fn pop_due(&mut self, now: Time) -> Option<(TransactionalId, Due)> {
        self.next_deadline().filter(|at| *at <= now)?;
        let (_, id) = self.timers.pop_first()?;
        let tracked = self.ids.get_mut(&id)?;
        tracked.due = None;
        let due = match &tracked.phase {
            Phase::Unknown => Due::Inspect,
            Phase::Open(txn) => Due::TimeOut(*txn),
            Phase::Decided { marker, missing, .. } => Due::Mark(*marker, missing.iter().copied().collect()),
        };
        Some((id, due))
    }

    fn set(&mut self, id: &TransactionalId, tracked: Option<Tracked>) {
        if let Some(due) = self.ids.remove(id).and_then(|old| old.due) {
            self.timers.remove(&(due, id.clone()));
        }
        if let Some(tracked) = tracked {
            self.timers.extend(tracked.due.map(|due| (due, id.clone())));
            self.ids.insert(id.clone(), tracked);
        }
    }
}
