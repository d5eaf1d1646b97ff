//! A replica: the real core, and the smallest correct host.
//!
//! A step clones the core, gives it an input, and handles all effects. Messages leave at once, and writes are queued.
//! Invariants that concern only one replica are checked here. Each replica has its own time, which advances only when
//! an input needs it.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use super::raft_core::{
    AppendRequest, Configuration, DiskId, Effect, HardState, Learner, Membership, MembershipChange, Message,
    NodeId, Options, Raft, ReplicaId, RoleKind, Term, TermRuns, Time,
};

use super::hash::Hasher128;
use super::image::{Image, Write};
use super::input::{Ends, Input};
use super::invariants::{Entries, EntryNo, ROOT, Speaker, check_claims, check_hard_state};
use super::logs::Logs;
use super::scope::{Budget, Change, Conduct, Scope};
use crate::invariant::{Checked, ensure};

/// A message in flight. Replicas are numbered from 1.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Packet {
    pub(super) from: u8,
    pub(super) to: u8,
    pub(super) message: Message,
}

impl Packet {
    /// Whether the message is on one of these connections of a replica.
    pub(super) fn is_on(&self, number: u8, ends: Ends) -> bool {
        let other = match (self.from == number, self.to == number) {
            (true, _) => self.to,
            (_, true) => self.from,
            _ => return false,
        };
        match ends {
            Ends::None => false,
            Ends::With(peer) => other == peer,
            Ends::All => true,
        }
    }
}

/// The settings that all replicas share.
pub(super) struct Setting {
    pub(super) scope: Scope,
    pub(super) genesis: Membership,
    options: Arc<Options>,
}

/// The effects of a step outside its replica.
#[derive(Default)]
pub(super) struct Effects {
    pub(super) sent: Vec<Packet>,
    /// The term in which the replica became the leader, if it did.
    pub(super) led: Option<Term>,
}

#[derive(Clone)]
pub(super) struct Replica {
    pub(super) number: u8,
    pub(super) raft: Raft,
    /// The log in memory. The disk will have the same log when all pending writes are done.
    pub(super) log: EntryNo,
    pub(super) image: Image,
    pub(super) pending: VecDeque<Write>,
    /// The highest number of a pre-vote from this process.
    pub(super) attempt: u64,
    /// The number of restarts. Each process has another seed.
    life: u8,
    now: Time,
    /// Whether a transfer of leadership has timed out.
    is_overdue: bool,
}

/// The replica with this number.
pub(super) fn id(number: u8) -> ReplicaId {
    ReplicaId::new(NodeId::new(u64::from(number)), DiskId::new(u128::from(number) << 96))
}

impl Setting {
    pub(super) fn new(scope: Scope) -> Self {
        // Heartbeats take nearly no time. So only an explicit delay ends an election timeout, and the search can ignore exact times.
        let options = Options {
            election_timeout: Duration::from_secs(1_000),
            heartbeat_interval: Duration::from_millis(1),
            ..Options::default()
        };
        let genesis =
            Configuration::new([1, 2, 3].map(id)).expect("three different voters are a configuration").into();
        Self { scope, genesis, options: Arc::new(options) }
    }

    /// Replicas without any history. The fourth one is not a member yet.
    pub(super) fn fresh(&self, entries: &Entries) -> Vec<Replica> {
        let open = |number| self.open(number, 0, Image::default(), entries);
        (1..=self.scope.replicas() as u8).map(open).collect()
    }

    /// Starts the process of a replica.
    fn open(&self, number: u8, life: u8, image: Image, entries: &Entries) -> Replica {
        let membership = if number <= 3 { self.genesis.clone() } else { Configuration::none().into() };
        let mut restored = image.restore(entries);
        if self.scope.conduct == Conduct::ForgetsVote {
            restored.hard_state.vote = None;
        }
        let seed = u64::from(life) << 8 | u64::from(number);
        // Deadlines in the past must still be positive.
        let now = Time::from_micros(3_600_000_000);
        let raft = Raft::new(id(number), membership, self.options.clone(), restored, seed, now);
        let (log, pending) = (image.log, VecDeque::new());
        Replica { number, raft, log, image, pending, attempt: 0, life, now, is_overdue: false }
    }

    fn timeout(&self) -> Duration {
        self.options.election_timeout + Duration::from_micros(1)
    }

    fn change(&self, change: Change) -> MembershipChange {
        match change {
            Change::Add => MembershipChange::AddLearner(Learner { replica: id(4), replaces: None }),
            Change::Replace(voter) => {
                MembershipChange::AddLearner(Learner { replica: id(4), replaces: Some(id(voter)) })
            }
            Change::Remove(voter) => {
                let stay = [1, 2, 3].into_iter().filter(|number| *number != voter).map(id);
                MembershipChange::Voters(
                    Configuration::new(stay).expect("two different voters are a configuration"),
                )
            }
        }
    }

