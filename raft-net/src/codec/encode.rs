//! From frames to bytes.

use std::borrow::Cow;

use bytes::Bytes;
use raft_core::{AppendRequest, Message};
use raft_wal::{Entry, EntryKind};
use serde::Serialize;

use crate::codec::{
    ChangeHeader, ChangeReplyHeader, EncodeError, EntriesHeader, FIXED_BYTES, MAX_ENTRIES, MAX_FRAME_BYTES,
    MAX_HEADER_BYTES, MAX_PAYLOAD_BYTES, Part, PingHeader, RaftHeaderRef, Row, StateReplyHeader,
    StateRequestHeader, SubmitReplyHeader, has_entries, kind,
};
use crate::frame::{Frame, FrameBody, StatePiece};

/// Encodes a frame as pieces to write one after another: first everything but the payloads, then each payload, without
/// a copy. Empty payloads make no piece.
///
/// # Errors
/// When no receiver would take the frame. See [`EncodeError`].
pub fn encode(frame: &Frame) -> Result<Vec<Bytes>, EncodeError> {
    let mut head = Vec::with_capacity(2 * FIXED_BYTES);
    write_head(frame, &mut head)?;
    Ok(std::iter::once(Bytes::from(head)).chain(payloads(&frame.content).cloned()).collect())
}

/// Appends a whole frame to `out`, or nothing if that fails.
pub(crate) fn encode_into(frame: &Frame, out: &mut Vec<u8>) -> Result<(), EncodeError> {
    let start = out.len();
    write_head(frame, out).inspect_err(|_| out.truncate(start))?;
    payloads(&frame.content).for_each(|payload| out.extend_from_slice(payload));
    Ok(())
}

/// Appends everything but the payloads.
fn write_head(frame: &Frame, out: &mut Vec<u8>) -> Result<(), EncodeError> {
    let mut payload_bytes = 0;
    for payload in payloads(&frame.content) {
        payload_bytes += payload_length(payload)? as usize;
    }
    let start = out.len();
    out.extend_from_slice(&[0; FIXED_BYTES]);
    let kind = write_header(&frame.content, out)?;
    let head = &mut out[start..];
    let header_len = head.len() - FIXED_BYTES;
    if header_len > MAX_HEADER_BYTES {
        return Err(EncodeError::Header { bytes: header_len });
    }
    let total = head.len() + payload_bytes;
    if total > MAX_FRAME_BYTES {
        return Err(EncodeError::Frame { bytes: total });
    }
    // Both lengths fit into 32 bits, because MAX_FRAME_BYTES does.
    head[0..4].copy_from_slice(&(total as u32).to_le_bytes());
    head[8] = kind;
    head[12..20].copy_from_slice(&frame.group.as_u64().to_le_bytes());
    head[20..28].copy_from_slice(&frame.from.as_u64().to_le_bytes());
    head[28..36].copy_from_slice(&frame.to.as_u64().to_le_bytes());
    head[36..40].copy_from_slice(&(header_len as u32).to_le_bytes());
    let mut crc = crc32fast::Hasher::new();
    crc.update(&head[8..]);
    if !has_entries(kind) {
        payloads(&frame.content).for_each(|payload| crc.update(payload));
    }
    head[4..8].copy_from_slice(&crc.finalize().to_le_bytes());
    Ok(())
}

