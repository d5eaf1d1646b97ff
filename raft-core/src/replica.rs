//! A replica with its log in memory: Raft without a disk and a network to write first.
//!
//! [`Replica`] does most of a host's work for a [`Raft`]. The caller carries [`Envelope`]s between replicas and tells
//! the time.
//!
//! Everything is lost when the process ends. So a replica that starts again must use a new [`crate::DiskId`] and join
//! as a learner. Groups of these replicas never sleep, because nothing reports on their nodes. For a replica
//! that restarts, see [`crate::durable`].

use alloc::collections::VecDeque;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::effect::{Effect, Fault, Persist, ReadFailure, ReadId, SoftState};
use crate::entry::{Entries, Entry, Payload, with_memberships};
use crate::id::{LogId, LogIndex, NodeId, ReplicaId, Time};
use crate::membership::{Membership, MembershipChange};
use crate::message::{Message, Snapshot};
use crate::options::Options;
use crate::raft::lead::{ProposeError, Proposed};
use crate::raft::reads::ReadError;
use crate::raft::reconfigure::ChangeError;
use crate::raft::snapshot::OfferError;
use crate::raft::transfer::TransferError;
use crate::raft::{Raft, Restored};

/// A message to another replica, together with the entries that it names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Envelope<C> {
    /// The sender. The network must guarantee that this is correct.
    pub from: ReplicaId,
    /// The receiving node.
    pub to: NodeId,
    /// The message.
    pub message: Message,
    /// The entries of an append, in order. Empty for other messages.
    pub entries: Vec<Entry<C>>,
}

/// What the caller of a [`Replica`] must do or may want to know.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event<C> {
    /// Deliver this to the node [`Envelope::to`]. It may get lost.
    Send(Envelope<C>),
    /// Apply this command to the state machine. Each command comes once, in the order of the log.
    Apply {
        /// The entry of the command.
        id: LogId,
        /// The command.
        command: C,
    },
    /// Serve this read now: everything that it must see is applied.
    ReadReady(ReadId),
    /// The read could not be confirmed. Nothing was read, so it is safe to try again.
    ReadFailed(ReadId, ReadFailure),
    /// The role, the term or the known leader changed.
    RoleChanged(SoftState),
    /// The membership in the entry at this index is committed.
    MembershipCommitted(LogIndex),
    /// A peer lacks entries that this leader has dropped. Call [`Replica::offer_snapshot`], and keep a copy of the state
    /// as it is at that moment: the peer needs exactly the state after the snapshot's last entry.
    NeedSnapshot {
        /// The node of the peer.
        peer: NodeId,
        /// The snapshot must include this index.
        at_least: LogIndex,
    },
    /// Fetch the state of this snapshot from `from`, and replace the local state with it. Then call
    /// [`Replica::snapshot_installed`].
    InstallSnapshot {
        /// The leader's node.
        from: NodeId,
        /// The snapshot.
        snapshot: Snapshot,
    },
    /// The transfer of leadership to this node failed.
    TransferAborted(NodeId),
    /// The replica does nothing more, for this reason.
    Fenced(Fault),
}

/// One replica of one group, with its log in memory. `C` is the application's type of command. It is cloned often.
#[derive(Clone, Debug)]
pub struct Replica<C> {
    raft: Raft,
    entries: Entries<C>,
    applied: LogIndex,
    /// Confirmed reads that wait for their index to be applied.
    reads: Vec<(LogIndex, ReadId)>,
    events: VecDeque<Event<C>>,
}

impl<C: Clone> Replica<C> {
    /// A replica with an empty log. `membership` is that of the new group. If the group exists already, pass
    /// [`Membership::none`], and let its leader add the replica.
    pub fn new(
        me: ReplicaId,
        membership: impl Into<Membership>,
        options: impl Into<Arc<Options>>,
        seed: u64,
        now: Time,
    ) -> Self {
        let raft = Raft::new(me, membership, options, Restored::default(), seed, now);
        let entries = Entries::new(Vec::new());
        Self { raft, entries, applied: LogIndex::ZERO, reads: Vec::new(), events: VecDeque::new() }
    }

    /// The core, for its state.
    pub fn raft(&self) -> &Raft {
        &self.raft
    }

    /// The last applied entry, inclusive.
    pub fn applied(&self) -> LogIndex {
        self.applied
    }

    /// Handles a message. Drops it if the entries in the envelope are not those that the message names.
    pub fn receive(&mut self, now: Time, envelope: Envelope<C>) {
        let Envelope { from, message, entries, .. } = envelope;
        let Some(message) = with_memberships(message, &entries) else { return };
        self.raft.receive(now, from, message);
        self.absorb(now, entries);
    }

