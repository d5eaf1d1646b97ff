//! Takes the committed records out of another cluster's Fetch response, as batches that a partition can store.
//!
//! Most batches keep their bytes. Kafka's cleaner leaves others that our readers do not expect: empty ones, ones that begin or
//! end at a removed record, and ones with a delete horizon.

use bytes::Bytes;

use super::MAX_BATCH_BYTES;
use super::control::ControlBatch;
use super::decoded::DecodedBatch;
use super::error::BatchError;
use super::header::{BatchHeader, DELETE_HORIZON};
use super::isolation::Visibility;
use super::position::{LeaderEpoch, Offset};
use super::rewrite::Rewriter;
use super::run::{Batch, Batches};
use super::scan::{Bounds, scan};

/// The size of a chunk in bytes, unless it has only one batch.
pub const CHUNK_BYTES: usize = 1 << 20;

/// The committed records of a range of offsets.
#[derive(Debug)]
pub struct Chunk {
    /// Whole batches. The last one ends at `end`, so that every consumer gets there.
    pub batches: Vec<Bytes>,
    /// The offset after the range.
    pub end: Offset,
    /// The leader epoch of the last offset. `None` if the range is empty.
    pub epoch: Option<LeaderEpoch>,
    /// The CRC that the batch with that offset has at the source.
    pub crc: u32,
    /// Whether a cleaner has removed offsets of the range.
    pub has_gaps: bool,
}

impl Chunk {
    /// Reads a response from the offset `from` on. Ends before a batch that is cut off or cannot be stored.
    ///
    /// # Errors
    /// If the first batch cannot be stored.
    pub fn of(response: Bytes, from: Offset, visibility: Visibility) -> Result<Self, BatchError> {
        Self::of_batches(Batches::new(response), from, visibility)
    }

    /// The same for a read of a partition here.
    pub(crate) fn of_batches(
        batches: impl Iterator<Item = Result<Batch, BatchError>>,
        from: Offset,
        mut visibility: Visibility,
    ) -> Result<Self, BatchError> {
        let mut chunk = Self { batches: Vec::new(), end: from, epoch: None, crc: 0, has_gaps: false };
        let (mut bytes, mut last_marker) = (0, None);
        for batch in batches {
            let added = batch.and_then(|batch| {
                let is_visible = visibility.shows(&batch);
                if batch.end_offset() <= chunk.end {
                    return Ok(true);
                }
                bytes += batch.bytes().len();
                if bytes > CHUNK_BYTES && chunk.end > from {
                    return Ok(false);
                }
                last_marker = (!chunk.add(&batch, is_visible)?).then(|| marker_for(&batch));
                Ok(true)
            });
            match added {
                Ok(true) => {}
                Ok(false) | Err(BatchError::CutOff { .. }) => break,
                Err(error) if chunk.end == from => return Err(error),
                Err(_) => break,
            }
        }
        let last = Offset::new(chunk.end.as_i64() - 1);
        chunk.batches.extend(last_marker.map(|marker| marker.encode(last, chunk.epoch)));
        Ok(chunk)
    }

    /// A chunk without records that ends at `end`. Consumers skip the offsets before that.
    pub fn gap(end: Offset) -> Self {
        let marker = ControlBatch { producer_id: 0, producer_epoch: 0, commit: false, timestamp_ms: -1 };
        let batches = vec![marker.encode(Offset::new(end.as_i64() - 1), None)];
        Self { batches, end, epoch: None, crc: 0, has_gaps: true }
    }

