//! Builds one object from reads of a partition.

use broker_core::partition::{
    Command, ObjectId, ObjectName, PartitionState, RemoteChunk, Tiers, TimelineId, Uploaded,
};
use broker_core::record::{Batch, BatchError, Offset};
use broker_core::service::CommittedRead;
use bytes::Bytes;
use raft_core::GroupId;

use super::tuning::{Spans, Tuning};
use crate::object::{CHUNKS_MAX, ChunkEntry, Index};

/// An object that is being read.
#[derive(Clone, Debug)]
pub struct Upload {
    from: Offset,
    /// Where the object ends at the latest.
    until: Offset,
    /// The first offset that no object had when the upload began.
    uploaded_end: Offset,
    version: u64,
    tuning: Tuning,
    spans: Spans,
    /// The latest span of the batches so far.
    span: Option<i64>,
    /// The offset after the batches so far, within a read.
    taken_end: Offset,
    /// The time of the row that the object replaces.
    time_ms: Option<i64>,
    parts: Vec<Bytes>,
    chunks: Vec<ChunkEntry>,
    bytes: u64,
    /// The largest timestamp, and the first batch that has it.
    latest: (i64, Offset),
    /// The log start and the cleaner's position for an object that the cleaner has overtaken. Only a mutant sets them.
    if_overtaken: Option<(Offset, Offset)>,
}

/// An object to PUT.
#[derive(Clone, Debug)]
pub(super) struct NewObject {
    pub(super) name: ObjectName,
    pub(super) parts: Vec<Bytes>,
    /// What to propose once the store has the object.
    pub(super) command: Bytes,
}

/// Why records cannot be uploaded. An object never has a hole.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "each message says what its fields are")]
pub enum UploadError {
    #[error("this broker cannot read the records starting at offset {at}")]
    Missing { at: Offset },
    #[error("the batch at offset {at} is invalid: {why}")]
    Invalid { at: Offset, why: BatchError },
}

impl Upload {
    pub(super) fn new(from: Offset, tiers: Tiers<'_>, tuning: Tuning, spans: Spans) -> Self {
        Self {
            from,
            until: tiers.last_stable(),
            uploaded_end: tiers.uploaded_end(),
            version: tiers.version(),
            tuning,
            spans,
            span: None,
            taken_end: from,
            time_ms: None,
            parts: Vec::new(),
            chunks: Vec::new(),
            bytes: 0,
            latest: (-1, from),
            if_overtaken: None,
        }
    }

    /// Ends the object where this row ends, and keeps the age of the row.
    pub(super) fn replacing(self, row: &Uploaded) -> Self {
        Self { until: row.name.to, time_ms: Some(row.time_ms), ..self }
    }

    fn end(&self) -> Offset {
        self.chunks.last().map_or(self.from, |last| last.to)
    }

    /// The offset of the next read with `read_committed`. `None` once the object is complete.
    pub(super) fn wanted(&self) -> Option<Offset> {
        let has_room = self.bytes < self.tuning.object_bytes && self.chunks.len() < CHUNKS_MAX;
        (has_room && self.end() < self.until).then(|| self.end())
    }

    /// Adds the next read to the object.
    ///
    /// # Errors
    /// Give the upload up then.
    pub fn feed(&mut self, read: CommittedRead) -> Result<(), UploadError> {
        let at = self.end();
        let mut is_cut = false;
        self.taken_end = at;
        let wanted = |batch: &Batch| {
            is_cut = !self.takes(batch);
            if !is_cut {
                self.taken_end = self.taken_end.max(batch.end_offset());
                self.span = self.span.max(Some(self.spans.number(batch.header().max_timestamp)));
            }
            !is_cut
        };
        let chunk = RemoteChunk::of(read, at, wanted).map_err(|why| UploadError::Invalid { at, why })?;

        match chunk {
            Some(chunk) => self.add(chunk),
            None if is_cut && !self.chunks.is_empty() => {}
            None => return Err(UploadError::Missing { at }),
        }
        if is_cut {
            self.until = self.end();
        }
        Ok(())
    }

    /// Whether the object continues with this batch.
    fn takes(&self, batch: &Batch) -> bool {
        let Some(latest) = self.span.filter(|_| self.taken_end > self.from) else { return true };
        let span = self.spans.number(batch.header().max_timestamp);

        // If the cleaner has removed the last offsets before `until`, only the next batch can take the object past them.
        let is_beyond = self.taken_end >= self.until;
        let is_later = span > latest && self.taken_end >= self.uploaded_end;
        !is_beyond && !is_later
    }

    fn add(&mut self, RemoteChunk { bytes, end, max_timestamp, newest }: RemoteChunk) {
        let fits = |last: &mut ChunkEntry| last.bytes as usize + bytes.len() <= self.tuning.chunk_bytes;
        let (bytes_before, crc_before) =
            self.chunks.pop_if(fits).map_or((0, 0), |last| (last.bytes, last.crc));
        let crc = crc32c::crc32c_append(crc_before, &bytes);
        self.chunks.push(ChunkEntry { to: end, bytes: bytes_before + bytes.len() as u32, crc });

        if max_timestamp > self.latest.0 {
            self.latest = (max_timestamp, newest);
        }
        self.bytes += bytes.len() as u64;
        self.parts.push(bytes);
    }

    /// Ends the object. `None` if the cleaner has overtaken it: its records could then lack the tombstone of a value in an earlier
    /// object. Each call of a leader needs a greater `id`.
    pub(super) fn finish(
        self,
        state: &PartitionState,
        (group, timeline): (GroupId, TimelineId),
        id: ObjectId,
        now_ms: i64,
    ) -> Option<NewObject> {
        let name = ObjectName { id, from: self.from, to: self.end(), timeline };
        let time_ms = self.time_ms.unwrap_or(now_ms);
        let Self {
            from,
            version,
            mut parts,
            chunks,
            bytes,
            latest: (max_timestamp, newest),
            if_overtaken,
            ..
        } = self;
        let bounds = state.tiers(|tiers| {
            let is_current =
                || tiers.version() == version && tiers.first_stale().is_none_or(|stale| stale >= from);
            (from >= tiers.cleaned_end() || is_current()).then(|| (tiers.log_start(), tiers.cleaned_end()))
        });
        let (log_start, cleaned_end) = bounds.or(if_overtaken)?;

        let head = Index { group, name, version, log_start, cleaned_end, chunks, head_bytes: 0 }.encode();
        let bytes = bytes + head.len() as u64;
        parts.insert(0, head);
        let row = Uploaded { name, from, bytes, version, max_timestamp, newest, time_ms };
        Some(NewObject { name, parts, command: Command::uploaded(row).to_bytes() })
    }
}

/// The simulator's mutants deceive an upload with these methods.
#[cfg(feature = "testing")]
impl Upload {
    /// Takes this offset for the last stable offset.
    pub fn pretend_stable(&mut self, offset: Offset) {
        self.until = offset;
    }

    /// Ends the object even if the cleaner has overtaken it, with the head of a partition that was never cleaned.
    pub fn pretend_uncleaned(&mut self) {
        self.if_overtaken = Some((Offset::ZERO, Offset::ZERO));
    }
}
