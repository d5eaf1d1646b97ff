//! The durable replica: connects the core to the log, the state machine, the snapshots and the waiting requests.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;

use self::compaction::Pause;
use self::on_disk::Disk;
use super::download::Download;
use super::identity::{Fingerprint, GroupIdentity, Label};
use super::machine::{Kind, Machine, RestoreError, entry_bytes};
use super::output::{Output, Refusal};
use super::packet::{Body, Packet};
use super::requests::{Proposal, Proposals, Reads};
use super::settings::Settings;
use super::snapshots::Snapshots;
use super::transfers::{Congestion, Transfers};
use super::writer::{Receipt, Writer};
use crate::effect::{Effect, Fault, ReadId, RoleKind, SoftState};
use crate::entry::{Entries, Entry, Payload};
use crate::id::{LogId, LogIndex, NodeId, ReplicaId, Time};
use crate::message::{Message, Snapshot};
use crate::raft::Raft;
use crate::raft::lead::{ProposeError, Proposed};
use crate::raft::reads::ReadError;

mod compaction;
mod joining;
mod members;
mod on_disk;
mod opening;
mod receiving;
mod sending;

/// One replica of one group, with its log and its state machine. The [module](super) lists the host's duties.
///
/// After each input, or after several inputs, call [`DurableReplica::poll`] until it returns `None`. Inputs that are not
/// separated by a poll share their writes and packets.
///
/// `R` is a value that the host passes with each request and gets back with the answer, such as the client's address or
/// a channel. Each request is answered exactly once, unless the process ends first.
pub struct DurableReplica<M: Machine, R = u64> {
    raft: Raft,
    settings: Settings,
    /// The latest time that the host has passed in.
    now: Time,
    entries: Entries<M::Command>,
    machine: M,
    backing: Backing<M>,
    /// On one of several founders whose log has its first entry, or had it at the start.
    first_state: Option<Fingerprint>,
    applied: LogIndex,
    /// The bytes of the entries that were applied since the latest snapshot.
    applied_bytes: u64,
    /// On a leader, the bytes of its proposals that are not applied yet.
    pending_bytes: u64,
    /// The last leader that this replica has followed. Chunks have no label, so only the chunks of this leader count.
    leader: Option<ReplicaId>,
    /// Whether a membership has contained this replica since it last reported its removal.
    was_member: bool,
    writer: Writer,
    snapshots: Snapshots,
    pause: Pause,
    /// The time from the beginning of the last pause until the next input.
    last_pause: Option<Duration>,
    download: Option<Download>,
    transfers: Transfers,
    congestion: Option<Congestion>,
    /// The cause that the next [`Output::Fenced`] reports.
    cause: Option<RestoreError>,
    proposals: Proposals<R>,
    reads: Reads<R>,
    outputs: VecDeque<Output<'static, M, R>>,
}

/// Where the state is kept.
enum Backing<M> {
    Memory { snapshot: fn(&M) -> Vec<u8>, restore: fn(&mut M, &[u8]) -> Result<(), RestoreError> },
    Disk(Disk<M>),
}

impl<M: Machine> Backing<M> {
    fn disk(&self) -> Option<&Disk<M>> {
        if let Self::Disk(disk) = self { Some(disk) } else { None }
    }

    fn kind(&self) -> Kind {
        self.disk().map_or(Kind::in_memory::<M>(), |_| Kind::on_disk::<M>())
    }
}

impl<M: Machine, R> DurableReplica<M, R> {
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

    /// Handles a packet of another replica. Drops a packet that is malformed or addressed to another node. A packet of
    /// another group is dropped too, and [`Output::ForeignPacket`] follows.
    pub fn receive(&mut self, now: Time, packet: Packet<M::Command>) {
        self.advance(now);
        let Packet { from, to, label, kind, body } = packet;
        if to != self.raft.me().node || !self.writer.has_synced() {
            return;
        }

        match body {
            Body::Raft { message, entries } => self.on_message(from, label, kind, message, entries),
            Body::Fetch(position) => match (position.announced(), position.dismissal_of(self.raft.me())) {
                (Some(time), _) => self.on_announcement(from.node, position.term, time),
                (_, Some(index)) => self.on_dismissal(index),
                _ => self.on_fetch(from.node, position),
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
        self.take_announced_snapshot();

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
        if self.is_state_usable()
            && let Some(request) = self.reads.take_ready(self.applied)
        {
            return Some(Output::Read { request, state: Ok(&self.machine) });
        }

        self.take_snapshot_if_due();
        let write = self.writer.poll(&self.raft, &self.entries, self.snapshots.latest());
        write.map(Output::Write).or_else(|| self.outputs.pop_front())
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
        self.follow_pause();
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

        let is_offer = matches!(body, Body::Raft { message: Message::Snapshot(_), .. });
        let kind = if is_offer { self.backing.kind() } else { Kind::default() };
        self.outputs.push_back(Output::Send(Packet { from: self.raft.me(), to, label, kind, body }));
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
                Effect::NeedSnapshot { peer, .. } => self.offer_snapshot(peer),
                Effect::InstallSnapshot { from, snapshot } => self.begin_download(from, snapshot),
                Effect::RoleChanged(state) => self.on_role(state),
                Effect::MembershipCommitted { index } => {
                    self.outputs.push_back(Output::MembershipCommitted(index));
                    self.check_membership();
                }
                Effect::TransferAborted { to } => self.outputs.push_back(Output::TransferAborted(to)),
                Effect::Fenced { fault } => {
                    self.download = None;
                    self.expire_requests(Time::from_micros(u64::MAX));
                    self.outputs.push_back(Output::Fenced { fault, cause: self.cause.take() });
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
        let is_due = self.applied < self.raft.commit() && self.is_state_usable();
        let Some(Entry { id, payload }) = self.entries.after(self.applied).next().filter(|_| is_due) else {
            return false;
        };

        let response = match payload {
            Payload::Command(command) => Some(self.machine.apply(*id, command)),
            Payload::Noop | Payload::Membership(_) => None,
        };
        self.applied = id.index;
        if let (Backing::Disk(disk), Some(_)) = (&mut self.backing, &response) {
            disk.stored = id.index;
        }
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

    /// Whether commands and reads may use the state. A fenced replica's state may be half restored.
    fn is_state_usable(&self) -> bool {
        self.raft.fault().is_none() && !self.backing.disk().is_some_and(Disk::is_replacing)
    }

    fn fence(&mut self, fault: Fault, cause: RestoreError) {
        self.cause = Some(cause);
        self.raft.fence(fault);
    }

    fn on_role(&mut self, state: SoftState) {
        self.pending_bytes = 0;
        self.congestion = None;
        self.extend_timeouts();
        self.outputs.push_back(Output::RoleChanged(state));

        // A leader has all committed entries, and has appended a further entry.
        if state.role == RoleKind::Leader && self.applied >= self.raft.log().last_index() {
            self.fence(
                Fault::HostContract,
                "the database has applied commands that this group never had".into(),
            );
        }
    }
}

impl<M: Machine, R> fmt::Debug for DurableReplica<M, R> {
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
