//! The entries of a log.

use raft_core::LogId;

use crate::payload::Payload;

/// One entry of a group's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Term and index. The indexes of a log begin at 1 and have no gaps.
    pub id: LogId,
    /// How to read the payload.
    pub kind: EntryKind,
    /// The content, at most [`crate::Options::max_entry_bytes`] long. The log reads it only if it is a membership.
    pub payload: Payload,
}

/// How to read the payload of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(u8)]
pub enum EntryKind {
    /// Empty, such as the first entry of a new leader (Raft §8).
    Noop = 1,
    /// A command of the application's state machine.
    Command = 2,
    /// A client's record batch.
    Batch = 3,
    /// The members of the group from this entry on: see [`Entry::of_membership`].
    Membership = 4,
}

impl EntryKind {
    /// The kind with this code. `None` for an unknown code; on disk, that means damage.
    pub const fn from_code(code: u8) -> Option<Self> {
        match code {
            1 => Some(Self::Noop),
            2 => Some(Self::Command),
            3 => Some(Self::Batch),
            4 => Some(Self::Membership),
            _ => None,
        }
    }

    /// The code of this kind on disk and on the wire: 1 to 4.
    pub const fn code(self) -> u8 {
        self as u8
    }
}

impl std::fmt::Display for EntryKind {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Noop => "noop",
            Self::Command => "command",
            Self::Batch => "batch",
            Self::Membership => "membership",
        })
    }
}
