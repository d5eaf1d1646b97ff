//! A link's step as bytes: on its way from the link, and in the log.

use bytes::{Bytes, BytesMut};
use raft_core::LogIndex;

use crate::link::{CheckedCopy, CopyStep};
use crate::partition::compaction::rows::Row;
use crate::partition::step::{MAX_STEP_BYTES, Step};
use crate::partition::summary::{BatchKind, BatchSummary};
use crate::record::named::BatchIds;
use crate::record::{BatchError, Batches, DecodedBatch, LeaderEpoch, Offset, patch_epochs};

/// The largest offset that a link can copy. Producers get the rest after a promotion.
const OFFSET_MAX: Offset = Offset::new(i64::MAX / 2);

impl CopyStep {
    /// Encodes the step with the batches of its chunk.
    pub fn encode(self, chunk: &[Bytes]) -> Bytes {
        Step::Copy(self).encode(chunk)
    }

    /// Decodes the step and its chunk. `None` if the entry is anything else.
    pub fn decode(entry: &[u8]) -> Option<(Self, &[u8])> {
        match Step::decode(entry)? {
            (Step::Copy(step), chunk) => Some((step, chunk)),
            _ => None,
        }
    }

    /// Summarises the step like one batch. `None` unless its chunk fits its offsets.
    pub(crate) fn summary(&self, chunk: &[u8]) -> Option<BatchSummary> {
        let Self { from, to, start, .. } = *self;
        if !(Offset::ZERO..=to).contains(&from) || to > OFFSET_MAX {
            return None;
        }
        let (max_timestamp, newest) = match Row::of(chunk, LogIndex::ZERO, from, to) {
            Some(row) if row.to == to => (row.latest.timestamp, row.latest.base_offset),
            None if chunk.is_empty() && (to == from || to <= start) => (-1, from),
            _ => return None,
        };
        let (bytes, kind) = (chunk.len() as u64, BatchKind::Copied);
        Some(BatchSummary { base_offset: from, end: to, bytes, max_timestamp, newest, numbered: None, kind })
    }
}

/// Gives the batches in the last `chunk_bytes` of a step our leader epoch.
pub(crate) fn with_epoch(step: Bytes, chunk_bytes: usize, epoch: LeaderEpoch) -> Bytes {
    let mut step = BytesMut::from(step);
    let chunk_at = step.len().saturating_sub(chunk_bytes);
    patch_epochs(&mut step[chunk_at..], epoch);
    step.freeze()
}

impl CheckedCopy {
    /// Whether the bytes are a link's step, and not a batch or a step that only a broker may make.
    pub fn is_step(bytes: &[u8]) -> bool {
        CopyStep::decode(bytes).is_some()
    }

    /// Whether [`parse`](Self::parse) must decompress records, which can take milliseconds.
    pub fn is_compressed(bytes: &Bytes) -> bool {
        CopyStep::decode(bytes).is_some_and(|(_, chunk)| {
            Batches::new(bytes.slice_ref(chunk)).flatten().any(|batch| batch.header().codec() != 0)
        })
    }

    /// Whether the step contains a batch with deduplication ids.
    pub fn has_ids(&self) -> bool {
        CopyStep::decode(&self.bytes)
            .is_some_and(|(_, chunk)| BatchIds::of_run(self.bytes.slice_ref(chunk)).next().is_some())
    }

    /// Checks the order of the batches, their CRCs and all their records. No config of the topic applies: the source has accepted
    /// them.
    ///
    /// # Errors
    /// See [`BatchError`].
    pub fn parse(bytes: Bytes) -> Result<Self, BatchError> {
        if bytes.len() > MAX_STEP_BYTES {
            return Err(BatchError::TooLarge { size: bytes.len(), limit: MAX_STEP_BYTES });
        }
        let decoded = CopyStep::decode(&bytes).filter(|(step, chunk)| step.summary(chunk).is_some());
        let (step, chunk) = decoded.ok_or(BatchError::Records { position: 0 })?;
        let mut records = 0;
        for batch in Batches::new(bytes.slice_ref(chunk)) {
            DecodedBatch::new(&batch?)?.for_each(|_| records += 1)?;
        }
        Ok(Self { step, bytes, records })
    }
}