/// Appends the header of a frame. Returns its kind.
fn write_header(content: &FrameBody, out: &mut Vec<u8>) -> Result<u8, EncodeError> {
    match content {
        FrameBody::Raft { message, entries } => {
            let rows = rows(entries)?;
            let message = &*without_memberships(message, entries)?;
            head(out, kind::RAFT, &RaftHeaderRef { message, rows })
        }
        &FrameBody::Ping { marks, remembered, has_room } => {
            head(out, kind::PING, &PingHeader { marks, remembered, has_room })
        }
        FrameBody::ProgressRequest => head(out, kind::PROGRESS_REQUEST, &()),
        FrameBody::ProgressReply(progress) => head(out, kind::PROGRESS_REPLY, progress),
        FrameBody::Submit { request, .. } => head(out, kind::SUBMIT, request),
        &FrameBody::SubmitReply { request, taken } => {
            head(out, kind::SUBMIT_REPLY, &SubmitReplyHeader { request, taken })
        }
        FrameBody::Change { request, change } => {
            head(out, kind::CHANGE, &ChangeHeader { request: *request, change: change.clone() })
        }
        &FrameBody::ChangeReply { request, answer } => {
            head(out, kind::CHANGE_REPLY, &ChangeReplyHeader { request, answer })
        }
        FrameBody::Removed { committed } => head(out, kind::REMOVED, committed),
        FrameBody::Leads { term, behind } => head(out, kind::LEADS, &(term, behind)),
        FrameBody::LeadsNoMore { term } => head(out, kind::LEADS_NO_MORE, term),
        FrameBody::Withdraw { terms } => head(out, kind::WITHDRAW, terms),
        FrameBody::WithdrawReply { terms } => head(out, kind::WITHDRAW_REPLY, terms),
        FrameBody::EntriesRequest { terms } => head(out, kind::ENTRIES_REQUEST, terms),
        FrameBody::EntriesReply { terms, entries } => {
            head(out, kind::ENTRIES_REPLY, &EntriesHeader { terms: terms.clone(), rows: rows(entries)? })
        }
        &FrameBody::StateRequest { last, offset } => {
            head(out, kind::STATE_REQUEST, &StateRequestHeader { last, offset })
        }
        FrameBody::StateReply { last, offset, piece } => {
            let part = match piece {
                StatePiece::Next(_) => Part::Next,
                StatePiece::Last(_) => Part::Last,
                StatePiece::Missing => Part::Missing,
            };
            head(out, kind::STATE_REPLY, &StateReplyHeader { last: *last, offset: *offset, part })
        }
    }
}

fn head<T: Serialize>(out: &mut Vec<u8>, kind: u8, header: &T) -> Result<u8, EncodeError> {
    postcard::to_io(header, out).map(|_| kind).map_err(|why| EncodeError::Postcard { why })
}

/// The payloads that are not empty.
fn payloads(content: &FrameBody) -> impl Iterator<Item = &Bytes> {
    let (entries, single): (&[Entry], _) = match content {
        FrameBody::Raft { entries, .. } | FrameBody::EntriesReply { entries, .. } => (entries, None),
        FrameBody::Submit { command: payload, .. }
        | FrameBody::StateReply { piece: StatePiece::Next(payload) | StatePiece::Last(payload), .. } => {
            (&[], Some(payload))
        }
        _ => (&[], None),
    };
    entries.iter().map(|entry| &*entry.payload).chain(single).filter(|payload| !payload.is_empty())
}

fn payload_length(payload: &Bytes) -> Result<u32, EncodeError> {
    let bytes = payload.len();
    if bytes > MAX_PAYLOAD_BYTES {
        return Err(EncodeError::Payload { bytes });
    }
    Ok(bytes as u32)
}

fn rows(entries: &[Entry]) -> Result<Vec<Row>, EncodeError> {
    if entries.len() > MAX_ENTRIES {
        return Err(EncodeError::Entries { count: entries.len() });
    }
    entries.iter().map(row).collect()
}

fn row(entry: &Entry) -> Result<Row, EncodeError> {
    let len = payload_length(&entry.payload)?;
    Ok(Row { kind: entry.kind.code(), len, crc: entry.payload.crc() })
}

/// The message as it is sent. The entries of an append hold its memberships already, so it does not repeat them.
fn without_memberships<'a>(message: &'a Message, entries: &[Entry]) -> Result<Cow<'a, Message>, EncodeError> {
    let Message::Append(request) = message else { return Ok(Cow::Borrowed(message)) };
    let mut listed = request.memberships.iter();
    let is_listed = |entry: &Entry| {
        let (index, membership) = (entry.id.index, entry.membership());
        membership
            .is_some_and(|held| listed.next().is_some_and(|(at, listed)| (*at, listed) == (index, &held)))
    };
    let mut holders = entries.iter().filter(|entry| entry.kind == EntryKind::Membership);
    if !holders.all(is_listed) || listed.next().is_some() {
        return Err(EncodeError::Memberships { listed: request.memberships.len() });
    }
    if request.memberships.is_empty() {
        return Ok(Cow::Borrowed(message));
    }
    let bare = AppendRequest { memberships: Vec::new(), ..request.clone() };
    Ok(Cow::Owned(Message::Append(bare)))
}
