//! Collects the survivors of a pass into chunks, and makes a step of each.

use bytes::Bytes;

use super::pass::CleanerError;
use super::planner::{Plan, Span};
use super::policy::Tuning;
use crate::partition::compaction::entries::Keep;
use crate::record::{Batch, BatchError, ControlBatch, DecodedBatch, Offset, Rewriter, StoredRecord};

#[derive(Debug)]
pub(super) struct Copier {
    span: Span,
    plan: Plan,
    tuning: Tuning,
    rewriter: Rewriter,
    /// The next step, as far as its batches are read.
    keep: Keep,
}

impl Copier {
    pub(super) fn new(pass: u64, span: Span, plan: Plan, tuning: Tuning) -> Self {
        Self { span, plan, tuning, rewriter: Rewriter::new(tuning.merge_bytes), keep: empty(pass, span.from) }
    }

    /// The offset at which the next step begins.
    pub(super) fn step_from(&self) -> Offset {
        self.keep.from
    }

    /// The offset to read next.
    pub(super) fn next(&self) -> Offset {
        self.keep.to
    }

    /// Drops the chunk that it has begun, and goes on at `offset`.
    pub(super) fn restart_at(&mut self, offset: Offset) {
        (self.rewriter, self.keep) = (Rewriter::new(self.tuning.merge_bytes), empty(self.keep.pass, offset));
    }

    /// Whether the step must end before this batch. A large batch gets its own step, so that it fits into an entry.
    pub(super) fn is_full(&self, next: Option<&Batch>) -> bool {
        let is_large = |batch: &Batch| batch.bytes().len() >= self.tuning.chunk_bytes;
        self.keep.to == self.span.limit
            || self.rewriter.written_bytes() >= self.tuning.chunk_bytes
            || self.rewriter.has_records() && next.is_some_and(is_large)
    }

    /// Takes the batch at [`next`](Self::next).
    pub(super) fn take(&mut self, batch: &DecodedBatch<'_>) -> Result<(), BatchError> {
        let (from, plan, span) = (self.keep.to, &self.plan, self.span);
        let survives = |record: &StoredRecord<'_>| record.offset >= from && !plan.removes(record.offset);
        // The last record of a pass cannot expire, and must not make one pass after another due. The next pass counts it.
        let is_new =
            |record: &StoredRecord<'_>| record.offset.plus(1) >= span.dirty_from && !span.is_last(record);
        self.rewriter.add(batch, survives, |record| {
            if record.is_tombstone && is_new(record) {
                self.keep.tombstone_bytes += record.size as u64;
            }
        })?;
        self.keep.to = batch.batch().end_offset();
        self.keep.source_bytes += batch.batch().bytes().len() as u64;
        Ok(())
    }

    /// Like [`take`](Self::take), for a marker or an aborted batch. It goes, but the last offset of a pass must stay. So a marker
    /// stays there, and an aborted batch leaves an abort marker, which consumers skip.
    pub(super) fn skip(&mut self, batch: &Batch) -> Result<(), BatchError> {
        self.keep.to = batch.end_offset();
        self.keep.source_bytes += batch.bytes().len() as u64;
        if self.keep.to < self.span.limit {
            return Ok(());
        }
        let header = batch.header();
        let marker = ControlBatch::decode(batch.bytes()).unwrap_or(ControlBatch {
            producer_id: header.producer_id,
            producer_epoch: header.producer_epoch,
            commit: false,
            timestamp_ms: header.max_timestamp,
        });
        self.rewriter
            .add_unchanged(&marker.encode(Offset::new(self.keep.to.as_i64() - 1), batch.leader_epoch()))
    }

    /// Ends the step. Also returns the size of its chunk, and that of the batches which it replaces.
    pub(super) fn step(&mut self, now: i64) -> Result<(Bytes, u64, u64), CleanerError> {
        let keep = Keep { time_ms: now, ..self.keep };
        let offset = Offset::new(keep.to.as_i64() - 1);
        let chunk = self.rewriter.take().map_err(|why| CleanerError::Unreadable { offset, why })?;
        let step = keep.encode(&chunk);
        if step.len() > self.tuning.step_bytes {
            return Err(CleanerError::TooLarge { offset, bytes: chunk.len() });
        }
        self.keep = empty(keep.pass, keep.to);
        Ok((step, chunk.len() as u64, keep.source_bytes))
    }
}

fn empty(pass: u64, at: Offset) -> Keep {
    Keep { pass, from: at, to: at, time_ms: 0, source_bytes: 0, tombstone_bytes: 0 }
}
