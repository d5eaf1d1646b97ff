//! Entries whose small payloads lie side by side in one buffer.
//!
//! A reader that sends thousands of small payloads pays more for their slices than for their bytes: each has a reference
//! count, and takes a place in a vectored write. Neighbours in this buffer can be sent as one slice.

use std::ops::{Range, RangeInclusive};
use std::slice;

use bytes::Bytes;
use raft_core::LogIndex;

use crate::entry::{Entry, EntryKind};
use crate::segment::span::{FileSpan, SpanMaker};

/// A payload of at least this many bytes is shared, not copied.
pub(super) const SHARED_BYTES: usize = 4096;
/// A payload below this size is copied in blocks of `BLOCK_BYTES`.
const TINY_BYTES: usize = 2048;
const BLOCK_BYTES: usize = 64;
/// The most bytes that are reserved for payloads that were not seen yet.
const RESERVED_MAX: u64 = 4 << 20;
const SPAN_MEMORY_BYTES: usize = 160;

/// Consecutive entries of a log, from [`LogReader::read_packed`](crate::LogReader::read_packed). Payloads below 4 KiB are
/// copied into one buffer, without gaps.
#[derive(Clone, Debug)]
pub struct PackedEntries {
    first: LogIndex,
    /// The kind of each entry, and the length of its payload.
    entries: Vec<(EntryKind, u32)>,
    small: Bytes,
    large: Vec<Large>,
}

#[derive(Clone, Debug)]
enum Large {
    Bytes(Bytes),
    Span(FileSpan),
}

/// One of several [`PackedEntries`], or a view of an [`Entry`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct PackedEntry<'a> {
    /// The index of the entry.
    pub index: LogIndex,
    /// How to read the payload.
    pub kind: EntryKind,
    /// The content. Empty if the entry has a span.
    pub payload: PayloadRun<'a>,
    /// The place of the content in its file. Only [`LogReader::read_spans`](crate::LogReader::read_spans) gives spans.
    pub span: Option<&'a FileSpan>,
}

/// One payload, or several that follow each other in a buffer.
#[derive(Clone, Debug)]
pub struct PayloadRun<'a> {
    buffer: &'a Bytes,
    range: Range<usize>,
}

impl PackedEntries {
    /// The entries, oldest first.
    pub fn iter(&self) -> impl Iterator<Item = PackedEntry<'_>> {
        self.between(self.first..=LogIndex::new(u64::MAX))
    }

    /// The entries that have these indexes, oldest first.
    pub fn between(
        &self,
        indexes: RangeInclusive<LogIndex>,
    ) -> impl Iterator<Item = PackedEntry<'_>> + Clone {
        let count = self.entries.len() as u64;
        let end = indexes.end().as_u64().saturating_add(1).saturating_sub(self.first.as_u64()).min(count);
        let start = indexes.start().since(self.first).min(end);

        let (skipped, wanted) = self.entries[..end as usize].split_at(start as usize);
        let small = skipped.iter().map(|(_, len)| *len as usize).filter(|len| *len < SHARED_BYTES);
        let skipped_large = skipped.len() - small.clone().count();

        Iter {
            next: self.first.plus(start),
            entries: wanted.iter(),
            small: &self.small,
            small_end: small.sum(),
            large: self.large[skipped_large..].iter(),
        }
    }

    /// The indexes of the entries.
    pub fn indexes(&self) -> Range<LogIndex> {
        self.first..self.first.plus(self.entries.len() as u64)
    }

    /// The length of all payloads, in bytes.
    pub fn payload_bytes(&self) -> usize {
        let len = |large: &Large| match large {
            Large::Bytes(bytes) => bytes.len(),
            Large::Span(span) => span.remaining(),
        };
        self.small.len() + self.large.iter().map(len).sum::<usize>()
    }

    /// About how much memory the entries take, in bytes.
    pub fn memory_bytes(&self) -> usize {
        let len = |large: &Large| match large {
            Large::Bytes(bytes) => bytes.len(),
            Large::Span(_) => SPAN_MEMORY_BYTES,
        };
        size_of_val(&self.entries[..]) + self.small.len() + self.large.iter().map(len).sum::<usize>()
    }
}

#[derive(Clone)]
struct Iter<'a> {
    next: LogIndex,
    entries: slice::Iter<'a, (EntryKind, u32)>,
    small: &'a Bytes,
    /// Where the next small payload begins.
    small_end: usize,
    large: slice::Iter<'a, Large>,
}

impl<'a> Iterator for Iter<'a> {
    type Item = PackedEntry<'a>;

    // Without inlining, each entry would be returned through memory.
    #[inline(always)]
    fn next(&mut self) -> Option<Self::Item> {
        let &(kind, len) = self.entries.next()?;
        let len = len as usize;
        let index = self.next;
        self.next = index.next();

        let (payload, span) = if len < SHARED_BYTES {
            self.small_end += len;
            (PayloadRun { buffer: self.small, range: self.small_end - len..self.small_end }, None)
        } else {
            match self.large.next().expect("each large entry has a payload") {
                Large::Bytes(buffer) => (PayloadRun { buffer, range: 0..len }, None),
                Large::Span(span) => (PayloadRun { buffer: self.small, range: 0..0 }, Some(span)),
            }
        };
        Some(PackedEntry { index, kind, payload, span })
    }
}

