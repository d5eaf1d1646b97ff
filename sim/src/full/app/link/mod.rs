//! A linked partition of `broker`, two links that race to fill it, and the producers that follow its promotion (X28).
//!
//! The links run the real [`broker_core::link`] against a [`Source`]. They act on old states, repeat steps, pause for
//! long, and go on after the promotion.

mod source;

use std::collections::BTreeMap;

use broker_core::link::{CatchUp, CopyStep, EpochEnd, LinkState};
use broker_core::partition::{Answer, PRODUCERS_MAX, PartitionMachine, Seal};
use broker_core::record::{BatchHeader, Batches, Content, Offset};
use broker_core::service::{PartitionView, ProducerIdentity};
use bytes::Bytes;
use raft_net::LogMachine;

use self::source::{DELETE_RETENTION, Record, Source};
use super::compaction::records_of;
use super::faulty::link::FaultyCopy;
use super::partition::Batch;
use super::{Effect, Hosted, Model, Verdict, demand, encode};
use crate::full::mutant::Mutant;
use crate::invariant::Invariant;
use crate::rng::Rng;

/// The real partition. Clients see its bounds and the state of its link.
pub(super) fn host(mutant: Option<Mutant>) -> Hosted {
    let real = PartitionMachine::new(PRODUCERS_MAX);
    let (state, bounds) = (real.state(), real.watch());
    let view = move |_: &dyn LogMachine| {
        let PartitionView { log_start, high_watermark, .. } = *bounds.borrow();
        encode(&(log_start, high_watermark, state.link().unwrap_or_default()))
    };
    match mutant {
        Some(
            mutant @ (Mutant::CopiedProducersRemembered
            | Mutant::StepAfterPromotion
            | Mutant::StepCheckedAgainstCommittedEnd),
        ) => Hosted::new(FaultyCopy::new(real, mutant), view),
        _ => Hosted::new(real, view),
    }
}

/// A step, and the committed records of the source when it was made.
#[derive(Clone, Debug)]
struct Sent {
    step: Bytes,
    source: Vec<Record>,
}

#[derive(Debug, Default)]
pub(super) struct Links {
    mutant: Option<Mutant>,
    source: Source,
    /// What each link has last heard from the partition.
    links: [LinkState; 2],
    /// The number of batches and steps so far.
    now: i64,
    is_promoted: bool,
    sent: BTreeMap<u64, Sent>,
    /// Whether the batch of each producer is in the log, by its operation.
    produced: BTreeMap<u64, bool>,
    /// The partition, by the committed log.
    copy: BTreeMap<Offset, Content>,
    state: LinkState,
    end: Offset,
}

impl Links {
    pub(super) fn new(mutant: Option<Mutant>) -> Self {
        Self { mutant, ..Self::default() }
    }

    fn change_source(&mut self, rng: &mut Rng) {
        self.now += 1;
        match rng.below(1_000) {
            0..600 => self.source.append(self.now, rng),
            600..700 => self.source.clean(self.now),
            700..730 => self.source.trim(rng.tailed(0, 10) as u32),
            730..760 => self.source.elect(0),
            760..775 => {
                self.source.elect(rng.between(1, 4) as usize);
                (0..rng.below(10)).for_each(|_| self.source.append(self.now, rng));
            }
            // The links are away for a while.
            775..785 => {
                (0..rng.between(1, 8)).for_each(|_| self.source.append(self.now, rng));
                self.source.clean(self.now);
                self.now += 2 * DELETE_RETENTION as i64;
                self.source.clean(self.now);
            }
            _ => {}
        }
    }

    fn next_step(&mut self, rng: &mut Rng) -> Bytes {
        let (source, link) = (&self.source, &mut self.links[usize::from(rng.chance(200))]);
        if rng.chance(800) {
            // After the promotion, it takes the high watermark for the end of the copy.
            *link = LinkState { end: self.end, ..self.state };
        }
        let state = *link;
        let unchecked = state.source_epoch.filter(|_| self.mutant != Some(Mutant::SourceEpochNotChecked));
        let (step, chunk) = match unchecked
            .map(|epoch| state.check_epoch(Some(EpochEnd { epoch, end: source.end_of(epoch) })))
        {
            Some(Err(stop)) => (state.stopping(stop), Vec::new()),
            _ => match source.fetch(state.end, rng.below(400) as usize, self.now) {
                Some(fetched) => state.copying(
                    fetched,
                    (self.mutant != Some(Mutant::MissedTombstonesIgnored)).then_some(DELETE_RETENTION),
                    &mut CatchUp::default(),
                ),
                None => (state.out_of_range(source.start, self.now), Vec::new()),
            },
        };
        step.encode(&chunk)
    }

