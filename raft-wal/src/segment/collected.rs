//! What a read has collected so far, and how much it should read next.

use std::ops::Range;

use bytes::Bytes;
use raft_core::LogIndex;

use crate::entry::{Entry, EntryKind};
use crate::payload::Payload;
use crate::segment::buffers::BUFFER_BYTES;
use crate::segment::frame::{FRAME_HEADER_LEN, FrameHeader};
use crate::segment::index::{Index, SegmentFile};
use crate::segment::packed::{Packer, SHARED_BYTES};
use crate::segment::span::SPAN_BYTES;

/// The smallest and the largest read from a file, in bytes.
const AHEAD_MIN: u64 = 16 * 1024;
const AHEAD_MAX: u64 = BUFFER_BYTES as u64;
/// The largest read whose buffer no payload will keep. Each such read reuses one buffer, which stays in the CPU's
/// cache.
const SCRATCH_BYTES: u64 = 256 << 10;

/// Where a read puts its entries.
pub(super) trait Sink {
    fn put_cached(&mut self, entry: &Entry);

    /// Takes an entry from a file. Its payload is this range of `buffer`, and has the CRC that the header names.
    /// `place` is the file, and the offset of the payload.
    fn put_checked(
        &mut self,
        header: &FrameHeader,
        place: (&SegmentFile, u64),
        buffer: &Bytes,
        range: Range<usize>,
    );

    /// Whether a payload of this length will be a slice of the buffer that it was read into.
    fn keeps_buffer(&self, _payload_len: usize) -> bool {
        true
    }

    /// This sink, if it takes [runs of small frames](super::small_frames).
    fn as_packer(&mut self) -> Option<&mut Packer> {
        None
    }
}

impl Sink for Vec<Entry> {
    fn put_cached(&mut self, entry: &Entry) {
        self.push(entry.clone());
    }

    fn put_checked(
        &mut self,
        header: &FrameHeader,
        _: (&SegmentFile, u64),
        buffer: &Bytes,
        range: Range<usize>,
    ) {
        let payload = Payload::with_crc(buffer.slice(range), header.payload_crc);
        self.push(Entry { id: header.id(), kind: header.kind, payload });
    }
}

impl Sink for Packer {
    fn put_cached(&mut self, entry: &Entry) {
        self.push(entry.kind, &entry.payload, 0..entry.payload.len());
    }

    fn put_checked(
        &mut self,
        header: &FrameHeader,
        (file, offset): (&SegmentFile, u64),
        buffer: &Bytes,
        range: Range<usize>,
    ) {
        let spans = self.spans.as_mut().filter(|_| header.kind == EntryKind::Batch);

        match spans.and_then(|spans| spans.make(file, offset, header, &buffer[range.clone()])) {
            Some(span) => self.push_span(header.kind, span),
            None => self.push(header.kind, buffer, range),
        }
    }

    fn keeps_buffer(&self, payload_len: usize) -> bool {
        payload_len >= SHARED_BYTES && (payload_len < SPAN_BYTES || self.spans.is_none())
    }

    fn as_packer(&mut self) -> Option<&mut Packer> {
        Some(self)
    }
}

/// Entries with at most `max_bytes` of payload, or a single larger one.
pub(super) struct Collected<S> {
    pub(super) entries: S,
    pub(super) count: u64,
    pub(super) bytes: u64,
    max_bytes: u64,
    /// The length of the last payload that was seen in a file, taken or not; 0 if unknown.
    pub(super) payload_len: u32,
}

impl<S: Sink> Collected<S> {
    pub(super) fn new(entries: S, max_bytes: u64) -> Self {
        Self { entries, count: 0, bytes: 0, max_bytes, payload_len: 0 }
    }

    pub(super) fn fits(&self, len: u64) -> bool {
        self.count == 0 || self.bytes.saturating_add(len) <= self.max_bytes
    }

    /// The bytes of payload that are still wanted.
    pub(super) fn room(&self) -> u64 {
        self.max_bytes.saturating_sub(self.bytes)
    }

    pub(super) fn count(&mut self, len: u64) {
        self.count += 1;
        self.bytes += len;
    }

    /// How much to read from a file at once: the frames that will fit if they are like the last one, and the header after
    /// them.
    pub(super) fn ahead(&self) -> u64 {
        let room = self.room();
        let Some(fitting) = room.checked_div(self.payload_len.into()) else {
            return room.clamp(AHEAD_MIN, AHEAD_MAX);
        };

        let header = FRAME_HEADER_LEN as u64;
        let frame = header + u64::from(self.payload_len);
        let most =
            if self.entries.keeps_buffer(self.payload_len as usize) { AHEAD_MAX } else { SCRATCH_BYTES };
        let frames = fitting.min((most - header) / frame).max(u64::from(self.count == 0 || fitting > 0));
        (frames * frame + header).max(AHEAD_MIN)
    }

    /// Takes the entries from `first` to `last` that are in memory; none if `first` is not.
    pub(super) fn take_cached(&mut self, index: &Index, first: LogIndex, last: LogIndex) {
        for entry in index.tail_from(first).take_while(|entry| entry.id.index <= last) {
            if !self.fits(entry.payload.len() as u64) {
                break;
            }
            self.count(entry.payload.len() as u64);
            self.entries.put_cached(entry);
        }
    }
}
