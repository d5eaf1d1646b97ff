//! The hosts, the network and the clock of a simulated cluster. It records a [`History`], and what it sees nodes do wrong.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use bytes::Bytes;
use raft_core::{Configuration, GroupId, LogIndex, NodeId, Raft, Term, Time};

use super::history::{History, Request};
use super::host::{Host, Process, replica_id};
use super::program::{Backup, Prepare, Program};
use super::violation::Violation;
use crate::machine::panic_message;
use crate::node::{Caller, Health, Mutant, Node, Output, Route, Ticket};
use crate::outcome::{Consistency, Outcome, Refusal, UnknownReason};
use crate::simulation::network::{self, Network, NetworkPlan};
use crate::simulation::{Agenda, Micros, Rng};

pub(super) const TIMEOUT: Duration = Duration::from_secs(5);
/// How long a frame can still arrive after its connection has broken.
pub(super) const STRAGGLING: Micros = 1_000_000;
/// Numbers the requests whose answers no client waits for.
const UNTRACKED: u64 = 1 << 32;

enum Event {
    Network(network::Event),
    Work { host: usize, number: u64 },
}

pub(super) struct World<V> {
    pub(super) hosts: Vec<Host<V>>,
    pub(super) history: History<V>,
    pub(super) network: Network,
    pub(super) now: Micros,
    /// What the founders run, and what newcomers and upgraded nodes run in its place.
    pub(super) first: Program<V>,
    pub(super) newcomer: Option<Program<V>>,
    pub(super) upgraded: Option<Program<V>>,
    /// Whether a replica has begun to write a later version than the first program's.
    pub(super) is_upgrade_final: bool,
    pub(super) violation: Option<Violation>,
    pub(super) mutant: Option<Mutant>,
    /// The last backup.
    pub(super) backup: Option<Backup>,
    /// What the operator does to a backup before its adoption. The first one that can read the backup applies.
    pub(super) preparations: Vec<Prepare>,
    agenda: Agenda<Event>,
    snapshot_interval: u64,
    /// The last number of a piece of work, or of an untracked request.
    serial: u64,
    rng: Rng,
}

impl<V> World<V> {
    pub(super) fn new(seed: u64, nodes: u64, first: Program<V>) -> Self {
        let voters =
            Configuration::new((1..=nodes).map(|node| replica_id(node, 0))).ok().filter(|_| nodes > 0);
        let plan = NetworkPlan { latency: 100, spread: 500, has_tail: true, window: None, stragglers: 100 };
        let mut rng = Rng::new(seed, 0_u64);
        let mut world = Self {
            hosts: (1..=nodes).map(|node| Host::new(node, 0, (first.new_replica)(None))).collect(),
            history: History::new(voters.expect("a cluster has 1 to 7 nodes")),
            network: Network::new(nodes as usize, plan, Rng::new(seed, 1_u64)),
            now: 0,
            first,
            newcomer: None,
            upgraded: None,
            is_upgrade_final: false,
            violation: None,
            mutant: None,
            backup: None,
            preparations: Vec::new(),
            agenda: Agenda::new(Rng::new(seed, 2_u64)),
            snapshot_interval: [200, 600, 1 << 20][rng.below(3) as usize],
            serial: 0,
            rng,
        };
        (0..world.hosts.len()).for_each(|host| world.boot(host));
        world
    }

    /// The group that the cluster runs now.
    pub(super) fn group(&self) -> GroupId {
        self.history.era().group
    }

    pub(super) fn health(&self, host: usize) -> Option<Health> {
        self.node(host)?.health(self.clock(), self.group())
    }

    pub(super) fn clock(&self) -> Time {
        Time::from_micros(self.now)
    }

    pub(super) fn node(&self, host: usize) -> Option<&Node> {
        self.hosts[host].process.as_ref().map(|process| &process.node)
    }

    /// The host that leads in the highest term, and has committed an entry in it.
    pub(super) fn leader(&self) -> Option<usize> {
        let term = |host: &usize| {
            Some(self.node(*host)?.core(self.group()).filter(|core| core.is_serving())?.hard_state().term)
        };
        (0..self.hosts.len()).filter(|host| term(host).is_some()).max_by_key(term)
    }

