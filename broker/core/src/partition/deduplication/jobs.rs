//! What has become of the jobs of a queue, as far as the replicated state of the partition knows.

use super::commands::FollowedQueue;
use crate::partition::share::deliveries::Deliveries;
use crate::record::Offset;
use crate::share::{GroupLedger, RecordState};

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
