//! What the host reports about other nodes and about its own disk.

use alloc::vec::Vec;

use crate::id::{BootId, NodeId, Term};

/// What a host knows about a node from the heartbeats between the two nodes (see [`crate::Raft::node_liveness`]).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Liveness {
    /// The node answers. A restarted node has another [`BootId`].
    Live(BootId),
    /// The node does not answer.
    Silent,
}

/// How well the disk works that holds this replica's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Default)]
pub enum StorageHealth {
    /// Writes finish in time.
    #[default]
    Good,
    /// A write has been in flight for too long.
    Stalled,
    /// The disk has room for votes and truncations, but not for more records.
    Full,
}

/// Whether the host lets this replica campaign.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Candidacy {
    Allowed,
    Forbidden,
    /// It is forbidden, and the replica would have campaigned otherwise.
    Overdue,
}

/// The latest reports about the other nodes of a group.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct NodeReports {
    /// In the order of the first report about each node.
    liveness: Vec<(NodeId, Liveness)>,
    /// The leaders of this term and of all earlier ones have withdrawn.
    withdrawn: Term,
}

impl NodeReports {
    pub(crate) fn liveness(&self, node: NodeId) -> Option<Liveness> {
        self.liveness.iter().find(|(of, _)| *of == node).map(|(_, liveness)| *liveness)
    }

    pub(crate) fn is_live(&self, node: NodeId) -> bool {
        matches!(self.liveness(node), Some(Liveness::Live(_)))
    }

    pub(crate) fn set_liveness(&mut self, node: NodeId, liveness: Liveness) {
        match self.liveness.iter_mut().find(|(of, _)| *of == node) {
            Some((_, known)) => *known = liveness,
            None => {
                // A node holds thousands of groups, most of them with two other replicas: leave no spare room.
                self.liveness.reserve_exact(1);
                self.liveness.push((node, liveness));
            }
        }
    }

    /// Forgets the liveness of nodes for which `keep` answers false.
    pub(crate) fn retain(&mut self, keep: impl Fn(NodeId) -> bool) {
        self.liveness.retain(|(node, _)| keep(*node));
    }

    pub(crate) fn leader_withdrew(&mut self, term: Term) {
        self.withdrawn = self.withdrawn.max(term);
    }

    /// Whether a follower may sleep, and leave it to its host to notice when the leader of `term` on `node` is gone.
    /// The host must hear that node, and must not have reported that the leader has withdrawn.
    pub(crate) fn is_watching_leader(&self, node: NodeId, term: Term) -> bool {
        self.is_live(node) && self.withdrawn < term
    }
}