    /// The term in which a host has a [`Leadership`](crate::Leadership).
    pub(super) fn serving_term(&self, host: usize) -> Option<Term> {
        self.node(host)?.serving_term(self.group())
    }

    /// Whether there is a leader, every request has ended, and every replica has applied the whole log.
    pub(super) fn is_settled(&self) -> bool {
        let last = self
            .leader()
            .and_then(|leader| self.node(leader)?.core(self.group()))
            .map(|core| core.log().last_index());
        let applied = |host| self.node(host).and_then(|node| node.applied(self.group()));
        last.is_some()
            && (0..self.hosts.len()).all(|host| applied(host) == last)
            && self.history.is_complete()
    }

    /// Starts the process of a node. It has no group yet.
    pub(super) fn start_process(&mut self, host: usize) {
        let clock = self.clock();
        let holds_version = self.hosts[host].holds_version;
        let node = self.hosts[host].start(self.now, self.snapshot_interval, &mut self.rng);
        node.put_back(self.mutant);
        node.join_without_root(clock);
        if holds_version {
            node.set_write_version(self.first.version);
        }

        self.network.booted(self.now, host, self.hosts[host].life);
        self.check_snapshots(host);
    }

    /// Mends the network, and starts all nodes that are down.
    pub(super) fn heal(&mut self) {
        self.network.mend_all(self.now);
        (0..self.hosts.len()).for_each(|host| self.boot(host));
    }

    pub(super) fn kill(&mut self, host: usize, is_power_cut: bool) {
        self.hosts[host].kill(is_power_cut, &mut self.rng);
        self.network.died(self.now, host, is_power_cut);
        self.history.abandon(self.now, host, &Outcome::Unknown(UnknownReason::Stopped));
    }

    /// The program that a host runs.
    pub(super) fn program(&self, host: usize) -> &Program<V> {
        let Host { is_upgraded, is_newcomer, .. } = self.hosts[host];
        let upgraded = self.upgraded.as_ref().filter(|_| is_upgraded);
        upgraded.or(self.newcomer.as_ref().filter(|_| is_newcomer)).unwrap_or(&self.first)
    }

    pub(super) fn submit(&mut self, host: usize, command: Result<Bytes, String>, route: Route) -> usize {
        let call = self.history.begin(self.now, host, Request::Command(None));
        self.history.calls[call].route = route;
        self.history.calls[call].command = command.clone().ok();
        let unknown = || "the node's program cannot read it".to_owned();
        let refusal =
            match command.and_then(|command| (self.program(host).translate)(&command).ok_or_else(unknown)) {
                _ if self.node(host).is_none() => Refusal::Stopping,
                Err(why) => Refusal::NotEncodable(why),
                Ok(translated) => {
                    self.history.calls[call].downgraded = translated.downgraded;
                    self.send_command(call, translated.command);
                    return call;
                }
            };
        self.history.end(self.now, call, Outcome::Refused(refusal), None);
        call
    }

    /// Submits the bytes with which a client with other types expresses the command `meant`.
    pub(super) fn submit_foreign(&mut self, host: usize, caller: Caller, meant: Bytes, sent: Bytes) {
        if self.node(host).is_some() {
            let number = self.history.begin(self.now, host, Request::Command(None));
            let call = &mut self.history.calls[number];
            call.command = Some(meant);
            call.route = Route::Remote(caller);
            call.is_foreign = true;

            self.send_command(number, sent);
        }
    }

    fn send_command(&mut self, call: usize, command: Bytes) {
        let (host, now) = (self.history.calls[call].host, self.clock());
        let group = self.group();
        let Some(Process { node, origin, .. }) = &mut self.hosts[host].process else { return };
        let before = node.last_sequence();
        node.submit_as(now, Ticket(call as u64), group, (command, self.history.calls[call].route), TIMEOUT);
        let sequence = Some(node.last_sequence()).filter(|sequence| *sequence > before);
        self.history.calls[call].request = Request::Command(sequence.map(|sequence| (*origin, sequence)));
        self.input(host, |_, _| {});
    }

