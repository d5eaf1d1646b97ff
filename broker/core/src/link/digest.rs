//! A record in a few bytes, for comparisons between clusters.

use std::hash::{DefaultHasher, Hasher};

use crate::record::{Batch, BatchError, DecodedBatch, Offset};

/// What a comparison needs of a record. The hashes are never stored, so they may change between versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordDigest {
    /// Its offset.
    pub offset: Offset,
    /// Its timestamp, in milliseconds since 1970.
    pub timestamp_ms: i64,
    /// The hash of its key, its value and its headers.
    pub content: u64,
    /// The hash of its key, if it has one.
    pub key: Option<u64>,
    /// Whether it deletes its key.
    pub is_tombstone: bool,
}

impl RecordDigest {
    /// The records of a batch of a [`Chunk`](crate::record::Chunk).
    ///
    /// # Errors
    /// If the batch cannot be read.
    pub fn of_batch(batch: &Batch) -> Result<Vec<Self>, BatchError> {
        let mut digests = Vec::new();
        DecodedBatch::new(batch)?.for_each(|record| {
            digests.push(Self {
                offset: record.offset,
                timestamp_ms: record.timestamp_ms,
                content: hash(record.content()),
                key: record.key.map(hash),
                is_tombstone: record.is_tombstone,
            });
        })?;
        Ok(digests)
    }
}

fn hash(bytes: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(bytes);
    hasher.finish()
}
