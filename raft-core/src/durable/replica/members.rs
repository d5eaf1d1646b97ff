//! Changes of the members and of the leader, and how a removed replica learns of its removal.

use super::DurableReplica;
use crate::durable::machine::Machine;
use crate::durable::output::{Output, Refusal};
use crate::durable::packet::{Body, Position};
use crate::durable::requests::Proposal;
use crate::id::{LogIndex, NodeId, ReplicaId, Time};
use crate::membership::MembershipChange;
use crate::raft::transfer::TransferError;

impl<M: Machine, R> DurableReplica<M, R> {
    /// Proposes a change of the membership. [`Output::Change`] follows when the first entry of the change is decided.
    ///
    /// The leader takes the remaining steps by itself, for example the promotion of a learner. See
    /// [`Raft::propose_membership`](crate::Raft::propose_membership).
    pub fn change_membership(&mut self, now: Time, change: MembershipChange, request: R) {
        let now = self.advance(now);
        let proposed = self.raft.propose_membership(now, change).map_err(Refusal::Change);
        self.track(proposed, Proposal::Change(request));
        self.absorb(None);
    }

    /// Sends the state and all later commands to `observer`, whenever this replica leads. An observer serves reads, but
    /// never votes, and no commit waits for it. Does nothing for a member.
    ///
    /// The replica neither stores nor replicates its observers, so call this on each voter after each start.
    pub fn add_observer(&mut self, now: Time, observer: ReplicaId) {
        let now = self.advance(now);
        self.raft.admit_learner(now, observer);
        self.absorb(None);
    }

    /// Undoes [`DurableReplica::add_observer`].
    pub fn remove_observer(&mut self, node: NodeId) {
        self.raft.dismiss_learner(node);
        self.absorb(None);
    }

    /// See [`Raft::transfer_leadership`](crate::Raft::transfer_leadership).
    ///
    /// # Errors
    /// See [`TransferError`].
    pub fn transfer_leadership(&mut self, now: Time, to: Option<NodeId>) -> Result<NodeId, TransferError> {
        let now = self.advance(now);
        let chosen = self.raft.transfer_leadership(now, to);
        self.absorb(None);
        chosen
    }

    /// Whether neither the committed membership nor the latest membership contains `replica`.
    fn excludes(&self, replica: ReplicaId) -> bool {
        let committed = self.raft.membership_at(self.raft.commit());
        let lacks = committed.is_some_and(|it| !it.voters().voters().is_empty() && !it.is_member(replica));
        lacks && !self.raft.membership().is_member(replica)
    }

    /// Called when another membership is committed.
    pub(super) fn check_membership(&mut self) {
        let committed = self.raft.membership_at(self.raft.commit());
        self.was_member |= committed.is_some_and(|it| it.is_member(self.raft.me()));

        if self.excludes(self.raft.me()) {
            self.report_removal();
        }
    }

    /// A replica that was down during its removal still campaigns. Any member answers, because the removed replica may
    /// not know the leader.
    pub(super) fn dismiss_if_removed(&mut self, candidate: ReplicaId) {
        if self.excludes(candidate) {
            self.send(candidate.node, Body::Fetch(Position::dismissing(candidate, self.raft.commit())));
        }
    }

    /// The membership at the committed `index` lacks this replica. That is news only if this replica knows no later
    /// membership.
    pub(super) fn on_dismissal(&mut self, index: LogIndex) {
        if index >= self.raft.membership_index().max(self.raft.commit()) {
            self.report_removal();
        }
    }

    fn report_removal(&mut self) {
        if core::mem::take(&mut self.was_member) {
            self.outputs.push_back(Output::Removed);
        }
    }
}
