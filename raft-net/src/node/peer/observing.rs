//! Whether a replica follows its group without a vote. It tells the leader in its [standing](super::standing).

use raft_core::{GroupId, NodeId};

use crate::node::Node;
use crate::node::group::Group;
use crate::node::peer::inquiry::Part;
use crate::node::peer::note::Note;
use crate::node::peer::standing_state::Observing;

impl Group {
    /// Whether this replica asks for entries although it is no member. All nodes get those of the root group without asking.
    pub(super) fn observes(&self) -> bool {
        let wants = match self.standings.observing {
            Observing::Unasked => self.applier.types().is_some(),
            Observing::Asked | Observing::Confirmed => true,
            Observing::Stopped => false,
        };
        wants && self.id != GroupId::ROOT && !self.is_certainly_member() && !self.is_removed()
    }

    fn is_certainly_member(&self) -> bool {
        // One that was a member before it lost its log passes that membership while it catches up.
        let is_current = !self.core.is_in_doubt() && self.core.commit() >= self.standings.joined_at;

        (is_current || !self.created.0.voters().is_empty())
            && self.standings.observing != Observing::Asked
            && self.core.membership().is_member(self.core.me())
    }

    /// Takes note of what the replica has learned about its membership.
    pub(super) fn update_observing(&mut self) {
        self.standings.observing = match self.standings.observing {
            Observing::Asked if self.standings.freshness.is_reached_by(self.core.commit()) => {
                Observing::Confirmed
            }
            // The leader's last message came before the removal, so the log still lists this replica as a member.
            Observing::Confirmed if self.is_told_of_removal => Observing::Asked,
            Observing::Stopped if self.is_certainly_member() => Observing::Unasked,
            unchanged => unchanged,
        };
        self.standings.was_member |= self.is_certainly_member();
    }

    pub(super) fn part(&self) -> Part {
        let follows_root = self.id == GroupId::ROOT && !self.core.membership().is_member(self.core.me());

        if self.observes() || follows_root {
            Part::Observer
        } else if self.core.membership().is_member(self.core.me()) && !self.is_removed() {
            Part::Member
        } else {
            Part::None
        }
    }
}

impl Node {
    /// Lets the replica on a node, perhaps this one, follow its group without a vote. Delivery is not confirmed.
    pub fn observe(&mut self, group: GroupId, node: NodeId) {
        if node == self.me.node {
            self.set_observing(group, Observing::Asked);
        } else {
            self.host.send_note(group, node, &Note::Observe);
        }
    }

    /// Lets the replica on a node, perhaps this one, stop following its group. Does nothing for a member. Delivery is not confirmed.
    pub fn stop_observing(&mut self, group: GroupId, node: NodeId) {
        if node != self.me.node {
            self.host.send_note(group, node, &Note::StopObserving);
        } else if self.groups.get(&group).is_some_and(Group::observes) {
            self.set_observing(group, Observing::Stopped);
        }
    }

    /// Whether the application has asked the replica here to observe.
    pub(crate) fn is_observer(&self, group: GroupId) -> bool {
        self.groups.get(&group).is_some_and(|group| group.standings.observing.is_wanted())
    }

    /// Takes back [`Node::observe`] for a replica that has turned out to be a member.
    pub(crate) fn restore_observer(&mut self, group: GroupId, was_observer: bool) {
        self.set_observing(group, if was_observer { Observing::Confirmed } else { Observing::Unasked });
    }

    fn set_observing(&mut self, group: GroupId, observing: Observing) {
        if let Some(open) = self.groups.get_mut(&group) {
            open.standings.observing = observing;
            open.standings.was_member &= observing != Observing::Asked;
            self.host.unpublished.insert(group);
            self.ready.insert(group);
        }
    }
}