    pub(super) fn read(&mut self, host: usize, consistency: Consistency) {
        if self.node(host).is_some() {
            let ticket = Ticket(self.history.begin(self.now, host, Request::Read) as u64);
            let group = self.group();
            self.input(host, |node, now| node.query(now, ticket, group, Bytes::new(), consistency, TIMEOUT));
        }
    }

    pub(super) fn transfer_leadership(&mut self, to: NodeId) {
        let group = self.group();
        self.ask_leader(|node, now, ticket| node.transfer_leadership(now, ticket, group, Some(to), TIMEOUT));
    }

    /// The ticket for a request whose answer no client awaits.
    pub(super) fn untracked(&mut self) -> Ticket {
        self.serial += 1;
        Ticket(UNTRACKED + self.serial)
    }

    /// Gives an input to a node that runs, and returns its result.
    pub(super) fn ask<T>(&mut self, host: usize, input: impl FnOnce(&mut Node, Time) -> T) -> Option<T> {
        let mut result = None;
        self.input(host, |node, now| result = Some(input(node, now)));
        result
    }

    /// Makes a request whose answer no client awaits.
    pub(super) fn ask_leader(&mut self, request: impl FnOnce(&mut Node, Time, Ticket)) {
        let ticket = self.untracked();
        if let Some(leader) = self.leader() {
            self.input(leader, |node, now| request(node, now, ticket));
        }
    }

    /// Lets time pass.
    pub(super) fn run(&mut self, time: Micros) {
        let end = self.now.saturating_add(time);
        loop {
            for (at, event) in self.network.upcoming.drain(..) {
                self.agenda.schedule(at, Event::Network(event));
            }
            let deadline = |host| Some((self.node(host)?.next_deadline()?.as_micros(), host));
            // If a deadline has always passed, time must still go on.
            let tick = (0..self.hosts.len())
                .filter_map(deadline)
                .min()
                .map(|(at, host)| (at.max(self.now + 1), host));
            match (self.agenda.pop_until(tick.map_or(end, |(at, _)| at.min(end))), tick) {
                (Some((at, event)), _) => {
                    self.now = self.now.max(at);
                    self.handle(event);
                }
                (None, Some((at, host))) if at <= end => {
                    self.now = at;
                    self.input(host, Node::tick);
                }
                (None, _) => return self.now = end,
            }
        }
    }

    fn handle(&mut self, event: Event) {
        use network::Event as E;
        let now = self.now;
        match event {
            Event::Work { host, number } => {
                self.hosts[host].finish(Time::from_micros(now), number, &mut self.rng);
                self.input(host, |_, _| {});
            }
            Event::Network(E::Dial { pair }) => {
                self.network.on_dial(now, pair, |host| self.hosts[host].process.is_some())
            }
            Event::Network(E::Up { pair, epoch, end }) => {
                if let Some((host, peer, _)) = self.network.on_up(pair, epoch, end) {
                    let peer = self.hosts[peer].id;
                    self.input(host, |node, now| node.connected(now, peer));
                }
            }
            Event::Network(E::Down { pair, epoch, end }) => {
                if let Some((host, peer)) = self.network.on_down(now, pair, epoch, end) {
                    let peer = self.hosts[peer].id.node;
                    self.input(host, |node, now| node.disconnected(now, peer));
                }
            }
            Event::Network(E::Silence { pair, epoch, direction, cut }) => {
                self.network.on_silence(now, pair, epoch, direction, cut);
            }
            Event::Network(E::Deliver { pair, epoch, direction, life, frame }) => {
                if let (Some((host, frame)), _) =
                    self.network.on_deliver(now, pair, epoch, direction, life, frame)
                {
                    self.input(host, |node, now| node.receive(now, *frame));
                }
            }
            Event::Network(E::Late { to, life, frame }) if self.network.on_late(to, life) => {
                // The receiver would attribute a frame of an earlier process to the new one. The runtime drops such frames.
                let sender = self.hosts[frame.from.as_u64() as usize - 1].process.as_ref();
                if sender.is_none_or(|process| process.began + STRAGGLING < now) {
                    self.input(to, |node, now| node.receive(now, *frame));
                }
            }
            Event::Network(E::Late { .. }) => {}
            Event::Network(E::Transmit { host }) => {
                self.network.on_transmit(now, host);
                self.input(host, |_, _| {});
            }
            Event::Network(E::Receiving { pair, epoch, direction, bytes }) => {
                if let Some((host, peer)) = self.network.on_receiving(pair, epoch, direction) {
                    let peer = self.hosts[peer].id.node;
                    self.input(host, |node, now| node.receiving(now, peer, bytes));
                }
            }
        }
    }

