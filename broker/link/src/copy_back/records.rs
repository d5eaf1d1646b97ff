//! Finds out which records of a partition the source has already.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

use broker_client::Error;
use broker_core::link::RecordDigest;
use broker_core::record::builder::Sequence;
use broker_core::record::{Isolation, Offset};
use kafka_protocol::ResponseError;

use super::append::FIRST_DERIVED_ID;
use super::topics::Returning;
use crate::link::Link;
use crate::origin::Origin;
use crate::pacer::Pacer;
use crate::reader::{LEADER_RETRY, Reader};

/// How many records in a row the source may have removed again, by retention or compaction, since they went back.
const MAX_REMOVED: usize = 1_000_000;

/// Why a partition cannot go back.
#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    #[error(transparent)]
    Request(#[from] Error),
    #[error("the source ends at offset {end}, before the cutover at offset {cutover}")]
    SourceBehind { end: i64, cutover: i64 },
    #[error("the clusters already differ at offset {0}, before the cutover")]
    OtherHistory(Offset),
    #[error("a transaction is open at the source, starting at offset {0}")]
    OpenTransaction(i64),
    #[error("the source rejected the records after offset {at}: {why}")]
    Refused { at: Offset, error: ResponseError, why: String },
    #[error("the leader at the source did not acknowledge the records after offset {at}")]
    Unanswered { at: Offset },
    #[error("the source has not yet committed the records after offset {at}, which another run has sent")]
    Uncommitted { at: Offset },
}

/// How the records since the cutover correspond.
pub(super) struct Matched {
    /// The offset of the destination after the last record that the source has.
    pub(super) next: Offset,
    /// The sequence with which an earlier run would have sent the record at `next`.
    pub(super) sequence: Option<Sequence>,
    /// The end offset of the partition at the source.
    pub(super) source_end: i64,
    /// Whether the source has all records.
    pub(super) is_complete: bool,
    /// The first offset and the number of the records that only the source has.
    pub(super) foreign: Option<(i64, u64)>,
    /// The offset at the source for each offset of the destination that was asked for.
    pub(super) translated: BTreeMap<i64, i64>,
}

/// A record, and the sequence that its producer uses after the record's batch.
#[derive(Clone, Copy)]
struct Written {
    record: RecordDigest,
    sequence: Sequence,
    is_transactional: bool,
}

/// The committed records of a range, one at a time.
struct Records {
    reader: Reader,
    unread: Range<Offset>,
    ahead: VecDeque<Written>,
}

impl Records {
    fn new(reader: Reader, offsets: Range<i64>) -> Self {
        Self { reader, unread: Offset::new(offsets.start)..Offset::new(offsets.end), ahead: VecDeque::new() }
    }

    /// The record that comes after `skipped` others.
    async fn peek(&mut self, skipped: usize) -> Result<Option<Written>, Error> {
        while self.ahead.len() <= skipped && !self.unread.is_empty() {
            let from = self.unread.start;
            let (batches, end) = self.reader.batches(from).await?;
            for batch in &batches {
                let records = RecordDigest::of_batch(batch).map_err(|why| self.reader.damaged(from, why))?;
                let header = batch.header();
                let sequence = Sequence {
                    producer: header.producer_id,
                    epoch: header.producer_epoch,
                    first: header.base_sequence.saturating_add(header.last_offset_delta).saturating_add(1),
                };
                let is_transactional = header.is_transactional();
                let in_range = records.into_iter().filter(|record| record.offset < self.unread.end);
                self.ahead.extend(in_range.map(|record| Written { record, sequence, is_transactional }));
            }
            self.unread.start = end;
        }
        Ok(self.ahead.get(skipped).copied())
    }

    /// Takes the first of the next `most` records that `is_wanted`, and drops the records before it.
    async fn find(
        &mut self,
        most: usize,
        is_wanted: impl Fn(&RecordDigest) -> bool,
    ) -> Result<Option<Written>, Error> {
        for skipped in 0..most {
            let Some(written) = self.peek(skipped).await? else { break };
            if is_wanted(&written.record) {
                self.ahead.drain(..=skipped);
                return Ok(Some(written));
            }
        }
        Ok(None)
    }
}

