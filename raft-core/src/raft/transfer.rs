//! Leadership transfer (thesis §3.10): on request, or because the leader's disk is full or too slow.
//!
//! The leader accepts no more proposals and waits until the chosen voter holds its whole log. Then it tells that voter
//! to campaign, and steps down. If the voter has not caught up within an election timeout, the leader accepts proposals
//! again.

use crate::Liveness;
use crate::effect::Effect;
use crate::health::StorageHealth;
use crate::id::{NodeId, ReplicaId, Time};
use crate::message::{Message, TimeoutNow};
use crate::raft::{Raft, not_leading};
use crate::role::{Role, Transfer};

/// Why leadership was not transferred. Nothing has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TransferError {
    /// This replica does not lead.
    NotLeader {
        /// The leader, if this replica knows it.
        leader: Option<NodeId>,
    },
    /// Another transfer is in progress.
    Transferring {
        /// The next leader.
        to: NodeId,
    },
    /// No voter is on this node, or it is this leader's own node.
    NoSuchVoter(NodeId),
    /// No other voter answers.
    NoSuccessor,
    /// The group is fenced on this replica; see [`Raft::fault`].
    Fenced,
    /// The host has reported this node as [silent](Raft::node_liveness), and its voter has not answered since.
    Unreachable(NodeId),
}

impl core::fmt::Display for TransferError {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        match self {
            Self::NotLeader { leader } => not_leading(*leader, f),
            Self::Transferring { to } => {
                write!(f, "leadership is already moving to node {to}; try again when that has ended")
            }
            Self::NoSuchVoter(node) => write!(f, "node {node} is not another voter of this group"),
            Self::NoSuccessor => f.write_str("no other voter answers the leader"),
            Self::Fenced => f.write_str("the group is fenced on this node; the node's log says why"),
            Self::Unreachable(node) => {
                write!(f, "node {node} is unreachable; start it or choose another voter")
            }
        }
    }
}

impl core::error::Error for TransferError {}

impl Raft {
    /// Begins to transfer leadership to the voter on node `to`. `None` chooses among the voters that are up to date, by
    /// their [priorities](Self::set_peer_priority) and then by their logs.
    ///
    /// Returns the chosen node. The transfer ends with [`Effect::RoleChanged`], when this replica has stepped down, or
    /// with [`Effect::TransferAborted`].
    ///
    /// # Errors
    /// See [`TransferError`].
    pub fn transfer_leadership(&mut self, now: Time, to: Option<NodeId>) -> Result<NodeId, TransferError> {
        if self.fault().is_some() {
            return Err(TransferError::Fenced);
        }
        let leader = self.soft_state().leader;
        if !matches!(self.role, Role::Leader(_)) {
            return Err(TransferError::NotLeader { leader });
        }
        if let Some(to) = self.transferring_to() {
            return Err(TransferError::Transferring { to });
        }
        let to = match to {
            Some(node) => {
                let voter = self.membership().voters().voter_on(node);
                voter.filter(|voter| *voter != self.me).ok_or(TransferError::NoSuchVoter(node))?
            }
            None => self.best_successor(now).ok_or(TransferError::NoSuccessor)?,
        };
        if self.is_unreachable(to) {
            return Err(TransferError::Unreachable(to.node));
        }

        self.begin_transfer(now, to);
        Ok(to.node)
    }

    /// Whether a voter could not campaign because its node is down. Its log may still be complete, so a leader would
    /// step down for it at once.
    fn is_unreachable(&self, voter: ReplicaId) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        let is_answering = leader.peer(voter).is_some_and(|progress| progress.is_answering);

