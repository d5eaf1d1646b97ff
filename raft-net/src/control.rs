//! Control messages: the messages between nodes that travel as submit frames, but carry no command for a log.
//!
//! A released node closes a connection at an unknown kind of frame, but only refuses a command for an unknown group. So each
//! control message is a submit frame or a submit reply for a reserved group id, and stores its values in the fields of the request
//! id. Only this file knows that encoding. `docs/internals/formats/frame.md` has the same table, under "Control
//! messages".
//!
//! **The table is closed. Make each future message a variant of `Note`**, in `node/peer/note.rs`. A note has typed fields, needs no
//! further group id, and is dropped by a node that does not know the variant.

use bytes::Bytes;
use raft_core::{GroupId, NodeId};

use crate::frame::{Frame, FrameBody, Taken};
use crate::request::{Origin, RequestId};

const REPORTS: GroupId = GroupId::new(u32::MAX, 0);
const VERSIONS: GroupId = GroupId::new(u32::MAX - 1, 0);
const ADDRESSES: GroupId = GroupId::new(u32::MAX - 2, 0);
const CALLS: GroupId = GroupId::new(u32::MAX - 3, 0);
const COMMITS: GroupId = GroupId::new(u32::MAX - 4, 0);
const RESERVES: GroupId = GroupId::new(u32::MAX - 6, 0);
const NOTES: GroupId = GroupId::new(u32::MAX - 7, 0);

/// The first byte of a call's command.
const CALL_REQUEST: u8 = 0;
const CALL_RESPONSE: u8 = 1;

/// Whether control messages use this id, so that no group may be created with it.
pub(crate) fn is_reserved(group: GroupId) -> bool {
    matches!(group, REPORTS | VERSIONS | ADDRESSES | CALLS | COMMITS | RESERVES | NOTES)
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ControlMessage {
    /// The sender's own state, for status pages. See `runtime/reports.rs`.
    Report { content: Bytes },
    /// Which version does the receiver's replica of `group` read? See `node/peer/versions.rs`.
    VersionRequest { group: GroupId },
    /// The reply to the request of `requester`. `version` is `None` if the sender has not opened `group`.
    VersionReply { group: GroupId, requester: NodeId, version: Option<u32> },
    /// The entries of the sender's address book, in postcard. See `runtime/driver/addresses.rs`.
    AddressBook { entries: Bytes },
    /// A request of the sender's program. See `runtime/calls.rs`.
    CallRequest { number: u64, content: Bytes },
    /// The response to the call with this number.
    CallResponse { number: u64, content: Bytes },
    /// Asks the leader of `group` to tell the sender of each commit at once. See `node/peer/commits.rs`.
    CommitsRequest { group: GroupId },
    /// How much of its reserve a node with a full disk can lend. See `node/storage/full_disks.rs`.
    Reserve { lendable_bytes: u64 },
    /// A `Note` about `group`, in postcard.
    Note { group: GroupId, note: Bytes },
}

impl ControlMessage {
    /// `None` if the frame is not a valid control message. The result shares the frame's bytes.
    pub(crate) fn decode(frame: &Frame) -> Option<Self> {
        match &frame.content {
            FrameBody::Submit { request, command } => Self::decode_submit(frame.group, request, command),
            FrameBody::SubmitReply { request, taken } => Self::decode_reply(frame.group, request, *taken),
            _ => None,
        }
    }

    fn decode_submit(id: GroupId, request: &RequestId, command: &Bytes) -> Option<Self> {
        let group = GroupId::from_u64(request.sequence);
        match id {
            REPORTS => Some(Self::Report { content: command.clone() }),
            VERSIONS => Some(Self::VersionRequest { group }),
            ADDRESSES => Some(Self::AddressBook { entries: command.clone() }),
            CALLS => Self::decode_call(command),
            COMMITS => Some(Self::CommitsRequest { group }),
            NOTES => Some(Self::Note { group, note: command.clone() }),
            _ => None,
        }
    }

    fn decode_call(command: &Bytes) -> Option<Self> {
        let (direction, rest) = command.split_first()?;
        let (number, content) = rest.split_first_chunk()?;

        let number = u64::from_le_bytes(*number);
        let content = command.slice_ref(content);
        match *direction {
            CALL_REQUEST => Some(Self::CallRequest { number, content }),
            CALL_RESPONSE => Some(Self::CallResponse { number, content }),
            _ => None,
        }
    }

    fn decode_reply(id: GroupId, request: &RequestId, taken: Taken) -> Option<Self> {
        let group = GroupId::from_u64(request.sequence);
        match id {
            VERSIONS => {
                let version = u32::try_from(request.answered_below).unwrap_or(0);
                let version = (taken != Taken::Overloaded).then_some(version);
                Some(Self::VersionReply { group, requester: request.origin.node, version })
            }
            RESERVES => Some(Self::Reserve { lendable_bytes: request.sequence }),
            _ => None,
        }
    }

    /// The group id and the body of the frame in which `sender` sends this message.
    pub(crate) fn encode(self, sender: Origin) -> (GroupId, FrameBody) {
        // Messages of the runtime have the sender's boot number, and no values in their request id.
        let opaque = |command| {
            let request = RequestId { origin: sender, sequence: 0, answered_below: 0 };
            FrameBody::Submit { request, command }
        };
        let call = |direction: u8, number: u64, content: &[u8]| {
            opaque([&[direction][..], &number.to_le_bytes(), content].concat().into())
        };
        let request_about = |group: GroupId| {
            let request = request_id(sender.node, group.as_u64(), 0);
            FrameBody::Submit { request, command: Bytes::new() }
        };

        match self {
            Self::Report { content } => (REPORTS, opaque(content)),
            Self::VersionRequest { group } => (VERSIONS, request_about(group)),
            Self::VersionReply { group, requester, version } => {
                let request = request_id(requester, group.as_u64(), version.unwrap_or(0).into());
                let taken = if version.is_some() { Taken::Appended } else { Taken::Overloaded };
                (VERSIONS, FrameBody::SubmitReply { request, taken })
            }
            Self::AddressBook { entries } => (ADDRESSES, opaque(entries)),
            Self::CallRequest { number, content } => (CALLS, call(CALL_REQUEST, number, &content)),
            Self::CallResponse { number, content } => (CALLS, call(CALL_RESPONSE, number, &content)),
            Self::CommitsRequest { group } => (COMMITS, request_about(group)),
            Self::Reserve { lendable_bytes } => {
                let request = request_id(sender.node, lendable_bytes, 0);
                (RESERVES, FrameBody::SubmitReply { request, taken: Taken::Overloaded })
            }
            Self::Note { group, note } => {
                let request = request_id(sender.node, group.as_u64(), 0);
                (NOTES, FrameBody::Submit { request, command: note })
            }
        }
    }
}

fn request_id(node: NodeId, sequence: u64, answered_below: u64) -> RequestId {
    RequestId { origin: Origin { node, boot: 0 }, sequence, answered_below }
}

#[cfg(test)]
mod tests;
