//! The header of a record batch: the 61 bytes before its records.
//!
//! | field | type | at | inside the CRC |
//! |---|---|---|---|
//! | base offset | i64 | 0 | no |
//! | batch length (bytes after this field) | i32 | 8 | no |
//! | partition leader epoch | i32 | 12 | no |
//! | magic (2) | i8 | 16 | no |
//! | CRC-32C of bytes 21 to the end | u32 | 17 | |
//! | attributes | i16 | 21 | yes |
//! | last offset delta | i32 | 23 | yes |
//! | base timestamp, ms | i64 | 27 | yes |
//! | max timestamp, ms | i64 | 35 | yes |
//! | producer id | i64 | 43 | yes |
//! | producer epoch | i16 | 51 | yes |
//! | base sequence | i32 | 53 | yes |
//! | record count | i32 | 57 | yes |
//!
//! Source: apache/kafka, `DefaultRecordBatch`.

use bytes::{Buf, BufMut};

use super::compression::Compression;
use super::error::BatchError;

/// Size of the header.
pub const HEADER_BYTES: usize = 61;
/// The only supported format version.
pub const MAGIC: i8 = 2;
/// The length field does not count the first 12 bytes, which end with the field itself.
pub(crate) const BEFORE_LENGTH_END: usize = 12;
/// Position of the leader epoch.
pub(crate) const EPOCH_AT: usize = 12;
/// Position of the CRC.
pub(super) const CRC_AT: usize = 17;
/// Position of the first byte that the CRC covers, which is that of the attributes.
pub(crate) const CRC_FROM: usize = 21;
/// Position of the largest timestamp.
pub(super) const MAX_TIMESTAMP_AT: usize = 35;

pub(super) const CODEC_MASK: i16 = 0b111;
pub(super) const LOG_APPEND_TIME: i16 = 1 << 3;
pub(super) const TRANSACTIONAL: i16 = 1 << 4;
pub(super) const CONTROL: i16 = 1 << 5;
pub(super) const DELETE_HORIZON: i16 = 1 << 6;

/// The fields of a batch header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchHeader {
    /// Offset of the first record.
    pub base_offset: i64,
    /// Number of bytes after the length field: at least 49.
    pub batch_length: i32,
    /// Leader epoch under which the batch was appended; -1 in a batch from a client.
    pub leader_epoch: i32,
    /// CRC-32C of everything from the attributes on.
    pub crc: u32,
    /// Compression codec, timestamp type and flags.
    pub attributes: i16,
    /// Offset of the last record, relative to `base_offset`.
    pub last_offset_delta: i32,
    /// Timestamps of records are relative to this one, in milliseconds since 1970.
    pub base_timestamp: i64,
    /// Largest timestamp of the records, in milliseconds since 1970.
    pub max_timestamp: i64,
    /// The producer's id; -1 if it is not idempotent.
    pub producer_id: i64,
    /// The producer's epoch; -1 if it is not idempotent.
    pub producer_epoch: i16,
    /// Sequence of the first record; -1 if the producer is not idempotent.
    pub base_sequence: i32,
    /// Number of records.
    pub record_count: i32,
}

impl BatchHeader {
    /// Reads the header at the beginning of `bytes`. Checks the format version and the length, but not the CRC.
    ///
    /// # Errors
    /// [`BatchError::CutOff`], [`BatchError::Magic`], [`BatchError::Length`].
    #[inline]
    pub fn parse(bytes: &[u8]) -> Result<Self, BatchError> {
        // The format version is at the same place in all formats. It is checked first, to tell an old format from
        // damage.
        if let Some(&magic) = bytes.get(16)
            && magic as i8 != MAGIC
        {
            return Err(BatchError::Magic { found: magic as i8 });
        }
        let Some(mut rest) = bytes.get(..HEADER_BYTES) else {
            return Err(BatchError::CutOff { needed: HEADER_BYTES as u64, found: bytes.len() });
        };
        let base_offset = rest.get_i64();
        let batch_length = rest.get_i32();
        let leader_epoch = rest.get_i32();
        rest.advance(1);
        let header = Self {
            base_offset,
            batch_length,
            leader_epoch,
            crc: rest.get_u32(),
            attributes: rest.get_i16(),
            last_offset_delta: rest.get_i32(),
            base_timestamp: rest.get_i64(),
            max_timestamp: rest.get_i64(),
            producer_id: rest.get_i64(),
            producer_epoch: rest.get_i16(),
            base_sequence: rest.get_i32(),
            record_count: rest.get_i32(),
        };
        let least = (HEADER_BYTES - BEFORE_LENGTH_END) as i32;
        if batch_length < least {
            return Err(BatchError::Length { declared: batch_length, least });
        }
        Ok(header)
    }

