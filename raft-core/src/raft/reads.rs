//! Linearizable reads without a log entry: ReadIndex (thesis §6.4).
//!
//! Example: a read arrives at the leader of term 5 while the commit index is 40. The leader notes index 40 and begins
//! the next round, say 7. Its heartbeats carry the round, and followers echo it. Once a majority has echoed round 7, no
//! later leader can have committed anything before the read arrived, so the host may serve it as soon as it has applied
//! entry 40.
//!
//! A new leader does not know yet which entries are committed. Reads that arrive before the first commit of its term
//! wait for that. There are no leases: no read depends on clocks.

use alloc::boxed::Box;

use crate::effect::{Effect, ReadFailure, ReadId};
use crate::id::{LogIndex, ReplicaId, Time};
use crate::message::{Message, ReadIndexReply, ReadIndexRequest};
use crate::pending_reads::{ForwardedReads, ReadOrigin, UnconfirmedRead};
use crate::raft::Raft;
use crate::role::Role;

/// Why a read was refused at once. Nothing was read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ReadError {
    /// This replica knows no leader.
    NoLeader,
    /// Too many reads wait ([`crate::Options::max_pending_reads`]).
    Full,
    /// The group is fenced on this replica; see [`Raft::fault`].
    Fenced,
}

impl core::fmt::Display for ReadError {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str(match self {
            Self::NoLeader => "this replica knows no leader; try again soon",
            Self::Full => "too many reads wait to be confirmed; try again soon",
            Self::Fenced => "the group is fenced on this node; the node's log says why",
        })
    }
}

impl core::error::Error for ReadError {}

impl Raft {
    /// Asks when a linearizable read may be served here. Works on every member and learner.
    ///
    /// Exactly one of [`Effect::ReadReady`] and [`Effect::ReadFailed`] follows, unless this call fails or the read is
    /// cancelled.
    ///
    /// # Errors
    /// See [`ReadError`]; no effect follows then.
    pub fn read(&mut self, now: Time, read: ReadId) -> Result<(), ReadError> {
        if self.fault().is_some() {
            return Err(ReadError::Fenced);
        }
        let request = self.last_request.wrapping_add(1);
        match &mut self.role {
            Role::Leader(leader) => {
                if leader.reads.len() >= self.options.max_pending_reads {
                    return Err(ReadError::Full);
                }
                self.lead_read(ReadOrigin::Local(read));
                Ok(())
            }
            Role::Follower(follower) => {
                let Some(leader) = follower.leader() else { return Err(ReadError::NoLeader) };
                let reads = follower.reads.get_or_insert_default();
                if reads.len() >= self.options.max_pending_reads {
                    return Err(ReadError::Full);
                }
                reads.push(now, request, read);
                self.last_request = request;
                if follower.is_asleep {
                    self.wake_follower(now);
                }
                let term = self.hard_state.term;
                self.send(leader.node, Message::ReadIndex(ReadIndexRequest { term, read: request }));
                Ok(())
            }
            _ => Err(ReadError::NoLeader),
        }
    }

    /// Forgets a read: no effect for it will follow. Takes O(log n) steps while n reads wait.
    pub fn cancel_read(&mut self, read: ReadId) {
        match &mut self.role {
            Role::Leader(leader) => leader.reads.cancel(read),
            Role::Follower(follower) => {
                if let Some(reads) = &mut follower.reads {
                    reads.cancel(read);
                }
            }
            _ => {}
        }
    }

    pub(super) fn on_read_index(&mut self, from: ReplicaId, m: ReadIndexRequest) {
        let origin = ReadOrigin::Remote { node: from.node, read: m.read };
        match &self.role {
            Role::Leader(leader)
                if leader.peer(from).is_some() && leader.reads.len() < self.options.max_pending_reads =>
            {
                self.lead_read(origin);
            }
            _ => self.end_read(origin, None),
        }
    }

    pub(super) fn on_read_index_reply(&mut self, from: ReplicaId, m: ReadIndexReply) {
        let Role::Follower(follower) = &mut self.role else { return };
        if follower.leader() != Some(from) {
            return;
        }
        let Some(reads) = &mut follower.reads else { return };
        match m.index {
            Some(index) => {
                for read in reads.confirm(m.read) {
                    self.push(Effect::ReadReady { read, index });
                }
            }
            None => {
                if let Some(read) = reads.refuse(m.read) {
                    self.push(Effect::ReadFailed { read, reason: ReadFailure::NotConfirmed });
                }
            }
        }
    }

