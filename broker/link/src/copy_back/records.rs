//! Finds out which records of a partition the source has already.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

use broker_client::Error;
use broker_core::link::RecordDigest;
use broker_core::record::builder::Sequence;
use broker_core::record::{Isolation, Offset};
use kafka_protocol::ResponseError;

use super::producers::{FIRST_DERIVED_ID, Role};
use super::topics::Returning;
use crate::inventory::Topic;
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
    #[error("the source rejected the records after offset {at}: {why}{}", remedy(*.error))]
    Refused { at: Offset, error: ResponseError, why: String },
    #[error("the leader at the source did not acknowledge the records after offset {at}")]
    Unanswered { at: Offset },
    #[error("the source has not yet committed the records after offset {at}, which another run has sent")]
    Uncommitted { at: Offset },
    #[error(
        "the topic was restored, and its cutover is unknown, because the clusters have no record in common"
    )]
    UnknownCutover,
    #[error("{0}")]
    NotDeleted(String),
}

/// A sentence to append to a refusal that a repetition alone does not overcome.
fn remedy(error: ResponseError) -> &'static str {
    match error {
        ResponseError::InvalidTimestamp => {
            ". At the source, raise the topic's message.timestamp.after.max.ms for scheduled jobs, or its \
             message.timestamp.before.max.ms for old records (before Kafka 3.6: message.timestamp.difference.max.ms)"
        }
        ResponseError::MessageTooLarge => ". At the source, raise the topic's max.message.bytes",
        ResponseError::RecordListTooLarge => ". At the source, raise the topic's segment.bytes",
        _ => "",
    }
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
    /// The producers of the source's records that equal records of the destination.
    producers: BTreeSet<i64>,
}

impl Matched {
    /// Whether this producer of the source is a run of the command.
    pub(super) fn is_own(&self, it: &Returning, producer: i64) -> bool {
        // An id that the source has assigned shows only in the records that the destination's cleaner has kept.
        let is_matched = it.topic.is_compacted() && producer >= 0 && self.producers.contains(&producer);
        is_matched || Role::Copies.includes(it, producer) || Role::Deletes.includes(it, producer)
    }
}

/// A record, and the sequence that its producer uses after the record's batch.
#[derive(Clone, Copy)]
pub(super) struct Written {
    pub(super) record: RecordDigest,
    pub(super) sequence: Sequence,
    is_transactional: bool,
}

/// The committed records of a range, one at a time.
pub(super) struct Records {
    reader: Reader,
    unread: Range<Offset>,
    ahead: VecDeque<Written>,
}

impl Records {
    pub(super) fn new(reader: Reader, offsets: Range<i64>) -> Self {
        Self { reader, unread: Offset::new(offsets.start)..Offset::new(offsets.end), ahead: VecDeque::new() }
    }

    /// The record that comes after `skipped` others.
    pub(super) async fn peek(&mut self, skipped: usize) -> Result<Option<Written>, Error> {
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

    pub(super) async fn take(&mut self) -> Result<Option<Written>, Error> {
        self.peek(0).await?;
        Ok(self.ahead.pop_front())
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
            producers: BTreeSet::new(),
        };
        let mut later = offsets.split_off(&(it.cutover + 1));
        matched.translated.extend(offsets.into_iter().map(|offset| (offset, offset)));

        let mut expected = it.cutover;
        let mut unmatched: BTreeMap<i64, (i64, u64)> = BTreeMap::new();
        // How many records the source may have removed since the last match.
        let mut removed = 0_usize;
        if let Some(mut theirs) = self.since_cutover(it).await? {
            let end = theirs.unread.end.as_i64();
            while let Some(Written { record, sequence, is_transactional }) = theirs.take().await? {
                let gap = usize::try_from(record.offset.as_i64() - expected).unwrap_or(0);
                removed = removed.saturating_add(gap).min(MAX_REMOVED);
                expected = record.offset.as_i64() + 1;
                if Role::Deletes.includes(it, sequence.producer) {
                    continue;
                }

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
                removed = 0;
                matched.producers.insert(sequence.producer);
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

        // The destination may remove a record after it has gone back.
        unmatched.retain(|producer, _| !matched.is_own(it, *producer));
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

    pub(super) fn source_reader(&self, it: &Returning, topic: &Topic) -> Reader {
        Reader::new(&self.source, &self.pacer, &it.partition, topic.id)
    }

    /// The committed offsets of the partition at the source.
    pub(super) async fn source_offsets(&self, it: &Returning) -> Result<Range<i64>, Error> {
        let source = self.source.with_retry(LEADER_RETRY);
        let bounds =
            source.bounds(std::slice::from_ref(&it.partition), Isolation::ReadCommitted).await.complete()?;
        Ok(bounds[&it.partition].start..bounds[&it.partition].end)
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
        let stable = self.source_offsets(it).await?;

        if stable.end < all.end {
            return Err(Failure::OpenTransaction(stable.end));
        }
        if stable.end < it.cutover {
            return Err(Failure::SourceBehind { end: stable.end, cutover: it.cutover });
        }

        // Without an origin, only the records show that this is the topic that was copied.
        if Origin::recorded(&it.topic).is_none() && !it.is_restored {
            let logs = self.logs(&it.partition, [topic.id, it.topic.id], false);
            if let Some(offset) = logs.last_mismatch(it.cutover, it.is_compacted()).await? {
                return Err(Failure::OtherHistory(offset));
            }
        }

        let reader = self.source_reader(it, topic);
        Ok(Some(Records::new(reader, it.cutover.max(stable.start)..stable.end)))
    }
}
