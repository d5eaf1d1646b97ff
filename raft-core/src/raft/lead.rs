//! Leading: append proposals, replicate them, commit them (Raft §5.3, §5.4.2), and step down without a quorum (thesis
//! §6.2).
//!
//! A leader sends entries to its followers while its own disk is still writing them. For a commit it counts itself like
//! any other voter: with what is durable. So in a group of three, two fast followers can commit an entry before the
//! leader's disk has it (thesis §10.2.1).

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::effect::{Content, Effect, Fault, LogChange};
use crate::id::{LogIndex, NodeId, ReplicaId, Term, Time};
use crate::leader_sleep::LeaderSleep;
use crate::message::{AppendOutcome, AppendReply, AppendRequest};
use crate::pending_reads::LeaderReads;
use crate::progress::{ProgressState, Standing};
use crate::raft::{Raft, not_leading};
use crate::role::{Leader, Role};
use crate::runs::TermRuns;

/// The most entries in one append, however small they are.
const MAX_APPEND_ENTRIES: u64 = 4_096;

/// The entries that were appended for a proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Proposed {
    /// The term of all of them.
    pub term: Term,
    /// The index of the first one.
    pub first: LogIndex,
    /// The index of the last one, inclusive.
    pub last: LogIndex,
}

/// Why a proposal was refused. Nothing was appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ProposeError {
    /// This replica does not lead.
    NotLeader {
        /// The leader, if this replica knows it.
        leader: Option<NodeId>,
    },
    /// Too many entries are appended but not committed ([`crate::Options::max_uncommitted_entries`]). Or the log
    /// has used up its indexes, which end at `u64::MAX - 1`.
    Full,
    /// The proposal has no entries.
    Empty,
    /// This leader is transferring leadership. Try again after [`Effect::RoleChanged`] or [`Effect::TransferAborted`].
    Transferring {
        /// The next leader.
        to: NodeId,
    },
    /// The group is fenced on this replica; see [`Raft::fault`].
    Fenced,
}

impl core::fmt::Display for ProposeError {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        match self {
            Self::NotLeader { leader } => not_leading(*leader, f),
            Self::Empty => f.write_str("the proposal has no entries; propose at least one"),
            Self::Full => f.write_str("too many entries wait to be committed; try again soon"),
            Self::Transferring { to } => {
                write!(f, "leadership is moving to node {to}; try again there soon")
            }
            Self::Fenced => f.write_str("the group is fenced on this node; the node's log says why"),
        }
    }
}

impl core::error::Error for ProposeError {}

impl Raft {
    pub(super) fn become_leader(&mut self, now: Time) {
        let (before, next) = (self.soft_state(), self.log.last_index().next());
        self.role = Role::Leader(Box::new(Leader {
            peers: BTreeMap::new(),
            opened: next,
            round: 1,
            reads: LeaderReads::default(),
            heartbeat_at: now.after(self.heartbeat_interval()),
            sleep: LeaderSleep::awake(now),
            transfer: None,
        }));
        self.sync_peers(now);
        self.timer.leader_found();
        self.announce(before);
        self.append_own(1, Content::Noop);
    }

    /// Appends `count` entries in the leader's term. The host holds their payloads, in the same order.
    ///
    /// An entry is committed once [`Effect::Commit`] reaches its index and the log there still has the term
    /// [`Proposed::term`]. If it has another term by then, the entry will never be committed. If a snapshot has replaced
    /// it, only that state can tell.
    ///
    /// A proposal is not atomic: a new leader may commit its first entries and replace the others.
    ///
    /// # Errors
    /// See [`ProposeError`]; nothing was appended then.
    pub fn propose(&mut self, count: u64) -> Result<Proposed, ProposeError> {
        if self.fault().is_some() {
            return Err(ProposeError::Fenced);
        }
        let Role::Leader(leader) = &self.role else {
            return Err(ProposeError::NotLeader { leader: self.soft_state().leader });
        };
        if let Some(transfer) = leader.transfer {
            return Err(ProposeError::Transferring { to: transfer.to.node });
        }
        if count == 0 {
            return Err(ProposeError::Empty);
        }
        let uncommitted = self.log.last_index().since(self.commit);
        if uncommitted.saturating_add(count) > self.options.max_uncommitted_entries
            || !self.has_indexes_for(count)
        {
            return Err(ProposeError::Full);
        }
        let first = self.log.last_index().next();
        self.append_own(count, Content::Payloads);
        Ok(Proposed { term: self.hard_state.term, first, last: self.log.last_index() })
    }