    /// When a follower stops waiting for the leader's answer to its reads. `None` if it has none.
    pub(super) fn read_deadline(&self) -> Option<Time> {
        let Role::Follower(follower) = &self.role else { return None };
        let since = follower.reads.as_ref()?.waiting_since()?;
        Some(since.after(self.options.heartbeat_interval * 2))
    }

    /// The request or its answer was lost. If the leader is alive, sends the latest request again, whose answer counts
    /// for all earlier ones. Otherwise the reads fail. A learner needs that too: it has no election timeout that would
    /// end them.
    pub(super) fn retry_reads(&mut self, now: Time) {
        let timeout = self.contact_timeout();
        let Role::Follower(follower) = &mut self.role else { return };
        let alive = follower.heard.filter(|(_, at)| now.since(*at) < timeout).map(|(leader, _)| leader);
        let latest = follower.reads.as_mut().and_then(|reads| reads.retry(now));
        match (alive, latest) {
            (Some(leader), Some(read)) => {
                let term = self.hard_state.term;
                self.send(leader.node, Message::ReadIndex(ReadIndexRequest { term, read }));
            }
            _ => {
                let reads = follower.reads.take();
                self.fail_forwarded_reads(reads);
            }
        }
    }

    fn lead_read(&mut self, origin: ReadOrigin) {
        self.wake_leader();
        let commit = self.commit;
        let Role::Leader(leader) = &mut self.role else { return };
        if commit < leader.opened {
            leader.reads.push_early(origin);
            return;
        }
        leader.round += 1;
        leader.reads.push(UnconfirmedRead { origin, index: commit, round: leader.round });
        let membership = self.memberships.latest();
        for progress in leader.peers.values_mut().filter(|p| membership.is_voter(p.replica)) {
            progress.heartbeat_due = true;
        }
        self.confirm_reads();
    }

    /// Begins the reads that have waited for the first commit of this term.
    pub(super) fn start_early_reads(&mut self) {
        let Role::Leader(leader) = &mut self.role else { return };
        for origin in leader.reads.take_early() {
            self.lead_read(origin);
        }
    }

    /// Answers the reads whose round a quorum has echoed.
    pub(super) fn confirm_reads(&mut self) {
        loop {
            let Role::Leader(leader) = &mut self.role else { return };
            let Some(first) = leader.reads.first() else { return };
            let me = self.me;
            let confirmed = |voter: ReplicaId| {
                voter == me || leader.peer(voter).is_some_and(|p| p.confirmed_round >= first.round)
            };
            if !self.memberships.latest().is_quorum(confirmed) {
                return;
            }
            leader.reads.pop();
            self.end_read(first.origin, Some(first.index));
        }
    }

    /// Tells the host or the follower that asked. `index` is `None` if the read failed.
    pub(super) fn end_read(&mut self, origin: ReadOrigin, index: Option<LogIndex>) {
        match (origin, index) {
            (ReadOrigin::Local(read), Some(index)) => self.push(Effect::ReadReady { read, index }),
            (ReadOrigin::Local(read), None) => {
                self.push(Effect::ReadFailed { read, reason: ReadFailure::NotConfirmed });
            }
            (ReadOrigin::Remote { node, read }, index) => {
                let reply = ReadIndexReply { term: self.hard_state.term, read, index };
                self.send(node, Message::ReadIndexReply(reply));
            }
        }
    }

    pub(super) fn fail_forwarded_reads(&mut self, reads: Option<Box<ForwardedReads>>) {
        for read in reads.into_iter().flat_map(|reads| reads.into_reads()) {
            self.push(Effect::ReadFailed { read, reason: ReadFailure::NotConfirmed });
        }
    }

    /// Fails every read, because the role ends in which they could be confirmed.
    pub(super) fn fail_all_reads(&mut self) {
        match &mut self.role {
            Role::Leader(leader) => {
                for origin in core::mem::take(&mut leader.reads).into_origins() {
                    self.end_read(origin, None);
                }
            }
            Role::Follower(follower) => {
                let reads = follower.reads.take();
                self.fail_forwarded_reads(reads);
            }
            _ => {}
        }
    }
}
