//! The durable replica: connects the core to the log, the state machine, the snapshots and the waiting requests.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;

use super::download::Download;
use super::identity::{GroupIdentity, Label};
use super::machine::{RestoreError, StateMachine, entry_bytes};
use super::output::{Output, Refusal};
use super::packet::{Body, Packet};
use super::record::{Image, Record, Version};
use super::recovery::{OpenError, Recovered, recover};
use super::requests::{Proposal, Proposals, Reads};
use super::settings::Settings;
use super::snapshots::Snapshots;
use super::transfers::{Congestion, Transfers};
use super::writer::{Receipt, Writer};
use crate::effect::{Effect, ReadId};
use crate::entry::{Entries, Entry, Payload};
use crate::id::{LogId, LogIndex, NodeId, ReplicaId, Time};
use crate::membership::{Configuration, MembershipChange};
use crate::message::Snapshot;
use crate::raft::Raft;
use crate::raft::lead::{ProposeError, Proposed};
use crate::raft::reads::ReadError;
use crate::raft::transfer::TransferError;
use crate::rng::Rng;

mod joining;
mod receiving;
mod sending;

/// One replica of one group, with its log and its state machine. The [module](super) lists the host's duties.
///
/// After each input, or after several inputs, call [`DurableReplica::poll`] until it returns `None`. Inputs that are not
/// separated by a poll share their writes and packets.
///
/// `R` is a value that the host passes with each request and gets back with the answer, such as the client's address or
/// a channel. Each request is answered exactly once, unless the process ends first.
pub struct DurableReplica<M: StateMachine, R = u64> {
    raft: Raft,
    settings: Settings,
    /// The latest time that the host has passed in.
    now: Time,
    entries: Entries<M::Command>,
    machine: M,
    applied: LogIndex,
    /// The bytes of the entries that were applied since the latest snapshot.
    applied_bytes: u64,
    /// On a leader, the bytes of its proposals that are not applied yet.
    pending_bytes: u64,
    /// The last leader that this replica has followed. Chunks have no label, so only the chunks of this leader count.
    leader: Option<ReplicaId>,
    writer: Writer,
    snapshots: Snapshots,
    download: Option<Download>,
    transfers: Transfers,
    congestion: Option<Congestion>,
    /// The cause that the next [`Output::Fenced`] reports.
    restore_error: Option<RestoreError>,
    proposals: Proposals<R>,
    reads: Reads<R>,
    outputs: VecDeque<Output<'static, M, R>>,
}

impl<M: StateMachine, R> DurableReplica<M, R> {
    /// Opens a replica from all records in its storage, oldest first. A new storage contains only [`Record::format`].
    ///
    /// - `machine` is the state before the first command, and must be equal on all founders. A founder stores that state at its
    ///   first start, and every later member receives the state from its leader. So a group can begin with existing data.
    /// - `founders` are the first voters of the group, and must be equal on all founders. A founder stores the list at its
    ///   first start. A replica that is not in the list waits until a leader adds it, so you can pass the same list on
    ///   every node and at every start. A storage that already belongs to a [group](Self::group) ignores the list. So
    ///   does a replica without entries as soon as a leader adds it, so a new member may also get the list of the
    ///   present members.
    /// - `seed` varies the election timeouts. Use a random number.
    ///
    /// The first output is a write. The replica ignores packets and timeouts until that write is stored.
    ///
    /// # Errors
    /// See [`OpenError`].
    pub fn open(
        records: impl IntoIterator<Item = Record<M::Command>>,
        mut machine: M,
        founders: &Configuration,
        settings: Settings,
        seed: u64,
        now: Time,
    ) -> Result<Self, OpenError> {
        settings.validate().map_err(OpenError::Settings)?;
        let recovered = recover(records)?;
        recovered.restore(&mut machine)?;
        let Recovered { replica, version, sequence, mut image, entries, restored } = recovered;

        // Each run stores a record before it sends a packet, so two runs differ even if the host repeats its seed.
        let seed = seed ^ Rng::new(sequence ^ replica.disk.as_u128() as u64).next();
        let mut writer = Writer::new(version, seed, sequence, restored.log.last_index());

        let applied = image.snapshot.last.index;
        if restored.log.last_index() == LogIndex::ZERO && has_voters(&image.snapshot) {
            // The records name the group only from its first entry on. A founder of an earlier version has stored no
            // state.
            writer.version = Version::V2 {
                group: GroupIdentity::of(image.snapshot.membership.voters()),
                has_first_state: true,
            };
            if image.state.is_empty() {
                image.state = machine.snapshot();
                writer.request_checkpoint();
            }
        } else if applied == LogIndex::ZERO && !has_voters(&image.snapshot) && founders.is_voter(replica) {
            let group = GroupIdentity::of(founders);

            // A replica that has followed a leader stays in the group of that leader.
            if version.group().map_or(entries.is_empty(), |joined| joined == group) {
                writer.version = Version::V2 { group, has_first_state: true };
                image.snapshot.membership = founders.clone().into();
                image.state = machine.snapshot();
                writer.request_checkpoint();
            }
        }

        let membership = image.snapshot.membership.clone();
        Ok(Self {
            raft: Raft::new(replica, membership, settings.options.clone(), restored, seed, now),
            settings,
            now,
            entries: Entries::new(entries),
            machine,
            applied,
            applied_bytes: 0,
            pending_bytes: 0,
            leader: None,
            writer,
            snapshots: Snapshots::new(image),
            download: None,
            transfers: Transfers::default(),
            congestion: None,
            restore_error: None,
            proposals: Proposals::new(),
            reads: Reads::new(),
            outputs: VecDeque::new(),
        })
    }