    fn copied(&mut self, step: &CopyStep, chunk: &Bytes, source: &[Record]) -> Verdict {
        demand!(step.from == self.end, "has {step:?} in its log, at offset {}", self.end);
        demand!(self.end == self.state.end, "has {step:?} in its log, after the batch of a producer");
        for batch in Batches::new(chunk.clone()).flatten().filter(|batch| !batch.header().is_control()) {
            self.copy.extend(records_of(batch.bytes())?.into_iter().map(|record| (record.offset, record)));
        }
        (self.state, self.end) = (self.state.after(step), step.to);
        self.copy = self.copy.split_off(&self.state.start);
        if self.state.stop.is_some() {
            return Ok(());
        }
        let committed =
            || source.iter().filter(|it| (self.state.start..self.end).contains(&it.content.offset));
        let copied = committed().filter(|it| self.copy.get(&it.content.offset) == Some(&it.content)).count();
        demand!(
            copied == self.copy.len(),
            "follows a source that has not committed all of its records: {step:?}"
        );
        for Record { content, is_removed, .. } in
            committed().filter(|it| !self.copy.contains_key(&it.content.offset))
        {
            demand!(*is_removed, "lacks {content:?}");
            let has_key = |other: &Content| other.key.is_some() && other.key == content.key;
            let is_last =
                source.iter().rev().find(|it| has_key(&it.content)).is_some_and(|it| it.content == *content);
            let stale =
                self.copy.values().rev().find(|it| has_key(it)).filter(|it| is_last && it.value.is_some());
            demand!(
                stale.is_none(),
                "keeps {stale:?} forever, because it has missed the tombstone {content:?}"
            );
        }
        Ok(())
    }
}

impl Model for Links {
    fn invariant(&self) -> Invariant {
        Invariant::X28
    }

    fn command(&mut self, _: u64, _: &mut Rng) -> Bytes {
        Seal { time_ms: self.now }.to_bytes()
    }

    fn batch(&mut self, number: u64, rng: &mut Rng) -> Bytes {
        self.change_source(rng);
        self.is_promoted |= rng.chance(if self.state.is_final() { 100 } else { 6 });
        if self.is_promoted && rng.chance(500) {
            // The source has had producers with these ids.
            let id = self.produced.len() as i64;
            self.produced.insert(number, false);
            return Batch { producer: id, sequence: 0, records: 1 }.encode_as(
                ProducerIdentity { id, epoch: 0 },
                0,
                0,
                self.now,
            );
        }
        let repeated =
            self.sent.values().rev().nth(rng.below(4) as usize).filter(|_| rng.chance(150)).cloned();
        let sent = repeated
            .unwrap_or_else(|| Sent { step: self.next_step(rng), source: self.source.records.clone() });
        self.sent.entry(number).or_insert(sent).step.clone()
    }

    fn applied(&mut self, Effect { number, change, view, .. }: &Effect) -> Verdict {
        if let Some(((step, chunk), sent)) = CopyStep::decode(change).zip(self.sent.remove(number)) {
            self.copied(&step, &change.slice_ref(chunk), &sent.source)?;
        } else if let Some(is_appended) = self.produced.get_mut(number) {
            let offset = BatchHeader::parse(change).map_err(|why| why.to_string())?.base_offset;
            demand!(offset == self.end.as_i64(), "has a batch at offset {offset}, and {} is next", self.end);
            (*is_appended, self.end) = (true, self.end.plus(1));
        }
        let expected = (self.state.start, self.end, self.state);
        demand!(*view == encode(&expected), "has another state than {expected:?}");
        Ok(())
    }

    fn answered(&mut self, number: u64, answer: &[u8]) -> Verdict {
        let is_acknowledged = matches!(Answer::from_bytes(answer), Some(Answer::Appended { .. }));
        let is_lost = is_acknowledged && self.produced.get(&number) == Some(&false);
        demand!(!is_lost, "acknowledges the batch of operation {number}, and has not appended it");
        if !is_acknowledged {
            self.sent.remove(&number);
        }
        Ok(())
    }
}
