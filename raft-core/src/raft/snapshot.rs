//! Snapshots: when a follower needs one, and how much of the log may be dropped (Raft §7, thesis chapter 5).
//!
//! To the core, a snapshot is the last entry that it includes and the membership at that entry. The hosts move its
//! bytes.
//!
//! Example: the leader's log starts after entry 100, because the host dropped the entries up to there. A follower that
//! holds entries up to 40 cannot continue with appends. The leader asks its host for a snapshot that includes at least
//! entry 100, say one that ends with entry 120, and offers it to the follower. The follower installs it and receives
//! entries from 121 on.
//!
//! If the follower gets the missing entries in another way, any reply that shows it ends the offer.

use alloc::boxed::Box;

use crate::effect::{Effect, Fault, LogChange};
use crate::id::{LogId, LogIndex, NodeId, ReplicaId, Time};
use crate::message::{AppendOutcome, Message, Snapshot, SnapshotOffer};
use crate::progress::{Progress, ProgressState};
use crate::raft::Raft;
use crate::role::Role;
use crate::runs::TermRuns;
use crate::stack::MembershipStack;

/// The log keeps the entries that a peer lacks until the peer has been silent for so many election timeouts.
const KEEP_FOR_ELECTION_TIMEOUTS: u32 = 10;

/// Why a snapshot was not offered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum OfferError {
    /// This replica does not lead, or the group is fenced on it.
    NotLeader,
    /// This leader does not send to the peer, or the peer no longer needs a snapshot. Drop the snapshot.
    NotWanted,
    /// The snapshot ends before the log starts, so entries would be missing between them.
    TooOld {
        /// The snapshot must include this index.
        at_least: LogIndex,
    },
    /// The last entry of the snapshot is not in this log. Or this leader made that entry and has not committed it yet.
    NotCommitted,
    /// The snapshot has another membership than this log at its last entry ([`Raft::membership_at`]).
    WrongMembership,
}

impl core::fmt::Display for OfferError {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        match self {
            Self::NotLeader => f.write_str("this replica does not lead"),
            Self::NotWanted => f.write_str("the peer does not need a snapshot"),
            Self::TooOld { at_least } => {
                write!(f, "the snapshot is too old: it must include index {at_least}, where the log starts")
            }
            Self::NotCommitted => f.write_str("the last entry of the snapshot is not committed in this log"),
            Self::WrongMembership => {
                f.write_str("the snapshot has another membership than this log at its last entry")
            }
        }
    }
}

impl core::error::Error for OfferError {}

impl Raft {
    /// Offers `peer` a snapshot, in answer to [`Effect::NeedSnapshot`].
    ///
    /// The leader repeats the offer with each heartbeat until the peer has caught up, so keep the bytes until then. The
    /// snapshot may be from an earlier run of this process, and may end after the commit index that this leader knows.
    ///
    /// # Errors
    /// See [`OfferError`]; nothing was offered then.
    pub fn offer_snapshot(&mut self, peer: NodeId, snapshot: Snapshot) -> Result<(), OfferError> {
        if self.fault().is_some() {
            return Err(OfferError::NotLeader);
        }
        let (before, commit) = (self.log.before(), self.commit);
        let Role::Leader(leader) = &mut self.role else { return Err(OfferError::NotLeader) };
        // A snapshot includes committed entries only, so any snapshot that ends before this leader's first entry is
        // fine, even if the leader does not know yet that those entries are committed. It may depend on that: after a
        // restart, this peer's answer may be the one that is missing to commit anything.
        let committed = commit.max(leader.opened.prev());
        let Some(progress) = leader.peers.get_mut(&peer) else { return Err(OfferError::NotWanted) };
        let ProgressState::Snapshot { offered } = &mut progress.state else {
            return Err(OfferError::NotWanted);
        };
        if snapshot.last.index < before.index {
            return Err(OfferError::TooOld { at_least: before.index });
        }
        if snapshot.last.index > committed || !self.log.contains(snapshot.last) {
            return Err(OfferError::NotCommitted);
        }
        if self.memberships.at(snapshot.last.index) != Some(&snapshot.membership) {
            return Err(OfferError::WrongMembership);
        }
        *offered = Some(Box::new(snapshot));
        self.repeat_snapshot_offer(peer);
        Ok(())
    }

    /// Lets a peer that has no entry begin with a snapshot, although this log has its first entry. A peer needs that if it lacks
    /// the state before the first entry. [`Effect::NeedSnapshot`] follows.
    ///
    /// Call it before the peer gets entries. Does nothing on a replica that does not lead, and ends with the leadership.
    pub fn require_snapshot(&mut self, peer: NodeId) {
        if let Role::Leader(leader) = &mut self.role
            && let Some(progress) = leader.peers.get_mut(&peer)
            && progress.matched == LogIndex::ZERO
            && !progress.wants_snapshot()
        {
            progress.state = ProgressState::Snapshot { offered: None };
            self.repeat_snapshot_offer(peer);
        }
    }

