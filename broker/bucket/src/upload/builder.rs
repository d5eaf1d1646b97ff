//! Builds one object from reads of a partition.

use broker_core::partition::{Command, ObjectId, ObjectName, PartitionState, RemoteChunk, Tiers, Uploaded};
use broker_core::record::{BatchError, Offset};
use broker_core::service::CommittedRead;
use bytes::Bytes;
use raft_core::GroupId;

use super::tuning::Tuning;
use crate::object::{CHUNKS_MAX, ChunkEntry, Index};

/// An object that is being read.
#[derive(Clone, Debug)]
pub struct Upload {
    from: Offset,
    /// The last stable offset when it began.
    until: Offset,
    version: u64,
    tuning: Tuning,
    parts: Vec<Bytes>,
    chunks: Vec<ChunkEntry>,
    bytes: u64,
    /// The largest timestamp, and the first batch that has it.
    latest: (i64, Offset),
}

/// An object to PUT.
#[derive(Clone, Debug)]
pub struct NewObject {
    /// Its name.
    pub name: ObjectName,
    /// Its content.
    pub parts: Vec<Bytes>,
    /// What to propose once the store has it.
    pub command: Bytes,
}

/// Why records cannot be uploaded. An object never has a hole.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "each message says what its fields are")]
pub enum UploadError {
    #[error("this broker cannot read the records from offset {at} on")]
    Missing { at: Offset },
    #[error("the batch at offset {at} is invalid: {why}")]
    Invalid { at: Offset, why: BatchError },
}

impl Upload {
    pub(super) fn new(from: Offset, tiers: Tiers<'_>, tuning: Tuning) -> Self {
        let (until, version, latest) = (tiers.stable(), tiers.version(), (-1, from));
        Self { from, until, version, tuning, parts: Vec::new(), chunks: Vec::new(), bytes: 0, latest }
    }

    fn end(&self) -> Offset {
        self.chunks.last().map_or(self.from, |last| last.to)
    }

    /// The offset of the next read with `read_committed`. `None` once the object is complete.
    pub fn wanted(&self) -> Option<Offset> {
        let has_room = self.bytes < self.tuning.object_bytes && self.chunks.len() < CHUNKS_MAX;
        (has_room && self.end() < self.until).then(|| self.end())
    }

    /// Takes that read.
    ///
    /// # Errors
    /// Give the upload up then.
    pub fn feed(&mut self, read: CommittedRead) -> Result<(), UploadError> {
        let at = self.end();
        let chunk = RemoteChunk::of(read, at).map_err(|why| UploadError::Invalid { at, why })?;
        let RemoteChunk { bytes, end, max_timestamp, newest } = chunk.ok_or(UploadError::Missing { at })?;
        let fits = |last: &mut ChunkEntry| last.bytes as usize + bytes.len() <= self.tuning.chunk_bytes;
        let before = self.chunks.pop_if(fits).map_or((0, 0), |last| (last.bytes, last.crc));
        let crc = crc32c::crc32c_append(before.1, &bytes);
        self.chunks.push(ChunkEntry { to: end, bytes: before.0 + bytes.len() as u32, crc });
        if max_timestamp > self.latest.0 {
            self.latest = (max_timestamp, newest);
        }
        self.bytes += bytes.len() as u64;
        self.parts.push(bytes);
        Ok(())
    }

    /// Ends the object. `None` if the cleaner has overtaken it: its records could then lack the tombstone of a value in an earlier
    /// object. Each call of a leader needs a greater `id`.
    pub fn finish(
        self,
        state: &PartitionState,
        group: GroupId,
        id: ObjectId,
        now_ms: i64,
    ) -> Option<NewObject> {
        let name = ObjectName { id, from: self.from, to: self.end() };
        let Self { from, version, mut parts, chunks, bytes, latest: (max_timestamp, newest), .. } = self;
        let (log_start, cleaned_end) = state.tiers(|tiers| {
            let is_current =
                || tiers.version() == version && tiers.first_stale().is_none_or(|stale| stale >= from);
            (from >= tiers.cleaned_end() || is_current()).then(|| (tiers.start(), tiers.cleaned_end()))
        })?;
        let head = Index { group, name, version, log_start, cleaned_end, chunks, head_bytes: 0 }.encode();
        let bytes = bytes + head.len() as u64;
        parts.insert(0, head);
        let row = Uploaded { name, from, bytes, version, max_timestamp, newest, time_ms: now_ms };
        Some(NewObject { name, parts, command: Command::Uploaded(row).to_bytes() })
    }
}