    /// Ends a chunk that begins at `from` before the first record that `is_late`, given its offset and its timestamp. Returns
    /// whether there was such a record. The chunk may be empty then.
    ///
    /// # Errors
    /// If a batch cannot be read.
    pub fn cut(&mut self, from: Offset, is_late: impl Fn(Offset, i64) -> bool) -> Result<bool, BatchError> {
        let whole = Bytes::from(self.batches.concat());
        let mut kept = Vec::new();
        let mut end = from;

        for batch in Batches::new(whole) {
            let batch = batch?;
            let mut first_late = None;
            let mut last_kept = None;
            if is_late(Offset::new(batch.end_offset().as_i64() - 1), batch.header().max_timestamp) {
                DecodedBatch::new(&batch)?.for_each(|record| match first_late {
                    // A marker has the time of the broker, which can be far from the timestamps of the records around it.
                    None if is_late(
                        record.offset,
                        if batch.header().is_control() { i64::MIN } else { record.timestamp_ms },
                    ) =>
                    {
                        first_late = Some(record.offset);
                    }
                    None => last_kept = Some(record.offset),
                    Some(_) => {}
                })?;
            }

            let Some(first_late) = first_late else {
                kept.push(batch.bytes().clone());
                end = batch.end_offset();
                continue;
            };
            if let Some(last) = last_kept {
                let mut rewriter = Rewriter::new(0);
                rewriter.add(&DecodedBatch::new(&batch)?, |record| record.offset < first_late, |_| ())?;
                kept.push(rewriter.take()?.into());
                end = last.plus(1);
            }
            self.batches = kept;
            self.end = end;
            return Ok(true);
        }
        Ok(false)
    }

    /// Returns whether the chunk now ends with a record.
    fn add(&mut self, batch: &Batch, is_visible: bool) -> Result<bool, BatchError> {
        let (header, size) = (batch.header(), batch.bytes().len());
        if size > MAX_BATCH_BYTES {
            return Err(BatchError::TooLarge { size, limit: MAX_BATCH_BYTES });
        }
        let is_dense = i64::from(header.record_count) == i64::from(header.last_offset_delta) + 1;
        let is_ordinary = is_dense && batch.base_offset() >= self.end && !header.has_delete_horizon();
        let (records, ends_with_record) = if is_ordinary && is_visible {
            // The broker that stores it checks it.
            self.batches.push(batch.bytes().clone());
            (header.record_count.unsigned_abs(), true)
        } else {
            batch.check_crc()?;
            let (records, last_delta) = records_from(batch, self.end)?;
            let is_kept = is_visible && records > 0;
            if is_kept {
                self.batches.push(trimmed(batch, self.end, last_delta)?);
            }
            (records, is_kept && last_delta == header.last_offset_delta)
        };
        self.has_gaps |= u64::from(records) < batch.end_offset().since(self.end);
        (self.end, self.epoch, self.crc) = (batch.end_offset(), batch.leader_epoch(), header.crc);
        Ok(ends_with_record)
    }
}

/// How many records of a batch are at `from` or later, and the offset delta of the last one.
fn records_from(batch: &Batch, from: Offset) -> Result<(u32, i32), BatchError> {
    let (skipped, mut found) = (from.since(batch.base_offset()), (0, 0));
    if batch.header().record_count > 0 {
        scan(batch.header(), batch.records(), Bounds::WIDEST, |record| {
            if let Ok(delta) = i32::try_from(record.offset_delta)
                && u64::try_from(delta).is_ok_and(|delta| delta >= skipped)
            {
                found = (found.0 + 1, delta);
            }
        })?;
    }
    Ok(found)
}

/// The records at `from` or later, in a batch that begins and ends with a record.
fn trimmed(batch: &Batch, from: Offset, last_delta: i32) -> Result<Bytes, BatchError> {
    let header = batch.header();
    // The timestamps stay relative to the horizon.
    let attributes = header.attributes & !DELETE_HORIZON;
    let header =
        BatchHeader { attributes, last_offset_delta: last_delta.min(header.last_offset_delta), ..*header };
    let mut rewriter = Rewriter::new(0);
    for batch in Batches::new(header.encode(batch.records())?.into()) {
        rewriter.add(&DecodedBatch::new(&batch?)?, |record| record.offset >= from, |_| ())?;
    }
    rewriter.take().map(Bytes::from)
}

/// What stands for the last offset of a batch, if that has no committed record. Consumers skip it.
fn marker_for(batch: &Batch) -> ControlBatch {
    ControlBatch::decode(batch.bytes()).unwrap_or(ControlBatch::in_place_of(batch.header()))
}

#[cfg(test)]
mod tests;