    /// Tells the time. Call this when [`Raft::next_deadline`] has come; an earlier or later call is harmless.
    pub fn tick(&mut self, now: Time) {
        self.raft.tick(now);
        self.absorb(now, Vec::new());
    }

    /// Appends a command, if this replica leads. [`Raft::propose`] says when it is committed.
    ///
    /// # Errors
    /// See [`ProposeError`]; nothing was appended then.
    pub fn propose(&mut self, now: Time, command: C) -> Result<Proposed, ProposeError> {
        let proposed = self.raft.propose(1)?;
        let id = LogId::new(proposed.term, proposed.last);
        self.absorb(now, alloc::vec![Entry { id, payload: Payload::Command(command) }]);
        Ok(proposed)
    }

    /// See [`Raft::propose_membership`].
    ///
    /// # Errors
    /// See [`ChangeError`].
    pub fn propose_membership(
        &mut self,
        now: Time,
        change: MembershipChange,
    ) -> Result<Proposed, ChangeError> {
        let proposed = self.raft.propose_membership(now, change)?;
        self.absorb(now, Vec::new());
        Ok(proposed)
    }

    /// Asks for a linearizable read: [`Event::ReadReady`] follows when it may be served. See [`Raft::read`].
    ///
    /// A confirmed read waits until this replica has applied enough. One that is cut off or removed then may wait for good,
    /// so give each read a timeout, and call [`Replica::cancel_read`] after it.
    ///
    /// # Errors
    /// See [`ReadError`].
    pub fn read(&mut self, now: Time, read: ReadId) -> Result<(), ReadError> {
        self.raft.read(now, read)?;
        self.absorb(now, Vec::new());
        Ok(())
    }

    /// Forgets a read: no event for it will follow.
    pub fn cancel_read(&mut self, read: ReadId) {
        self.raft.cancel_read(read);
        self.reads.retain(|(_, waiting)| *waiting != read);
        self.events.retain(|event| !matches!(event, Event::ReadFailed(failed, _) if *failed == read));
    }

    /// See [`Raft::transfer_leadership`].
    ///
    /// # Errors
    /// See [`TransferError`].
    pub fn transfer_leadership(&mut self, now: Time, to: Option<NodeId>) -> Result<NodeId, TransferError> {
        self.with(now, |raft| raft.transfer_leadership(now, to))
    }

    /// See [`Raft::peer_unreachable`].
    pub fn peer_unreachable(&mut self, now: Time, node: NodeId) {
        self.with(now, |raft| raft.peer_unreachable(now, node));
    }

    /// See [`Raft::admit_learner`].
    pub fn admit_learner(&mut self, now: Time, learner: ReplicaId) {
        self.with(now, |raft| raft.admit_learner(now, learner));
    }

    /// See [`Raft::dismiss_learner`].
    pub fn dismiss_learner(&mut self, now: Time, node: NodeId) {
        self.with(now, |raft| raft.dismiss_learner(node));
    }

    /// See [`Raft::offer_snapshot`].
    ///
    /// # Errors
    /// See [`OfferError`].
    pub fn offer_snapshot(&mut self, now: Time, peer: NodeId, snapshot: Snapshot) -> Result<(), OfferError> {
        self.with(now, |raft| raft.offer_snapshot(peer, snapshot))
    }

    /// For inputs that neither append payloads nor compact the log.
    fn with<T>(&mut self, now: Time, input: impl FnOnce(&mut Raft) -> T) -> T {
        let answer = input(&mut self.raft);
        self.absorb(now, Vec::new());
        answer
    }

    /// Describes a snapshot of the current state, which includes exactly the applied entries. `None` if the log starts
    /// after the last of them.
    pub fn snapshot(&self) -> Option<Snapshot> {
        let log = self.raft.log();
        let last = LogId::new(log.term_at(self.applied)?, self.applied);
        Some(Snapshot { last, membership: self.raft.membership_at(self.applied)?.clone() })
    }

    /// Drops the entries up to `to`, inclusive, except those that are not applied yet. The caller must have a snapshot
    /// that includes them.
    pub fn compact(&mut self, to: LogIndex) {
        self.raft.compacted(to.min(self.applied));
        self.entries.compact(self.raft.log().before().index);
    }

    /// Reports that the state of the snapshot from [`Event::InstallSnapshot`] is in place. Any other snapshot has no
    /// effect.
    pub fn snapshot_installed(&mut self, now: Time, last: LogId) {
        let before = self.raft.commit();
        self.with(now, |raft| raft.snapshot_installed(last));
        if self.raft.commit() > before {
            self.applied = last.index;
        }
    }