    /// Whether `count` more entries fit into the range of indexes.
    pub(super) fn has_indexes_for(&self, count: u64) -> bool {
        count <= LogIndex::LAST.since(self.log.last_index())
    }

    pub(super) fn append_own(&mut self, count: u64, content: Content) {
        self.wake_leader();
        let before = self.log.last_index();
        self.log.append(self.hard_state.term, count);
        let Some(entries) = self.log.slice(before, self.log.last_index()) else { return };
        self.push_log_change(LogChange::Append { cut: None, entries, content });
    }

    /// Lets this leader tell a peer of each commit at once, for the present log and the next `entries` entries, even without
    /// [`Options::prompt_commits`](crate::Options::prompt_commits). Does not wake the group. Does nothing on a replica that does
    /// not lead, and ends with the leadership.
    pub fn tell_commits(&mut self, peer: NodeId, entries: u64) {
        if let Role::Leader(leader) = &mut self.role
            && let Some(progress) = leader.peers.get_mut(&peer)
        {
            progress.prompt_until = LogIndex::new(self.log.last_index().as_u64().saturating_add(entries));
        }
    }

    /// Builds the next append for a peer, or returns `None` if there is nothing to tell it now.
    ///
    /// Call this whenever there is room to send to the peer, until it returns `None`. While there is no room, new
    /// entries collect and go out together in the next append. Drain [`Raft::poll_effect`] afterwards: this call may
    /// have asked for a snapshot ([`Effect::NeedSnapshot`]).
    ///
    /// `read` receives the terms of the entries that may be sent and the most bytes they may have. It reads the
    /// payloads, checks that their terms are the given ones, and returns the last index that it read and the number of
    /// bytes. One entry is always allowed, however large. If `read` returns `None`, the peer gets a heartbeat or the
    /// commit index if either is due, and no entries.
    pub fn poll_append(
        &mut self,
        peer: NodeId,
        read: impl FnOnce(&TermRuns, u64) -> Option<(LogIndex, u64)>,
    ) -> Option<AppendRequest> {
        if self.fault().is_some() {
            return None;
        }
        let Role::Leader(leader) = &mut self.role else { return None };
        let progress = leader.peers.get_mut(&peer)?;
        let (before, last) = (self.log.before().index, self.log.last_index());
        if progress.next() <= before && !progress.wants_snapshot() {
            progress.state = ProgressState::Snapshot { offered: None };
            let need = Effect::NeedSnapshot { peer, at_least: before };
            self.push(need);
            return self.poll_append(peer, read);
        }
        let after = progress.next().prev().max(before);
        let last = if progress.standing == Standing::Voter { last } else { last.min(self.commit) };
        let has_entries = progress.next() <= last && progress.has_room(&self.options);
        let taken = if has_entries {
            let all = self.log.slice(after, last.min(after.plus(MAX_APPEND_ENTRIES)))?;
            match read(&all, self.options.max_append_bytes) {
                Some((to, bytes)) if to == all.last_index() => Some((all, bytes)),
                Some((to, bytes)) if to > after => Some((all.slice(after, to)?, bytes)),
                _ => None,
            }
        } else {
            None
        };
        let has_news = (self.options.prompt_commits || progress.commit_told < progress.prompt_until)
            && progress.commit_told < self.commit
            && progress.has_room(&self.options);
        if taken.is_none() && !has_news && !progress.heartbeat_due && !progress.wants_probe() {
            return None;
        }
        let (entries, bytes) = match taken {
            Some(taken) => taken,
            None => (self.log.slice(after, after)?, 0),
        };
        progress.heartbeat_due = false;
        progress.commit_told = self.commit;
        progress.sent(entries.before(), entries.last_index(), bytes);
        let memberships = self.memberships.between(entries.before().index, entries.last_index()).to_vec();
        let (term, commit, round) = (self.hard_state.term, self.commit, leader.round);
        Some(AppendRequest { term, entries, memberships, commit, round })
    }

