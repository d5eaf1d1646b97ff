//! A partition that share groups use as a queue. Its model wraps that of the partition's producers.
//!
//! | module | what it knows |
//! |---|---|
//! | `tally` | the state of each record, as the log has it |
//! | `delivery` | what may become of a record after a delivery |
//! | `book` | what leaders have told workers, and whether the log agrees with that |
//! | `order` | which records wait for others with the same key |
//! | `turns` | how long the ready keys have waited |
//! | `retries` | which jobs an operator has made due |
//! | `ids` | which deduplication ids the partition must remember |
//! | `retention` | which jobs a queue may delete |
//! | `leftovers` | which records may be unfinished in the end |

mod book;
mod delivery;
mod ids;
mod leftovers;
mod order;
mod retention;
mod retries;
mod tally;
mod turns;
mod violation;

use std::cell::RefCell;
use std::ops::Range;
use std::rc::Rc;

use broker_core::partition::Command;
use broker_core::record::named::BatchIds;
use broker_core::record::{BatchHeader, LeaderEpoch, Offset};
use broker_core::share::{Ledger as ShareLedger, Settle};
use bytes::{Buf, Bytes};
use raft_net::LogMachine;

use super::compaction::Ledger;
use super::{Effect, Hosted, Model, Verdict, decode, encode};
use crate::invariant::Invariant;
use crate::rng::Rng;

pub(crate) use book::{Book, CONFIRMATION_LASTS, LONGEST_VOLATILE_LOCK, SKEW_MS};
pub(crate) use delivery::{REASON, UNLIMITED};
pub(crate) use ids::{QueueSenders, redriven, replacement};
pub(crate) use retention::QueueRetention;
pub(crate) use violation::BrokenInvariant;

/// Lets clients see the ledger of a partition, too. So all replicas and snapshots must agree on it.
pub(crate) fn with_ledger(Hosted { machine, view, readers }: Hosted) -> Hosted {
    let state = readers.partition.as_ref().expect("share groups read partitions").state.clone();
    let view = move |machine: &dyn LogMachine| {
        let ledger = state.ledger(|ledger| encode(&(ledger, ledger.locks(), ledger.deadlines())));
        [&(ledger.len() as u32).to_be_bytes()[..], &ledger, &view(machine)].concat().into()
    };
    Hosted { machine, view: Box::new(view), readers }
}

fn decode_ledger(bytes: &[u8]) -> Result<ShareLedger, String> {
    let (mut ledger, locks, deadlines): (ShareLedger, _, _) = decode(bytes)?;
    ledger.restore_locks(locks).ok_or("has locks of an unknown share group")?;
    ledger.restore_deadlines(deadlines).ok_or("has deadlines of an unknown share group")?;
    Ok(ledger)
}

/// Each offset of a range.
pub(crate) fn each(offsets: &Range<Offset>) -> impl Iterator<Item = Offset> + use<> {
    (offsets.start.as_i64()..offsets.end.as_i64()).map(Offset::new)
}

#[derive(Debug)]
pub(crate) struct SharedPartition {
    producers: Box<dyn Model>,
    /// The records, unless `producers` keeps them.
    records: Ledger,
    book: Rc<RefCell<Book>>,
    /// Retention leaves this many records.
    kept: i64,
    /// The encoded state of the share groups after the last entry.
    ledger: Bytes,
    /// The invariant of share groups that the last entry has broken.
    broken: Option<Invariant>,
}

impl SharedPartition {
    pub(crate) fn new(producers: Box<dyn Model>, book: Rc<RefCell<Book>>, kept: i64) -> Self {
        Self { producers, records: Ledger::new(0), book, kept, ledger: Bytes::new(), broken: None }
    }

    fn note_records(&mut self, change: &Bytes) -> Verdict {
        if BatchHeader::parse(change).is_ok() {
            self.records.appended(change)?;
        } else if let Some(Command::StartAt(offset)) = Command::from_bytes(change) {
            let kept = self.records.offsets();
            self.records.started_at(offset.clamp(kept.start, kept.end).as_i64() as usize);
        }
        Ok(())
    }

    /// Tells the book about an entry that the records already contain. Before it, the log began at `log_start`.
    fn note_shares(&self, effect: &Effect, log_start: Offset) -> Result<(), BrokenInvariant> {
        let mut book = self.book.borrow_mut();
        let records = self.all_records();
        let epoch = LeaderEpoch::from_term(effect.term);
        let ledger = || decode_ledger(&self.ledger).map_err(|seen| (Invariant::X20, seen));

        if let Some(settle) = Settle::from_bytes(&effect.change) {
            book.committed(epoch, &settle, effect.answer == Settle::APPLIED, &ledger()?, records)?;
        } else if let Some(ids) = BatchIds::of(&effect.change) {
            // This comes first, because the first bytes of a batch also decode as a `StartAt`.
            match ids.is_replacement() {
                true => book.replaced(epoch, &effect.change, &ledger()?, records)?,
                false => book.stored(&effect.change)?,
            }
        } else if let Some(Command::StartAt(chosen)) = Command::from_bytes(&effect.change) {
            book.deleted(chosen, &(log_start..records.offsets().start))?;
        } else if let Some(Command::FollowJobs(date, _)) = Command::from_bytes(&effect.change) {
            book.dated(date);
        }

        // A long `Settle` can look like the header of a batch.
        if Settle::from_bytes(&effect.change).is_none() && BatchHeader::parse(&effect.change).is_ok() {
            book.check_one_job_per_id(&effect.change, records)?;
        }
        book.forget_ids(records);
        Ok(())
    }

    fn all_records(&self) -> &Ledger {
        self.producers.records().unwrap_or(&self.records)
    }
}

impl Model for SharedPartition {
    fn invariant(&self) -> Invariant {
        self.broken.unwrap_or_else(|| self.producers.invariant())
    }

    fn command(&mut self, number: u64, rng: &mut Rng) -> Bytes {
        let command = self.producers.command(number, rng);
        let Some(Command::StartAt(offset)) = Command::from_bytes(&command) else { return command };
        let most = self.all_records().offsets().end.as_i64() - self.kept;
        let old_end = offset.min(Offset::new(most));

        let start = match &mut self.book.borrow_mut().retention {
            Some(retention) => retention.start(&decode_ledger(&self.ledger).unwrap_or_default(), old_end),
            None => old_end,
        };
        Command::StartAt(start).to_bytes()
    }

    fn batch(&mut self, number: u64, rng: &mut Rng) -> Bytes {
        self.producers.batch(number, rng)
    }

    fn applied(&mut self, effect: &Effect) -> Verdict {
        let (change, answer, mut view) = (effect.change.clone(), effect.answer.clone(), effect.view.clone());
        let length = view.get_u32() as usize;
        self.ledger = view.split_to(length);
        let log_start = self.all_records().offsets().start;

        if Settle::from_bytes(&change).is_none() {
            self.producers.applied(&Effect { change, answer, view, ..*effect })?;
            if self.producers.records().is_none() {
                self.note_records(&effect.change)?;
            }
        }

        self.note_shares(effect, log_start).map_err(|(invariant, seen)| {
            self.broken = Some(invariant);
            seen
        })
    }

    fn answered(&mut self, number: u64, answer: &[u8]) -> Verdict {
        self.producers.answered(number, answer)
    }

    fn ledger(&mut self) -> Option<&mut Ledger> {
        self.producers.ledger()
    }

    fn records(&self) -> Option<&Ledger> {
        Some(self.all_records())
    }
}
