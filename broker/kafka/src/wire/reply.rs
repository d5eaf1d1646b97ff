//! An encoded response, as a list of segments, so that records are sent without a copy.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::time::Duration;

use broker_core::service::Part;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use raft_wal::FileSpan;
use tokio::time::Instant;
use uuid::Uuid;

use super::cursor::Layout;

/// Size of the length before each response.
const LENGTH_BYTES: usize = 4;

/// An encoded response with its length in front. It is a [`Buf`], and its chunks are the segments. The chunks end
/// before a segment that is still in a file: see [`crate::sending`].
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub(crate) struct Reply {
    segments: VecDeque<Part>,
    remaining: usize,
    /// `None` if all segments are in memory.
    spans_expire_at: Option<Instant>,
    closes: Option<ClosedAfter>,
    has_error: bool,
}

/// Why a response is the last one of its connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ClosedAfter {
    /// This broker cannot help the client.
    CutOff,
    /// The client could not log in.
    FailedLogin,
}

impl Reply {
    /// A raw SASL token, which has a length and no header.
    pub(crate) fn raw_token(token: &[u8]) -> Self {
        let framed = Bytes::from([&(token.len() as u32).to_be_bytes(), token].concat());
        Self { remaining: framed.len(), segments: [Part::Bytes(framed)].into(), ..Self::default() }
    }

    /// The same response, after which the connection is closed.
    pub(crate) fn closing(self, why: ClosedAfter) -> Self {
        Self { closes: Some(why), ..self }
    }

    /// The same response, which reports an error if `has_error` is true.
    pub(crate) fn with_error(self, has_error: bool) -> Self {
        Self { has_error, ..self }
    }

    /// The same response, whose spans may be sent until this time.
    pub(crate) fn with_spans_until(self, spans_expire_at: Option<Instant>) -> Self {
        Self { spans_expire_at, ..self }
    }

    pub(crate) fn spans_expire_at(&self) -> Option<Instant> {
        self.spans_expire_at
    }

    /// The next segment, if that is in a file.
    pub(crate) fn next_span(&self) -> Option<&FileSpan> {
        match self.segments.front()? {
            Part::File(span) => Some(span),
            Part::Bytes(_) => None,
        }
    }

    /// Reads and checks all segments that are still in files, and releases those files. Blocks on the disk.
    pub(crate) fn loaded(mut self) -> io::Result<Self> {
        for segment in &mut self.segments {
            if let Part::File(span) = segment {
                *segment = Part::Bytes(span.load()?);
            }
        }
        Ok(self.with_spans_until(None))
    }

    /// Whether a part of it reports an error.
    pub(crate) fn has_error(&self) -> bool {
        self.has_error
    }

    /// Why the connection is closed after this response, if it is.
    pub(crate) fn closes(&self) -> Option<ClosedAfter> {
        self.closes
    }
}

impl Buf for Reply {
    fn remaining(&self) -> usize {
        self.remaining
    }

    fn chunk(&self) -> &[u8] {
        self.segments.front().and_then(Part::as_bytes).map_or(&[], |segment| segment)
    }

    fn chunks_vectored<'a>(&'a self, slices: &mut [IoSlice<'a>]) -> usize {
        let mut filled = 0;
        for (slice, segment) in slices.iter_mut().zip(self.segments.iter().map_while(Part::as_bytes)) {
            *slice = IoSlice::new(segment);
            filled += 1;
        }
        filled
    }

    fn advance(&mut self, mut count: usize) {
        assert!(count <= self.remaining, "advanced past the end of a reply");
        self.remaining -= count;
        while let Some(first) = self.segments.front_mut() {
            if count < first.remaining() {
                first.advance(count);
                return;
            }
            count -= first.remaining();
            self.segments.pop_front();
        }
    }
}

/// Encodes a response. Fields are written into a buffer; shared bytes become segments of their own.
#[derive(Debug)]
pub(crate) struct ReplyWriter {
    /// The first segment. It stays open, because the length is written into it at the end.
    first: Option<BytesMut>,
    segments: VecDeque<Part>,
    shared: usize,
    open: BytesMut,
    layout: Layout,
}

impl ReplyWriter {
    /// Starts a response with room for its length, and with its header. `layout` is that of the body.
    pub(crate) fn new(correlation_id: i32, header: Layout, layout: Layout) -> Self {
        let mut open = BytesMut::with_capacity(256);
        open.put_u32(0);
        open.put_i32(correlation_id);
        if header == Layout::Flexible {
            open.put_u8(0);
        }
        Self { first: None, segments: VecDeque::new(), shared: 0, open, layout }
    }

    /// The buffer for an encoder that writes the whole body.
    pub(crate) fn body(&mut self) -> &mut BytesMut {
        &mut self.open
    }

    pub(crate) fn i16(&mut self, number: i16) {
        self.open.put_i16(number);
    }

    pub(crate) fn i32(&mut self, number: i32) {
        self.open.put_i32(number);
    }

    pub(crate) fn i64(&mut self, number: i64) {
        self.open.put_i64(number);
    }