    /// Applies an input to a replica. `packet` is the message that arrives.
    ///
    /// # Errors
    /// If the step breaks an invariant.
    pub(super) fn step(
        &self,
        before: &Replica,
        input: Input,
        packet: Option<&Packet>,
        logs: &mut Logs,
    ) -> Checked<(Replica, Effects)> {
        let mut replica = match input {
            Input::Crash { writes, steps } => self.crash(before, writes, steps, &logs.entries),
            Input::Damage { left } => self.damage(before, left, &logs.entries),
            _ => before.clone(),
        };
        let mut effects = Effects::default();
        let mut source = None;
        let is_late = matches!(input, Input::Deliver { is_late: true, .. } | Input::Tick { is_late: true });
        if is_late {
            replica.now = replica.now.after(self.timeout());
            replica.is_overdue = replica.raft.transferring_to().is_some();
        }
        let now = replica.now;
        match input {
            Input::Deliver { .. } => {
                if let Some(packet) = packet {
                    if let Message::Append(append) = &packet.message {
                        source = Some(append);
                    }
                    replica.raft.receive(now, id(packet.from), packet.message.clone());
                }
            }
            Input::Tick { .. } => {
                replica.now = now.max(replica.raft.next_deadline().unwrap_or(now));
                replica.raft.tick(replica.now);
            }
            Input::Complete { writes } => self.complete(&mut replica, usize::from(writes), &logs.entries),
            Input::Crash { .. } | Input::Damage { .. } | Input::Lose { .. } => {}
            // A request that the core refuses changes nothing.
            Input::Propose => {
                let _ = replica.raft.propose(1);
            }
            Input::Change { number } => {
                if let Some(change) = self.scope.changes.get(usize::from(number)) {
                    let _ = replica.raft.propose_membership(now, self.change(*change));
                }
            }
            Input::Transfer { to } => {
                let _ = replica.raft.transfer_leadership(now, Some(id(to).node));
            }
            Input::Unreachable { peer } => replica.raft.peer_unreachable(now, id(peer).node),
        }
        self.drain(&mut replica, source, &mut effects, logs)?;
        replica.is_overdue &= replica.raft.transferring_to().is_some();
        if !replica.raft.is_in_doubt() {
            replica.image.doubt = None;
        }
        replica.check(logs)?;
        Ok((replica, effects))
    }

    /// Finishes the oldest writes, and reports them together.
    fn complete(&self, replica: &mut Replica, writes: usize, entries: &Entries) {
        let mut last = None;
        for write in replica.pending.drain(..writes.min(replica.pending.len())) {
            replica.image.apply(&write, write.steps(), entries);
            last = Some(write.token);
        }
        if let Some(token) = last.filter(|_| self.scope.conduct != Conduct::ReportsEarly) {
            replica.raft.persisted(replica.now, token);
        }
    }

    fn crash(&self, before: &Replica, writes: u8, steps: u8, entries: &Entries) -> Replica {
        let mut image = before.image.clone();
        let kept = usize::from(writes);
        for write in before.pending.iter().take(kept) {
            image.apply(write, write.steps(), entries);
        }
        if let Some(write) = before.pending.get(kept) {
            image.apply(write, usize::from(steps), entries);
        }
        if self.scope.conduct == Conduct::LosesLastEntry {
            image.log = entries.parent(image.log);
        }
        self.open(before.number, before.life + 1, image, entries)
    }

    fn damage(&self, before: &Replica, left: u8, entries: &Entries) -> Replica {
        let mut image = before.image.clone();
        image.doubt = image.doubt.max(Some(entries.id(image.log)));
        image.log = entries.ancestor(image.log, left.into());
        self.open(before.number, before.life + 1, image, entries)
    }

    /// Handles all effects of the core, and sends the appends of a leader.
    fn drain(
        &self,
        replica: &mut Replica,
        source: Option<&AppendRequest>,
        effects: &mut Effects,
        logs: &mut Logs,
    ) -> Checked {
        loop {
            let mut is_quiet = true;
            while let Some(effect) = replica.raft.poll_effect() {
                is_quiet = false;
                match effect {
                    Effect::Persist(asked) => {
                        let before = replica.promised_hard_state();
                        let write = Write::resolve(asked, source, replica, logs)?;
                        if let Some(next) = &write.hard_state {
                            check_hard_state(replica.raft.me(), &before, next)?;
                        }
                        let token = write.token;
                        replica.pending.push_back(write);
                        if self.scope.conduct == Conduct::ReportsEarly {
                            replica.raft.persisted(replica.now, token);
                        }
                    }
                    Effect::Send { to, message } => replica.say(to, message, effects, &logs.entries)?,
                    Effect::RoleChanged(state) if state.role == RoleKind::Leader => {
                        effects.led = Some(state.term)
                    }
                    Effect::Fenced { fault } => {
                        ensure!(false, S1, u64::from(replica.number), "is fenced: {fault}");
                    }
                    _ => {}
                }
            }
            let peers: Vec<NodeId> = replica.raft.peers().collect();
            let is_single = self.scope.sends_singly;
            let read = |runs: &TermRuns, _| {
                let last = if is_single { runs.before().index.next() } else { runs.last_index() };
                Some((last, 1))
            };
            for to in peers {
                while let Some(append) = replica.raft.poll_append(to, read) {
                    is_quiet = false;
                    replica.say(to, Message::Append(append), effects, &logs.entries)?;
                }
            }
            if self.scope.has_eager_disk && !replica.pending.is_empty() {
                is_quiet = false;
                self.complete(replica, 1, &logs.entries);
            }
            if is_quiet {
                return Ok(());
            }
        }
    }

