//! What `add_voter` and `remove_voter` wait for, and how the memberships in the log decide these calls.

use raft_core::{Learner, LogIndex, Membership, NodeId, Raft};

use crate::outcome::{Refusal, RequestError, UnknownReason};

/// The end of a change of the members.
#[derive(Clone, Copy, Debug)]
pub(super) enum Goal {
    /// The learner votes, and the voter that it replaces does not.
    Promote(Learner),
    /// No replica on the node votes.
    Remove(NodeId),
}

impl Goal {
    /// Whether the voters are as the call wants them. The outgoing voters of a joint membership are ignored.
    pub(super) fn is_reached(self, membership: &Membership) -> bool {
        let voters = membership.voters();
        match self {
            Self::Promote(Learner { replica, replaces }) => {
                voters.is_voter(replica) && replaces.is_none_or(|old| !voters.is_voter(old))
            }
            Self::Remove(node) => voters.voter_on(node).is_none(),
        }
    }

    /// The result of a call that has read the membership at `since`, and whose own change is committed. `None` while
    /// the leader may still reach the goal.
    pub(super) fn result(self, core: &Raft, since: LogIndex) -> Option<Result<(), RequestError>> {
        let latest = core.membership();
        if latest.is_joint() || core.membership_index() > core.commit() {
            return None;
        }
        if self.is_reached(latest) {
            return Some(Ok(()));
        }
        if core.commit() < since || self.is_pending(latest) {
            return None;
        }

        // Another change has intervened. The goal may have been reached before, while the caller did not look.
        let first = core.membership_at(since);
        let later = core.memberships_between(since.max(core.log().before().index), core.commit());
        let mut history = first.into_iter().chain(later.iter().map(|(_, membership)| membership));

        Some(if history.clone().any(|membership| self.is_reached(membership)) {
            Ok(())
        } else if first.is_none() || history.any(|membership| self.is_partly_reached(membership)) {
            Err(UnknownReason::Superseded(self.node()).into())
        } else {
            Err(Refusal::Superseded(self.node()).into())
        })
    }

    fn is_pending(self, membership: &Membership) -> bool {
        let Self::Promote(Learner { replica, .. }) = self else { return false };
        membership.learners().iter().any(|learner| learner.replica == replica)
    }

    fn is_partly_reached(self, membership: &Membership) -> bool {
        matches!(self, Self::Promote(learner) if membership.is_voter(learner.replica))
    }

    fn node(self) -> NodeId {
        match self {
            Self::Promote(learner) => learner.replica.node,
            Self::Remove(node) => node,
        }
    }
}
