//! An object with records: a head with an index, and then chunks of record batches. See
//! `docs/internals/formats/bucket.md`.

use std::ops::Range;

use broker_core::partition::{MAX_STEP_BYTES, ObjectName, RemoteRead};
use broker_core::record::Offset;
use bytes::{BufMut, Bytes};
use raft_core::GroupId;
use serde::{Deserialize, Serialize};

use crate::folder::ClusterFolder;
use crate::store::StoreError;

const MAGIC: [u8; 4] = *b"FLOB";
const FORMAT: u8 = 1;
/// The magic, the format, and the length and the CRC of the index.
const PREFIX_BYTES: usize = 13;
/// No head is larger, so one GET has it.
const HEAD_BYTES_MAX: u64 = 16 << 10;
/// So many entries of an index fit into that.
pub(crate) const CHUNKS_MAX: usize = 512;

/// What an object has. The head has its postcard encoding, so never reorder fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Index {
    pub(crate) group: GroupId,
    pub(crate) name: ObjectName,
    /// The partition's version before the records were read.
    pub(crate) version: u64,
    /// Its log start afterwards.
    pub(crate) log_start: Offset,
    /// How far its cleaner had come then. A restore that ends earlier may lack the last value of a key.
    pub(crate) cleaned_end: Offset,
    pub(crate) chunks: Vec<ChunkEntry>,
    /// The size of the head, once it is decoded.
    #[serde(skip)]
    pub(crate) head_bytes: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ChunkEntry {
    /// The offset after its last batch.
    pub(crate) to: Offset,
    pub(crate) bytes: u32,
    pub(crate) crc: u32,
}

/// Why something in the bucket cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "each message says what its fields are")]
pub enum ReadError {
    #[error("cannot read {key}: {why}")]
    Store { key: String, why: StoreError },
    #[error("{key} is damaged: {why}")]
    Damaged { key: String, why: String },
    #[error("{key} was written by a newer version of Flotilla")]
    Newer { key: String },
}

impl ReadError {
    pub(crate) fn is_absent(&self) -> bool {
        matches!(self, Self::Store { why: StoreError::Absent, .. })
    }
}

impl Index {
    pub(crate) fn encode(&self) -> Bytes {
        // Numbers are written into a growing vector, which cannot fail.
        let index = postcard::to_allocvec(self).unwrap_or_default();
        let mut head = Vec::from(MAGIC);
        head.put_u8(FORMAT);
        head.put_u32(index.len() as u32);
        head.put_u32(crc32c::crc32c(&index));
        head.extend_from_slice(&index);
        head.into()
    }

    /// Decodes the beginning of the object with this key.
    pub(crate) fn decode(head: &[u8], key: &str) -> Result<Self, ReadError> {
        let damaged = |why: &str| ReadError::Damaged { key: key.to_owned(), why: why.to_owned() };
        let (prefix, rest) =
            head.split_first_chunk::<PREFIX_BYTES>().ok_or_else(|| damaged("it is truncated"))?;
        let [m0, m1, m2, m3, format, l0, l1, l2, l3, crc @ ..] = *prefix;
        if [m0, m1, m2, m3] != MAGIC || format < FORMAT {
            return Err(damaged("it is not a Flotilla object"));
        }
        if format > FORMAT {
            return Err(ReadError::Newer { key: key.to_owned() });
        }
        let bytes = rest.get(..u32::from_be_bytes([l0, l1, l2, l3]) as usize);
        let bytes = bytes.filter(|bytes| crc32c::crc32c(bytes) == u32::from_be_bytes(crc));
        let bytes = bytes.ok_or_else(|| damaged("its index has a wrong CRC"))?;
        let index = postcard::from_bytes(bytes).ok().filter(Self::is_sound);
        let index = index.ok_or_else(|| damaged("its index is inconsistent"))?;
        Ok(Self { head_bytes: (PREFIX_BYTES + bytes.len()) as u64, ..index })
    }

    fn is_sound(&self) -> bool {
        let ends = [self.name.from].into_iter().chain(self.chunks.iter().map(|chunk| chunk.to));
        ends.is_sorted_by(|one, next| one < next)
            && self.chunks.last().is_some_and(|last| last.to == self.name.to)
            && self.chunks.iter().all(|chunk| (1..=MAX_STEP_BYTES).contains(&(chunk.bytes as usize)))
    }

    /// The number of the chunk with this offset.
    pub(crate) fn chunk_at(&self, offset: Offset) -> usize {
        self.chunks.partition_point(|chunk| chunk.to <= offset)
    }

    fn position(&self, chunk: usize) -> u64 {
        self.head_bytes + self.chunks.iter().take(chunk).map(|chunk| u64::from(chunk.bytes)).sum::<u64>()
    }
}

impl ClusterFolder {
    pub(crate) async fn get(&self, key: &str, range: Range<u64>) -> Result<Bytes, ReadError> {
        self.store.get(key, range).await.map_err(|why| ReadError::Store { key: key.to_owned(), why })
    }

    pub(crate) async fn index(&self, group: GroupId, name: ObjectName) -> Result<Index, ReadError> {
        let key = self.object(group, name);
        let mut index = Index::decode(&self.get(&key, 0..HEAD_BYTES_MAX).await?, &key)?;
        index.name.timeline = name.timeline;
        if (index.group, index.name) != (group, name) {
            let why = format!("it contains the data of {}/{}", index.group, index.name);
            return Err(ReadError::Damaged { key, why });
        }
        Ok(index)
    }

    /// Reads chunks of an object with one GET, and checks their CRCs.
    pub(crate) async fn chunks(&self, index: &Index, numbers: Range<usize>) -> Result<Vec<Bytes>, ReadError> {
        let (key, mut at) = (self.object(index.group, index.name), index.position(numbers.start));
        let mut rest = self.get(&key, at..index.position(numbers.end)).await?;
        let mut chunks = Vec::new();
        for entry in index.chunks.iter().take(numbers.end).skip(numbers.start) {
            let chunk = rest.split_to(rest.len().min(entry.bytes as usize));
            let flaw = if chunk.len() < entry.bytes as usize { "is truncated" } else { "has a wrong CRC" };
            if (chunk.len(), crc32c::crc32c(&chunk)) != (entry.bytes as usize, entry.crc) {
                return Err(ReadError::Damaged { key, why: format!("the chunk at byte {at} {flaw}") });
            }
            at += u64::from(entry.bytes);
            chunks.push(chunk);
        }
        Ok(chunks)
    }

    /// The chunk with the first offset of a read, without a cache.
    ///
    /// # Errors
    /// If the object is missing or damaged, or the store fails.
    pub async fn chunk(&self, group: GroupId, read: RemoteRead) -> Result<Bytes, ReadError> {
        let index = self.index(group, read.object).await?;
        let number = index.chunk_at(read.from);
        Ok(self.chunks(&index, number..number + 1).await?.pop().unwrap_or_default())
    }
}
