//! Reads every record of a stored batch, for the cleaner. Unlike the other readers, it accepts a batch only as a whole.

use bytes::Bytes;

use super::compressed::decompress_all;
use super::compression::Compression;
use super::error::BatchError;
use super::position::Offset;
use super::run::Batch;
use super::walk::Records;

/// A batch with a valid CRC, and its decompressed records.
#[derive(Debug)]
pub struct DecodedBatch<'a> {
    batch: &'a Batch,
    plain: Bytes,
}

/// A record of a [`DecodedBatch`].
#[derive(Clone, Copy, Debug)]
pub struct StoredRecord<'a> {
    /// Its offset in the partition.
    pub offset: Offset,
    /// The timestamp that consumers see, in milliseconds since 1970.
    pub timestamp_ms: i64,
    /// Its key. An empty key is a key.
    pub key: Option<&'a [u8]>,
    /// Whether it has a key and a null value. An empty value is a value.
    pub is_tombstone: bool,
    /// Its size before compression, in bytes.
    pub size: usize,
    pub(super) attributes: u8,
    pub(super) timestamp_delta: i64,
    /// Its key, value and headers, still encoded.
    pub(super) content: &'a [u8],
}

impl<'a> StoredRecord<'a> {
    /// Its key, value and headers, still encoded.
    pub fn content(&self) -> &'a [u8] {
        self.content
    }
}

impl<'a> DecodedBatch<'a> {
    /// Checks the CRC, and decompresses up to 64 MiB.
    ///
    /// # Errors
    /// [`BatchError::Crc`], [`BatchError::Codec`], [`BatchError::Decompress`].
    pub fn new(batch: &'a Batch) -> Result<Self, BatchError> {
        batch.check_crc()?;
        let plain = match batch.header().compression()? {
            Compression::None => batch.bytes().slice_ref(batch.records()),
            compression => decompress_all(compression, batch.records())?.into(),
        };
        Ok(Self { batch, plain })
    }

    /// The batch as it is stored.
    pub fn batch(&self) -> &'a Batch {
        self.batch
    }

    /// The size of its records before compression, in bytes.
    pub fn plain_bytes(&self) -> usize {
        self.plain.len()
    }

    /// The encoded records, one after the other.
    pub(crate) fn plain(&self) -> &[u8] {
        &self.plain
    }

    /// Passes each record to `visit`, in the order of their offsets.
    ///
    /// # Errors
    /// [`BatchError::Records`] unless the records are valid, as many as the header declares, and their offsets increase up
    /// to the batch's last one. `visit` has then seen the records before the wrong one.
    pub fn for_each(&self, mut visit: impl FnMut(&StoredRecord<'_>)) -> Result<(), BatchError> {
        let header = self.batch.header();
        let (mut records, mut last_delta) = (Records::new(&self.plain), -1);
        let count = header.record_count.max(1).unsigned_abs();
        for position in 0..count {
            let before = records.rest().len();
            let is_next = |delta| last_delta < delta && delta <= header.last_offset_delta;
            let Some(record) = records.next_whole().filter(|record| is_next(record.head.offset_delta)) else {
                return Err(BatchError::Records { position });
            };
            last_delta = record.head.offset_delta;
            visit(&StoredRecord {
                offset: self.batch.base_offset().plus(last_delta.unsigned_abs()),
                timestamp_ms: header.timestamp_at(record.head.timestamp_delta),
                key: record.key,
                is_tombstone: record.key.is_some() && record.value.is_none(),
                size: before - records.rest().len(),
                attributes: record.head.attributes,
                timestamp_delta: record.head.timestamp_delta,
                content: record.content,
            });
        }
        let is_whole = records.rest().is_empty() && last_delta == header.last_offset_delta;
        if is_whole { Ok(()) } else { Err(BatchError::Records { position: count }) }
    }
}