    /// Gives an input to a node that runs, and carries out what follows.
    pub(super) fn input(&mut self, host: usize, input: impl FnOnce(&mut Node, Time)) {
        match catch_unwind(AssertUnwindSafe(|| self.take_turn(host, input))) {
            Ok(downgraded) => {
                self.watch(host);
                downgraded.into_iter().for_each(|(call, command)| self.send_command(call, command));
            }
            Err(panic) => {
                let why = panic_message(&*panic).to_owned();
                self.violation.get_or_insert(Violation::NodeEnded { node: host as u64 + 1, why });
                self.kill(host, false);
            }
        }
    }

    /// Returns the calls that go on with a command of the older version.
    fn take_turn(&mut self, host: usize, input: impl FnOnce(&mut Node, Time)) -> Vec<(usize, Bytes)> {
        let (now, mut downgraded) = (self.clock(), Vec::new());
        let group = self.group();
        let Host {
            process,
            replica,
            life,
            is_newcomer,
            has_applied,
            has_lost_state,
            slow_load,
            slow_apply,
            ..
        } = &mut self.hosts[host];
        let Some(Process { node, work, changes, is_adopting, .. }) = process else { return downgraded };
        input(node, now);
        *is_adopting = *is_adopting && node.continue_adoption(now, group) != Ok(true);
        // Before the pump, which may lend the worker again.
        if let Some(applied) =
            node.applied(group).filter(|applied| !*is_newcomer || *applied > LogIndex::ZERO)
        {
            *has_applied |= applied > LogIndex::ZERO;
            *has_lost_state &= applied == LogIndex::ZERO;
            self.history.saw(host, *life, applied, || replica.view());
        }
        for room in self.network.rooms(host) {
            node.send_capacity(NodeId::new(room.to as u64 + 1), room.frames, room.bytes);
        }
        node.pump(now);
        let era = self.history.era_mut();
        let known = LogIndex::new(era.log.len() as u64);
        if let Some(new) = node.core(group).and_then(|core: &Raft| core.log().slice(known, core.commit()))
            && !new.is_empty()
        {
            era.log.extend(node.wal_mut().read(group, &new, u64::MAX).expect("the log has its entries"));
            era.committed_at.resize(era.log.len(), self.now);
        }
        while let Some(output) = node.poll_output() {
            match output {
                Output::Send(frame) => {
                    self.network.send(self.now, host, frame.to.as_u64() as usize - 1, frame)
                }
                Output::Answer { ticket: ticket @ Ticket(UNTRACKED..), .. } => {
                    changes.retain(|it| *it != ticket)
                }
                Output::Answer { ticket, outcome } => {
                    let (number, call) = (ticket.0 as usize, &mut self.history.calls[ticket.0 as usize]);
                    let view = matches!(call.request, Request::Read).then(|| replica.view()).flatten();
                    match call.downgraded.take_if(|_| outcome == Outcome::Refused(Refusal::UnknownCommand)) {
                        Some(command) => downgraded.push((number, command)),
                        None => self.history.end(self.now, number, outcome, view),
                    }
                }
                output => {
                    self.serial += 1;
                    let delay = match &output {
                        Output::State(work) if work.is_load() => slow_load.take(),
                        Output::State(work) if work.is_apply() => slow_apply.take(),
                        _ => None,
                    };
                    work.insert(self.serial, output);
                    let at = (self.now + self.rng.tailed(100, 1_000)).saturating_add(delay.unwrap_or(0));
                    self.agenda.schedule(at, Event::Work { host, number: self.serial });
                }
            }
        }
        downgraded
    }
}