impl<'a> From<&'a Entry> for PackedEntry<'a> {
    fn from(entry: &'a Entry) -> Self {
        let payload = PayloadRun { buffer: &entry.payload, range: 0..entry.payload.len() };
        Self { index: entry.id.index, kind: entry.kind, payload, span: None }
    }
}

impl<'a> PayloadRun<'a> {
    /// The bytes.
    #[inline]
    pub fn as_slice(&self) -> &'a [u8] {
        &self.buffer[self.range.clone()]
    }

    /// The bytes, without a copy. They keep their whole buffer in memory.
    pub fn to_bytes(&self) -> Bytes {
        self.buffer.slice(self.range.clone())
    }

    /// Extends the run by `next`, if that follows it directly in the same buffer. Returns whether it does.
    #[inline]
    pub fn join(&mut self, next: &Self) -> bool {
        let follows = std::ptr::eq(self.buffer, next.buffer) && self.range.end == next.range.start;
        if follows {
            self.range.end = next.range.end;
        }
        follows
    }
}

/// Builds [`PackedEntries`].
pub(super) struct Packer {
    first: LogIndex,
    /// The most entries that will come, and the most bytes of payload.
    max_entries: u64,
    max_bytes: u64,
    entries: Vec<(EntryKind, u32)>,
    small: Vec<u8>,
    large: Vec<Large>,
    /// Set if large payloads may stay in their files.
    pub(super) spans: Option<SpanMaker>,
}

impl Packer {
    pub(super) fn new(first: LogIndex, last: LogIndex, max_bytes: u64, spans: Option<SpanMaker>) -> Self {
        let max_entries = last.as_u64().saturating_sub(first.as_u64()).saturating_add(1);
        Self {
            first,
            max_entries,
            max_bytes,
            entries: Vec::new(),
            small: Vec::new(),
            large: Vec::new(),
            spans,
        }
    }

    /// Adds the next entry, whose payload is this range of a buffer.
    #[inline(always)]
    pub(super) fn push(&mut self, kind: EntryKind, buffer: &Bytes, range: Range<usize>) {
        let len = range.len();
        self.entries.push((kind, len as u32));
        if len >= SHARED_BYTES {
            return self.large.push(Large::Bytes(buffer.slice(range)));
        }

        // If the later payloads are like this one, the buffer never moves.
        if self.small.capacity() == 0 && self.large.is_empty() {
            let expected = self.max_entries.saturating_mul((len + len / 4) as u64);
            self.small.reserve(expected.min(self.max_bytes).min(RESERVED_MAX) as usize);
        }
        append(&mut self.small, &buffer[range.start..], len);
    }

    pub(super) fn push_span(&mut self, kind: EntryKind, span: FileSpan) {
        self.entries.push((kind, span.remaining() as u32));
        self.large.push(Large::Span(span));
    }

    pub(super) fn finish(mut self) -> PackedEntries {
        // Callers count only the bytes that they get.
        if self.small.capacity() > 2 * self.small.len() {
            self.small.shrink_to_fit();
        }
        PackedEntries {
            first: self.first,
            entries: self.entries,
            small: self.small.into(),
            large: self.large,
        }
    }
}

/// Appends the first `len` bytes of `source`.
///
/// A copy of a fixed size takes a few instructions, whereas musl's `memcpy` is slow to start. So a tiny payload is
/// copied in whole blocks, and the surplus is cut off.
#[inline]
fn append(target: &mut Vec<u8>, source: &[u8], len: usize) {
    let padded = len.next_multiple_of(BLOCK_BYTES);
    let room = target.capacity() - target.len();
    if len >= TINY_BYTES || padded > source.len().min(room) {
        return target.extend_from_slice(&source[..len]);
    }

    let end = target.len() + len;
    for block in source[..padded].chunks_exact(BLOCK_BYTES) {
        target.extend_from_slice(block);
    }
    target.truncate(end);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_of_entries_has_the_right_payloads_after_small_and_large_ones() {
        let lengths = [3, SHARED_BYTES, 5, 2 * SHARED_BYTES, 7];
        let mut packer = Packer::new(LogIndex::new(10), LogIndex::new(14), u64::MAX, None);
        for (byte, len) in (10..).zip(lengths) {
            packer.push(EntryKind::Batch, &vec![byte; len].into(), 0..len);
        }
        let packed = packer.finish();

        for (first, last) in (8..17).flat_map(|first| (8..17).map(move |last| (first, last))) {
            let entries = packed.between(LogIndex::new(first)..=LogIndex::new(last));
            let found = entries.map(|entry| (entry.index.as_u64(), entry.payload.as_slice().to_vec()));

            let indexes = first.max(10)..=last.min(14);
            let expected = indexes.map(|index| (index, vec![index as u8; lengths[index as usize - 10]]));
            assert!(found.eq(expected), "{first}..={last}");
        }
    }

    #[test]
    fn exactly_the_payload_is_appended_and_no_buffer_grows_for_the_surplus() {
        let source: Vec<u8> = (0..=250).cycle().take(2 * TINY_BYTES).collect();

        for len in 0..=TINY_BYTES {
            for (following, spare) in [(0, BLOCK_BYTES), (BLOCK_BYTES, 0), (BLOCK_BYTES, BLOCK_BYTES)] {
                let mut target = Vec::with_capacity(1 + len + spare);
                let capacity = target.capacity();
                target.push(255);

                append(&mut target, &source[..len + following], len);

                assert_eq!(target, [&[255], &source[..len]].concat());
                assert_eq!(target.capacity(), capacity);
            }
        }
    }
}