    /// Proposes a command. [`Output::Proposal`] follows, also if this replica does not lead.
    pub fn propose(&mut self, now: Time, command: M::Command, request: R) {
        self.advance(now);
        let is_full = self.pending_bytes >= self.settings.max_pending_bytes;
        let proposed = if is_full { Err(ProposeError::Full) } else { self.raft.propose(1) };
        if proposed.is_ok() {
            self.pending_bytes = self.pending_bytes.saturating_add(M::command_bytes(&command) as u64);
        }

        let id = self.track(proposed.map_err(Refusal::Propose), Proposal::Command(request));
        self.absorb(id.map(|id| Entry { id, payload: Payload::Command(command) }));
    }

    /// Begins a linearizable read, on the leader or on any other member. [`Output::Read`] follows.
    pub fn read(&mut self, now: Time, request: R) {
        let now = self.advance(now);
        // The core limits only the reads that are not confirmed yet.
        let is_full = self.reads.len() >= self.settings.options.max_pending_reads;
        let id = self.reads.insert(now.after(self.settings.request_timeout), request);

        let begun = if is_full { Err(ReadError::Full) } else { self.raft.read(now, id) };
        if let Err(why) = begun {
            self.refuse_read(id, Refusal::Read(why));
        }
        self.absorb(None);
    }

    /// Proposes a change of the membership. [`Output::Change`] follows when the first entry of the change is decided.
    ///
    /// The leader takes the remaining steps by itself, for example the promotion of a learner. See
    /// [`Raft::propose_membership`].
    pub fn change_membership(&mut self, now: Time, change: MembershipChange, request: R) {
        let now = self.advance(now);
        let proposed = self.raft.propose_membership(now, change).map_err(Refusal::Change);
        self.track(proposed, Proposal::Change(request));
        self.absorb(None);
    }

    /// See [`Raft::transfer_leadership`].
    ///
    /// # Errors
    /// See [`TransferError`].
    pub fn transfer_leadership(&mut self, now: Time, to: Option<NodeId>) -> Result<NodeId, TransferError> {
        let now = self.advance(now);
        let chosen = self.raft.transfer_leadership(now, to);
        self.absorb(None);
        chosen
    }

    /// Handles a packet of another replica. Drops a packet that is malformed or addressed to another node. A packet of
    /// another group is dropped too, and [`Output::ForeignPacket`] follows.
    pub fn receive(&mut self, now: Time, packet: Packet<M::Command>) {
        self.advance(now);
        let Packet { from, to, label, body } = packet;
        if to != self.raft.me().node || !self.writer.has_synced() {
            return;
        }

        match body {
            Body::Raft { message, entries } => self.on_message(from, label, message, entries),
            Body::Fetch(position) => match position.announced() {
                Some(time) => self.on_announcement(from.node, position.term, time),
                None => self.on_fetch(from.node, position),
            },
            Body::Chunk(chunk) => self.on_chunk(from, chunk),
        }

        self.finish_download();
    }

