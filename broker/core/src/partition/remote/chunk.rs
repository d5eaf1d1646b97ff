//! The records of a partition on their way into an object, and out of it.

use async_trait::async_trait;
use bytes::Bytes;
use raft_core::{GroupId, LogIndex};

use super::entries::ObjectName;
use crate::partition::compaction::rows::Row;
use crate::partition::read::PIECE_MIN;
use crate::partition::state::PartitionState;
use crate::record::{Batch, BatchError, Batches, Chunk, Offset, Visibility};
use crate::service::{CommittedRead, Loading, PartitionError, ReadLimit};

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
    /// Takes the batches of a read from `from`, as long as they are `wanted`. `None` if that leaves no batch.
    ///
    /// # Errors
    /// If its first batch cannot be read.
    pub fn of(
        read: CommittedRead,
        from: Offset,
        mut wanted: impl FnMut(&Batch) -> bool,
    ) -> Result<Option<Self>, BatchError> {
        let visibility = Visibility::new(read.aborted.iter().map(|it| (it.first_offset, it.producer)));
        let batches = read.batches.into_iter().flat_map(Batches::new);
        let batches = batches.take_while(|batch| batch.as_ref().map_or(true, &mut wanted));
        let chunk = Chunk::of_batches(batches, from, visibility)?;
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

/// Reads the batches at `from` from the bucket. `None` if the log has that offset, or if the offset is deleted.
///
/// # Errors
/// [`PartitionError::Storage`] if the object cannot be read, or if the broker has no `tier`. A failure never looks like a gap.
pub async fn read_tier(
    state: &PartitionState,
    tier: Option<(&dyn RemoteTier, GroupId)>,
    from: Offset,
    limit: ReadLimit,
) -> Option<Result<Vec<Bytes>, PartitionError>> {
    let (ReadLimit::AtMost(bytes) | ReadLimit::AtLeastOneBatch(bytes)) = limit;
    let mut read = state.locate_remote(from)?;
    let Some((tier, group)) = tier else { return Some(Err(PartitionError::Storage)) };

    loop {
        let chunk = tier.chunk(group, read, bytes >= PIECE_MIN).await;
        let batches = chunk.and_then(|chunk| read.take(chunk, limit));

        // A newer object may have replaced this object, and a sweep may have deleted it.
        match state.locate_remote(from) {
            Some(moved) if batches.is_none() && moved.object != read.object => read = moved,
            _ => return Some(batches.ok_or(PartitionError::Storage)),
        }
    }
}
