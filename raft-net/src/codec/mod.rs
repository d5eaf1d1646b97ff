//! Frames as bytes. `docs/internals/formats/frame.md` draws the layout byte by byte.
//!
//! [`encode`] writes everything but the payloads into one piece, and passes the payloads on without a copy. [`Decoder`]
//! takes bytes as they arrive and returns whole frames. Neither reads sockets.

use raft_core::{LogId, LogIndex, MembershipChange, Message, TermRuns};
use serde::{Deserialize, Serialize};

use crate::frame::{ChangeAnswer, Taken};
use crate::request::RequestId;

mod decode;
mod encode;
mod error;

pub use decode::Decoder;
pub use encode::encode;
pub(crate) use encode::encode_into;
pub use error::{DecodeError, EncodeError};

/// The longest frame, inclusive, in bytes. The length field counts.
pub const MAX_FRAME_BYTES: usize = 20 << 20;
/// The longest payload of one entry or command, inclusive, in bytes.
pub const MAX_PAYLOAD_BYTES: usize = 16 << 20;
/// The most entries in one frame, inclusive.
pub const MAX_ENTRIES: usize = 65_536;
/// The longest postcard header, inclusive, in bytes.
pub const MAX_HEADER_BYTES: usize = 1 << 20;
/// The length of the fixed part with which every frame begins, in bytes.
pub const FIXED_BYTES: usize = 40;

/// The codes of the kinds of frames. A code never changes its meaning.
mod kind {
    pub(super) const RAFT: u8 = 1;
    pub(super) const PING: u8 = 2;
    pub(super) const SUBMIT: u8 = 3;
    pub(super) const SUBMIT_REPLY: u8 = 4;
    pub(super) const LEADS: u8 = 5;
    pub(super) const ENTRIES_REQUEST: u8 = 6;
    pub(super) const ENTRIES_REPLY: u8 = 7;
    pub(super) const STATE_REQUEST: u8 = 8;
    pub(super) const STATE_REPLY: u8 = 9;
    pub(super) const WITHDRAW: u8 = 10;
    pub(super) const WITHDRAW_REPLY: u8 = 11;
    pub(super) const CHANGE: u8 = 12;
    pub(super) const CHANGE_REPLY: u8 = 13;
    pub(super) const REMOVED: u8 = 14;
    pub(super) const PROGRESS_REQUEST: u8 = 15;
    pub(super) const PROGRESS_REPLY: u8 = 16;
    pub(super) const LEADS_NO_MORE: u8 = 17;
}

/// Whether the payload consists of entries. They have their own checksums, in the header, so that of the frame does not
/// cover them.
fn has_entries(kind: u8) -> bool {
    matches!(kind, kind::RAFT | kind::ENTRIES_REPLY)
}

/// One row of the entry table. The term and index of the entry follow from the message.
#[derive(Clone, Copy, Serialize, Deserialize)]
struct Row {
    kind: u8,
    len: u32,
    crc: u32,
}

#[derive(Serialize)]
struct RaftHeaderRef<'a> {
    message: &'a Message,
    rows: Vec<Row>,
}

#[derive(Deserialize)]
struct RaftHeader {
    message: Message,
    rows: Vec<Row>,
}

#[derive(Serialize, Deserialize)]
struct EntriesHeader {
    terms: TermRuns,
    rows: Vec<Row>,
}

#[derive(Serialize, Deserialize)]
struct PingHeader {
    marks: u64,
    remembered: u64,
    has_room: bool,
}

#[derive(Serialize, Deserialize)]
struct SubmitReplyHeader {
    request: RequestId,
    taken: Taken,
}

#[derive(Serialize, Deserialize)]
struct ChangeHeader {
    request: u64,
    change: MembershipChange,
}

#[derive(Serialize, Deserialize)]
struct ChangeReplyHeader {
    request: u64,
    answer: ChangeAnswer,
}

#[derive(Serialize, Deserialize)]
struct StateRequestHeader {
    last: LogId,
    offset: u64,
}

#[derive(Serialize, Deserialize)]
struct StateReplyHeader {
    last: LogId,
    offset: u64,
    part: Part,
}

/// What the payload of a [`StateReplyHeader`] is.
#[derive(Clone, Copy, Serialize, Deserialize)]
enum Part {
    Next,
    Last,
    Missing,
}

/// The ids of the entries of a log, in order.
fn ids(log: &TermRuns) -> impl Iterator<Item = LogId> {
    let (runs, last) = (log.runs(), log.last_index());
    runs.iter().enumerate().flat_map(move |(at, run)| {
        let end = runs.get(at + 1).map_or(last, |next| next.first.prev());
        (run.first.as_u64()..=end.as_u64()).map(|index| LogId::new(run.term, LogIndex::new(index)))
    })
}

#[cfg(test)]
mod tests;