    /// Reports that a write is durable. A receipt from before a restart has no effect.
    pub fn stored(&mut self, now: Time, receipt: Receipt) {
        let now = self.advance(now);
        if let Some(token) = self.writer.stored(receipt) {
            self.raft.persisted(now, token);
            self.absorb(None);
        }
    }

    /// Reports that the connection to a node was lost. The report is optional, and makes a failover faster. See
    /// [`Raft::peer_unreachable`].
    pub fn peer_unreachable(&mut self, now: Time, node: NodeId) {
        let now = self.advance(now);
        self.raft.peer_unreachable(now, node);
        self.absorb(None);
    }

    /// Tells the time. Call this when [`DurableReplica::next_deadline`] has come; an earlier or later call is harmless.
    pub fn tick(&mut self, now: Time) {
        let now = self.advance(now);
        if self.writer.has_synced() {
            self.raft.tick(now);
            self.absorb(None);
            self.expire_requests(now);
        }
    }

    /// When to call [`DurableReplica::tick`] next. `None` while the replica waits for no timeout.
    pub fn next_deadline(&self) -> Option<Time> {
        let deadlines = [
            self.raft.next_deadline(),
            self.download.as_ref().and_then(Download::deadline),
            self.congestion.map(|congestion| congestion.expiry(&self.settings.options)),
            self.proposals.deadline(),
            self.reads.deadline(),
        ];
        deadlines.into_iter().flatten().min().filter(|_| self.writer.has_synced())
    }

    /// Applies committed commands, and returns the next output. `None` until the next input.
    pub fn poll(&mut self) -> Option<Output<'_, M, R>> {
        // Writes and appends go first, so that the disk and the peers work while this replica applies commands.
        if let Some(write) = self.writer.poll(&self.raft, &self.entries, self.snapshots.latest()) {
            return Some(Output::Write(write));
        }
        if self.outputs.is_empty() {
            self.replicate();
        }
        while self.outputs.is_empty() && self.apply_next() {}
        if let Some(output) = self.outputs.pop_front() {
            return Some(output);
        }
        if let Some(request) = self.reads.take_ready(self.applied) {
            return Some(Output::Read { request, state: Ok(&self.machine) });
        }