    /// Sends the offer to the peer, or asks the host for a snapshot if there is none to offer.
    pub(super) fn repeat_snapshot_offer(&mut self, peer: NodeId) {
        let (term, at_least) = (self.hard_state.term, self.log.before().index);
        let Role::Leader(leader) = &mut self.role else { return };
        let round = leader.round;
        let Some(Progress { state: ProgressState::Snapshot { offered }, .. }) = leader.peers.get_mut(&peer)
        else {
            return;
        };
        if offered.as_ref().is_some_and(|snapshot| snapshot.last.index < at_least) {
            *offered = None; // The host has compacted the log since then, so the snapshot ends too early.
        }
        match offered {
            Some(snapshot) => {
                let offer = SnapshotOffer { term, snapshot: (**snapshot).clone(), round };
                self.send(peer, Message::Snapshot(offer));
            }
            None => self.push(Effect::NeedSnapshot { peer, at_least }),
        }
    }

    pub(super) fn on_snapshot(&mut self, now: Time, from: ReplicaId, m: SnapshotOffer) {
        let last = m.snapshot.last;
        if !self.follow_sender(now, from, m.round) {
            return;
        }
        if self.installing.is_some() {
            return self.reply(AppendOutcome::Installing);
        }
        if last.index <= self.commit || self.log.contains(last) {
            // We have these entries already. A snapshot includes committed entries only, so our log agrees with the
            // leader's up to there.
            if let Role::Follower(follower) = &mut self.role {
                follower.verified = follower.verified.max(last.index);
            }
            self.set_commit(last.index);
            self.reply_matched();
        } else {
            let mut snapshot = m.snapshot;
            if snapshot.membership.voters().voters().is_empty() {
                // Its author joined later, and no entry up to here names the members. So they are still the first ones.
                snapshot.membership = self.memberships.base().clone();
            }
            self.installing = Some(Box::new(snapshot.clone()));
            self.push(Effect::InstallSnapshot { from: from.node, snapshot });
        }
    }

    /// Reports that the snapshot of [`Effect::InstallSnapshot`] and its state are durable. The log now starts after
    /// `last`.
    ///
    /// No [`Effect::Commit`] follows for the entries that the snapshot includes. A report about any other snapshot has
    /// no effect, nor has one about a snapshot that is older than the commit index by now.
    pub fn snapshot_installed(&mut self, last: LogId) {
        let Some(snapshot) = self.installing.take_if(|installing| installing.last == last) else { return };
        if self.fault().is_some() || last.index <= self.commit {
            return;
        }
        if let Role::Follower(follower) = &mut self.role {
            follower.verified = follower.verified.max(last.index);
        }
        self.commit = last.index;
        if !self.log.contains(last) {
            self.log = TermRuns::empty(last);
            self.durability.restart();
            self.memberships = MembershipStack::new(snapshot.membership, last.index);
            self.push_log_change(LogChange::Restart { after: last });
            self.push(Effect::MembershipActive { index: last.index });
        }
    }

    /// Reports that the snapshot of [`Effect::InstallSnapshot`] did not arrive or was damaged. The leader will offer
    /// one again.
    pub fn snapshot_failed(&mut self, last: LogId) {
        self.installing.take_if(|installing| installing.last == last);
    }

    /// Reports that the host has dropped all entries up to `to`, inclusive, and has a snapshot that includes them.
    ///
    /// An index before the start of the log has no effect. An index that is not committed fences the group.
    pub fn compacted(&mut self, to: LogIndex) {
        if self.fault().is_some() {
            return;
        }
        if to > self.commit {
            return self.broken(Fault::HostContract);
        }
        self.log.compact(to);
        self.memberships.compact(to);
    }

    /// The last entry that the host may drop without forcing a peer to start again from a snapshot, inclusive.
    ///
    /// On a leader, that is the lowest of the commit index, of what each peer holds that was heard within ten election
    /// timeouts, and of the last entry of each snapshot that is being sent. The host must also keep what it has not
    /// applied, and what its readers need.
    pub fn compaction_limit(&self, now: Time) -> LogIndex {
        let Role::Leader(leader) = &self.role else { return self.commit };
        let timeout = self.election_timeout().saturating_mul(KEEP_FOR_ELECTION_TIMEOUTS);
        let timeout = timeout.saturating_add(self.timer.extension());
        let needs = |p: &Progress| match &p.state {
            ProgressState::Snapshot { offered } => {
                offered.as_ref().map_or(self.log.before().index, |snapshot| snapshot.last.index)
            }
            _ => p.matched,
        };
        let fed =
            leader.peers.values().filter(|p| !p.is_departing() && self.is_present(leader, p, now, timeout));
        fed.map(needs).fold(self.commit, LogIndex::min).max(self.log.before().index)
    }
}
