//! From bytes to frames.

use bytes::{Buf, Bytes, BytesMut};
use raft_core::{AppendRequest, GroupId, LogId, LogIndex, Membership, Message, NodeId, Term, TermRuns};
use raft_wal::{Entry, EntryKind, Payload};
use serde::de::DeserializeOwned;

use crate::codec::{
    ChangeHeader, ChangeReplyHeader, DecodeError, EntriesHeader, FIXED_BYTES, MAX_ENTRIES, MAX_FRAME_BYTES,
    MAX_HEADER_BYTES, MAX_PAYLOAD_BYTES, Part, PingHeader, RaftHeader, Row, StateReplyHeader,
    StateRequestHeader, SubmitReplyHeader, has_entries, ids, kind,
};
use crate::frame::{Frame, FrameBody, StatePiece};

/// The least room that a read is offered, in bytes.
pub(super) const READ_ROOM_MIN: usize = 4 << 10;
/// The room in a new piece of the buffer, in bytes.
pub(super) const READ_ROOM: usize = 64 << 10;

/// The entries of a frame are copied out of the read buffer if they are shorter than this together, in bytes. Otherwise
/// a small entry would keep all [`READ_ROOM`] bytes of its buffer in memory, for as long as the log caches it. The
/// cache counts only the entries, so they may leave at most an eighth of the buffer unused.
const COPIED_BELOW: usize = READ_ROOM - READ_ROOM / 8;

/// Turns the bytes of a connection into frames, however they are split into reads.
///
/// Append received bytes to [`Decoder::buffer`], then call [`Decoder::next_frame`] until it returns `None`. No bytes
/// make it panic, and it holds little more memory than has arrived. After an error it returns the same error each time.
#[derive(Debug, Default)]
pub struct Decoder {
    pub(super) buffer: BytesMut,
    failed: Option<DecodeError>,
}

impl Decoder {
    /// A decoder for a new connection.
    pub fn new() -> Self {
        Self::default()
    }

    /// The buffer to append received bytes to. It has room for at least 4 KiB. While a large frame arrives, it grows to
    /// at most twice the bytes that are there, whatever the frame's length field says.
    pub fn buffer(&mut self) -> &mut BytesMut {
        let room = self.buffer.capacity() - self.buffer.len();
        if room < READ_ROOM_MIN {
            let missing = self.declared().map_or(0, |d| (d as usize).saturating_sub(self.buffer.len()));
            let want = missing.min(self.buffer.len()).max(READ_ROOM);
            self.buffer.reserve(want);
        }
        &mut self.buffer
    }

    /// Like [`Decoder::buffer`] for a peer that has passed the handshake: a large frame gets all its room at once, so that its
    /// bytes are never moved.
    pub(crate) fn buffer_for_peer(&mut self) -> &mut BytesMut {
        let declared = self.declared().map_or(0, |declared| declared as usize).min(MAX_FRAME_BYTES);
        if declared <= READ_ROOM / 2 {
            return self.buffer();
        }
        if self.buffer.capacity() <= declared {
            // The spare room takes the start of the next frame, and so its length.
            let mut whole = BytesMut::with_capacity(declared.max(self.buffer.len()) + READ_ROOM_MIN);
            whole.extend_from_slice(&self.buffer);
            self.buffer = whole;
        }
        &mut self.buffer
    }

    /// Whether no frame has arrived in part.
    pub fn is_between_frames(&self) -> bool {
        self.buffer.is_empty()
    }

    /// The next whole frame. `None` until more bytes arrive.
    ///
    /// # Errors
    /// See [`DecodeError`]. A frame that is too long is refused as soon as its length field is there.
    pub fn next_frame(&mut self) -> Result<Option<Frame>, DecodeError> {
        if let Some(error) = &self.failed {
            return Err(error.clone());
        }
        let result = self.try_next();
        self.failed = result.as_ref().err().cloned();
        result
    }

    fn declared(&self) -> Option<u32> {
        self.buffer.first_chunk::<4>().map(|length| u32::from_le_bytes(*length))
    }

    fn try_next(&mut self) -> Result<Option<Frame>, DecodeError> {
        let Some(declared) = self.declared() else { return Ok(None) };
        let total = declared as usize;
        if total > MAX_FRAME_BYTES {
            return Err(DecodeError::Oversized { declared });
        }
        if total < FIXED_BYTES {
            return Err(DecodeError::Undersized { declared });
        }
        if self.buffer.len() < total {
            return Ok(None);
        }
        decode(self.buffer.split_to(total).freeze()).map(Some)
    }
}

