//! What durable replicas send to each other: the core's messages with their entries, and the parts of snapshots.

use alloc::vec::Vec;

use crate::entry::Entry;
use crate::id::{LogId, NodeId, ReplicaId, Term};
use crate::message::Message;

/// A message from one replica to another, with everything that the receiver needs.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Packet<C> {
    pub(super) from: ReplicaId,
    pub(super) to: NodeId,
    pub(super) body: Body<C>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(super) enum Body<C> {
    Raft {
        message: Message,
        entries: Vec<Entry<C>>,
    },
    /// Asks the leader for a chunk of the snapshot that the leader has offered.
    Fetch(Position),
    Chunk(Chunk),
}

/// A position in the bytes of a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(super) struct Position {
    /// The term of the offer. Two leaders may encode the same state differently, so their chunks must not be mixed.
    pub(super) term: Term,
    pub(super) last: LogId,
    pub(super) offset: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(super) struct Chunk {
    pub(super) position: Position,
    pub(super) bytes: Vec<u8>,
    pub(super) is_last: bool,
}

impl<C> Packet<C> {
    /// The sender. If your transport authenticates its peers, drop a packet whose sender is not the peer.
    pub fn sender(&self) -> ReplicaId {
        self.from
    }

    /// The node to which the host must carry the packet.
    pub fn to(&self) -> NodeId {
        self.to
    }

    /// The core's message in the packet. `None` for the packets that transfer a snapshot.
    pub fn message(&self) -> Option<&Message> {
        match &self.body {
            Body::Raft { message, .. } => Some(message),
            Body::Fetch(_) | Body::Chunk(_) => None,
        }
    }
}
