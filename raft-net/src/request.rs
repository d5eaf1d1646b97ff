//! The ids of requests, and how a command carries its id in the log.
//!
//! With the id, every replica recognises a command that arrives twice and applies it once.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use raft_core::NodeId;
use serde::{Deserialize, Serialize};

/// The id of one command. It stays the same over all retries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RequestId {
    /// The node that took the command from its caller.
    pub origin: Origin,
    /// The number of the command at its origin. It starts at 1 and rises over all groups.
    pub sequence: u64,
    /// The origin has its answers to all commands *to this group* below this number, and does not send them again.
    pub answered_below: u64,
}

/// One run of one node. Each run numbers its commands from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Origin {
    /// The node.
    pub node: NodeId,
    /// A random number, drawn when the process started.
    pub boot: u64,
}

/// The bytes that a request id takes in front of a command.
pub const ENVELOPE_BYTES: usize = 32;

/// The payload of a log entry that holds a command: node, boot, sequence and answered_below, each as a little-endian
/// `u64`, then the command.
pub fn seal_command(request: RequestId, command: &[u8]) -> Bytes {
    let mut sealed = BytesMut::with_capacity(ENVELOPE_BYTES + command.len());
    sealed.put_u64_le(request.origin.node.as_u64());
    sealed.put_u64_le(request.origin.boot);
    sealed.put_u64_le(request.sequence);
    sealed.put_u64_le(request.answered_below);
    sealed.put_slice(command);
    sealed.freeze()
}

/// Splits the payload of a log entry into request id and command, without a copy. `None` if it is too short.
pub fn open_command(sealed: &Bytes) -> Option<(RequestId, Bytes)> {
    let field = |at: usize| Some(u64::from_le_bytes(sealed.get(at..at + 8)?.try_into().ok()?));
    let origin = Origin { node: NodeId::new(field(0)?), boot: field(8)? };
    let request = RequestId { origin, sequence: field(16)?, answered_below: field(24)? };
    Some((request, sealed.slice(ENVELOPE_BYTES..)))
}

/// An origin waits for no answer to its commands to one group, up to and including the number `through`.
///
/// In the log, a receipt is a command that is too short for a request id: node, boot and `through`, each as a
/// little-endian `u64`. Versions that know no receipts ignore such a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Receipt {
    pub(crate) origin: Origin,
    pub(crate) through: u64,
}

impl Receipt {
    pub(crate) fn to_payload(self) -> Vec<u8> {
        [self.origin.node.as_u64(), self.origin.boot, self.through].map(u64::to_le_bytes).concat()
    }

    /// `None` for the payload of any other command.
    pub(crate) fn from_payload(mut payload: &[u8]) -> Option<Self> {
        let node = NodeId::new(payload.try_get_u64_le().ok()?);
        let boot = payload.try_get_u64_le().ok()?;
        let through = payload.try_get_u64_le().ok()?;

        payload.is_empty().then_some(Self { origin: Origin { node, boot }, through })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sealed_command_opens_to_the_same_id_and_bytes() {
        let origin = Origin { node: NodeId::new(7), boot: 9 };
        let request = RequestId { origin, sequence: 3, answered_below: 2 };
        let sealed = seal_command(request, b"deposit");
        assert_eq!(open_command(&sealed), Some((request, Bytes::from_static(b"deposit"))));
        assert_eq!(open_command(&Bytes::from_static(b"short")), None);
        assert_eq!(Receipt::from_payload(&seal_command(request, b"")), None);
    }

    #[test]
    fn a_receipt_is_no_command_for_earlier_versions() {
        let receipt = Receipt { origin: Origin { node: NodeId::new(7), boot: 9 }, through: 3 };
        let payload = Bytes::from(receipt.to_payload());

        assert_eq!(payload, b"\x07\0\0\0\0\0\0\0\x09\0\0\0\0\0\0\0\x03\0\0\0\0\0\0\0"[..]);
        assert_eq!(Receipt::from_payload(&payload), Some(receipt));
        assert_eq!(open_command(&payload), None);
    }
}
