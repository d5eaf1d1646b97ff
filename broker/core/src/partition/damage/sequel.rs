//! What the intact entries after a hole reveal about the lost entries.

use std::collections::BTreeMap;
use std::io;

use raft_core::LogIndex;
use raft_net::sans_io::open_command;
use raft_wal::{Entry, EntryKind, Salvaged};

use crate::partition::command::Command;
use crate::partition::compaction::entries::Keep;
use crate::partition::step::Step;
use crate::partition::summary::{BatchKind, BatchSummary};
use crate::record::Offset;
use crate::service::transaction::{Marker, Txn};

/// The first thing that a producer does after the hole.
#[derive(Clone, Copy, Debug)]
pub(super) enum Action {
    /// It writes a batch within a transaction.
    Writes { epoch: i16, offset: Offset },
    /// A control batch ends its transaction.
    Ends { offset: Offset },
    /// Its coordinator sends a marker that finds no open transaction with records.
    Closes(Marker),
    /// It begins a transaction.
    Begins,
}

#[derive(Debug, Default)]
pub(super) struct Sequel {
    /// The index and the base offset of the next batch.
    pub(super) batch: Option<(LogIndex, Offset)>,
    /// The next lost entry.
    pub(super) hole: Option<LogIndex>,
    /// By producer id.
    pub(super) actions: BTreeMap<i64, (LogIndex, Action)>,
    /// The next transaction that each producer begins.
    pub(super) next_begun: BTreeMap<i64, Txn>,
    /// The next step of the cleaner, and the last offset that the pass of this step reaches.
    pub(super) keep: Option<(LogIndex, Keep, Offset)>,
    /// Whether a pass begins before that step.
    pub(super) begins_pass: bool,
    /// Whether the command that enables transactions comes before all actions.
    pub(super) uses_transactions: bool,
}

/// The summary of an entry that takes offsets.
pub(super) fn summary(entry: &[u8]) -> Option<BatchSummary> {
    match Step::decode(entry) {
        Some((Step::Copy(step), chunk)) => step.summary(chunk),
        Some(_) => None,
        None => BatchSummary::of(entry),
    }
}

impl Sequel {
    /// Reads the entries after a hole. For a partition without transactions and compaction, the first batch is enough.
    pub(super) fn read(
        entries: impl Iterator<Item = io::Result<Salvaged>>,
        is_plain: bool,
    ) -> io::Result<Self> {
        let mut sequel = Self::default();
        for entry in entries {
            match entry? {
                Salvaged::Lost { id, .. } => sequel.hole = sequel.hole.or(Some(id.index)),
                Salvaged::Intact(entry) if entry.kind == EntryKind::Batch => sequel.note(&entry),
                Salvaged::Intact(entry) if entry.kind == EntryKind::Command => {
                    match open_command(&entry.payload).and_then(|(_, command)| Command::from_bytes(&command))
                    {
                        Some(Command::BeginPass(_)) => sequel.begins_pass |= sequel.keep.is_none(),
                        Some(Command::UseTransactions(_)) => {
                            sequel.uses_transactions |= sequel.actions.is_empty()
                        }
                        _ => {}
                    }
                }
                Salvaged::Intact(_) => {}
            }
            if is_plain && sequel.batch.is_some() {
                break;
            }
        }
        Ok(sequel)
    }

    fn note(&mut self, entry: &Entry) {
        let index = entry.id.index;
        let batch = summary(&entry.payload);
        self.batch = self.batch.or(batch.map(|batch| (index, batch.base_offset)));

        let (producer, action) = match (batch, Step::decode(&entry.payload)) {
            (
                Some(BatchSummary {
                    kind: BatchKind::Transactional, numbered: Some(it), base_offset, ..
                }),
                _,
            ) => (it.producer.as_i64(), Action::Writes { epoch: it.epoch, offset: base_offset }),
            (
                Some(BatchSummary {
                    kind: BatchKind::Control { producer: id @ 0.., .. }, base_offset, ..
                }),
                _,
            ) => (id, Action::Ends { offset: base_offset }),
            (_, Some((Step::End { marker, .. }, _))) => (marker.txn.producer.id, Action::Closes(marker)),
            (_, Some((Step::Begin(begin), _))) => {
                self.next_begun.entry(begin.txn.producer.id).or_insert(begin.txn);
                (begin.txn.producer.id, Action::Begins)
            }
            (_, Some((Step::Keep(keep), _))) => {
                let (_, first, reached) = self.keep.get_or_insert((index, keep, keep.to));
                if first.pass == keep.pass {
                    *reached = keep.to.max(*reached);
                }
                return;
            }
            _ => return,
        };
        self.actions.entry(producer).or_insert((index, action));
    }

    /// Whether no other hole lies before this entry.
    pub(super) fn is_direct(&self, index: LogIndex) -> bool {
        self.hole.is_none_or(|hole| index < hole)
    }
}