        if self.is_snapshot_due() {
            self.take_snapshot();
        }
        self.writer.poll(&self.raft, &self.entries, self.snapshots.latest()).map(Output::Write)
    }

    /// Takes a snapshot without waiting for [`Settings::snapshot_interval`], and shortens the log. The next write is then
    /// a checkpoint.
    ///
    /// Does nothing if no entry was applied since the last snapshot, or if the replica does not know the voters yet.
    pub fn take_snapshot(&mut self) {
        let is_newer = self.applied > self.snapshots.latest().snapshot.last.index;
        let Some(snapshot) = self.describe_state().filter(|snapshot| is_newer && has_voters(snapshot)) else {
            return;
        };
        self.snapshots.replace(Image { snapshot, state: self.machine.snapshot() });
        self.applied_bytes = 0;
        self.writer.request_checkpoint();

        // The storage keeps the old entries until the checkpoint is durable, so memory can drop them now.
        let oldest = self.retention_limit();
        self.raft.compacted(self.raft.compaction_limit(self.now).clamp(oldest, self.applied));
        self.entries.compact(self.raft.log().before().index);
    }

    /// The core, for its role, its leader and its membership.
    pub fn raft(&self) -> &Raft {
        &self.raft
    }

    /// The identity of this replica's group. `None` until a new member has heard from a leader, and in a group that was founded by a
    /// version of this crate without identities. The identity is final once the replica has an entry.
    pub fn group(&self) -> Option<GroupIdentity> {
        self.writer.version.group()
    }

    /// The last applied entry, inclusive.
    pub fn applied(&self) -> LogIndex {
        self.applied
    }

    /// The local state, which may lack acknowledged commands, even on a leader. To answer a client, use
    /// [`DurableReplica::read`].
    pub fn stale_state(&self) -> &M {
        &self.machine
    }

    /// Returns the present time, which never goes back.
    fn advance(&mut self, now: Time) -> Time {
        self.now = self.now.max(now);
        if self.congestion.is_some() {
            self.extend_timeouts();
        }
        self.now
    }

    /// Extends the core's timeouts during a congestion, and restores them afterwards.
    fn extend_timeouts(&mut self) {
        let options = &self.settings.options;
        self.congestion.take_if(|congestion| congestion.expiry(options) <= self.now);

        let extension = self.congestion.map(|congestion| congestion.extension(options));
        self.raft.extend_timeouts(extension.unwrap_or_default());
    }

    fn prolong_congestion(&mut self, time: Duration) {
        self.congestion.get_or_insert(Congestion::new(self.now)).prolong(self.now, time);
        self.extend_timeouts();
    }

    /// Lets a proposal wait for its entry, or refuses the proposal. Returns the entry's id.
    fn track(&mut self, proposed: Result<Proposed, Refusal>, proposal: Proposal<R>) -> Option<LogId> {
        match proposed {
            Ok(Proposed { term, last, .. }) => {
                let id = LogId::new(term, last);
                self.proposals.insert(id, self.now.after(self.settings.request_timeout), proposal);
                Some(id)
            }
            Err(why) => {
                self.outputs.push_back(proposal.refused(why));
                None
            }
        }
    }

    fn refuse_read(&mut self, id: ReadId, why: Refusal) {
        if let Some(request) = self.reads.take(id) {
            self.outputs.push_back(Output::Read { request, state: Err(why) });
        }
    }

    fn expire_requests(&mut self, until: Time) {
        while let Some(proposal) = self.proposals.take_expired(until) {
            self.outputs.push_back(proposal.unknown());
        }
        while let Some(id) = self.reads.first_expired(until) {
            self.raft.cancel_read(id);
            self.refuse_read(id, Refusal::NotConfirmed);
        }
    }

    fn send(&mut self, to: NodeId, mut body: Body<M::Command>) {
        self.invite(to, &mut body);

        let membership = self.raft.membership();
        let is_recruit = || {
            membership.voters().voter_on(to).is_none()
                || membership.learners().iter().any(|it| it.replica.node == to)
        };
        let label = match (&body, self.group()) {
            (Body::Raft { .. }, Some(group)) => Label::Group(group),
            (Body::Raft { .. }, None) => {
                Label::Unnamed { is_recruiting: self.raft.matched(to).is_some() && is_recruit() }
            }
            _ => Label::None,
        };

        self.outputs.push_back(Output::Send(Packet { from: self.raft.me(), to, label, body }));
    }

    /// Carries out the core's effects. `given` are the entries of the packet or proposal that the core has just received.
    fn absorb(&mut self, given: impl IntoIterator<Item = Entry<M::Command>>) {
        let mut given = given.into_iter();
        while let Some(effect) = self.raft.poll_effect() {
            match effect {
                Effect::Persist(persist) => {
                    self.writer.persist(&persist);
                    self.entries.store(persist.log, &mut given);
                }
                Effect::Send { to, message } => self.send(to, Body::Raft { message, entries: Vec::new() }),
                Effect::ReadReady { read, index } => self.reads.confirm(read, index),
                Effect::ReadFailed { read, .. } => self.refuse_read(read, Refusal::NotConfirmed),
                Effect::NeedSnapshot { peer, .. } => self.snapshots.offer(&mut self.raft, peer),
                Effect::InstallSnapshot { from, snapshot } => {
                    let term = self.raft.hard_state().term;
                    let earlier = self.download.take();
                    let options = &self.settings.options;
                    self.download = Some(Download::begin(earlier, self.now, from, term, snapshot, options));
                }
                Effect::RoleChanged(state) => {
                    self.pending_bytes = 0;
                    self.congestion = None;
                    self.extend_timeouts();
                    self.outputs.push_back(Output::RoleChanged(state));
                }
                Effect::MembershipCommitted { index } => {
                    self.outputs.push_back(Output::MembershipCommitted(index));
                }
                Effect::TransferAborted { to } => self.outputs.push_back(Output::TransferAborted(to)),
                Effect::Fenced { fault } => {
                    self.download = None;
                    self.expire_requests(Time::from_micros(u64::MAX));
                    self.outputs.push_back(Output::Fenced { fault, cause: self.restore_error.take() });
                }
                Effect::Commit { .. }
                | Effect::Truncated { .. }
                | Effect::MembershipActive { .. }
                | Effect::Withdraw { .. } => {}
            }
        }
        debug_assert_eq!(self.entries.len(), self.raft.log().len());

        self.snapshots.release(&self.raft);
        self.update_transfers();
        self.continue_download();
    }

    /// Applies the next committed entry and answers the proposals that the entry decides. Returns whether there was one.
    fn apply_next(&mut self) -> bool {
        let is_due = self.applied < self.raft.commit() && self.raft.fault().is_none();
        let Some(Entry { id, payload }) = self.entries.after(self.applied).next().filter(|_| is_due) else {
            return false;
        };

        let response = match payload {
            Payload::Command(command) => Some(self.machine.apply(*id, command)),
            Payload::Noop | Payload::Membership(_) => None,
        };
        self.applied = id.index;
        self.applied_bytes = self.applied_bytes.saturating_add(entry_bytes::<M>(payload));
        if let Payload::Command(command) = payload
            && id.term == self.raft.hard_state().term
        {
            self.pending_bytes = self.pending_bytes.saturating_sub(M::command_bytes(command) as u64);
        }

        while let Some(proposal) = self.proposals.take_superseded(*id) {
            self.outputs.push_back(proposal.refused(Refusal::Superseded));
        }
        if let Some(proposal) = self.proposals.take(*id) {
            self.outputs.push_back(proposal.done(response));
        }
        true
    }

    fn is_snapshot_due(&self) -> bool {
        let latest = self.snapshots.latest();
        let state_bytes = latest.state.len() as u64;
        let has_many_entries =
            self.applied.since(latest.snapshot.last.index) >= self.settings.snapshot_interval;

        has_many_entries && self.applied_bytes >= state_bytes / 2
            || self.applied_bytes >= self.settings.snapshot_bytes.max(state_bytes)
    }

    /// The last applied entry that the log must drop, even if a slow peer still needs that entry.
    fn retention_limit(&self) -> LogIndex {
        let state_bytes = self.snapshots.latest().state.len() as u64;
        // A peer that is fetching a snapshot would have to start again.
        let max_entries =
            if self.snapshots.is_offering() { u64::MAX } else { self.settings.max_retained_entries };

        let mut applied =
            self.entries.after(LogIndex::ZERO).rev().skip_while(|entry| entry.id.index > self.applied);
        let mut bytes: u64 = 0;

        let too_old = applied.find(|entry| {
            bytes = bytes.saturating_add(entry_bytes::<M>(&entry.payload));
            let exceeds_limit =
                bytes > self.settings.max_retained_bytes || self.applied.since(entry.id.index) >= max_entries;

            // A log that is smaller than the snapshot reaches a peer sooner than the snapshot.
            exceeds_limit && bytes > state_bytes
        });
        too_old.map_or(LogIndex::ZERO, |entry| entry.id.index)
    }

    /// Describes a snapshot of the present state. `None` on a fenced replica, whose state may be half restored.
    fn describe_state(&self) -> Option<Snapshot> {
        let last = LogId::new(self.raft.log().term_at(self.applied)?, self.applied);
        let membership = self.raft.membership_at(self.applied)?.clone();
        self.raft.fault().is_none().then_some(Snapshot { last, membership })
    }
}

impl<M: StateMachine, R> fmt::Debug for DurableReplica<M, R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DurableReplica")
            .field("raft", &self.raft)
            .field("applied", &self.applied)
            .field("writer", &self.writer)
            .finish_non_exhaustive()
    }
}

fn has_voters(snapshot: &Snapshot) -> bool {
    !snapshot.membership.voters().voters().is_empty()
}
