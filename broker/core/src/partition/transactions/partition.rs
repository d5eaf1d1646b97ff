//! What transactions do to a partition, and ask of it.

use parking_lot::MutexGuard;

use super::open::{OpenTxns, Transactions, TxnEvent};
use crate::participant::MarkerCount;
use crate::partition::producers::table::ProducerId;
use crate::partition::state::PartitionState;
use crate::service::ProducerIdentity;
use crate::service::transaction::Txn;

impl PartitionState {
    /// Forgets the last markers of all producer ids but these.
    pub(crate) fn retain_markers(&self, is_kept: impl Fn(i64) -> bool) {
        if let Some(transactions) = &mut self.lock().sections.transactions {
            transactions.open.retain_markers(is_kept);
        }
    }

    /// Applies a step of a transaction.
    pub(crate) fn note_step(&self, event: TxnEvent) {
        if let Some(transactions) = &mut self.lock().sections.transactions {
            transactions.apply(event);
        }
    }

    /// Applies a [`UseTransactions`](crate::partition::UseTransactions). Returns whether it is the first.
    pub(crate) fn use_transactions(&self, closed_max: usize) -> bool {
        let mut inner = self.lock();
        let is_first = inner.sections.transactions.is_none();
        inner.sections.transactions.get_or_insert_with(|| Transactions::new(closed_max));
        is_first
    }

    /// The number of committed markers. `None` before [`UseTransactions`](crate::partition::UseTransactions).
    pub fn markers(&self) -> Option<MarkerCount> {
        self.lock().sections.transactions.as_ref().map(|transactions| transactions.open.markers())
    }

    /// Whether this producer id and epoch has an open transaction at the end of the log, so that a leader takes its batches.
    pub fn is_open(&self, producer: ProducerIdentity) -> bool {
        self.appended().as_ref().is_some_and(|open| open.is_open(producer))
    }

    /// The open transaction of a producer id, by the committed entries.
    pub fn open_transaction(&self, producer: i64) -> Option<Txn> {
        Some(self.lock().sections.transactions.as_ref()?.open.get(producer)?.0)
    }

    /// How many aborted transactions it remembers.
    pub fn aborted_count(&self) -> usize {
        self.lock().sections.transactions.as_ref().map_or(0, |transactions| transactions.aborted.len())
    }

    pub(crate) fn appended(&self) -> MutexGuard<'_, Option<OpenTxns>> {
        self.appended.lock()
    }

    /// Whether a producer has an open transaction, and so must not be forgotten.
    pub(crate) fn is_pinned(&self, producer: ProducerId) -> bool {
        self.open_transaction(producer.as_i64()).is_some()
    }
}
