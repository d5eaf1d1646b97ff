//! The records of a partition on their way into an object, and out of it.

use async_trait::async_trait;
use bytes::Bytes;
use raft_core::{GroupId, LogIndex};

use super::entries::ObjectName;
use crate::partition::compaction::rows::Row;
use crate::record::{BatchError, Batches, Chunk, Offset, Visibility};
use crate::service::{CommittedRead, Loading, ReadLimit};

/// The committed records of some offsets, in one piece.
#[derive(Debug)]
pub struct RemoteChunk {
    /// Whole batches. The last one ends at `end`.
    pub bytes: Bytes,
    /// The offset after them.
    pub end: Offset,
    /// The largest timestamp, in milliseconds.
    pub max_timestamp: i64,
    /// The base offset of the first batch that has it.
    pub newest: Offset,
}

impl RemoteChunk {
    /// Takes a read from `from`. `None` if that has no batch.
    ///
    /// # Errors
    /// If its first batch cannot be read.
    pub fn of(read: CommittedRead, from: Offset) -> Result<Option<Self>, BatchError> {
        let visibility = Visibility::new(read.aborted.iter().map(|it| (it.first_offset, it.producer)));
        let chunk = Chunk::of_batches(read.batches.into_iter().flat_map(Batches::new), from, visibility)?;
        let bytes = Bytes::from(chunk.batches.concat());
        let row = Row::of(&bytes, LogIndex::ZERO, from, chunk.end);
        Ok(row.map(|Row { to, latest, .. }| Self {
            bytes,
            end: to,
            max_timestamp: latest.timestamp,
            newest: latest.base_offset,
        }))
    }
}

/// A read below the local start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RemoteRead {
    /// Its first offset.
    pub from: Offset,
    /// The object that has it.
    pub object: ObjectName,
    /// The object after that, unless the log follows.
    pub next: Option<ObjectName>,
}

impl RemoteRead {
    /// Takes batches from the chunk with the first offset. `None` if that has no batch there: it must not look like a gap.
    pub fn take(&self, chunk: Bytes, limit: ReadLimit) -> Option<Vec<Bytes>> {
        let (ReadLimit::AtMost(mut room) | ReadLimit::AtLeastOneBatch(mut room)) = limit;
        let mut taken = Vec::new();
        for batch in Batches::new(chunk) {
            let batch = batch.ok()?;
            if batch.end_offset() > self.from {
                let must_fit = taken.is_empty() && matches!(limit, ReadLimit::AtLeastOneBatch(_));
                if batch.bytes().len() > room && !must_fit {
                    return Some(taken);
                }
                room = room.saturating_sub(batch.bytes().len());
                taken.push(batch.bytes().clone());
            }
        }
        (!taken.is_empty()).then_some(taken)
    }
}

/// Loads chunks from the bucket.
#[async_trait]
pub trait RemoteTier: Send + Sync + 'static {
    /// The chunk with the first offset of a read. `None` if it cannot be had; the tier reports why. With `reads_ahead`, it also
    /// begins to load the next ones.
    async fn chunk(&self, group: GroupId, read: RemoteRead, reads_ahead: bool) -> Option<Bytes>;

    /// Begins to load that chunk. `None` if [`chunk`](Self::chunk) would not wait.
    fn loading(&self, group: GroupId, read: RemoteRead) -> Option<Loading>;
}
