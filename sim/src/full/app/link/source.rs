//! The cluster that links copy: one partition, which aborts, compacts and deletes, and loses its unsynced end.

use std::collections::BTreeSet;

use broker_core::link::Fetched;
use broker_core::record::{
    Batches, Content, ControlBatch, DecodedBatch, LeaderEpoch, Offset, Rewriter, Visibility, patch,
};
use broker_core::service::ProducerIdentity;
use bytes::Bytes;

use crate::full::app::compaction::records_of;
use crate::full::app::partition::Batch;
use crate::rng::Rng;

/// How long a tombstone stays. Time is the number of steps that links have made.
pub(super) const DELETE_RETENTION: u64 = 12;
/// The attributes of a transactional batch.
const TRANSACTIONAL: i16 = 1 << 4;

/// A committed record.
#[derive(Clone, Debug)]
pub(super) struct Record {
    pub(super) content: Content,
    /// When the cleaner first came to it. As in Kafka, the time of a tombstone counts from then.
    cleaned_at: Option<i64>,
    /// Whether the cleaner has removed it.
    pub(super) is_removed: bool,
}

#[derive(Debug)]
struct Stored {
    bytes: Bytes,
    base: Offset,
    end: Offset,
    /// Its producer, if it is aborted.
    aborted: Option<i64>,
}

#[derive(Debug, Default)]
pub(super) struct Source {
    batches: Vec<Stored>,
    /// All that it has committed, and has not lost.
    pub(super) records: Vec<Record>,
    pub(super) start: Offset,
    end: Offset,
    /// The first offset of each leader epoch after 0.
    epochs: Vec<Offset>,
    producers: i64,
    /// The cleaner has been here. No record before it is lost any more.
    cleaned_until: Offset,
}

impl Source {
    fn epoch(&self) -> i32 {
        self.epochs.len() as i32
    }

    /// The answer to OffsetForLeaderEpoch.
    pub(super) fn end_of(&self, epoch: LeaderEpoch) -> Offset {
        self.epochs.get(epoch.as_i32() as usize).copied().unwrap_or(self.end)
    }

    fn push(&mut self, bytes: Bytes, offsets: u32, aborted: Option<i64>) -> Bytes {
        let (base, epoch) = (self.end, self.epoch());
        let bytes = patch(bytes, base, LeaderEpoch::from_wire(epoch).expect("a count")).expect("a batch");
        self.end = base.plus(offsets);
        self.batches.push(Stored { bytes: bytes.clone(), base, end: self.end, aborted });
        bytes
    }

    /// A new producer writes a batch: alone, or in a transaction that ends at once.
    pub(super) fn append(&mut self, now: i64, rng: &mut Rng) {
        let (id, records) = (self.producers, rng.between(1, 5) as i32);
        let commit = rng.chance(400).then(|| rng.chance(500));
        let attributes = if commit.is_some() { TRANSACTIONAL } else { 0 };
        let batch = Batch { producer: id, sequence: 0, records }.encode_as(
            ProducerIdentity { id, epoch: 0 },
            0,
            attributes,
            now,
        );
        let batch = self.push(batch, records as u32, (commit == Some(false)).then_some(id));
        self.producers += 1;
        if commit != Some(false) {
            let records = records_of(&batch).expect("its own batch").into_iter();
            self.records.extend(records.map(|content| Record {
                content,
                cleaned_at: None,
                is_removed: false,
            }));
        }
        if let Some(commit) = commit {
            let marker = ControlBatch { producer_id: id, producer_epoch: 0, commit, timestamp_ms: now };
            self.push(marker.encode(Offset::ZERO, None), 1, None);
        }
    }

    /// Another leader takes over. It may lack the last batches.
    pub(super) fn elect(&mut self, lost: usize) {
        let kept = self.batches.len().saturating_sub(lost);
        // A transaction keeps its marker.
        let is_whole = |batch: &&Stored| ControlBatch::decode(&batch.bytes).is_none();
        let first_lost = self.batches[kept..]
            .iter()
            .filter(is_whole)
            .find(|it| it.base >= self.cleaned_until.max(self.start));
        let end = first_lost.map_or(self.end, |batch| batch.base);
        self.batches.retain(|batch| batch.base < end);
        self.records.retain(|record| record.content.offset < end);
        self.epochs.iter_mut().for_each(|first| *first = end.min(*first));
        self.epochs.push(end);
        self.end = end;
    }

    /// Retention deletes so many offsets, even within a batch.
    pub(super) fn trim(&mut self, offsets: u32) {
        self.start = self.start.plus(offsets).min(self.end);
        self.batches.retain(|batch| batch.end > self.start);
    }

    /// Removes replaced records and expired tombstones, but none of the last batch.
    pub(super) fn clean(&mut self, now: i64) {
        self.cleaned_until = self.end;
        let limit = self.batches.last().map_or(Offset::ZERO, |last| last.base);
        let mut later = BTreeSet::new();
        for Record { content, cleaned_at, is_removed } in self.records.iter_mut().rev() {
            let is_replaced = content.key.is_some() && !later.insert(content.key.clone());
            if content.offset < limit {
                let age = now - *cleaned_at.get_or_insert(now);
                *is_removed |= is_replaced || content.value.is_none() && age > DELETE_RETENTION as i64;
            }
        }
        let is_removed = |offset| {
            let found = self.records.binary_search_by_key(&offset, |record| record.content.offset);
            found.is_ok_and(|at| self.records[at].is_removed)
        };
        for stored in self
            .batches
            .iter_mut()
            .filter(|it| (0..it.end.since(it.base)).any(|at| is_removed(it.base.plus(at as u32))))
        {
            let mut rewriter = Rewriter::new(0);
            for batch in Batches::new(stored.bytes.clone()).flatten() {
                let batch = DecodedBatch::new(&batch).expect("its own batch");
                rewriter.add(&batch, |record| !is_removed(record.offset), |_| ()).expect("its own batch");
            }
            stored.bytes = rewriter.take().expect("its own batch").into();
        }
        self.batches.retain(|batch| !batch.bytes.is_empty());
    }

    /// The response to a Fetch, which is cut off after two batches and so many bytes. `None` if `from` is out of range.
    pub(super) fn fetch(&self, from: Offset, bytes: usize, now: i64) -> Option<Fetched> {
        if !(self.start..=self.end).contains(&from) {
            return None;
        }
        let wanted = || self.batches.iter().filter(|batch| batch.end > from).take(8);
        let mut batches: Vec<u8> = wanted().flat_map(|batch| batch.bytes.iter().copied()).collect();
        batches.truncate(wanted().take(2).map(|batch| batch.bytes.len()).sum::<usize>() + bytes);
        Some(Fetched {
            batches: batches.into(),
            visibility: Visibility::new(wanted().filter_map(|batch| Some((batch.base, batch.aborted?)))),
            log_start: self.start,
            last_stable: self.end,
            high_watermark: self.end,
            asked_ms: now,
        })
    }
}
