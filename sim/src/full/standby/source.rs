//! The cluster that the links copy. It writes all markers of a transaction at once, so a cut always succeeds.

use std::collections::BTreeSet;

use broker_core::cut::{CutId, CutOffset};
use broker_core::link::{CopyCut, Fetched};
use broker_core::participant::Begin;
use broker_core::partition::{Command, Step, UseTransactions};
use broker_core::record::Offset;
use broker_core::service::ProducerIdentity;
use broker_core::service::transaction::{Marker, Txn};

use super::PARTITIONS;
use super::log::Log;
use crate::full::app::txn_partition;
use crate::rng::Rng;

const PRODUCERS: usize = 3;

/// A batch with records.
#[derive(Debug)]
pub(super) struct Write {
    pub(super) partition: usize,
    pub(super) offset: Offset,
    pub(super) transaction: Option<usize>,
}

#[derive(Default)]
struct Producer {
    /// The number of its open transaction, and the partitions that this has written to.
    open: Option<(usize, BTreeSet<usize>)>,
    sequences: [i32; PARTITIONS],
}

#[derive(Default)]
pub(super) struct Source {
    logs: [Log; PARTITIONS],
    producers: [Producer; PRODUCERS],
    pub(super) writes: Vec<Write>,
    /// For each transaction that has committed, its place among the commits, from 1.
    transactions: Vec<Option<u64>>,
    /// For each commit, the partition in which it has advanced the offset of a group by 1.
    inputs: Vec<Option<usize>>,
    /// How many commits each cut contains.
    cuts: BTreeSet<u64>,
}

impl Source {
    pub(super) fn new() -> Self {
        let mut source = Self::default();
        for log in &mut source.logs {
            log.submit(&Command::UseTransactions(UseTransactions { closed_max: PRODUCERS }));
        }
        source
    }

    /// Writes a batch, or ends a transaction. Nothing is written to the partition `absent`.
    pub(super) fn step(&mut self, rng: &mut Rng, absent: Option<usize>) {
        let producer = rng.below(PRODUCERS as u64) as usize;
        let partition = Some(rng.below(PARTITIONS as u64) as usize).filter(|at| Some(*at) != absent);

        match (rng.below(100), partition) {
            (0..35, _) => self.end(producer, rng.chance(800), partition.filter(|_| rng.chance(300))),
            (35..50, Some(partition)) => {
                self.note_write(partition, None);
                self.logs[partition].write_plain();
            }
            (_, Some(partition)) => self.produce(producer, partition),
            (_, None) => {}
        }
    }

    fn note_write(&mut self, partition: usize, transaction: Option<usize>) {
        let offset = self.logs[partition].view().high_watermark;
        self.writes.push(Write { partition, offset, transaction });
    }

    fn produce(&mut self, producer: usize, partition: usize) {
        let (number, joined) = self.producers[producer].open.get_or_insert_with(|| {
            self.transactions.push(None);
            (self.transactions.len() - 1, BTreeSet::new())
        });
        let number = *number;
        let txn = txn(producer, number);

        if joined.insert(partition) {
            let asked_at = self.logs[partition].state().markers().expect("it takes part in transactions");
            self.logs[partition].propose(Step::Begin(Begin { txn, asked_at }).to_bytes());
        }

        self.note_write(partition, Some(number));
        let sequence = &mut self.producers[producer].sequences[partition];
        let is_appended = self.logs[partition].propose(txn_partition::batch(txn.producer, *sequence, number));
        assert!(is_appended, "the next batch of an open transaction is appended");
        *sequence += txn_partition::records_at(*sequence);
    }

    fn end(&mut self, producer: usize, commit: bool, input: Option<usize>) {
        let Some((number, joined)) = self.producers[producer].open.take() else { return };
        let marker = Marker { txn: txn(producer, number), commit, epoch: 0 };

        for partition in joined {
            self.logs[partition].propose(Step::End { marker, time_ms: 0 }.to_bytes());
        }
        if commit {
            self.inputs.push(input);
            self.transactions[number] = Some(self.inputs.len() as u64);
        }
    }

    /// The place of a write's transaction among the commits.
    pub(super) fn commit_of(&self, write: &Write) -> Option<u64> {
        self.transactions[write.transaction?]
    }

    /// The offsets in a partition after so many commits.
    pub(super) fn offsets(&self, partition: usize, commits: u64) -> Vec<CutOffset> {
        let read = self.inputs[..commits as usize].iter().filter(|input| **input == Some(partition)).count();
        let offset =
            CutOffset { group: "g".to_owned(), offset: Offset::new(read as i64), metadata: String::new() };

        if read > 0 { vec![offset] } else { Vec::new() }
    }

    pub(super) fn take_cut(&mut self) -> [CopyCut; PARTITIONS] {
        let commits = self.inputs.len() as u64;
        self.cuts.insert(commits);

        std::array::from_fn(|at| CopyCut {
            id: CutId { epochs: 1, commits },
            selection: "all".to_owned(),
            time_ms: 0,
            records: self.logs[at].state().cut(),
            offsets: self.offsets(at, commits),
        })
    }

    /// Whether a cut has exactly so many commits. Each copy begins with the cut that has none.
    pub(super) fn has_cut(&self, commits: u64) -> bool {
        commits == 0 || self.cuts.contains(&commits)
    }

    /// The response to a Fetch with `read_committed`.
    pub(super) fn fetch(&self, partition: usize, from: Offset, bytes: usize) -> Fetched {
        let view = self.logs[partition].view();
        let (batches, visibility) = self.logs[partition].fetch(from, view.last_stable, bytes);

        Fetched {
            batches,
            visibility,
            log_start: view.log_start,
            last_stable: view.last_stable,
            high_watermark: view.high_watermark,
            asked_ms: 0,
        }
    }
}

fn txn(producer: usize, number: usize) -> Txn {
    Txn { producer: ProducerIdentity { id: producer as i64, epoch: 0 }, number: number as u64 }
}