impl Link {
    /// Matches the records that the source has after the cutover with those of the destination, in their order. `offsets` are the
    /// offsets of the destination to translate.
    pub(super) async fn match_records(
        &self,
        it: &Returning,
        mut offsets: BTreeSet<i64>,
    ) -> Result<Matched, Failure> {
        let mut ours = Records::new(self.destination_reader(it), it.offsets.clone());
        let mut matched = Matched {
            next: ours.unread.start,
            sequence: None,
            source_end: it.cutover,
            is_complete: false,
            foreign: None,
            translated: BTreeMap::new(),
        };
        let mut later = offsets.split_off(&(it.cutover + 1));
        matched.translated.extend(offsets.into_iter().map(|offset| (offset, offset)));

        let mut expected = it.cutover;
        let mut unmatched: BTreeMap<i64, (i64, u64)> = BTreeMap::new();
        let mut own_producers = BTreeSet::new();
        if let Some(mut theirs) = self.since_cutover(it).await? {
            let end = theirs.unread.end.as_i64();
            while let Some(Written { record, sequence, is_transactional }) = theirs.find(1, |_| true).await? {
                let removed =
                    usize::try_from(record.offset.as_i64() - expected).unwrap_or(0).min(MAX_REMOVED);
                expected = record.offset.as_i64() + 1;
                let is_same = |ours: &RecordDigest| {
                    ours.content == record.content
                        && (ours.timestamp_ms == record.timestamp_ms || it.loses_timestamps())
                };

                let Some(Written { record: same, .. }) = ours.find(1 + removed, is_same).await? else {
                    unmatched.entry(sequence.producer).or_insert((record.offset.as_i64(), 0)).1 += 1;

                    // The destination's cleaner may have removed the last records that went back. Their sequences stay used.
                    let is_last_producer =
                        matched.sequence.is_some_and(|last| last.producer == sequence.producer);
                    if is_last_producer && sequence.producer >= FIRST_DERIVED_ID {
                        matched.sequence = Some(sequence);
                    }
                    continue;
                };
                own_producers.insert(sequence.producer);
                matched.sequence = Some(sequence).filter(|it| it.producer >= 0 && !is_transactional);
                matched.next = same.offset.plus(1);
                while let Some(offset) =
                    later.first().copied().filter(|offset| *offset <= same.offset.as_i64())
                {
                    matched.translated.insert(offset, record.offset.as_i64());
                    later.pop_first();
                }
            }
            matched.source_end = end;
        }
        matched.translated.extend(later.into_iter().map(|offset| (offset, matched.source_end)));

        // The destination's cleaner may remove a record after it has gone back. Its producer id shows that this command wrote it.
        if it.topic.is_compacted() {
            unmatched.retain(|producer, _| *producer < 0 || !own_producers.contains(producer));
        }
        matched.foreign = unmatched.into_values().reduce(|one, other| (one.0.min(other.0), one.1 + other.1));

        // No group has read the records that only the source has.
        if let Some((first, _)) = matched.foreign {
            matched.translated.values_mut().for_each(|offset| *offset = first.min(*offset));
        }
        matched.is_complete = ours.peek(0).await?.is_none();
        Ok(matched)
    }

    pub(super) fn destination_reader(&self, it: &Returning) -> Reader {
        Reader::new(&self.destination, &Pacer::default(), &it.partition, it.topic.id)
    }

    /// The records that the source has received since the cutover. `None` if it cannot have any that matter.
    async fn since_cutover(&self, it: &Returning) -> Result<Option<Records>, Failure> {
        let Some(topic) = it.at_source.as_ref().filter(|_| it.exists && !it.is_linked) else {
            return if it.cutover > 0 && !it.exists {
                Err(Failure::SourceBehind { end: 0, cutover: it.cutover })
            } else {
                Ok(None)
            };
        };
        let source = self.source.with_retry(LEADER_RETRY);
        let partition = std::slice::from_ref(&it.partition);
        let all = source.bounds(partition, Isolation::ReadUncommitted).await.complete()?[&it.partition];
        let stable = source.bounds(partition, Isolation::ReadCommitted).await.complete()?[&it.partition];

        if stable.end < all.end {
            return Err(Failure::OpenTransaction(stable.end));
        }
        if stable.end < it.cutover {
            return Err(Failure::SourceBehind { end: stable.end, cutover: it.cutover });
        }

        // Without an origin, only the records show that this is the topic that was copied.
        if Origin::recorded(&it.topic).is_none() {
            let logs = self.logs(&it.partition, [topic.id, it.topic.id]);
            if let Some(offset) =
                logs.last_mismatch(it.cutover, topic.is_compacted() || it.topic.is_compacted()).await?
            {
                return Err(Failure::OtherHistory(offset));
            }
        }

        let reader = Reader::new(&self.source, &self.pacer, &it.partition, topic.id);
        Ok(Some(Records::new(reader, it.cutover.max(stable.start)..stable.end)))
    }
}
