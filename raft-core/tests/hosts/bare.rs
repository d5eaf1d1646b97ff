//! A host built directly on `Raft`, in which a test can plant one mistake.

use std::cell::Cell;
use std::collections::{BTreeMap, VecDeque};

use raft_core::conformance::{History, Host, Input, Output, Start};
use raft_core::durable::{Outcome, Refusal, StateMachine};
use raft_core::{
    Content, DiskId, Effect, Entry, HardState, LogChange, LogId, LogIndex, Membership, Message, NodeId,
    Payload, Persist, PersistToken, Raft, ReadId, ReplicaId, Restored, Snapshot, TermRuns, Time,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mistake {
    SendsPresentState,
    TakesPayloadsByPosition,
    ServesReadsEarly,
    IgnoresTheTermOfProposals,
    KeepsItsDiskId,
    DoesNotWriteCuts,
    DoesNotRestoreMemberships,
    DoesNotFillInMemberships,
    ReportsBeforeSync,
    ForgetsItsVote,
    NeverOffersSnapshots,
    PanicsAtSnapshots,
}

thread_local! {
    /// The mistake of all hosts in this thread.
    pub(crate) static MISTAKE: Cell<Option<Mistake>> = const { Cell::new(None) };
}

fn makes(mistake: Mistake) -> bool {
    MISTAKE.get() == Some(mistake)
}

#[derive(Clone)]
pub(crate) struct Image {
    snapshot: Snapshot,
    state: Vec<u8>,
}

pub(crate) struct Disk {
    me: ReplicaId,
    hard_state: HardState,
    image: Option<Image>,
    /// The entries after the image. At a restart, the position of an entry gives its index.
    log: Vec<Entry<u64>>,
}

enum Write {
    Persist {
        token: PersistToken,
        hard_state: Option<HardState>,
        cut: Option<LogIndex>,
        entries: Vec<Entry<u64>>,
    },
    Taken(Image),
    Fetched(Image),
}

/// An offer of a snapshot carries the whole state.
#[derive(Clone)]
pub(crate) struct Packet {
    message: Message,
    entries: Vec<Entry<u64>>,
    state: Vec<u8>,
}

pub(crate) struct BareHost {
    raft: Raft,
    disk: Disk,
    writes: VecDeque<Write>,
    payloads: BTreeMap<LogIndex, Entry<u64>>,
    state: History,
    applied: LogIndex,
    /// The state of each snapshot that this host may have offered.
    states: BTreeMap<LogId, Vec<u8>>,
    proposals: Vec<(LogId, u64)>,
    reads: Vec<(LogIndex, u64)>,
    outputs: VecDeque<Output<Packet>>,
}

impl Disk {
    fn start(&self) -> LogId {
        self.image.as_ref().map_or(LogId::ZERO, |image| image.snapshot.last)
    }

    /// Stores a snapshot, and keeps the entries after the snapshot if the log contains its last entry.
    fn store_image(&mut self, image: Image) {
        if image.snapshot.last.index > self.start().index {
            let included = self.log.iter().position(|entry| entry.id == image.snapshot.last);
            self.log.drain(..included.map_or(self.log.len(), |at| at + 1));
            self.image = Some(image);
        }
    }
}

fn memberships(entries: &[Entry<u64>]) -> Vec<(LogIndex, Membership)> {
    let of = |entry: &Entry<u64>| match &entry.payload {
        Payload::Membership(membership) => Some((entry.id.index, membership.clone())),
        _ => None,
    };
    entries.iter().filter_map(of).collect()
}

impl BareHost {
    /// Carries out all effects. `given` and `state` came with the input.
    fn absorb(&mut self, now: Time, given: &[Entry<u64>], state: &[u8]) {
        while let Some(effect) = self.raft.poll_effect() {
            match effect {
                Effect::Persist(persist) => self.persist(now, persist, given),
                Effect::Send { to, message } => self.send(to, message, Vec::new()),
                Effect::ReadReady { read, .. } if makes(Mistake::ServesReadsEarly) => {
                    self.reads.push((LogIndex::ZERO, read.0));
                }
                Effect::ReadReady { read, index } => self.reads.push((index, read.0)),
                Effect::NeedSnapshot { peer, .. } if !makes(Mistake::NeverOffersSnapshots) => {
                    let image = self.disk.image.as_ref().expect("the log was compacted");
                    self.states.insert(image.snapshot.last, image.state.clone());
                    let _ = self.raft.offer_snapshot(peer, image.snapshot.clone());
                }
                Effect::InstallSnapshot { snapshot, .. } => {
                    self.writes.push_back(Write::Fetched(Image { snapshot, state: state.to_vec() }));
                }
                _ => {}
            }
        }
    }

    fn persist(&mut self, now: Time, Persist { token, hard_state, log }: Persist, given: &[Entry<u64>]) {
        let mut entries = Vec::new();
        let mut cut = None;
        if let LogChange::Append { cut: after, entries: range, content } = log {
            let before = range.before().index;
            let payloads = match content {
                Content::Noop => vec![Payload::Noop],
                Content::Membership(membership) => vec![Payload::Membership(membership)],
                Content::Payloads => {
                    let is_new = |entry: &&Entry<u64>| {
                        entry.id.index > before || makes(Mistake::TakesPayloadsByPosition)
                    };
                    given.iter().filter(is_new).map(|entry| entry.payload.clone()).collect()
                }
            };
            for (nth, payload) in (1..=range.len()).zip(payloads) {
                let index = before.plus(nth);
                entries.push(Entry { id: LogId::new(range.term_at(index).unwrap(), index), payload });
            }
            cut = after;
        }

        self.payloads.extend(entries.iter().map(|entry| (entry.id.index, entry.clone())));
        self.writes.push_back(Write::Persist { token, hard_state, cut, entries });
        if makes(Mistake::ReportsBeforeSync) {
            self.raft.persisted(now, token);
        }
    }

    fn send(&mut self, to: NodeId, mut message: Message, entries: Vec<Entry<u64>>) {
        let mut state = Vec::new();
        match &mut message {
            // As in most wire formats, the memberships travel only in the payloads.
            Message::Append(append) => append.memberships.clear(),
            Message::Snapshot(_) if makes(Mistake::SendsPresentState) => state = self.state.snapshot(),
            Message::Snapshot(offer) => state = self.states[&offer.snapshot.last].clone(),
            _ => {}
        }
        self.outputs.push_back(Output::Send { to, packet: Packet { message, entries, state } });
    }

    fn replicate(&mut self, now: Time) {
        for peer in self.raft.peers().collect::<Vec<_>>() {
            while let Some(append) = self.raft.poll_append(peer, |range, _| Some((range.last_index(), 8))) {
                let indexes = (1..=append.entries.len()).map(|nth| append.entries.before().index.plus(nth));
                let entries = indexes.map(|index| self.payloads[&index].clone()).collect();
                self.send(peer, Message::Append(append), entries);
            }
        }
        self.absorb(now, &[], &[]);
    }

    fn apply(&mut self) {
        while self.applied < self.raft.commit() {
            self.applied = self.applied.next();
            let Entry { id, payload } = &self.payloads[&self.applied];
            if let Payload::Command(command) = payload {
                self.state.push(*command);
            }

            for (proposed, command) in self.proposals.extract_if(.., |(other, _)| other.index == id.index) {
                let outcome = match proposed.term == id.term || makes(Mistake::IgnoresTheTermOfProposals) {
                    true => Outcome::Done(self.state.commands().len() as u64),
                    false => Outcome::Refused(Refusal::Superseded),
                };
                self.outputs.push_back(Output::Proposal { command, outcome });
            }
        }

        for (_, read) in self.reads.extract_if(.., |(index, _)| *index <= self.applied) {
            self.outputs.push_back(Output::Read { read, state: Some(self.state.clone()) });
        }
    }

    fn take_snapshot(&mut self) {
        assert!(!makes(Mistake::PanicsAtSnapshots), "the snapshot is too large");
        let last = LogId::new(self.raft.log().term_at(self.applied).unwrap(), self.applied);
        let membership = self.raft.membership_at(self.applied).unwrap().clone();
        if !membership.voters().voters().is_empty() {
            let snapshot = Snapshot { last, membership };
            self.writes.push_back(Write::Taken(Image { snapshot, state: self.state.snapshot() }));
        }
    }
}

impl Host for BareHost {
    type Disk = Disk;
    type Packet = Packet;

    const ACCEPTS_NEW_NODES: bool = true;

    fn format(node: NodeId, random: u128) -> (Disk, DiskId) {
        let id = DiskId::new(if makes(Mistake::KeepsItsDiskId) { node.as_u64().into() } else { random });
        (
            Disk {
                me: ReplicaId::new(node, id),
                hard_state: HardState::default(),
                image: None,
                log: Vec::new(),
            },
            id,
        )
    }

    fn open(disk: Disk, start: Start) -> Self {
        let mut log = TermRuns::empty(disk.start());
        let mut entries = Vec::new();
        for entry in &disk.log {
            log.append(entry.id.term, 1);
            entries.push(Entry { id: log.last_id(), payload: entry.payload.clone() });
        }

        let mut restored = Restored { hard_state: disk.hard_state, log, ..Restored::default() };
        if !makes(Mistake::DoesNotRestoreMemberships) {
            restored.memberships = memberships(&entries);
        }
        if makes(Mistake::ForgetsItsVote) {
            restored.hard_state.vote = None;
        }

        let mut state = History::default();
        let mut membership = start.founders.into();
        if let Some(image) = &disk.image {
            state.restore(&image.state).unwrap();
            membership = image.snapshot.membership.clone();
        }
        Self {
            raft: Raft::new(disk.me, membership, start.options, restored, start.seed, start.now),
            applied: disk.start().index,
            disk,
            writes: VecDeque::new(),
            payloads: entries.into_iter().map(|entry| (entry.id.index, entry)).collect(),
            state,
            states: BTreeMap::new(),
            proposals: Vec::new(),
            reads: Vec::new(),
            outputs: VecDeque::new(),
        }
    }

    fn handle(&mut self, now: Time, input: Input<Packet>) {
        match input {
            Input::Tick => self.raft.tick(now),
            Input::Packet { from, packet: Packet { mut message, entries, state } } => {
                if let Message::Append(append) = &mut message
                    && !makes(Mistake::DoesNotFillInMemberships)
                {
                    append.memberships = memberships(&entries);
                }
                self.raft.receive(now, from, message);
                self.absorb(now, &entries, &state);
            }
            Input::Propose(command) => match self.raft.propose(1) {
                Ok(proposed) => {
                    let id = LogId::new(proposed.term, proposed.last);
                    self.proposals.push((id, command));
                    self.absorb(now, &[Entry { id, payload: Payload::Command(command) }], &[]);
                }
                Err(why) => {
                    let outcome = Outcome::Refused(Refusal::Propose(why));
                    self.outputs.push_back(Output::Proposal { command, outcome });
                }
            },
            Input::Read(read) => _ = self.raft.read(now, ReadId(read)),
            Input::Change(change) => _ = self.raft.propose_membership(now, change),
            Input::Snapshot => self.take_snapshot(),
        }
    }

    fn sync(&mut self, now: Time) -> bool {
        let Some(write) = self.writes.pop_front() else { return false };
        match write {
            Write::Persist { token, hard_state, cut, entries } => {
                self.disk.hard_state = hard_state.unwrap_or(self.disk.hard_state);
                if let Some(after) = cut.filter(|_| !makes(Mistake::DoesNotWriteCuts)) {
                    self.disk.log.retain(|entry| entry.id.index <= after);
                }
                self.disk.log.extend(entries);
                self.raft.persisted(now, token);
            }
            Write::Taken(image) => {
                self.raft.compacted(self.raft.compaction_limit(now).min(image.snapshot.last.index));
                self.disk.store_image(image);
            }
            Write::Fetched(image) => {
                let last = image.snapshot.last;
                self.state.restore(&image.state).unwrap();
                self.applied = last.index;
                self.disk.store_image(image);
                self.raft.snapshot_installed(last);
            }
        }
        true
    }

    fn poll(&mut self, now: Time) -> Option<Output<Packet>> {
        if self.outputs.is_empty() {
            self.absorb(now, &[], &[]);
            self.replicate(now);
            self.apply();
        }
        self.outputs.pop_front()
    }

    fn crash(self) -> Disk {
        self.disk
    }

    fn raft(&self) -> &Raft {
        &self.raft
    }

    fn state(&self) -> &History {
        &self.state
    }

    fn message(packet: &Packet) -> Option<Message> {
        Some(packet.message.clone())
    }
}
