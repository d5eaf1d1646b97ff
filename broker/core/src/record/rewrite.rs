//! Writes the records that survive compaction into new batches.
//!
//! Every record keeps its offset, timestamp, key, value and headers, and the leader epoch and codec of its batch. A new batch
//! begins and ends at a real record, so none is empty. It has no producer id: the state of producers is in snapshots.
//! It stays transactional if its records were, so that a [cut](crate::cut) can still exclude them.

use std::ops::Range;

use bytes::Bytes;

use super::compressed::compress;
use super::decoded::{DecodedBatch, StoredRecord};
use super::error::BatchError;
use super::header::{BatchHeader, CODEC_MASK, LOG_APPEND_TIME, TRANSACTIONAL};
use super::position::Offset;
use super::rules::NO_TIMESTAMP;
use super::run::Batches;
use super::walk::{put_varint, varint_bytes};

/// Batches with different base timestamps are merged only within this range, which ends in 2109. No delta can overflow then.
/// And sarama, which reads a negative base timestamp as none, still gets the right sums.
pub(super) const ORDINARY_TIMES: Range<i64> = 0..1 << 42;

/// The attributes that a new batch takes from the batches of its records.
const KEPT_ATTRIBUTES: i16 = CODEC_MASK | LOG_APPEND_TIME | TRANSACTIONAL;

/// Filters batches, and merges what is left of small neighbours.
#[derive(Debug)]
pub struct Rewriter {
    merge_bytes: usize,
    written: Vec<u8>,
    open: Option<OpenBatch>,
}

/// A batch that may still grow.
#[derive(Debug)]
struct OpenBatch {
    header: BatchHeader,
    plain: Vec<u8>,
    checksum: u32,
}

/// The records that survive of one batch.
struct Survivors {
    first: Offset,
    count: i32,
    bytes: usize,
    oldest_ms: i64,
    newest_ms: i64,
}

impl Rewriter {
    /// Merges batches as long as they have at most `merge_bytes` before compression. Never splits one, because the parts
    /// could compress much worse than the whole.
    pub fn new(merge_bytes: usize) -> Self {
        Self { merge_bytes, written: Vec::new(), open: None }
    }

    /// The size of the finished batches, in bytes.
    pub fn written_bytes(&self) -> usize {
        self.written.len()
    }

    /// Whether any record was added since the last [`take`](Self::take).
    pub fn has_records(&self) -> bool {
        !self.written.is_empty() || self.open.is_some()
    }

