//! The connections of the node's task: one for each connected node, with the queue of frames to it.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::NodeId;

use crate::frame::Frame;
use crate::metrics::load::Queue;
use crate::node::Node;
use crate::runtime::outbox::Outbox;
use crate::send_queue::{QUEUE_BYTES, QUEUE_FRAMES};

#[derive(Default)]
pub(crate) struct Connections {
    open: BTreeMap<NodeId, Connection>,
    /// Peers whose queue was not empty when the node was last told its room.
    unsent: BTreeSet<NodeId>,
}

struct Connection {
    serial: u64,
    outbox: Outbox,
}

impl Connections {
    /// Adds a connection. An older one to the same node closes, because its outbox is dropped.
    pub(crate) fn open(&mut self, node: NodeId, serial: u64, outbox: Outbox) {
        if self.open.insert(node, Connection { serial, outbox }).is_some() {
            tracing::debug!(peer = %node, "a newer connection replaces the older one");
        }
        self.unsent.insert(node);
    }

    /// Removes a connection. Returns whether it was there: a newer one may have replaced it.
    pub(crate) fn close(&mut self, node: NodeId, serial: u64) -> bool {
        let is_present = self.is_present(node, serial);
        if is_present {
            self.open.remove(&node);
            self.unsent.remove(&node);
        }
        is_present
    }

    pub(crate) fn serial(&self, node: NodeId) -> Option<u64> {
        self.open.get(&node).map(|connection| connection.serial)
    }

    /// Whether this is the present connection to the node.
    pub(crate) fn is_present(&self, node: NodeId, serial: u64) -> bool {
        self.open.get(&node).is_some_and(|connection| connection.serial == serial)
    }

    /// Queues a frame. Returns false if the queue is full and the frame is dropped.
    pub(crate) fn send(&mut self, frame: Frame) -> bool {
        let to = frame.to;
        let Some(connection) = self.open.get_mut(&to) else { return true }; // The frame is lost with its connection.
        self.unsent.insert(to);
        connection.outbox.offer(frame)
    }

    /// Writes the frames that the connections have collected in this turn.
    pub(crate) fn flush(&mut self) {
        for peer in &self.unsent {
            self.open.get_mut(peer).into_iter().for_each(|connection| connection.outbox.flush());
        }
    }

    /// Tells the node how much room there is in the queues that were not empty last time.
    pub(crate) fn report_room(&mut self, node: &mut Node) {
        self.unsent.retain(|peer| {
            let Some(connection) = self.open.get(peer) else { return false };
            let (frames, bytes) = connection.outbox.room();
            node.send_capacity(*peer, frames, bytes);
            frames < QUEUE_FRAMES
        });
    }

    /// The queue with the most frames, and the one with the most bytes.
    pub(crate) fn fullest(&self) -> [Queue; 2] {
        let queued = self.open.values().map(|connection| connection.outbox.queued());
        let (frames, bytes) = queued.fold((0, 0), |most, queue| (most.0.max(queue.0), most.1.max(queue.1)));
        [Queue::bytes("outgoing", bytes, QUEUE_BYTES), Queue::items("outgoing", frames, QUEUE_FRAMES)]
    }

    pub(crate) fn nodes(&self) -> Vec<NodeId> {
        self.open.keys().copied().collect()
    }

    /// Closes all connections.
    pub(crate) fn clear(&mut self) {
        self.open.clear();
        self.unsent.clear();
    }
}
