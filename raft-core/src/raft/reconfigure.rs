//! Membership: who votes, who receives entries, and how that changes (Raft §6, thesis §4.3).
//!
//! A membership is in force on each replica as soon as its entry is appended there. If the entry is cut, the membership
//! before it is in force again.
//!
//! To replace voter 3 by voter 4, add 4 as a learner that replaces 3. The leader then takes each step as soon as it
//! can:
//!
//! | entry | voters | learners | next step when |
//! |---|---|---|---|
//! | 1 | 1, 2, 3 | 4, replacing 3 | 4 has caught up |
//! | 2 | 1, 2, 4 *and* 1, 2, 3 (joint) | | a majority of both sets holds entry 2 |
//! | 3 | 1, 2, 4 | | |
//!
//! Only one change is in progress at a time, and none begins before the leader has committed an entry of its own term.
//! If the leader fails in the middle, the next one goes on from the latest membership in its log. A leader that would
//! be removed first transfers leadership, so a leader is always a voter.
//!
//! No change begins unless a majority of its new voters answers the leader. Otherwise the group could end up unable to
//! elect a leader.

use crate::effect::{Content, Effect};
use crate::id::{LogIndex, NodeId, ReplicaId, Time};
use crate::membership::{ConfigurationError, Membership, MembershipChange};
use crate::progress::{Progress, Standing};
use crate::raft::lead::Proposed;
use crate::raft::{Raft, not_leading};
use crate::role::Role;

/// Why a change of the membership was refused. Nothing was appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum ChangeError {
    /// This replica does not lead.
    NotLeader {
        /// The leader, if this replica knows it.
        leader: Option<NodeId>,
    },
    /// This leader has not committed an entry of its term yet. Try again when [`Raft::is_serving`] returns true.
    NotServing,
    /// Another change is not finished.
    InProgress {
        /// The index of the latest membership.
        index: LogIndex,
    },
    /// This leader is transferring leadership.
    Transferring {
        /// The next leader.
        to: NodeId,
    },
    /// A new voter must be a learner that lacks at most [`crate::Options::promotion_lag`] committed entries.
    NotCaughtUp {
        /// The node of the new voter.
        node: NodeId,
    },
    /// No majority of the new voters answers this leader. If the change began and this leader failed, no other could be
    /// elected.
    NoMajority {
        /// The node of a new voter that does not answer.
        silent: NodeId,
    },
    /// The group already has this membership.
    NoChange,
    /// The result would not be a valid membership.
    Invalid(ConfigurationError),
    /// The group is fenced on this replica; see [`Raft::fault`].
    Fenced,
    /// The log has used up its indexes, which end at `u64::MAX - 1`.
    LogExhausted,
}

impl core::fmt::Display for ChangeError {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        match self {
            Self::NotLeader { leader } => not_leading(*leader, f),
            Self::NotServing => {
                f.write_str("the leader has just been elected and is not ready yet; try again at once")
            }
            Self::InProgress { index } => {
                write!(f, "the membership change at index {index} is not finished; try again when it is")
            }
            Self::Transferring { to } => {
                write!(f, "leadership is moving to node {to}; try again there soon")
            }
            Self::NotCaughtUp { node } => {
                write!(
                    f,
                    "node {node} has not caught up; add it as a learner, and it becomes a voter when it has"
                )
            }
            Self::NoMajority { silent } => write!(
                f,
                "most of the new voters do not answer the leader, among them node {silent}; start it or choose other \
                 voters, then try again"
            ),
            Self::NoChange => f.write_str("the group already has this membership"),
            Self::Invalid(why) => why.fmt(f),
            Self::Fenced => f.write_str("the group is fenced on this node; the node's log says why"),
            Self::LogExhausted => f.write_str("the log has no index left for another entry"),
        }
    }
}

impl core::error::Error for ChangeError {}

impl From<ConfigurationError> for ChangeError {
    fn from(why: ConfigurationError) -> Self {
        Self::Invalid(why)
    }
}