    /// Adds the records for which `survives` holds, and shows each of them to `visit` once. Add batches in the order of
    /// their offsets. A large batch that loses no record keeps its bytes.
    ///
    /// # Errors
    /// If the records are invalid, or a new batch does not read back as it was written.
    pub fn add(
        &mut self,
        source: &DecodedBatch<'_>,
        survives: impl Fn(&StoredRecord<'_>) -> bool,
        visit: impl FnMut(&StoredRecord<'_>),
    ) -> Result<(), BatchError> {
        let Some(survivors) = Survivors::of(source, &survives, visit)? else { return Ok(()) };
        let header = source.batch().header();
        let is_unchanged = survivors.count == header.record_count
            && survivors.first == source.batch().base_offset()
            && survivors.newest_ms == header.max_timestamp;
        if is_unchanged && source.plain_bytes() >= self.merge_bytes / 2 {
            return self.add_unchanged(source.batch().bytes());
        }
        if self.open.as_ref().is_some_and(|open| !open.takes(source, &survivors, self.merge_bytes)) {
            self.close()?;
        }
        let open = self.open.get_or_insert_with(|| OpenBatch::like(header, survivors.first));
        // With LogAppendTime, consumers ignore the deltas.
        let shift =
            if header.is_log_append_time() { 0 } else { header.base_timestamp - open.header.base_timestamp };
        source.for_each(|record| {
            if survives(record) {
                open.push(record, shift);
            }
        })
    }

    /// Adds a whole batch as it is.
    ///
    /// # Errors
    /// If the batch before it does not read back as it was written.
    pub fn add_unchanged(&mut self, batch: &[u8]) -> Result<(), BatchError> {
        self.close()?;
        self.written.extend_from_slice(batch);
        Ok(())
    }

    /// Returns all batches since the last call.
    ///
    /// # Errors
    /// If the last one does not read back as it was written.
    pub fn take(&mut self) -> Result<Vec<u8>, BatchError> {
        self.close()?;
        Ok(std::mem::take(&mut self.written))
    }

    /// Encodes the open batch, and reads it back: it is about to become the only copy of its records.
    fn close(&mut self) -> Result<(), BatchError> {
        let Some(OpenBatch { header, plain, checksum }) = self.open.take() else { return Ok(()) };
        let bytes = Bytes::from(header.encode(&compress(header.compression()?, None, plain)?)?);
        let mut computed = 0;
        for batch in Batches::new(bytes.clone()) {
            DecodedBatch::new(&batch?)?.for_each(|record| computed = add_to_checksum(computed, record))?;
        }
        if computed != checksum {
            return Err(BatchError::Crc { stored: checksum, computed });
        }
        self.written.extend_from_slice(&bytes);
        Ok(())
    }
}

impl Survivors {
    fn of(
        source: &DecodedBatch<'_>,
        survives: impl Fn(&StoredRecord<'_>) -> bool,
        mut visit: impl FnMut(&StoredRecord<'_>),
    ) -> Result<Option<Self>, BatchError> {
        let mut all = None;
        source.for_each(|record| {
            if survives(record) {
                visit(record);
                let (first, oldest_ms, newest_ms) = (record.offset, i64::MAX, NO_TIMESTAMP);
                let all = all.get_or_insert(Self { first, count: 0, bytes: 0, oldest_ms, newest_ms });
                all.count += 1;
                all.bytes += record.size;
                all.oldest_ms = all.oldest_ms.min(record.timestamp_ms);
                all.newest_ms = all.newest_ms.max(record.timestamp_ms);
            }
        })?;
        Ok(all)
    }
}

impl OpenBatch {
    /// An empty batch for records of `source`, from the one at `first` on.
    fn like(source: &BatchHeader, first: Offset) -> Self {
        let header = BatchHeader {
            base_offset: first.as_i64(),
            attributes: source.attributes & KEPT_ATTRIBUTES,
            max_timestamp: if source.is_log_append_time() { source.max_timestamp } else { NO_TIMESTAMP },
            producer_id: -1,
            producer_epoch: -1,
            base_sequence: -1,
            record_count: 0,
            ..*source
        };
        Self { header, plain: Vec::new(), checksum: 0 }
    }

    /// Whether the survivors of `source` can follow, and mean the same here.
    fn takes(&self, source: &DecodedBatch<'_>, survivors: &Survivors, most: usize) -> bool {
        let (own, other) = (&self.header, source.batch().header());
        let times = [own.base_timestamp, other.base_timestamp, survivors.oldest_ms, survivors.newest_ms];
        let has_same_times = match own.is_log_append_time() {
            true => own.max_timestamp == other.max_timestamp,
            false => {
                own.base_timestamp == other.base_timestamp
                    || times.iter().all(|it| ORDINARY_TIMES.contains(it))
            }
        };
        has_same_times
            && own.leader_epoch == other.leader_epoch
            && own.attributes == other.attributes & KEPT_ATTRIBUTES
            && source.batch().end_offset().since(Offset::new(own.base_offset)) <= i32::MAX as u64
            && self.plain.len() + survivors.bytes <= most
    }

    /// Appends a record whose batch has a base timestamp that is `shift` later than this one's.
    fn push(&mut self, record: &StoredRecord<'_>, shift: i64) {
        let offset_delta = record.offset.as_i64() - self.header.base_offset;
        put_record(&mut self.plain, record, record.timestamp_delta + shift, offset_delta);
        self.header.record_count += 1;
        self.header.last_offset_delta = offset_delta as i32;
        self.header.max_timestamp = self.header.max_timestamp.max(record.timestamp_ms);
        self.checksum = add_to_checksum(self.checksum, record);
    }
}

/// Encodes a record with new deltas.
pub(super) fn put_record(
    out: &mut Vec<u8>,
    record: &StoredRecord<'_>,
    timestamp_delta: i64,
    offset_delta: i64,
) {
    let length = 1 + varint_bytes(timestamp_delta) + varint_bytes(offset_delta) + record.content.len();
    put_varint(out, length as i64);
    out.push(record.attributes);
    put_varint(out, timestamp_delta);
    put_varint(out, offset_delta);
    out.extend_from_slice(record.content);
}

fn add_to_checksum(checksum: u32, record: &StoredRecord<'_>) -> u32 {
    let place = [record.offset.as_i64().to_le_bytes(), record.timestamp_ms.to_le_bytes()];
    crc32c::crc32c_append(crc32c::crc32c_append(checksum, place.as_flattened()), record.content)
}

#[cfg(test)]
mod tests;
