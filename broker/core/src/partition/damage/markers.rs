//! Works out which transactions have ended or begun in a hole.
//!
//! Without its abort marker, a transaction would be committed by its producer's next marker. Without its beginning, its records
//! would be visible at once. A snapshot after the hole lists the aborted transactions. If there is none, a transaction that may
//! have ended in the hole is aborted.

use std::ops::Range;

use super::sequel::{Action, Sequel};
use crate::partition::transactions::open::{OpenTxns, Transactions};
use crate::record::Offset;
use crate::service::ProducerIdentity;
use crate::service::transaction::Txn;

/// A control batch that a hole needs.
#[derive(Clone, Copy, Debug)]
pub(super) struct LostMarker {
    pub(super) producer: ProducerIdentity,
    pub(super) commit: bool,
    /// Its offset, if the snapshot has it. Readers get that snapshot's aborted transactions, so the offset must stay.
    pub(super) offset: Option<Offset>,
    /// The first offset of the transaction, if it is aborted only because its outcome is unknown.
    pub(super) guessed_from: Option<Offset>,
}

/// What is known about the transactions around consecutive lost entries.
pub(super) struct Evidence<'a> {
    /// The transactions that are open before the hole.
    pub(super) open: &'a OpenTxns,
    /// The transactions in a snapshot after the hole.
    pub(super) later: Option<&'a Transactions>,
    pub(super) sequel: &'a Sequel,
    /// The offsets of the hole. `None` at the end of the log.
    pub(super) offsets: Option<Range<Offset>>,
    pub(super) entries: usize,
}

impl Evidence<'_> {
    /// The markers in the order of their offsets. Those without a known offset come first.
    pub(super) fn markers(&self) -> Vec<LostMarker> {
        if self.offsets.as_ref().is_some_and(Range::is_empty) {
            return Vec::new();
        }

        let written = self.open.open().filter_map(|(txn, written)| Some((*txn, (*written)?.first_offset)));
        let Some((later, offsets)) = self.later.zip(self.offsets.clone()) else {
            return written.filter_map(|(txn, first)| self.infer(txn, first)).collect();
        };

        let committed = written.filter(|(txn, first)| self.has_committed(later, *txn, *first));
        let commits = committed.map(|(txn, _)| LostMarker {
            producer: txn.producer,
            commit: true,
            offset: None,
            guessed_from: None,
        });

        let aborted =
            later.aborted.overlapping(offsets.start, offsets.end).filter(|row| row.marker < offsets.end);
        let aborts = aborted.map(|row| {
            let epoch = self.open.get(row.producer).map_or(0, |(txn, _)| txn.producer.epoch);
            let producer = ProducerIdentity { id: row.producer, epoch };
            LostMarker { producer, commit: false, offset: Some(row.marker), guessed_from: None }
        });
        let aborts: Vec<_> = aborts.collect();

        // A commit that does not fit before the aborts was lost in a later hole.
        let spare_offsets =
            aborts.first().and_then(|abort| abort.offset).unwrap_or(offsets.end).since(offsets.start);
        let room = self.entries.saturating_sub(aborts.len()).min(spare_offsets as usize);
        commits.take(self.sequel.hole.map_or(usize::MAX, |_| room)).chain(aborts).collect()
    }

    /// Whether a transaction needs its commit marker here. It needs none if it merges with the producer's next committed one.
    fn has_committed(&self, later: &Transactions, txn: Txn, first: Offset) -> bool {
        let producer = txn.producer.id;
        let is_committed = |from: Offset, to: Offset| {
            let is_aborted = later.aborted.overlapping(from, to.plus(1)).any(|row| row.producer == producer);
            !is_aborted && later.open.first_offset(producer).is_none_or(|open| open > to)
        };

        is_committed(first, first)
            && match self.sequel.actions.get(&producer) {
                Some((_, Action::Writes { offset, .. } | Action::Ends { offset })) => {
                    !is_committed(first, *offset)
                }
                Some((_, Action::Closes(_) | Action::Begins)) | None => true,
            }
    }

    /// The marker of a transaction that no snapshot includes.
    fn infer(&self, txn: Txn, first: Offset) -> Option<LostMarker> {
        let producer = txn.producer;
        let guess = LostMarker { producer, commit: false, offset: None, guessed_from: Some(first) };

        let has_only_marker = self.offsets.as_ref().is_some_and(|it| it.end == it.start.plus(1));

        match self.sequel.actions.get(&producer.id) {
            // A control batch of another transaction would need lost records too.
            Some((index, Action::Ends { .. })) if has_only_marker && self.sequel.is_direct(*index) => None,
            Some((_, Action::Closes(marker))) if marker.txn == txn => {
                Some(LostMarker { commit: marker.commit, guessed_from: None, ..guess })
            }
            Some((index, Action::Writes { .. } | Action::Ends { .. })) => {
                // The action belongs to another transaction only if a marker and a beginning are both lost.
                let needed = 1 + usize::from(!has_only_marker) + usize::from(self.sequel.is_direct(*index));
                let successor = Txn { number: txn.number.wrapping_add(1), ..txn };
                let is_next = self.sequel.next_begun.get(&producer.id) == Some(&successor);
                (self.entries >= needed && !is_next).then_some(guess)
            }
            Some((_, Action::Closes(_) | Action::Begins)) | None => Some(guess),
        }
    }
}