/// Decodes one frame, which has at least [`FIXED_BYTES`] and is as long as its length field says.
fn decode(mut bytes: Bytes) -> Result<Frame, DecodeError> {
    let _length = bytes.get_u32_le();
    let expected = bytes.get_u32_le();
    let found = crc32fast::hash(covered(&bytes));
    if expected != found {
        return Err(DecodeError::Crc { expected, found });
    }
    let kind = bytes.get_u8();
    let mut reserved = [0; 3];
    bytes.copy_to_slice(&mut reserved);
    if reserved != [0; 3] {
        return Err(DecodeError::Reserved { found: reserved });
    }
    let group = GroupId::from_u64(bytes.get_u64_le());
    let from = NodeId::new(bytes.get_u64_le());
    let to = NodeId::new(bytes.get_u64_le());
    let declared = bytes.get_u32_le();
    let allowed = bytes.len().min(MAX_HEADER_BYTES);
    if declared as usize > allowed {
        return Err(DecodeError::HeaderLength { declared, allowed });
    }
    let header = bytes.split_to(declared as usize);
    let content = decode_content(kind, &header, bytes)?;
    Ok(Frame { group, from, to, content })
}

/// The part of a frame that its checksum covers. `frame` begins after the checksum.
pub(super) fn covered(frame: &[u8]) -> &[u8] {
    const HEAD: usize = FIXED_BYTES - 8;
    let header_len = frame[HEAD - 4..HEAD].iter().rev().fold(0, |len, byte| len << 8 | usize::from(*byte));
    let end = if has_entries(frame[0]) { HEAD + header_len } else { frame.len() };
    &frame[..end.min(frame.len())]
}

fn decode_content(kind: u8, header: &[u8], payload: Bytes) -> Result<FrameBody, DecodeError> {
    match kind {
        kind::RAFT => {
            let RaftHeader { mut message, rows } = decode_header(kind, header)?;
            let entries = decode_entries(&mut message, &rows, payload)?;
            Ok(FrameBody::Raft { message, entries })
        }
        kind::SUBMIT => {
            let request = decode_header(kind, header)?;
            if payload.len() > MAX_PAYLOAD_BYTES {
                return Err(DecodeError::PayloadTooLong { bytes: payload.len() });
            }
            Ok(FrameBody::Submit { request, command: payload })
        }
        kind::ENTRIES_REPLY => {
            let EntriesHeader { terms, rows } = decode_header(kind, header)?;
            check_rows(&rows, &payload)?;
            let entries = split(&terms, &rows, payload, &mut Vec::new())?;
            Ok(FrameBody::EntriesReply { terms, entries })
        }
        kind::STATE_REPLY => {
            let StateReplyHeader { last, offset, part } = decode_header(kind, header)?;
            if payload.len() > MAX_PAYLOAD_BYTES {
                return Err(DecodeError::PayloadTooLong { bytes: payload.len() });
            }
            let piece = match part {
                Part::Next => StatePiece::Next(payload),
                Part::Last => StatePiece::Last(payload),
                Part::Missing => {
                    no_payload(&payload)?;
                    StatePiece::Missing
                }
            };
            Ok(FrameBody::StateReply { last, offset, piece })
        }
        _ => {
            let content = decode_without_payload(kind, header)?;
            no_payload(&payload)?;
            Ok(content)
        }
    }
}

fn decode_without_payload(kind: u8, header: &[u8]) -> Result<FrameBody, DecodeError> {
    match kind {
        kind::PING => {
            let PingHeader { marks, remembered, has_room } = decode_header(kind, header)?;
            Ok(FrameBody::Ping { marks, remembered, has_room })
        }
        kind::PROGRESS_REQUEST => {
            let () = decode_header(kind, header)?;
            Ok(FrameBody::ProgressRequest)
        }
        kind::PROGRESS_REPLY => {
            let progress = decode_header(kind, header)?;
            Ok(FrameBody::ProgressReply(progress))
        }
        kind::SUBMIT_REPLY => {
            let SubmitReplyHeader { request, taken } = decode_header(kind, header)?;
            Ok(FrameBody::SubmitReply { request, taken })
        }
        kind::CHANGE => {
            let ChangeHeader { request, change } = decode_header(kind, header)?;
            Ok(FrameBody::Change { request, change })
        }
        kind::CHANGE_REPLY => {
            let ChangeReplyHeader { request, answer } = decode_header(kind, header)?;
            Ok(FrameBody::ChangeReply { request, answer })
        }
        kind::REMOVED => {
            let committed: LogId = decode_header(kind, header)?;
            Ok(FrameBody::Removed { committed })
        }
        kind::LEADS => {
            let (term, behind): (Term, Vec<NodeId>) = decode_header(kind, header)?;
            Ok(FrameBody::Leads { term, behind })
        }
        kind::LEADS_NO_MORE => {
            let term: Term = decode_header(kind, header)?;
            Ok(FrameBody::LeadsNoMore { term })
        }
        kind::WITHDRAW | kind::WITHDRAW_REPLY => {
            let terms: Vec<(GroupId, Term)> = decode_header(kind, header)?;
            let is_reply = kind == kind::WITHDRAW_REPLY;
            Ok(if is_reply { FrameBody::WithdrawReply { terms } } else { FrameBody::Withdraw { terms } })
        }
        kind::ENTRIES_REQUEST => {
            let terms: TermRuns = decode_header(kind, header)?;
            Ok(FrameBody::EntriesRequest { terms })
        }
        kind::STATE_REQUEST => {
            let StateRequestHeader { last, offset } = decode_header(kind, header)?;
            Ok(FrameBody::StateRequest { last, offset })
        }
        kind => Err(DecodeError::Kind { kind }),
    }
}

