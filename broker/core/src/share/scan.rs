//! The result of a read for an ordered group: the key, the due time and the bytes of each record.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::bodies::Body;
use super::keys::Key;
use super::offer::{Offer, Schedule};
use crate::record::{Batch, BatchError, DecodedBatch, Offset};

/// A scan keeps the bytes of its first records only, because a small batch can decompress to many megabytes.
const BODY_BYTES_MAX: usize = 1 << 20;

/// Consecutive records. Any of its offsets that is not listed has no record for the group.
#[derive(Debug)]
pub(super) struct Scan {
    /// It covers these offsets.
    pub(super) offsets: Range<Offset>,
    pub(super) records: Vec<Scanned>,
    /// Says why an offset has no record.
    pub(super) offer: Offer,
}

#[derive(Debug)]
pub(super) struct Scanned {
    pub(super) offset: Offset,
    /// `None` also if the batch cannot be read.
    pub(super) key: Option<Key>,
    /// `None` if the record is due.
    pub(super) not_before_ms: Option<i64>,
    pub(super) body: Option<Body>,
}

/// Why a leader reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// A worker asks for records.
    Deliver,
    /// A worker asks for records, and keys that are not known yet may have the next turn.
    ReadAhead,
    /// A worker asks for a record with its followers, which may not be cached.
    Followers,
    /// An operator asks how many records are blocked.
    Count,
}

struct Scanner {
    from: Offset,
    most: usize,
    schedule: Option<Schedule>,
    records: Vec<Scanned>,
    /// How many more bytes of records to keep.
    room: usize,
}

impl Scan {
    /// Decompresses the batches of an offer, and lists up to `most` of its records.
    pub(super) fn new(offer: Offer, most: usize, schedule: Option<Schedule>, purpose: Purpose) -> Self {
        let mut offsets = offer.offsets.clone();
        let room = if purpose == Purpose::Count { 0 } else { BODY_BYTES_MAX };
        let mut scanner = Scanner { from: offsets.start, most, schedule, records: Vec::new(), room };

        for (batch, _) in &offer.batches {
            let listed = scanner.records.len();
            let room = scanner.room;
            if scanner.add_records(batch).is_err() {
                scanner.records.truncate(listed);
                scanner.room = room;
                scanner.add_unreadable(batch);
            }

            if let Some(last) = scanner.records.last().filter(|_| scanner.records.len() >= most) {
                offsets.end = last.offset.plus(1);
                break;
            }
        }
        Self { offsets, records: scanner.records, offer }
    }
}

impl Scanner {
    fn add_records(&mut self, batch: &Batch) -> Result<(), BatchError> {
        let decoded = DecodedBatch::new(batch)?;
        let header = Arc::new(*batch.header());
        let mut rest = decoded.plain();

        decoded.for_each(|record| {
            let bytes = rest.split_off(..record.size).unwrap_or_default();
            if record.offset < self.from || self.records.len() >= self.most {
                return;
            }

            // A slice would keep the whole read in memory.
            let is_whole_batch = bytes.len() > batch.bytes().len();
            let body = self.take_room(bytes.len()).then(|| Body {
                header: header.clone(),
                timestamp_ms: record.timestamp_ms,
                bytes: Bytes::copy_from_slice(if is_whole_batch { batch.bytes() } else { bytes }),
                is_whole_batch,
            });
            self.add(record.offset, record.key.map(Key::new), record.timestamp_ms, body);
        })
    }

    /// Workers get such a batch as it is, as in a group without an order.
    fn add_unreadable(&mut self, batch: &Batch) {
        let header = Arc::new(*batch.header());
        let bytes = Bytes::copy_from_slice(batch.bytes());
        let body = Body { header, timestamp_ms: batch.header().max_timestamp, bytes, is_whole_batch: true };

        let mut offset = batch.base_offset().max(self.from);
        while offset < batch.end_offset() && self.records.len() < self.most {
            let body = self.take_room(body.bytes.len()).then(|| body.clone());
            self.add(offset, None, batch.header().max_timestamp, body);
            offset = offset.plus(1);
        }
    }

    /// Whether to keep a record of this size. The first record is always kept for a delivery.
    fn take_room(&mut self, bytes: usize) -> bool {
        let has_room = self.room > 0;
        self.room = self.room.saturating_sub(bytes);
        has_room
    }

    fn add(&mut self, offset: Offset, key: Option<Key>, timestamp_ms: i64, body: Option<Body>) {
        let not_before_ms = self.schedule.and_then(|schedule| schedule.not_before_ms(timestamp_ms));
        self.records.push(Scanned { offset, key, not_before_ms, body });
    }
}
