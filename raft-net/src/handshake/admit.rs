//! The rules by which two nodes decide whether to talk to each other.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::{DiskId, NodeId, ReplicaId};

use crate::handshake::{Hello, Purpose, RefusalReason};

/// The facts by which a node decides whom to admit.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Policy {
    /// The founders in this node's configuration.
    pub founders: BTreeSet<NodeId>,
    /// Whether other nodes than founders may connect.
    pub admit_learners: bool,
    /// The disk of each node that is connected now.
    pub connected: BTreeMap<NodeId, DiskId>,
    /// The disks that vote in the root group.
    pub voters: BTreeMap<NodeId, DiskId>,
    /// The disks that the application knows as the right ones of other nodes.
    pub preferred: BTreeMap<NodeId, DiskId>,
    /// The most marks that this node has heard of each disk.
    pub remembered: BTreeMap<DiskId, u64>,
}

impl Policy {
    /// The disk that a node should have, if this one knows it.
    pub(crate) fn right_disk(&self, node: NodeId) -> Option<DiskId> {
        self.voters.get(&node).or(self.preferred.get(&node)).copied()
    }
}

/// A peer that may talk to this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Admitted {
    /// The node and its disk.
    pub peer: ReplicaId,
    /// Why they talk.
    pub purpose: Purpose,
}

/// Decides whether this node (`mine`) talks to another one (`theirs`). Both ends call it: the called node before it
/// answers, and the caller with that answer.
///
/// A founder that has lost its disk is admitted with a new one. That has no vote.
///
/// # Errors
/// Why the two do not talk. See [`RefusalReason`].
pub fn admit(mine: &Hello, theirs: &Hello, policy: &Policy) -> Result<Admitted, RefusalReason> {
    let peer = theirs.replica;
    let node = peer.node;
    let is_founder = policy.founders.contains(&node);
    if node == mine.replica.node {
        return Err(RefusalReason::OwnId { node });
    }
    if let (Some(mine), Some(theirs)) = (mine.cluster, theirs.cluster)
        && mine != theirs
    {
        return Err(RefusalReason::WrongCluster { node, mine, theirs });
    }
    if !is_founder && !policy.admit_learners {
        return Err(RefusalReason::UnknownNode { node });
    }
    if let Some(remembered) = policy.remembered.get(&peer.disk).copied().filter(|seen| *seen > theirs.marks) {
        return Err(RefusalReason::OlderCopy { node, marks: theirs.marks, remembered });
    }
    match theirs.purpose {
        Purpose::Form => {
            let are_founders = is_founder && policy.founders.contains(&mine.replica.node);
            let is_forming = mine.genesis.is_none() && theirs.genesis.is_none();
            if are_founders && is_forming && mine.founders != theirs.founders {
                return Err(RefusalReason::OtherFounders { node });
            }
        }
        Purpose::Connect => {
            // The right disk replaces the connection of another process with its id.
            let is_right = policy.right_disk(node) == Some(peer.disk);
            let connected = policy.connected.get(&node).copied();
            if let Some(connected) = connected.filter(|disk| *disk != peer.disk && !is_right) {
                return Err(RefusalReason::OtherDisk { node, connected, theirs: peer.disk });
            }
            // A founder needs the first configuration of the root group, too. Only it knows whether it runs as one.
            let is_founding = policy.founders.contains(&mine.replica.node) && mine.genesis.is_none();
            if mine.cluster.is_none() || is_founding {
                return Err(RefusalReason::NotFormed { node: mine.replica.node });
            }
            if theirs.cluster.is_none() {
                return Err(RefusalReason::NotFormed { node });
            }
        }
    }
    Ok(Admitted { peer, purpose: theirs.purpose })
}