impl Raft {
    /// Begins a change of the membership.
    ///
    /// The first entry of the change is appended, and in force, when this returns. The change is finished when
    /// [`Effect::MembershipCommitted`] names a membership that is not joint. If the change removes this leader, it
    /// transfers leadership on the way, and the next leader finishes the change.
    ///
    /// [`MembershipChange::AddLearner`] is finished before the learner votes. The leader promotes it by a further change.
    ///
    /// # Errors
    /// See [`ChangeError`]; nothing was appended then.
    pub fn propose_membership(
        &mut self,
        now: Time,
        change: MembershipChange,
    ) -> Result<Proposed, ChangeError> {
        if self.fault().is_some() {
            return Err(ChangeError::Fenced);
        }
        if !matches!(self.role, Role::Leader(_)) {
            return Err(ChangeError::NotLeader { leader: self.soft_state().leader });
        }
        if !self.is_serving() {
            return Err(ChangeError::NotServing);
        }
        if let Some(to) = self.transferring_to() {
            return Err(ChangeError::Transferring { to });
        }
        let (latest, index) = (self.membership(), self.membership_index());
        if index > self.commit || latest.is_joint() {
            return Err(ChangeError::InProgress { index });
        }
        // A change of the voters takes two entries.
        if !self.has_indexes_for(2) {
            return Err(ChangeError::LogExhausted);
        }
        let next = match change {
            MembershipChange::Voters(voters) if voters.voters() == latest.voters().voters() => {
                return Err(ChangeError::NoChange);
            }
            MembershipChange::Voters(voters) => {
                let mut new = voters.voters().iter().filter(|voter| !latest.is_voter(**voter));
                if let Some(voter) = new.find(|voter| !self.is_ready(**voter)) {
                    return Err(ChangeError::NotCaughtUp { node: voter.node });
                }
                latest.towards(voters)?
            }
            MembershipChange::AddLearner(learner) if latest.learners().contains(&learner) => {
                return Err(ChangeError::NoChange);
            }
            MembershipChange::AddLearner(learner) => {
                if let Some(voter) = learner.replaces.filter(|voter| !latest.voters().is_voter(*voter)) {
                    return Err(ConfigurationError::NoSuchVoter(voter.node).into());
                }
                latest.with_learner(learner)?
            }
            MembershipChange::RemoveLearner(replica) => latest.without_learner(replica)?,
            MembershipChange::RemoveVoter(voter) => latest.towards(latest.without_voter(voter)?)?,
        };
        if let Some(silent) = self.missing_voter(now, &next) {
            return Err(ChangeError::NoMajority { silent });
        }
        Ok(self.append_membership(now, next))
    }

    /// If no majority of the voters of `next` answers this leader: the node of one that does not.
    ///
    /// An answer counts for an election timeout, and only until its connection is lost.
    fn missing_voter(&self, now: Time, next: &Membership) -> Option<NodeId> {
        let Role::Leader(leader) = &self.role else { return None };
        let timeout = self.election_timeout();
        let is_present = |voter: ReplicaId| {
            // When a learner is added on a voter's node, this leader talks to the learner, and can no longer hear the
            // voter.
            let is_replaced = next.learners().iter().any(|learner| learner.replica.node == voter.node);
            let progress = leader.peer(voter).filter(|progress| progress.is_answering && !is_replaced);
            voter == self.me || progress.is_some_and(|p| self.is_present(leader, p, now, timeout))
        };
        if next.voters().is_quorum(is_present) {
            return None;
        }
        next.voters().voters().iter().find(|voter| !is_present(**voter)).map(|voter| voter.node)
    }

    fn append_membership(&mut self, now: Time, membership: Membership) -> Proposed {
        self.append_own(1, Content::Membership(membership.clone()));
        let index = self.log.last_index();
        self.memberships.push(index, membership);
        self.membership_changed(now);
        Proposed { term: self.hard_state.term, first: index, last: index }
    }

    /// Adapts this replica to the membership that is now the latest in its log.
    pub(super) fn membership_changed(&mut self, now: Time) {
        self.push(Effect::MembershipActive { index: self.membership_index() });
        self.sync_peers(now);
        let mut nodes = core::mem::take(&mut self.nodes);
        nodes.retain(|node| self.concerns(node));
        self.nodes = nodes;
        self.confirm_reads(); // The new quorum may be smaller.
    }