    /// A batch with this header and these records. Computes the length and the CRC.
    ///
    /// # Errors
    /// [`BatchError::TooLarge`] if the length field cannot hold the size.
    pub(super) fn encode(&self, records: &[u8]) -> Result<Vec<u8>, BatchError> {
        let size = HEADER_BYTES + records.len();
        let too_large = |_| BatchError::TooLarge { size, limit: i32::MAX as usize };
        let mut bytes = Vec::with_capacity(size);
        bytes.put_i64(self.base_offset);
        bytes.put_i32(i32::try_from(size - BEFORE_LENGTH_END).map_err(too_large)?);
        bytes.put_i32(self.leader_epoch);
        bytes.put_i8(MAGIC);
        bytes.put_u32(0);
        bytes.put_i16(self.attributes);
        bytes.put_i32(self.last_offset_delta);
        bytes.put_i64(self.base_timestamp);
        bytes.put_i64(self.max_timestamp);
        bytes.put_i64(self.producer_id);
        bytes.put_i16(self.producer_epoch);
        bytes.put_i32(self.base_sequence);
        bytes.put_i32(self.record_count);
        bytes.put_slice(records);
        let crc = crc32c::crc32c(&bytes[CRC_FROM..]);
        bytes[CRC_AT..CRC_FROM].copy_from_slice(&crc.to_be_bytes());
        Ok(bytes)
    }

    /// The timestamp that consumers see for a record with this timestamp delta.
    pub(super) fn timestamp_at(&self, delta: i64) -> i64 {
        if self.is_log_append_time() { self.max_timestamp } else { self.base_timestamp.saturating_add(delta) }
    }

    /// Size of the whole batch in bytes, with its header: at least [`HEADER_BYTES`].
    pub fn size(&self) -> u64 {
        BEFORE_LENGTH_END as u64 + self.batch_length.unsigned_abs() as u64
    }

    /// The number of the compression codec, 0 to 7.
    pub fn codec(&self) -> u8 {
        (self.attributes & CODEC_MASK) as u8
    }

    /// The compression codec.
    ///
    /// # Errors
    /// [`BatchError::Codec`] for the numbers 5 to 7.
    pub fn compression(&self) -> Result<Compression, BatchError> {
        match self.codec() {
            0 => Ok(Compression::None),
            1 => Ok(Compression::Gzip),
            2 => Ok(Compression::Snappy),
            3 => Ok(Compression::Lz4),
            4 => Ok(Compression::Zstd),
            codec => Err(BatchError::Codec { codec }),
        }
    }

    /// Whether a broker has set the timestamps.
    pub fn is_log_append_time(&self) -> bool {
        self.attributes & LOG_APPEND_TIME != 0
    }

    /// Whether the batch belongs to a transaction.
    pub fn is_transactional(&self) -> bool {
        self.attributes & TRANSACTIONAL != 0
    }

    /// Whether the batch has markers of transactions instead of records.
    pub fn is_control(&self) -> bool {
        self.attributes & CONTROL != 0
    }

    /// Whether the base timestamp is a delete horizon, which log compaction writes.
    pub fn has_delete_horizon(&self) -> bool {
        self.attributes & DELETE_HORIZON != 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::sample::{self, Sample};

    #[test]
    fn every_field_is_read_from_its_place_in_kafkas_format() {
        let mut bytes = Vec::new();
        bytes.extend(0x0102_0304_0506_0708i64.to_be_bytes());
        bytes.extend(49i32.to_be_bytes());
        bytes.extend(0x1112_1314i32.to_be_bytes());
        bytes.push(2);
        bytes.extend(0x2122_2324u32.to_be_bytes());
        bytes.extend(0x0004i16.to_be_bytes());
        bytes.extend(0x3132_3334i32.to_be_bytes());
        bytes.extend(0x4142_4344_4546_4748i64.to_be_bytes());
        bytes.extend(0x5152_5354_5556_5758i64.to_be_bytes());
        bytes.extend(0x6162_6364_6566_6768i64.to_be_bytes());
        bytes.extend(0x7172i16.to_be_bytes());
        bytes.extend(0x0182_8384i32.to_be_bytes());
        bytes.extend(0x0192_9394i32.to_be_bytes());
        assert_eq!(bytes.len(), HEADER_BYTES);
        let header = BatchHeader::parse(&bytes).expect("a header");
        let expected = BatchHeader {
            base_offset: 0x0102_0304_0506_0708,
            batch_length: 49,
            leader_epoch: 0x1112_1314,
            crc: 0x2122_2324,
            attributes: 4,
            last_offset_delta: 0x3132_3334,
            base_timestamp: 0x4142_4344_4546_4748,
            max_timestamp: 0x5152_5354_5556_5758,
            producer_id: 0x6162_6364_6566_6768,
            producer_epoch: 0x7172,
            base_sequence: 0x0182_8384,
            record_count: 0x0192_9394,
        };
        assert_eq!(header, expected);
        assert_eq!(header.compression(), Ok(Compression::Zstd));
        assert_eq!(header.size(), 61);
    }

    #[test]
    fn a_header_that_is_short_or_old_or_has_an_impossible_length_is_refused() {
        let whole = sample::batch(&Sample::default());
        assert_eq!(BatchHeader::parse(&whole[..10]), Err(BatchError::CutOff { needed: 61, found: 10 }));
        let mut old = whole.to_vec();
        old[16] = 1;
        assert_eq!(BatchHeader::parse(&old), Err(BatchError::Magic { found: 1 }));
        let mut negative = whole.to_vec();
        negative[8..12].copy_from_slice(&(-1i32).to_be_bytes());
        assert_eq!(BatchHeader::parse(&negative), Err(BatchError::Length { declared: -1, least: 49 }));
    }
}
