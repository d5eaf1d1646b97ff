//! What durable replicas send to each other: the core's messages with their entries, and the parts of snapshots.

use alloc::vec::Vec;
use core::time::Duration;

use super::identity::Label;
use super::machine::Kind;
use crate::entry::Entry;
use crate::id::{LogId, LogIndex, NodeId, ReplicaId, Term};
use crate::message::Message;

/// The lower bits of an offset count the bytes of a snapshot, and the upper bits number a leader's exports. Two exports
/// of the same state may differ, so their chunks must not be mixed.
const BYTE_BITS: u32 = 44;

/// A message from one replica to another, with everything that the receiver needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Packet<C> {
    pub(super) from: ReplicaId,
    pub(super) to: NodeId,
    /// Only the core's messages have a label.
    pub(super) label: Label,
    /// The kind of the sender if the packet offers a snapshot, and otherwise the default.
    pub(super) kind: Kind,
    pub(super) body: Body<C>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(super) enum Body<C> {
    Raft {
        message: Message,
        entries: Vec<Entry<C>>,
    },
    /// Asks the leader for a chunk of the snapshot that the leader has offered. See also [`Position::announcing`] and
    /// [`Position::dismissing`].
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

impl Position {
    /// Encodes a leader's [announcement](super::transfers) that its next packets may take `time`. Zero ends the announcement.
    ///
    /// No offered snapshot ends at index zero, so a replica that does not know announcements ignores this position.
    pub(super) fn announcing(term: Term, time: Duration) -> Self {
        Self { term, last: LogId::ZERO, offset: time.as_millis().try_into().unwrap_or(u64::MAX) }
    }

    /// The announced time, if this position encodes an announcement.
    pub(super) fn announced(self) -> Option<Duration> {
        (self.last == LogId::ZERO).then(|| Duration::from_millis(self.offset.min(u32::MAX.into())))
    }

    /// Encodes that the membership at the committed `index` lacks `replica`.
    ///
    /// No leader has term zero, so a replica that does not know dismissals ignores this position.
    pub(super) fn dismissing(replica: ReplicaId, index: LogIndex) -> Self {
        Self {
            term: Term::ZERO,
            last: LogId::new(Term::ZERO, index),
            offset: replica.disk.as_u128() as u64 >> 1,
        }
    }

    /// The index of the dismissal, if this position encodes a dismissal of `replica`.
    pub(super) fn dismissal_of(self, replica: ReplicaId) -> Option<LogIndex> {
        Some(self.last.index).filter(|index| self == Self::dismissing(replica, *index))
    }

    /// The offset of the first byte of the export with this number.
    pub(super) fn start_of_export(number: u64) -> u64 {
        number << BYTE_BITS
    }

    pub(super) fn begins_export(self) -> bool {
        self.offset.trailing_zeros() >= BYTE_BITS
    }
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

    /// The core's message in the packet. `None` for the packets that transfer a snapshot or announce a large packet.
    pub fn message(&self) -> Option<&Message> {
        match &self.body {
            Body::Raft { message, .. } => Some(message),
            Body::Fetch(_) | Body::Chunk(_) => None,
        }
    }
}
