//! Reads the deduplication ids of a named batch. Snapshots contain the hashes, so never change their functions.

use std::collections::HashSet;
use std::hash::Hasher;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use siphasher::sip::SipHasher13;
use siphasher::sip128::SipHasher24;

use super::{Kind, NAMED_RECORDS_MAX, id_of, original_offset, revision};
use crate::record::{Batch, Batches, Compression, Content, Offset, contents};

/// Stands for an id. A collision would lose a job, so it has 128 bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct IdHash(pub [u8; 16]);

/// The id of one record, with all that a repeat is compared by.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct HashedId {
    pub(crate) id: IdHash,
    /// A hash of the key and the value.
    pub(crate) content: [u8; 8],
    pub(crate) offset: Offset,
    pub(crate) timestamp_ms: i64,
    /// Only a replacement has it.
    pub(crate) headers: Option<HeadersHash>,
    /// The failed job that a redrive has copied.
    pub(crate) copy_of: Option<Offset>,
}

/// A hash of a record's headers. It is short enough to fit into the padding of a remembered id.
pub(crate) type HeadersHash = [u8; 6];

/// The ids of a named batch, in the order of its records.
#[derive(Clone, Debug)]
pub struct BatchIds {
    ids: Vec<HashedId>,
    kind: Kind,
}

impl BatchIds {
    /// `None` unless the bytes are a named batch whose records have valid and different ids.
    pub fn of(bytes: &Bytes) -> Option<Self> {
        Kind::of(bytes)?;
        Self::of_batch(&Batches::new(bytes.clone()).next()?.ok()?)
    }

    /// The ids of each named batch among several batches.
    pub fn of_run(run: Bytes) -> impl Iterator<Item = Self> {
        Batches::new(run).map_while(Result::ok).filter_map(|batch| Self::of_batch(&batch))
    }

    /// Whether the batch is a replacement.
    pub fn is_replacement(&self) -> bool {
        self.kind == Kind::Replacement
    }

    pub(crate) fn iter(&self) -> impl ExactSizeIterator<Item = &HashedId> {
        self.ids.iter()
    }

    fn of_batch(batch: &Batch) -> Option<Self> {
        let kind = Kind::of(batch.bytes())?;
        let header = batch.header();
        if header.compression() != Ok(Compression::None) || header.record_count > NAMED_RECORDS_MAX as i32 {
            return None;
        }

        let records = contents(batch, 0).ok()?;
        let ids = records.map(|record| HashedId::of(&record.ok()?, kind)).collect::<Option<Vec<_>>>()?;
        let different: HashSet<_> = ids.iter().map(|hashed| hashed.id).collect();
        (different.len() == ids.len()).then_some(Self { ids, kind })
    }
}

impl IdHash {
    pub(crate) fn of(id: &str) -> Self {
        Self(SipHasher24::new().hash(id.as_bytes()).as_bytes())
    }

    /// The first half.
    pub(crate) fn prefix(self) -> u64 {
        (u128::from_be_bytes(self.0) >> 64) as u64
    }
}

impl HashedId {
    fn of(record: &Content, kind: Kind) -> Option<Self> {
        let id = IdHash::of(id_of(record)?);

        let mut content = SipHasher13::new();
        for field in [&record.key, &record.value] {
            content.write(&field.as_ref().map_or(u64::MAX, |bytes| bytes.len() as u64).to_be_bytes());
            content.write(field.as_deref().unwrap_or_default());
        }
        let content = content.finish().to_be_bytes();

        let headers = match kind {
            Kind::Once => None,
            Kind::Replacement => SipHasher13::new()
                .hash(revision::headers_as_sent(record))
                .to_be_bytes()
                .first_chunk()
                .copied(),
        };
        let copy_of = original_offset(record).filter(|_| kind == Kind::Once).map(Offset::new);
        Some(Self { id, content, offset: record.offset, timestamp_ms: record.timestamp_ms, headers, copy_of })
    }
}