fn decode_header<T: DeserializeOwned>(kind: u8, header: &[u8]) -> Result<T, DecodeError> {
    let (value, rest) = postcard::take_from_bytes(header).map_err(|why| DecodeError::Header { kind, why })?;
    if rest.is_empty() { Ok(value) } else { Err(DecodeError::HeaderRest { kind, bytes: rest.len() }) }
}

fn no_payload(payload: &Bytes) -> Result<(), DecodeError> {
    if payload.is_empty() {
        Ok(())
    } else {
        Err(DecodeError::PayloadLength { declared: 0, found: payload.len() })
    }
}

/// Checks that there are not too many rows, and that they are as long as the payload together.
fn check_rows(rows: &[Row], payload: &Bytes) -> Result<(), DecodeError> {
    if rows.len() > MAX_ENTRIES {
        return Err(DecodeError::TooManyEntries { count: rows.len() });
    }
    let declared = rows.iter().map(|row| u64::from(row.len)).sum::<u64>();
    if declared != payload.len() as u64 {
        return Err(DecodeError::PayloadLength { declared, found: payload.len() });
    }
    Ok(())
}

fn decode_entries(message: &mut Message, rows: &[Row], payload: Bytes) -> Result<Vec<Entry>, DecodeError> {
    check_rows(rows, &payload)?;
    match message {
        Message::Append(request) => decode_append(request, rows, payload),
        _ if rows.is_empty() => Ok(Vec::new()),
        _ => Err(DecodeError::EntryCount { declared: 0, found: rows.len() }),
    }
}

/// Splits the payload into the entries of an append, and lists the memberships among them in `request`.
fn decode_append(
    request: &mut AppendRequest,
    rows: &[Row],
    payload: Bytes,
) -> Result<Vec<Entry>, DecodeError> {
    if !request.memberships.is_empty() {
        return Err(DecodeError::ListedMemberships { found: request.memberships.len() });
    }
    split(&request.entries, rows, payload, &mut request.memberships)
}

/// Splits the payload into entries with these terms, and lists the memberships among them. The rows are as long as the
/// payload together.
fn split(
    shape: &TermRuns,
    rows: &[Row],
    mut payload: Bytes,
    memberships: &mut Vec<(LogIndex, Membership)>,
) -> Result<Vec<Entry>, DecodeError> {
    if shape.len() != rows.len() as u64 {
        return Err(DecodeError::EntryCount { declared: shape.len(), found: rows.len() });
    }
    if payload.len() < COPIED_BELOW {
        payload = Bytes::copy_from_slice(&payload);
    }
    let mut entries = Vec::with_capacity(rows.len());
    for (id, row) in ids(shape).zip(rows) {
        let index = id.index;
        let Some(kind) = EntryKind::from_code(row.kind) else {
            return Err(DecodeError::EntryKind { index, kind: row.kind });
        };
        if kind == EntryKind::Noop && row.len != 0 {
            return Err(DecodeError::NoopPayload { index, bytes: row.len });
        }
        if row.len as usize > MAX_PAYLOAD_BYTES {
            return Err(DecodeError::PayloadTooLong { bytes: row.len as usize });
        }
        let payload = payload.split_to(row.len as usize);
        let wrong = |found| DecodeError::PayloadCrc { index, expected: row.crc, found };
        let payload = Payload::verify(payload, row.crc).map_err(wrong)?;
        let entry = Entry { id, kind, payload };
        if kind == EntryKind::Membership {
            let membership = entry.membership().ok_or(DecodeError::Membership { index, bytes: row.len })?;
            memberships.push((index, membership));
        }
        entries.push(entry);
    }
    Ok(entries)
}
