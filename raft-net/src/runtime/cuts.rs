//! Cuts in the network, made on purpose: to try out what a partition does.

use std::collections::BTreeMap;

use raft_core::NodeId;

use crate::frame::{Frame, FrameBody};

/// Which messages between this node and another one are lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cut {
    /// All. Both nodes notice it at once, because their connection closes.
    Both,
    /// Those to the other node, except signs of life. A real network rarely fails in this way.
    Outgoing,
    /// Those from the other node, except signs of life.
    Incoming,
}

/// The cuts in one direction. A complete cut closes the connection instead.
#[derive(Debug, Default)]
pub(crate) struct Cuts(BTreeMap<NodeId, Cut>);

impl Cuts {
    pub(crate) fn set(&mut self, node: NodeId, cut: Option<Cut>) {
        match cut {
            Some(cut @ (Cut::Outgoing | Cut::Incoming)) => drop(self.0.insert(node, cut)),
            Some(Cut::Both) | None => drop(self.0.remove(&node)),
        }
    }

    /// Whether a frame to another node is lost.
    pub(crate) fn loses_outgoing(&self, frame: &Frame) -> bool {
        self.loses(frame.to, Cut::Outgoing, frame)
    }

    /// Whether a frame from another node is lost.
    pub(crate) fn loses_incoming(&self, frame: &Frame) -> bool {
        self.loses(frame.from, Cut::Incoming, frame)
    }

    fn loses(&self, peer: NodeId, direction: Cut, frame: &Frame) -> bool {
        let is_sign_of_life =
            || matches!(frame.content, FrameBody::Ping { .. }) || frame.content.barrier_token().is_some();
        self.0.get(&peer) == Some(&direction) && !is_sign_of_life()
    }
}
