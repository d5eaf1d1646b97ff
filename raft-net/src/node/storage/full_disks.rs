//! Whether the disks of a group's other voters have room for records.
//!
//! A follower whose disk is full drops records. If a leader took some that no majority can store, the deletions after
//! them could never commit, and nothing would make room. So each ping says whether the sender has room.

use raft_core::{Liveness, Membership, NodeId, ReplicaId};

use crate::node::host::Host;

impl Host {
    /// A node says whether its disk has room for records.
    pub(in crate::node) fn heard_room(&mut self, from: NodeId, has_room: bool) {
        if has_room {
            self.full.remove(&from);
        } else {
            self.full.insert(from);
        }
    }

    /// Forgets what nodes have said that are not connected and have no group in common with this one.
    pub(in crate::node) fn forget_unrelated_nodes(&mut self) {
        self.full.retain(|node| self.peers.contains_key(node) || self.neighbours.contains(*node));
    }

    /// Whether the leader `me`, which has room, may take records. It may not if a voter has no room, and those that have
    /// some, live, and are not `behind` are no majority. Before one that is behind has copied the log, it may have no room.
    ///
    /// Without a full disk, silent voters do not matter here: the records wait for them.
    pub(in crate::node) fn majority_has_room(
        &self,
        me: ReplicaId,
        membership: &Membership,
        behind: &[NodeId],
    ) -> bool {
        let is_full = |voter: ReplicaId| self.full.contains(&voter.node);
        let is_ready = |node| !behind.contains(&node) && self.liveness(node) != Liveness::Silent;
        let has_room = |voter: ReplicaId| voter == me || (!is_full(voter) && is_ready(voter.node));
        let mut voters = membership.replicas().filter(|replica| membership.is_voter(*replica));
        !voters.any(is_full) || membership.is_quorum(has_room)
    }
}
