//! When a node may delete its replica of a group that continues on other nodes.
//!
//! The node asks the leader for its [progress](super::progress). The replica may go if the leader's committed members
//! are other nodes, and the replica's log [ends by](Node::ends_by) that leader's commit index.
//!
//! The answer may be old, or come from a leader that was replaced. That does no harm. The group would have to add the
//! replica again by a later entry, and it promotes a learner only after that entry is on the learner's disk. The node
//! compares the log in the same step in which it deletes the log, so it sees such an entry.

use raft_core::{GroupId, Liveness, LogId, NodeId, RoleKind};

use crate::node::Node;
use crate::progress::Progress;

/// What [`NodeHandle::release_group`](crate::NodeHandle::release_group) has done with the replica on this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Release {
    /// The call has deleted the replica and its log.
    Removed,
    /// This node has no replica of the group.
    Absent,
    /// The replica is kept, because this node is a voter of the group or is becoming one.
    Member,
    /// The replica is kept, because it follows the group as an [observer](crate::NodeHandle#observers), and has not
    /// been a member since it was opened or added as an observer. A move begins that way.
    ///
    /// To give up the move, call [`remove_voter`](crate::NodeHandle::remove_voter) and then
    /// [`remove_observer`](crate::NodeHandle::remove_observer) for this node.
    Joining,
    /// The replica is kept, because no leader has confirmed that the group can do without it. For example, the other
    /// replicas are down, or the members are changing. A damaged log may be kept until the group elects another leader.
    Unconfirmed,
}

impl Release {
    /// Whether this node has no replica of the group after the call.
    pub fn is_gone(self) -> bool {
        matches!(self, Self::Removed | Self::Absent)
    }
}

impl Node {
    /// The leader that must confirm the release of a replica, or the result if there is nothing to ask.
    pub(crate) fn leader_for_release(&self, id: GroupId) -> Result<NodeId, Release> {
        if !self.is_open(id) && !self.wal.contains(id) {
            return Err(Release::Absent);
        }
        if id == GroupId::ROOT || self.groups.get(&id).is_some_and(|group| group.is_leader()) {
            return Err(Release::Member);
        }
        if self.is_joining(id) {
            return Err(Release::Joining);
        }

        let leader = self.host.leaders.get(&id).map(|(_, leader)| *leader);
        leader.filter(|leader| self.host.liveness(*leader) != Liveness::Silent).ok_or(Release::Unconfirmed)
    }

    /// Judges the leader's answer. Returns the entry by which the log must end, or the reason to keep the replica.
    pub(crate) fn prepare_release(&mut self, id: GroupId, leader: &Progress) -> Result<LogId, Release> {
        // The application may have opened or removed the group while the leader answered.
        self.leader_for_release(id)?;

        if leader.role != RoleKind::Leader || !leader.is_complete() {
            return Err(Release::Unconfirmed);
        }
        if leader.members.contains(&self.me.node) {
            return Err(Release::Member);
        }

        // A damaged log may have lost the entry that added the replica again.
        let committed = LogId::new(leader.term, leader.commit);
        if self.wal.doubt(id).is_some_and(|lost| lost > committed) {
            return Err(Release::Unconfirmed);
        }

        // A former voter may still observe. In a busy group, its log would never end by the leader's answer.
        self.stop_observing(id, self.me.node);
        Ok(committed)
    }

    fn is_joining(&self, id: GroupId) -> bool {
        self.groups.get(&id).is_some_and(|group| group.observes() && !group.standings.was_member)
    }
}
