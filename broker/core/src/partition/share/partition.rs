//! What share groups do to a partition, and ask of it.

use bytes::Bytes;

use crate::partition::state::PartitionState;
use crate::record::LeaderEpoch;
use crate::share::{Ledger, Settle};

impl Settle {
    /// The answer of the state machine if it has applied the changes. Otherwise the answer is empty.
    pub const APPLIED: &[u8] = b"applied";
}

impl PartitionState {
    /// Applies a [`Settle`] that the leader of `epoch` has appended. It counts only if that leader has made it.
    pub(crate) fn settle(&self, settle: &Settle, epoch: LeaderEpoch) -> Bytes {
        let counts = settle.epoch == epoch;
        let mut inner = self.lock();
        inner.sections.deliveries.get_or_insert_default().note(settle, counts);
        if counts {
            inner.note_endings(settle);
        }

        Bytes::from_static(if counts { Settle::APPLIED } else { b"" })
    }

    /// Looks at the committed delivery state of the share groups.
    pub fn ledger<T>(&self, look: impl FnOnce(&Ledger) -> T) -> T {
        match &self.lock().sections.deliveries {
            Some(deliveries) => look(&deliveries.ledger),
            None => look(&Ledger::default()),
        }
    }
}
