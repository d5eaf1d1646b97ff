//! Why a frame cannot be encoded or decoded.

use raft_core::LogIndex;

use crate::codec::{FIXED_BYTES, MAX_ENTRIES, MAX_FRAME_BYTES, MAX_HEADER_BYTES, MAX_PAYLOAD_BYTES};

/// Why a frame cannot be encoded. Most reasons are bounds that every receiver enforces.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum EncodeError {
    /// A payload is too long.
    #[error("a payload has {bytes} bytes, but a frame holds at most {MAX_PAYLOAD_BYTES}: split it")]
    Payload {
        /// The length of the payload.
        bytes: usize,
    },
    /// There are too many entries.
    #[error(
        "{count} entries are too many for one frame, which holds at most {MAX_ENTRIES}: send fewer at a time"
    )]
    Entries {
        /// The number of entries.
        count: usize,
    },
    /// The header is too long. It grows with entries and term runs.
    #[error("the header has {bytes} bytes, but at most {MAX_HEADER_BYTES} are allowed: send fewer entries")]
    Header {
        /// The length of the header.
        bytes: usize,
    },
    /// The memberships that the append lists are not those in its entries.
    #[error("the append lists {listed} memberships that do not match its entries: read both from one log")]
    Memberships {
        /// How many the append lists.
        listed: usize,
    },
    /// The frame is too long.
    #[error("the frame has {bytes} bytes, but at most {MAX_FRAME_BYTES} are allowed: send fewer entries")]
    Frame {
        /// The length of the frame.
        bytes: usize,
    },
    /// Postcard could not encode the header.
    #[error("cannot encode the header: {why}")]
    Postcard {
        /// The encoder's reason.
        why: postcard::Error,
    },
}

/// Why bytes are not a valid frame. Close the connection then, because the start of the next frame is unknown.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DecodeError {
    /// The length field is too large.
    #[error("the frame declares {declared} bytes, but at most {MAX_FRAME_BYTES} are allowed")]
    Oversized {
        /// The length field.
        declared: u32,
    },
    /// The length field is too small.
    #[error("the frame declares {declared} bytes, but every frame has at least {FIXED_BYTES}")]
    Undersized {
        /// The length field.
        declared: u32,
    },
    /// The bytes were changed on the way.
    #[error("expected frame CRC {expected:#010x}, found {found:#010x}")]
    Crc {
        /// The CRC field.
        expected: u32,
        /// Computed from the bytes.
        found: u32,
    },
    /// The kind is unknown, for example because a later version has added it.
    #[error("unknown frame kind {kind}")]
    Kind {
        /// The kind's code.
        kind: u8,
    },
    /// Reserved bytes are not zero.
    #[error("reserved bytes must be zero, found {found:?}")]
    Reserved {
        /// The reserved bytes.
        found: [u8; 3],
    },
    /// The header length is too large.
    #[error("the header declares {declared} bytes, but at most {allowed} fit here")]
    HeaderLength {
        /// The header length field.
        declared: u32,
        /// The rest of the frame or [`MAX_HEADER_BYTES`], whichever is less.
        allowed: usize,
    },
    /// The header does not decode.
    #[error("cannot decode the header of a frame of kind {kind}: {why}")]
    Header {
        /// The frame's kind.
        kind: u8,
        /// The decoder's reason.
        why: postcard::Error,
    },
    /// The header decodes, but more bytes follow.
    #[error("the header of a frame of kind {kind} has {bytes} bytes too many")]
    HeaderRest {
        /// The frame's kind.
        kind: u8,
        /// The number of bytes left over.
        bytes: usize,
    },
    /// The message and the entry table disagree about the number of entries.
    #[error("the message declares {declared} entries, but the frame has {found}")]
    EntryCount {
        /// By the message. Zero if it is not an append.
        declared: u64,
        /// By the entry table.
        found: usize,
    },
    /// There are too many entries.
    #[error("the frame has {count} entries, but at most {MAX_ENTRIES} are allowed")]
    TooManyEntries {
        /// The number of entries.
        count: usize,
    },
    /// The kind of an entry is unknown.
    #[error("entry {index} has the unknown kind {kind}")]
    EntryKind {
        /// The entry's index.
        index: LogIndex,
        /// The kind's code.
        kind: u8,
    },
    /// A no-op has a payload.
    #[error("entry {index} is a no-op, but has a payload of {bytes} bytes")]
    NoopPayload {
        /// The entry's index.
        index: LogIndex,
        /// The length of the payload.
        bytes: u32,
    },
    /// The payload of a membership entry does not decode as a membership.
    #[error("entry {index} should hold a membership, but its {bytes} bytes do not decode as one")]
    Membership {
        /// The entry's index.
        index: LogIndex,
        /// The length of the payload.
        bytes: u32,
    },
    /// The message lists memberships itself, instead of leaving them to its entries.
    #[error("the message lists {found} memberships, which belong in its entries only")]
    ListedMemberships {
        /// How many the message lists.
        found: usize,
    },
    /// A payload is too long.
    #[error("a payload has {bytes} bytes, but at most {MAX_PAYLOAD_BYTES} are allowed")]
    PayloadTooLong {
        /// The length of the payload.
        bytes: usize,
    },
    /// The payload is not as long as the header says.
    #[error("the header declares a payload of {declared} bytes, but the frame has {found}")]
    PayloadLength {
        /// By the header.
        declared: u64,
        /// By the frame's length.
        found: usize,
    },
    /// The payload of an entry was changed after the sender had read it from its log.
    #[error("entry {index}: expected payload CRC {expected:#010x}, found {found:#010x}")]
    PayloadCrc {
        /// The entry's index.
        index: LogIndex,
        /// By the entry table.
        expected: u32,
        /// Computed from the bytes.
        found: u32,
    },
}
