//! A replica that was removed while it was away is told so.
//!
//! It knows only the old membership, so it campaigns when it returns. Raft lets the members ignore that, and the replica
//! would ask in vain for as long as it runs. So a member whose *committed* membership lists the replica neither as voter
//! nor as learner says so, with its last committed entry. The replica then shows [`GroupStatus::removed`], and campaigns no
//! more. It keeps its log, its state and its votes: only an operator or the application may delete them.
//!
//! The member may be out of date, or the message may be old, and the group may have added the replica again since. A
//! replica becomes a voter only after the entry that added it is on its own disk. So it believes only members that have
//! committed more than its own latest membership. While it hears a leader, it believes none: the leader sends it the
//! log, which decides. For the same reason a false message stops no more than the campaigns of one replica, and only
//! until a leader speaks to it.

use raft_core::{GroupId, LogId, Membership, Message, NodeId, ReplicaId};

use crate::frame::FrameBody;
use crate::node::Node;
use crate::node::group::Group;
use crate::node::host::Host;
use crate::node::peer::standing_state::Observing;

#[cfg(doc)]
use crate::node::GroupStatus;

/// Whether a replica is outside the group by both memberships.
fn is_outside(committed: &Membership, latest: &Membership, replica: ReplicaId) -> bool {
    let is_known = !committed.voters().voters().is_empty();
    is_known && !committed.is_member(replica) && !latest.is_member(replica)
}

impl Group {
    /// Answers the campaign of a replica that is no member.
    pub(crate) fn answer_outsider(&self, host: &mut Host, from: ReplicaId, message: &Message) {
        if !matches!(message, Message::PreVote(_) | Message::Vote(_)) {
            return;
        }

        let commit = self.core.commit();
        let term = self.core.log().term_at(commit);
        let committed = self.core.membership_at(commit);
        if let (Some(term), Some(membership)) = (term, committed)
            && is_outside(membership, self.core.membership(), from)
        {
            let committed = LogId::new(term, commit);
            host.send(self.id, from.node, FrameBody::Removed { committed });
        }
    }

    /// Handles a report that this replica was no longer a member at the entry `committed`. Returns whether the report
    /// is credible and new.
    fn hear_of_removal(&mut self, committed: LogId) -> bool {
        let core = &self.core;
        let index = core.membership_index();
        let own = LogId::new(core.log().term_at(index).unwrap_or_default(), index);
        let is_credible = core.soft_state().leader.is_none()
            && core.membership().is_voter(core.me())
            && !core.is_in_doubt() // It may have lost the entry that added it again.
            && committed > own;

        is_credible && !std::mem::replace(&mut self.is_told_of_removal, true)
    }

    /// Whether the group has removed this replica, by its own log or because another member said so. An observer goes on
    /// following it, until it is told to stop.
    pub(crate) fn is_removed(&self) -> bool {
        let core = &self.core;
        let me = self.core.me();
        let commit = core.commit();
        let start = core.log().before().index.max(self.standings.joined_at.min(commit));

        let is_member = |at| core.membership_at(at).is_some_and(|membership| membership.is_member(me));
        let was_member = || {
            let later = core.memberships_between(start, commit);
            is_member(start) || later.iter().any(|(_, membership)| membership.is_member(me))
        };
        let is_out = || !is_member(commit) && !core.membership().is_member(me) && was_member();

        let observing = self.standings.observing;
        observing == Observing::Stopped || !observing.is_wanted() && (self.is_told_of_removal || is_out())
    }
}

impl Node {
    /// Another node says that the replica here was not in the group after the entry `committed`.
    pub(in crate::node) fn on_removed(&mut self, from: NodeId, id: GroupId, committed: LogId) {
        let Some(group) = self.groups.get_mut(&id) else { return };
        if group.hear_of_removal(committed) {
            tracing::warn!(
                group = %id, by = %from, %committed,
                "the group removed this replica while it was unreachable, so the replica no longer starts elections"
            );

            self.campaigns.removed(id);
            group.waits_for_turn = false; // Otherwise it would never campaign again, even if it is added again.
            self.host.unpublished.insert(id);
            self.ready.insert(id);
        }
    }
}

#[cfg(test)]
mod tests {
    use raft_core::{Configuration, DiskId, Learner};

    use super::*;

    fn replica(node: u64, disk: u128) -> ReplicaId {
        ReplicaId::new(NodeId::new(node), DiskId::new(disk))
    }

    fn voters(nodes: &[u64]) -> Configuration {
        Configuration::new(nodes.iter().map(|node| replica(*node, 1))).unwrap()
    }

    #[test]
    fn only_a_replica_in_neither_half_of_a_membership_is_outside() {
        let (three, two) = (Membership::from(voters(&[1, 2, 3])), Membership::from(voters(&[1, 2])));
        let joint = three.towards(voters(&[1, 2])).unwrap();
        let again = two.with_learner(Learner { replica: replica(3, 1), replaces: None }).unwrap();
        let third = replica(3, 1);
        assert!(is_outside(&two, &two, third));
        assert!(!is_outside(&joint, &two, third), "its removal is not committed");
        assert!(!is_outside(&two, &again, third), "it is being added again");
        assert!(is_outside(&three, &three, replica(3, 2)), "another disk is another replica");
        assert!(
            !is_outside(&Membership::none(), &Membership::none(), third),
            "this member knows nothing yet"
        );
    }
}