    /// Sends entries to a replica that is in no membership, whenever this replica leads.
    ///
    /// Does nothing for a member. If the learner later becomes a member and is removed again, admit it again.
    pub fn admit_learner(&mut self, now: Time, learner: ReplicaId) {
        if learner.node == self.me.node || self.membership().has_node(learner.node) {
            return;
        }
        self.learners.insert(learner.node, learner);
        self.sync_peers(now);
        self.wake_leader();
    }

    /// Sends no more entries to a learner that [`Raft::admit_learner`] added.
    pub fn dismiss_learner(&mut self, node: NodeId) {
        if self.learners.remove(&node).is_some()
            && let Role::Leader(leader) = &mut self.role
        {
            leader.peers.remove(&node);
            self.nodes.retain(|other| other != node);
        }
    }

    /// Updates the list of replicas to which this leader sends entries: members, standing learners, and removed members
    /// until they know that they were removed.
    pub(super) fn sync_peers(&mut self, now: Time) {
        let memberships = &self.memberships;
        self.learners.retain(|node, _| !memberships.latest().has_node(*node));
        let next = self.log.last_index().next();
        let Role::Leader(leader) = &mut self.role else { return };
        for progress in leader.peers.values_mut() {
            progress.standing = Standing::Departing;
        }
        let membership = self.memberships.latest();
        let wanted = membership.replicas().chain(self.learners.values().copied());
        for replica in wanted.filter(|replica| *replica != self.me) {
            let standing = if membership.is_voter(replica) { Standing::Voter } else { Standing::Learner };
            match leader.peers.get_mut(&replica.node) {
                Some(progress) if progress.replica == replica => progress.standing = standing,
                _ => drop(leader.peers.insert(replica.node, Progress::new(replica, standing, next, now))),
            }
        }
        leader.peers.remove(&self.me.node);
    }

    /// While `is_deferred`, this leader promotes a learner only if it lacks no committed entry.
    ///
    /// Defer the promotion while a rate limit holds entries back. A new voter would get those entries in one burst.
    pub fn defer_promotion(&mut self, node: NodeId, is_deferred: bool) {
        if let Role::Leader(leader) = &mut self.role
            && let Some(progress) = leader.peers.get_mut(&node)
        {
            progress.is_deferred = is_deferred;
        }
    }

    /// Takes the next step of a membership change, if its time has come.
    pub(super) fn manage_membership(&mut self, now: Time) {
        let membership = self.membership();
        let is_quiet = !membership.is_joint() && membership.learners().is_empty();
        if is_quiet || !self.is_serving() || self.membership_index() > self.commit {
            return;
        }
        if self.transferring_to().is_some() || !self.has_indexes_for(1) {
            return;
        }
        if membership.is_joint() {
            if membership.voters().is_voter(self.me) {
                let settled = membership.settled();
                self.append_membership(now, settled);
            } else if let Some(to) = self.best_successor(now) {
                self.begin_transfer(now, to);
            }
            return;
        }
        let mut ready = membership.learners().iter().filter(|learner| self.is_ready(learner.replica));
        let next = ready.find_map(|learner| {
            let next = membership.towards(membership.promoting(learner).ok()?).ok()?;
            self.missing_voter(now, &next).is_none().then_some(next)
        });
        if let Some(next) = next {
            self.append_membership(now, next);
        }
    }

    /// Whether a learner may become a voter: it holds the entry that made it a learner, and lacks few committed
    /// entries.
    fn is_ready(&self, replica: ReplicaId) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        let is_learner = self.membership().learners().iter().any(|learner| learner.replica == replica);
        leader.peer(replica).filter(|_| is_learner).is_some_and(|p| {
            let lag = self.commit.since(p.matched);
            let allowed = if p.is_deferred { 0 } else { self.options.promotion_lag };
            p.matched >= self.membership_index() && lag <= allowed
        })
    }

    /// Stops sending to removed members that know of their removal or cannot be reached.
    pub(super) fn dismiss_departed(&mut self, now: Time) {
        let (index, commit) = (self.membership_index(), self.commit);
        let timeout = self.election_timeout();
        if let Role::Leader(leader) = &mut self.role {
            let sleep = &leader.sleep;
            leader.peers.retain(|_, p| {
                let knows = index <= commit && p.matched >= index && p.commit_told >= index;
                let is_lost = now.since(sleep.silent_since(p.heard)) > timeout || p.wants_snapshot();
                !p.is_departing() || !(knows || is_lost)
            });
        }
    }
}