    /// Reports that the snapshot from [`Event::InstallSnapshot`] did not arrive. The leader will offer one again.
    pub fn snapshot_failed(&mut self, now: Time, last: LogId) {
        self.with(now, |raft| raft.snapshot_failed(last));
    }

    /// Takes the next event. Call this after each input, until it returns `None`.
    pub fn poll(&mut self) -> Option<Event<C>> {
        if let Some(event) = self.events.pop_front() {
            return Some(event);
        }
        while self.applied < self.raft.commit() {
            let Entry { id, payload } = self.entries.after(self.applied).next()?.clone();
            self.applied = id.index;
            if let Payload::Command(command) = payload {
                return Some(Event::Apply { id, command });
            }
        }
        if let Some(at) = self.reads.iter().position(|(index, _)| *index <= self.applied) {
            return Some(Event::ReadReady(self.reads.swap_remove(at).1));
        }
        let peers: Vec<NodeId> = self.raft.peers().collect();
        peers.into_iter().find_map(|to| self.poll_append(to)).map(Event::Send)
    }

    fn poll_append(&mut self, to: NodeId) -> Option<Envelope<C>> {
        let append = self.raft.poll_append(to, |range, _| Some((range.last_index(), range.len())))?;
        let following = self.entries.after(append.entries.before().index);
        let entries = following.take(append.entries.len() as usize).cloned().collect();
        Some(Envelope { from: self.raft.me(), to, message: Message::Append(append), entries })
    }

    /// Carries out the core's effects, or turns them into events. `given` are the entries of the message or proposal
    /// that the core has just received.
    fn absorb(&mut self, now: Time, given: Vec<Entry<C>>) {
        let mut given = given.into_iter();
        while let Some(effect) = self.raft.poll_effect() {
            let event = match effect {
                Effect::Persist(Persist { token, log, .. }) => {
                    self.entries.store(log, &mut given);
                    self.raft.persisted(now, token);
                    continue;
                }
                Effect::Send { to, message } => {
                    Event::Send(Envelope { from: self.raft.me(), to, message, entries: Vec::new() })
                }
                Effect::ReadReady { read, index } => {
                    self.reads.push((index, read));
                    continue;
                }
                Effect::ReadFailed { read, reason } => Event::ReadFailed(read, reason),
                Effect::RoleChanged(state) => Event::RoleChanged(state),
                Effect::MembershipCommitted { index } => Event::MembershipCommitted(index),
                Effect::NeedSnapshot { peer, at_least } => Event::NeedSnapshot { peer, at_least },
                Effect::InstallSnapshot { from, snapshot } => Event::InstallSnapshot { from, snapshot },
                Effect::TransferAborted { to } => Event::TransferAborted(to),
                Effect::Fenced { fault } => Event::Fenced(fault),
                Effect::Commit { .. }
                | Effect::Truncated { .. }
                | Effect::MembershipActive { .. }
                | Effect::Withdraw { .. } => continue,
            };
            self.events.push_back(event);
        }
        debug_assert_eq!(self.entries.len(), self.raft.log().len());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Configuration, DiskId, Term};

    fn only_voter() -> Replica<u32> {
        let me = ReplicaId::new(NodeId::new(1), DiskId::new(1));
        let voters = Configuration::new([me]).unwrap();
        let mut replica = Replica::new(me, voters, Options::default(), 1, Time::ZERO);
        replica.tick(Time::ZERO);
        while replica.poll().is_some() {}
        replica
    }

    #[test]
    fn a_read_can_be_cancelled_after_it_is_confirmed() {
        let mut replica = only_voter();
        replica.read(Time::ZERO, ReadId(1)).unwrap();
        replica.read(Time::ZERO, ReadId(2)).unwrap();
        replica.cancel_read(ReadId(1));
        assert_eq!([replica.poll(), replica.poll()], [Some(Event::ReadReady(ReadId(2))), None]);
    }

    #[test]
    fn an_unexpected_snapshot_report_skips_no_command() {
        let mut replica = only_voter();
        for command in 0..5 {
            replica.propose(Time::ZERO, command).unwrap();
        }
        replica.snapshot_installed(Time::ZERO, LogId::new(Term::new(1), LogIndex::new(4)));
        let applied = |event| match event {
            Event::Apply { command, .. } => Some(command),
            _ => None,
        };
        let all: Vec<u32> = core::iter::from_fn(|| replica.poll()).filter_map(applied).collect();
        assert_eq!(all, [0, 1, 2, 3, 4]);
    }
}