        self.nodes.liveness(voter.node) == Some(Liveness::Silent) && !is_answering
    }

    /// Tells this leader how much it should prefer a peer as its successor. The default is 1. A peer with 0 gets no leadership:
    /// it is never chosen, and a transfer that names it waits until its priority has risen, or is aborted.
    ///
    /// Does nothing on a replica that does not lead, and ends with the leadership.
    pub fn set_peer_priority(&mut self, now: Time, peer: NodeId, priority: u8) {
        if let Role::Leader(leader) = &mut self.role
            && let Some(progress) = leader.peers.get_mut(&peer)
        {
            progress.priority = priority;
            self.try_hand_over(now);
        }
    }

    /// Reports how well the disk works.
    ///
    /// While it is not [`StorageHealth::Good`], this replica does not campaign. If it leads, it transfers leadership,
    /// or steps down if no other voter catches up in time. Do not report a *failed* write here: it must end the
    /// process.
    pub fn storage_health(&mut self, now: Time, health: StorageHealth) {
        if self.fault().is_some() {
            return;
        }
        self.storage = health;
        if health == StorageHealth::Good {
            return;
        }
        match &self.role {
            Role::Follower(_) => {}
            Role::PreCandidate(_) | Role::Candidate(_) => {
                self.become_follower(now, self.hard_state.term, None)
            }
            Role::Leader(_) => {
                self.wake_leader();
                // If this fails, `manage_transfer` tries again with each heartbeat.
                let _ = self.transfer_leadership(now, None);
            }
        }
    }

    /// The best voter to lead next, among those that have answered lately and are not about to be removed.
    pub(super) fn best_successor(&self, now: Time) -> Option<ReplicaId> {
        let Role::Leader(leader) = &self.role else { return None };
        let timeout = self.election_timeout();
        let held = |voter: &ReplicaId| {
            let progress = leader.peer(*voter).filter(|progress| progress.priority > 0)?;
            let is_current = progress.is_answering && progress.matched >= self.commit;
            let rank = (is_current, progress.priority, progress.matched);
            self.is_present(leader, progress, now, timeout).then_some((rank, *voter))
        };
        let others = self.membership().voters().voters().iter().filter(|voter| **voter != self.me);
        others.filter(|voter| !self.is_unreachable(**voter)).filter_map(held).max().map(|(_, voter)| voter)
    }

    pub(super) fn begin_transfer(&mut self, now: Time, to: ReplicaId) {
        let until = now.after(self.election_timeout());
        if let Role::Leader(leader) = &mut self.role {
            leader.transfer = Some(Transfer { to, until });
            if let Some(progress) = leader.peer_mut(to) {
                progress.heartbeat_due = true;
            }
        }
        self.wake_leader();
        self.try_hand_over(now);
    }

    /// Steps down in favour of the chosen voter, if that one holds the whole log.
    pub(super) fn try_hand_over(&mut self, now: Time) {
        let last = self.log.last_id();
        let Role::Leader(leader) = &self.role else { return };
        let Some(Transfer { to, .. }) = leader.transfer else { return };
        if leader.peer(to).is_none_or(|progress| progress.matched < last.index || progress.priority == 0) {
            return;
        }
        let term = self.hard_state.term;
        self.send(to.node, Message::TimeoutNow(TimeoutNow { term, last }));
        self.become_follower(now, term, None);
    }

    /// With each heartbeat: ends a transfer that takes too long, and begins one if the disk is not good.
    pub(super) fn manage_transfer(&mut self, now: Time) {
        let is_alone = self.membership().voters().voters() == [self.me];
        let Role::Leader(leader) = &mut self.role else { return };
        if let Some(transfer) = leader.transfer.take_if(|transfer| now >= transfer.until) {
            self.push(Effect::TransferAborted { to: transfer.to.node });
            if self.storage != StorageHealth::Good && !is_alone {
                return self.become_follower(now, self.hard_state.term, None);
            }
        }
        if self.storage != StorageHealth::Good {
            let _ = self.transfer_leadership(now, None);
        }
    }

    pub(super) fn on_timeout_now(&mut self, now: Time, from: ReplicaId, m: TimeoutNow) {
        let is_from_leader = match &self.role {
            Role::Follower(follower) => follower.leader().is_none_or(|leader| leader == from),
            Role::PreCandidate(_) => true,
            _ => false,
        };
        // Without the leader's last entry, this replica could not win.
        let has_whole_log = self.log.last_id() >= m.last;
        if is_from_leader && has_whole_log && self.may_campaign() {
            self.become_candidate(now);
        }
    }
}
