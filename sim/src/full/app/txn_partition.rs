//! A partition that takes part in transactions. Its model reads the log as a consumer would: a marker ends all batches
//! of its producer id since the last one.
//!
//! The model's own clients write records outside of transactions, and delete old ones. The transactional producers are
//! in `cluster/producers.rs`.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use broker_core::partition::cleaner::Policy;
use broker_core::partition::{AgeProducers, BeginPass, Command, Keep, PartitionMachine};
use broker_core::record::{BatchHeader, Batches, ControlBatch, Offset};
use broker_core::service::{CompactionStatus, PartitionView, ProducerIdentity};
use bytes::Bytes;
use raft_net::LogMachine;

use super::compaction::Ledger;
use super::faulty::transactions::FaultyParticipant;
use super::partition::{Batch, Shared};
use super::transactions::{SharedRegister, Stored};
use super::{Effect, Hosted, Model, Readers, Verdict, demand, encode};
use crate::full::mutant::Mutant;
use crate::invariant::Invariant;
use crate::rng::Rng;

/// Fewer than there are, so that the partition forgets some.
const PRODUCERS_MAX: usize = 2;
/// The attribute of a batch.
const TRANSACTIONAL: i16 = 1 << 4;

/// The real partition. Clients see its first offset, its last stable offset and its end, and cleaners see their
/// progress.
pub(super) fn host(mutant: Option<Mutant>) -> Hosted {
    let real = PartitionMachine::new(PRODUCERS_MAX);
    let shared = Shared { state: real.state(), view: real.watch() };
    let seen = shared.clone();
    let view = move |_: &dyn LogMachine| {
        let PartitionView { log_start, high_watermark, last_stable, .. } = *seen.view.borrow();
        let CompactionStatus { written_bytes, is_running, .. } = seen.state.compaction();
        encode(&([log_start, last_stable, high_watermark], (written_bytes, is_running)))
    };
    let hosted = match mutant {
        Some(mutant) => Hosted::new(FaultyParticipant::new(real, PRODUCERS_MAX, mutant), view),
        None => Hosted::new(real, view),
    };
    Hosted { readers: Readers { partition: Some(shared), ..Readers::default() }, ..hosted }
}

/// How many records the batch with this sequence has.
pub(crate) fn records_at(sequence: i32) -> i32 {
    1 + (sequence + 1) % 3
}

/// A batch of a transaction. Its timestamp is the number of its write.
pub(crate) fn batch(producer: ProducerIdentity, sequence: i32, write: usize) -> Bytes {
    let content = Batch { producer: write as i64, sequence, records: records_at(sequence) };
    content.encode_as(producer, sequence, TRANSACTIONAL, write as i64)
}

/// The same batch, as if it were of no transaction. For a mutant.
pub(crate) fn without_transaction(batch: &[u8]) -> Bytes {
    let mut plain = batch.to_vec();
    plain[22] &= !(TRANSACTIONAL as u8);
    let crc = crc32c::crc32c(&plain[21..]);
    plain[17..21].copy_from_slice(&crc.to_be_bytes());
    plain.into()
}

#[derive(Debug)]
pub(super) struct Consumers {
    register: SharedRegister,
    ledger: Ledger,
    is_compacted: bool,
    /// The writes that wait for a marker and their offsets, by producer id.
    open: BTreeMap<i64, Vec<(usize, Range<usize>)>>,
    written: BTreeSet<usize>,
    start: usize,
    end: usize,
    /// The invariant that the last entry was held against.
    invariant: Invariant,
}

impl Consumers {
    pub(super) fn new(register: SharedRegister, compaction: Option<Policy>) -> Self {
        let ledger = Ledger::new(compaction.map_or(0, |policy| policy.delete_retention_ms));
        let (is_compacted, (open, written, start, end)) = (compaction.is_some(), Default::default());
        Self { register, ledger, is_compacted, open, written, start, end, invariant: Invariant::X12 }
    }

    fn append(&mut self, header: &BatchHeader, batch: &Bytes) -> Verdict {
        let offsets = self.end..self.end + header.record_count as usize;
        demand!(header.base_offset == self.end as i64, "has {header:?} where {} is next", self.end);
        self.end = offsets.end;
        self.ledger.appended(batch)?;
        if let Some(ControlBatch { producer_id, commit, .. }) = ControlBatch::decode(batch) {
            for (write, records) in self.open.remove(&producer_id).unwrap_or_default() {
                self.ledger.decided(records, commit, offsets.start);
                if let Err(violation) = self.register.borrow_mut().ended(write, commit) {
                    self.invariant = violation.invariant;
                    return Err(violation.seen);
                }
            }
        } else if header.is_transactional() {
            let write = header.base_timestamp as usize;
            demand!(self.written.insert(write), "has write {write} twice, the second time at {offsets:?}");
            self.open.entry(header.producer_id).or_default().push((write, offsets));

            let batch = Batches::new(batch.clone()).flatten().next().ok_or("has a batch that is cut off")?;
            self.register.borrow_mut().stored(write, Stored::Batch(batch));
        }
        Ok(())
    }
}

impl Model for Consumers {
    fn invariant(&self) -> Invariant {
        self.invariant
    }

    /// The oldest records go, even those of an open transaction. Or all producers without one are forgotten.
    fn command(&mut self, number: u64, rng: &mut Rng) -> Bytes {
        let offset = match self.is_compacted {
            true => self.start as i64 + rng.tailed(0, 5) as i64,
            false => self.end as i64 - rng.tailed(0, 60) as i64,
        };
        if number.is_multiple_of(3) {
            let (end, producers_max) = (Offset::new(self.end as i64), PRODUCERS_MAX);
            return AgeProducers { end, time_ms: 0, slack_ms: 0, idle_since_ms: Some(0), producers_max }
                .to_bytes();
        }
        Command::StartAt(Offset::new(offset)).to_bytes()
    }

    fn batch(&mut self, number: u64, _rng: &mut Rng) -> Bytes {
        let content = Batch { producer: number as i64, sequence: 0, records: 1 };
        content.encode_as(ProducerIdentity { id: -1, epoch: -1 }, -1, 0, 0)
    }

    fn applied(&mut self, Effect { number, change, view, .. }: &Effect) -> Verdict {
        self.invariant = Invariant::X10;
        if let Some((keep, chunk)) = Keep::decode(change) {
            self.ledger.kept(*number, keep, &change.slice_ref(chunk))?;
        } else if let Ok(header) = BatchHeader::parse(change) {
            self.invariant = Invariant::X7;
            self.append(&header, change)?;
        } else if let Some(pass) = BeginPass::from_bytes(change) {
            self.ledger.begun(pass);
        } else if let Some(Command::StartAt(offset)) = Command::from_bytes(change) {
            self.start = self.start.max(offset.as_i64().clamp(0, self.end as i64) as usize);
            self.ledger.started_at(self.start);
        }
        self.invariant = Invariant::X12;
        let unstable = self.open.values().map(|writes| writes[0].1.start).min();
        let stable = unstable.map_or(self.end, |first| first.max(self.start));
        let bounds = ([self.start, stable, self.end].map(|it| Offset::new(it as i64)), self.ledger.view());
        demand!(*view == encode(&bounds), "has other bounds than {bounds:?}");
        Ok(())
    }

    fn ledger(&mut self) -> Option<&mut Ledger> {
        self.is_compacted.then_some(&mut self.ledger)
    }

    fn records(&self) -> Option<&Ledger> {
        Some(&self.ledger)
    }
}