    /// Writes a time in milliseconds.
    pub(crate) fn millis(&mut self, time: Duration) {
        self.i32(i32::try_from(time.as_millis()).unwrap_or(i32::MAX));
    }

    /// Writes the number of elements of an array; `None` for null.
    pub(crate) fn count(&mut self, count: Option<usize>) {
        match self.layout {
            Layout::Classic => self.open.put_i32(count.map_or(-1, |count| count as i32)),
            Layout::Flexible => self.uvarint(count.map_or(0, |count| count as u32 + 1)),
        }
    }

    /// Writes a string; `None` for null.
    pub(crate) fn text(&mut self, text: Option<&str>) {
        let length = text.map(str::len);
        match self.layout {
            Layout::Classic => self.open.put_i16(length.map_or(-1, |length| length as i16)),
            Layout::Flexible => self.uvarint(length.map_or(0, |length| length as u32 + 1)),
        }
        self.open.put_slice(text.unwrap_or_default().as_bytes());
    }

    /// Writes `parts` as one byte string without copying them. An empty one is written as empty, not as null.
    pub(crate) fn shared(&mut self, parts: Vec<Part>) {
        let length: usize = parts.iter().map(Part::remaining).sum();
        match self.layout {
            Layout::Classic => self.open.put_i32(length as i32),
            Layout::Flexible => self.uvarint(length as u32 + 1),
        }
        if length == 0 {
            return;
        }
        let gathered = self.open.split();
        if self.first.is_none() {
            self.first = Some(gathered);
        } else {
            self.shared += gathered.len();
            self.segments.push_back(Part::Bytes(gathered.freeze()));
        }
        self.shared += length;
        self.segments.extend(parts.into_iter().filter(|part| part.remaining() > 0));
    }

    /// Writes the 16 bytes of an id.
    pub(crate) fn uuid(&mut self, id: Uuid) {
        self.open.put_slice(id.as_bytes());
    }

    /// Writes that a struct has one tagged field, and the field itself. `content` must not write shared bytes.
    pub(crate) fn one_tag(&mut self, tag: u32, content: impl FnOnce(&mut Self)) {
        let before = std::mem::take(&mut self.open);
        content(self);
        let field = std::mem::replace(&mut self.open, before);
        self.uvarint(1);
        self.uvarint(tag);
        self.uvarint(field.len() as u32);
        self.open.put_slice(&field);
    }

    /// Writes that a struct has no tagged fields.
    pub(crate) fn no_tags(&mut self) {
        if self.layout == Layout::Flexible {
            self.open.put_u8(0);
        }
    }

    fn uvarint(&mut self, mut number: u32) {
        while number >= 0x80 {
            self.open.put_u8(number as u8 | 0x80);
            number >>= 7;
        }
        self.open.put_u8(number as u8);
    }

    /// Completes the response.
    pub(crate) fn finish(mut self) -> Reply {
        let (mut first, last) = match self.first.take() {
            Some(first) => (first, self.open),
            None => (self.open, BytesMut::new()),
        };
        let remaining = first.len() + self.shared + last.len();
        let length = (remaining - LENGTH_BYTES) as u32;
        first[..LENGTH_BYTES].copy_from_slice(&length.to_be_bytes());
        self.segments.push_front(Part::Bytes(first.freeze()));
        if !last.is_empty() {
            self.segments.push_back(Part::Bytes(last.freeze()));
        }
        Reply { segments: self.segments, remaining, ..Reply::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_length_covers_all_segments_and_shared_bytes_are_not_copied() {
        let records = Part::Bytes(vec![7u8; 100].into());
        let mut writer = ReplyWriter::new(5, Layout::Flexible, Layout::Flexible);
        writer.i16(1);
        writer.shared(vec![records.clone(), Part::Bytes(Bytes::new()), records.clone()]);
        writer.shared(Vec::new());
        writer.shared(vec![records.clone()]);
        writer.text(Some("end"));
        let mut reply = writer.finish();
        let shared =
            reply.segments.iter().filter(|segment| std::ptr::eq(segment.head(), records.head())).count();
        assert_eq!(shared, 3);
        let total = reply.remaining();
        assert_eq!(reply.get_u32() as usize, total - 4);
        assert_eq!(reply.get_i32(), 5);
        let rest = reply.copy_to_bytes(reply.remaining());
        assert_eq!(rest.len(), 1 + 2 + 2 + 200 + 1 + 1 + 100 + 4);
        assert!(rest.ends_with(b"\x04end"));
    }

    #[test]
    fn a_reply_can_be_read_in_pieces_of_any_size() {
        let mut writer = ReplyWriter::new(1, Layout::Classic, Layout::Classic);
        writer.shared(vec![Part::Bytes("abc".into()), Part::Bytes("def".into())]);
        writer.i64(9);
        let reply = writer.finish();
        let whole = reply.clone().copy_to_bytes(reply.remaining());
        for step in 1..=whole.len() {
            let mut pieces = reply.clone();
            let mut taken = Vec::new();
            while pieces.has_remaining() {
                let next = step.min(pieces.chunk().len());
                taken.extend_from_slice(&pieces.chunk()[..next]);
                pieces.advance(next);
            }
            assert_eq!(taken, whole);
        }
    }
}
