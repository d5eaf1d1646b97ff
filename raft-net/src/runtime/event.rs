//! What connections report to the node's task.

use std::net::IpAddr;

use raft_core::{NodeId, ReplicaId};
use tokio::sync::OwnedSemaphorePermit;

use crate::frame::Frame;
use crate::handshake::Hello;
use crate::runtime::inbox::Request;
use crate::runtime::outbox::Outbox;

/// Runs the node's turn for an input on the caller's thread, if that is possible now. Otherwise the caller queues the input.
pub(crate) trait InlineTurns: Send + Sync {
    /// Takes all frames of a connection, or none. They never overtake a queued event.
    fn receive(&self, serial: u64, frames: &mut Vec<Frame>);

    /// Takes a batch or a command, or returns it. It never overtakes a queued request.
    fn write(&self, request: Request) -> Option<Request>;
}

pub(crate) enum Event {
    /// A founder has answered at its listed address.
    Heard(Hello),
    /// A node refuses this one, because it remembers more marks of this disk than the disk has.
    SeenBy { node: NodeId, remembered: u64 },
    /// A connection that this node has opened has this local IP address.
    LocalIp(IpAddr),
    /// The application's listener accepts no further connections.
    ListenerClosed,
    /// A connection is open. Precedes its frames.
    Up {
        /// Numbers the connections of this process. A later one has a greater number.
        serial: u64,
        peer: ReplicaId,
        /// The queue of frames to the peer. Dropping it closes the connection.
        outbox: Outbox,
    },
    /// Frames from the peer to this node.
    Frames {
        serial: u64,
        frames: Vec<Frame>,
        /// Their part of the room for received frames, which becomes free when this is dropped.
        share: OwnedSemaphorePermit,
    },
    /// So many more bytes of an incomplete frame have arrived.
    Receiving { serial: u64, node: NodeId, bytes: usize },
    /// A connection is closed.
    Down { serial: u64, node: NodeId },
}
