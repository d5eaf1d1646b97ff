//! When a node may delete its replica of a group that continues on other nodes.
//!
//! The node asks the leader for its [progress](super::progress). The replica may go if the leader's committed members
//! are other nodes, and the replica's log [ends by](Node::ends_by) that leader's commit index.
//!
//! The answer may be old, or come from a leader that was replaced. That does no harm. The group would have to add the
//! replica again by a later entry, and it promotes a learner only after that entry is on the learner's disk. The node
//! compares the log in the same step in which it deletes the log, so it sees such an entry.

use raft_core::{GroupId, Liveness, LogId, Membership, NodeId, RoleKind};
use raft_wal::GroupState;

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
    /// The replica stays in this state until it gets a vote, or until you call
    /// [`remove_observer`](crate::NodeHandle::remove_observer) for this node. To give up a move, first call
    /// [`remove_voter`](crate::NodeHandle::remove_voter) for this node, on the node that has called `add_voter`. If the
    /// move has already replaced the group's only voter, `remove_voter` is refused.
    Joining,
    /// The replica is kept, because no leader has confirmed that the group can do without it. For example, the other
    /// replicas are down, or the members are changing. A damaged log may be kept until the group elects another leader.
    ///
    /// A log that lists this node as the only voter is kept whatever another leader says, because that leader may
    /// belong to a second group that was founded with the same id.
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

        // No group replaces its only voter without an entry in that voter's log. The leader may be of another founding.
        if self.may_be_only_voter(id) {
            return Err(Release::Unconfirmed);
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

    /// Judges by the log on this node. The members of a group that is still closing are unknown.
    fn may_be_only_voter(&self, id: GroupId) -> bool {
        let open = self.core(id).map(|core| core.membership().clone());
        let latest = open.or_else(|| self.recovered(id).map(last_membership));

        latest.is_none_or(|latest| !latest.is_joint() && latest.voters().voters() == [self.me])
    }

    fn is_joining(&self, id: GroupId) -> bool {
        self.groups.get(&id).is_some_and(|group| group.observes() && !group.standings.was_member)
    }
}

/// The latest membership of a log that is not open.
fn last_membership(log: &GroupState) -> Membership {
    let of_states = log.states.iter().map(|state| (state.last.index, &state.membership));
    let of_entries = log.memberships.iter().map(|(index, membership)| (*index, membership));
    let latest = of_states.chain(of_entries).max_by_key(|(index, _)| *index);

    latest.map_or_else(|| log.genesis.clone().into(), |(_, membership)| membership.clone())
}