    /// All inputs that are possible now, except for messages. Each one comes with its budget.
    pub(super) fn offers(&self, replica: &Replica, entries: &Entries) -> Vec<(Input, Option<Budget>)> {
        use Budget::*;
        let mut offers = Vec::new();
        let leads = replica.raft.soft_state().role == RoleKind::Leader;
        let pending = replica.pending.len() as u8;
        offers.extend((1..=pending).map(|writes| (Input::Complete { writes }, None)));
        if replica.raft.next_deadline().is_some() {
            let budget = if leads { Heartbeats } else { Timeouts };
            offers.push((Input::Tick { is_late: false }, Some(budget)));
            if leads {
                offers.push((Input::Tick { is_late: true }, Some(budget)));
            }
        }
        for writes in 0..=pending {
            let next = replica.pending.get(usize::from(writes)).map_or(1, Write::steps) as u8;
            let kept = (0..next.max(1)).map(|steps| (Input::Crash { writes, steps }, Some(Crashes)));
            offers.extend(kept);
        }
        let length = entries.index(replica.image.log) as u8;
        offers.extend((0..length).map(|left| (Input::Damage { left }, Some(Damages))));
        let others = (1..=self.scope.replicas() as u8).filter(|other| *other != replica.number);
        offers.extend(others.clone().map(|peer| (Input::Unreachable { peer }, Some(Cuts))));
        if leads {
            offers.push((Input::Propose, Some(Proposals)));
            let changes = 0..self.scope.changes.len() as u8;
            offers.extend(changes.map(|number| (Input::Change { number }, Some(Changes))));
            offers.extend(others.map(|to| (Input::Transfer { to }, Some(Transfers))));
        }
        offers.retain(|(_, budget)| budget.is_none_or(|budget| self.scope.bounds.of(budget) > 0));
        offers
    }
}

impl Replica {
    /// A hash of everything that decides how the replica behaves.
    pub(super) fn fingerprint(&self) -> u128 {
        use std::hash::Hash;
        let mut hasher = Hasher128::default();
        self.raft.fingerprint(self.now, &mut hasher);
        (self.number, self.life, self.attempt, self.is_overdue, &self.image).hash(&mut hasher);
        for write in &self.pending {
            write.hash(&mut hasher);
        }
        hasher.finish128()
    }

    /// Whether the replica treats this message differently after a long silence.
    pub(super) fn minds_delay(&self, message: &Message) -> bool {
        match message {
            Message::PreVote(_) | Message::Doubt(_) => true,
            Message::AppendReply(_) => self.raft.transferring_to().is_some(),
            _ => false,
        }
    }

    /// The term and the vote after all pending writes.
    fn promised_hard_state(&self) -> HardState {
        let pending = self.pending.iter().rev().find_map(|write| write.hard_state);
        pending.unwrap_or(self.image.hard_state)
    }

    /// Sends a message, if the disk holds everything that it claims.
    fn say(&mut self, to: NodeId, message: Message, effects: &mut Effects, entries: &Entries) -> Checked {
        let me = self.raft.me();
        let speaker = Speaker {
            me,
            hard_state: &self.image.hard_state,
            log: self.image.log,
            snapshot: ROOT,
            lost: self.image.doubt.map_or(0, |extent| extent.index.as_u64() as u32),
        };
        // The replica has verified its log with the leader up to the entry that it acknowledges.
        check_claims(&speaker, to, &message, Some(me), self.log, entries)?;
        if let Message::PreVote(m) = &message {
            self.attempt = self.attempt.max(m.attempt);
        }
        effects.sent.push(Packet { from: self.number, to: to.as_u64() as u8, message });
        Ok(())
    }

    /// Checks the invariants that hold between inputs.
    fn check(&self, logs: &mut Logs) -> Checked {
        let node = u64::from(self.number);
        if let Err(broken) = self.raft.check_invariants() {
            ensure!(false, S1, node, "{broken}");
        }
        let (log, durable) = (logs.of(&self.raft)?, self.raft.durable());
        let last = logs.entries.ancestor(log, durable.as_u64() as u32);
        ensure!(
            logs.entries.id(last).index == durable && logs.entries.holds(self.image.log, last),
            L4,
            node,
            "counts {durable} entries of {} as durable, and its disk holds {}",
            logs.show(log),
            logs.show(self.image.log)
        );
        ensure!(
            log == self.log,
            R3,
            node,
            "has a core with the log {}, and a host with {}",
            logs.show(log),
            logs.show(self.log)
        );
        Ok(())
    }
}
