//! The transactions of one partition: which are open, and so where its last stable offset is. Replicated.

use std::collections::BTreeSet;
use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::aborted::{Aborted, AbortedList};
use crate::participant::Participant;
use crate::partition::section::Section;
use crate::partition::step::Step;
use crate::partition::summary::{BatchKind, BatchSummary};
use crate::record::Offset;
use crate::service::OpenTransaction;
use crate::service::transaction::Txn;

/// What a log entry does to the transactions of its partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TxnEvent {
    Begin(Txn),
    Records {
        producer: i64,
        offset: Offset,
        timestamp_ms: i64,
    },
    /// A control batch. The leader appends one only for the producer's open transaction.
    Control {
        producer: i64,
        offset: Offset,
        commit: bool,
    },
    /// A marker of a transaction that has no records here.
    Close(Txn),
}

impl TxnEvent {
    pub(crate) fn of_step(step: Step) -> Option<Self> {
        match step {
            Step::Keep(_) | Step::Copy(_) => None,
            Step::Begin(begin) => Some(Self::Begin(begin.txn)),
            Step::End { marker, .. } => Some(Self::Close(marker.txn)),
        }
    }

    pub(crate) fn of(batch: &BatchSummary) -> Option<Self> {
        let (offset, timestamp_ms) = (batch.base_offset, batch.max_timestamp);
        match batch.kind {
            BatchKind::Plain | BatchKind::Copied => None,
            BatchKind::Transactional => {
                Some(Self::Records { producer: batch.numbered?.producer.as_i64(), offset, timestamp_ms })
            }
            BatchKind::Control { producer, commit } => Some(Self::Control { producer, offset, commit }),
        }
    }
}

/// The open transactions, as of some entry of the log. One has no records at first.
pub(crate) type OpenTxns = Participant<Option<OpenTransaction>>;

impl OpenTxns {
    /// Takes the next event. Returns the records of a transaction that it ends.
    pub(crate) fn take(&mut self, event: TxnEvent) -> Option<OpenTransaction> {
        match event {
            TxnEvent::Begin(txn) => {
                self.begin(txn, None);
            }
            TxnEvent::Records { producer, offset, timestamp_ms } => {
                let written = self.get_mut(producer)?;
                *written = Some(OpenTransaction {
                    first_offset: written.map_or(offset, |it| it.first_offset),
                    timestamp_ms,
                });
            }
            TxnEvent::Control { producer, .. } => return self.end(self.get(producer)?.0)?,
            TxnEvent::Close(txn) => return self.end(txn)?,
        }
        None
    }

    /// The first offset of a producer's open transaction.
    pub(crate) fn first_offset(&self, producer: i64) -> Option<Offset> {
        self.get(producer)?.1.map(|written| written.first_offset)
    }
}

/// A command that lets a partition take part in transactions. Repeating it changes nothing. The answer is empty.
///
/// It precedes a partition's first [`Step`](crate::partition::Step) of a transaction. An older program
/// would skip those and the control batches, but it stops at this command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UseTransactions {
    /// Of how many producers the partition remembers the last marker.
    pub closed_max: usize,
}

/// The committed state. A partition has none until [`UseTransactions`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Transactions {
    pub(crate) open: OpenTxns,
    first_offsets: BTreeSet<Offset>,
    pub(crate) aborted: AbortedList,
}

impl Section for Transactions {
    const TAG: u8 = 3;

    fn fits(&self, offsets: &Range<Offset>) -> bool {
        let end = offsets.end;
        let first_offsets = self.open.open().filter_map(|(_, written)| Some(written.as_ref()?.first_offset));
        self.open.is_sound()
            && self.first_offsets == first_offsets.collect()
            && self.first_offsets.last().is_none_or(|first| *first < end)
            && self.aborted.is_sound(end)
    }
}

impl Transactions {
    pub(crate) fn new(closed_max: usize) -> Self {
        Self {
            open: Participant::new(closed_max),
            first_offsets: BTreeSet::new(),
            aborted: AbortedList::default(),
        }
    }

    /// The first offset of the oldest open transaction.
    pub(crate) fn first_unstable(&self) -> Option<Offset> {
        self.first_offsets.first().copied()
    }

    pub(crate) fn apply(&mut self, event: TxnEvent) {
        if let Some(OpenTransaction { first_offset: first, .. }) = self.open.take(event) {
            self.first_offsets.remove(&first);
            if let TxnEvent::Control { producer, offset: marker, commit: false } = event {
                self.aborted.push(Aborted {
                    producer,
                    first,
                    marker,
                    stable: self.first_unstable().unwrap_or(marker.plus(1)),
                });
            }
        } else if let TxnEvent::Records { producer, .. } = event {
            self.first_offsets.extend(self.open.first_offset(producer));
        }
    }
}