    pub(super) fn on_heartbeat_time(&mut self, now: Time) {
        let timeout = self.contact_timeout();
        let interval = self.heartbeat_interval();
        let Role::Leader(leader) = &mut self.role else { return };
        leader.heartbeat_at = now.after(interval);
        leader.sleep.on_heartbeat_time(now);
        let (me, leader) = (self.me, &*leader);
        let is_heard = |voter: ReplicaId| {
            voter == me
                || leader
                    .peer(voter)
                    .is_some_and(|p| now.since(leader.sleep.silent_since(p.heard)) <= timeout)
        };
        if !self.memberships.latest().is_quorum(is_heard) {
            // No majority has answered for an election timeout, so another leader may exist: step down.
            return self.become_follower(now, self.hard_state.term, None);
        }
        self.dismiss_departed(now);
        self.manage_transfer(now);
        self.manage_membership(now);
        if self.ask_to_sleep() {
            return;
        }
        let Role::Leader(leader) = &mut self.role else { return };
        let mut behind = Vec::new();
        for (node, progress) in &mut leader.peers {
            progress.heartbeat_due = true;
            if progress.wants_snapshot() {
                behind.push(*node);
            }
        }
        for node in behind {
            self.repeat_snapshot_offer(node);
        }
    }

    pub(super) fn on_append_reply(&mut self, now: Time, from: ReplicaId, m: AppendReply) {
        let last = self.log.last_index();
        let Role::Leader(leader) = &mut self.role else { return };
        let round = m.round.min(leader.round);
        let Some(progress) = leader.peer_mut(from) else { return };
        progress.answered(now, round);
        match m.outcome {
            AppendOutcome::Matched { matched } if matched > last => {
                return self.broken(Fault::UnknownEntryAcknowledged);
            }
            AppendOutcome::Matched { matched } => progress.on_matched(matched, self.log.before().index),
            AppendOutcome::Installing => {}
            AppendOutcome::Conflict { prev, hint } => {
                // The follower does not hold `prev`. `hint` is its last entry whose term is not above that of `prev`,
                // so the logs may agree there. Our own log gets the same treatment, which skips a whole term in one
                // exchange.
                if progress.refusal_is_current(prev) && self.log.contains(prev) {
                    let below = prev.index.prev();
                    let agree = self.log.floor_by_term(hint).index.min(below).min(hint.index);
                    if progress.is_probing() {
                        // If the follower had acknowledged entries after `agree`, it has lost them: resend from there.
                        // Entries that were committed with its help stay committed. Only a probe proves the loss: of
                        // several appends in flight, a later one may arrive first and be refused.
                        progress.lost_after(agree);
                    }
                    progress.probe_from(agree.next());
                }
            }
        }
        if progress.matched > self.commit {
            self.advance_commit(now);
        }
        self.confirm_reads();
        self.try_hand_over(now);
        self.manage_membership(now);
    }

    /// Commits what a quorum holds durably, if its last entry is of this term.
    ///
    /// Entries of earlier terms are committed along with it, never alone: a later leader could still replace them,
    /// although a majority holds them (Raft §5.4.2, figure 8).
    pub(super) fn advance_commit(&mut self, now: Time) {
        let Role::Leader(leader) = &self.role else { return };
        let (me, own) = (self.me, self.durability.durable());
        let held = |voter: ReplicaId| {
            if voter == me {
                own
            } else {
                leader.peer(voter).map_or(LogIndex::ZERO, |progress| progress.matched)
            }
        };
        let index = self.memberships.latest().quorum_index(held);
        if index > self.commit && self.log.term_at(index) == Some(self.hard_state.term) {
            self.set_commit(index);
            self.start_early_reads();
            self.manage_membership(now);
        }
    }
}
