//! What has become of the jobs of a queue, as far as the replicated state of the partition knows.

use serde::{Deserialize, Serialize};

use super::commands::FollowedQueue;
use crate::partition::share::deliveries::Deliveries;
use crate::record::Offset;
use crate::record::named::JobStatus;
use crate::share::{GroupLedger, Outcome, RecordState};

/// How a job has ended. The ledger forgets that, so the table stores it. Never reorder the variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Ending {
    Finished,
    /// It became a dead letter, or was dropped before it was finished.
    Failed,
    Cancelled,
}

impl Ending {
    /// `None` if the job is still unfinished after this outcome.
    pub(super) fn of(outcome: &Outcome) -> Option<Self> {
        match outcome {
            Outcome::Settled => Some(Self::Finished),
            Outcome::Archived | Outcome::DeadLettered | Outcome::Expired | Outcome::Compacted => {
                Some(Self::Failed)
            }
            Outcome::Cancelled => Some(Self::Cancelled),
            Outcome::Failed(_)
            | Outcome::Archiving(_)
            | Outcome::Delayed(_)
            | Outcome::Postponed(_)
            | Outcome::Deferred(_)
            | Outcome::Held(_) => None,
        }
    }

    /// The ending of a job after this one is reported for it. A purge also covers jobs that have ended already.
    pub(super) fn after(self, known: Option<Self>) -> Self {
        known.filter(|_| self == Self::Cancelled).unwrap_or(self)
    }

    pub(super) fn status(self) -> JobStatus {
        match self {
            Self::Finished => JobStatus::Finished,
            Self::Failed => JobStatus::Failed,
            Self::Cancelled => JobStatus::Cancelled,
        }
    }
}

/// The jobs of the followed queue.
#[derive(Clone, Copy)]
pub(super) struct Jobs<'a> {
    /// `None` if the group has not begun.
    pub(super) ledger: Option<&'a GroupLedger>,
    /// No earlier job is unfinished.
    pub(super) start: Offset,
}

impl<'a> Jobs<'a> {
    pub(super) fn new(queue: FollowedQueue, deliveries: Option<&'a Deliveries>, log_start: Offset) -> Self {
        let ledger = match queue {
            FollowedQueue::None => return Self { ledger: None, start: Offset::new(i64::MAX) },
            FollowedQueue::Awaited => None,
            FollowedQueue::Group(group) => deliveries.and_then(|deliveries| deliveries.ledger.group(group)),
        };
        Self { ledger, start: ledger.map_or(log_start, |ledger| ledger.start().max(log_start)) }
    }

    /// The state of a job in the ledger, even if retention has deleted the job.
    pub(super) fn state(&self, offset: Offset) -> RecordState {
        self.ledger.map_or(RecordState::Available(0), |ledger| ledger.state(offset))
    }

    pub(super) fn is_unfinished(&self, offset: Offset) -> bool {
        offset >= self.start && !matches!(self.state(offset), RecordState::Settled | RecordState::Cancelled)
    }
}
