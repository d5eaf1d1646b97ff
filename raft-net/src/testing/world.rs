//! The hosts, the network and the clock of a simulated cluster. It records a [`History`], and what it sees nodes do wrong.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use bytes::Bytes;
use raft_core::{Configuration, GroupId, LogIndex, NodeId, Raft, ReplicaId, Time};

use super::history::{History, Request};
use super::host::{Host, Process, replica_id};
use super::program::Program;
use super::violation::Violation;
use crate::machine::panic_message;
use crate::node::{Mutant, Node, Output, Ticket};
use crate::outcome::{Consistency, Outcome, Refusal, UnknownReason};
use crate::simulation::network::{self, Network, NetworkPlan};
use crate::simulation::{Agenda, Micros, Rng};

pub(super) const GROUP: GroupId = GroupId::ROOT;
pub(super) const TIMEOUT: Duration = Duration::from_secs(5);
/// Numbers the requests whose answers no client waits for.
const UNTRACKED: u64 = 1 << 32;
/// For how long a replica may lead while it loads, although another one could. It takes the word of the others for some seconds.
const HAND_OVER_WITHIN: Micros = 6_000_000;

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
    agenda: Agenda<Event>,
    voters: Configuration,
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
            voters: voters.expect("a cluster has 1 to 7 nodes"),
            hosts: (1..=nodes).map(|node| Host::new(node, 0, (first.new_replica)(None))).collect(),
            history: History::default(),
            network: Network::new(nodes as usize, plan, Rng::new(seed, 1_u64)),
            now: 0,
            first,
            newcomer: None,
            upgraded: None,
            is_upgrade_final: false,
            violation: None,
            mutant: None,
            agenda: Agenda::new(Rng::new(seed, 2_u64)),
            snapshot_interval: [200, 600, 1 << 20][rng.below(3) as usize],
            serial: 0,
            rng,
        };
        (0..world.hosts.len()).for_each(|host| world.boot(host));
        world
    }

    fn clock(&self) -> Time {
        Time::from_micros(self.now)
    }

    pub(super) fn node(&self, host: usize) -> Option<&Node> {
        self.hosts[host].process.as_ref().map(|process| &process.node)
    }

    /// The host that leads in the highest term, and has committed an entry in it.
    pub(super) fn leader(&self) -> Option<usize> {
        let term = |host: &usize| {
            Some(self.node(*host)?.core(GROUP).filter(|core| core.is_serving())?.hard_state().term)
        };
        (0..self.hosts.len()).filter(|host| term(host).is_some()).max_by_key(term)
    }

    /// Whether there is a leader, every request has ended, and every replica has applied the whole log.
    pub(super) fn is_settled(&self) -> bool {
        let last = self
            .leader()
            .and_then(|leader| self.node(leader)?.core(GROUP))
            .map(|core| core.log().last_index());
        let applied = |host| self.node(host).and_then(|node| node.applied(GROUP));
        last.is_some()
            && (0..self.hosts.len()).all(|host| applied(host) == last)
            && self.history.is_complete()
    }

    pub(super) fn boot(&mut self, host: usize) {
        if self.hosts[host].process.is_none() {
            let now = self.clock();
            self.hosts[host].boot(now, &self.voters, self.snapshot_interval, self.mutant, &mut self.rng);
            self.network.booted(self.now, host, self.hosts[host].life);
            self.input(host, |_, _| {});
        }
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

    pub(super) fn submit(&mut self, host: usize, command: Result<Bytes, String>) -> usize {
        let call = self.history.begin(self.now, host, Request::Command(None));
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

    fn send_command(&mut self, call: usize, command: Bytes) {
        let (host, now) = (self.history.calls[call].host, self.clock());
        let Some(Process { node, origin, .. }) = &mut self.hosts[host].process else { return };
        let before = node.last_sequence();
        node.submit(now, Ticket(call as u64), GROUP, command, TIMEOUT);
        let sequence = Some(node.last_sequence()).filter(|sequence| *sequence > before);
        self.history.calls[call].request = Request::Command(sequence.map(|sequence| (*origin, sequence)));
        self.input(host, |_, _| {});
    }

    pub(super) fn read(&mut self, host: usize, consistency: Consistency) {
        if self.node(host).is_some() {
            let ticket = Ticket(self.history.begin(self.now, host, Request::Read) as u64);
            self.input(host, |node, now| node.query(now, ticket, GROUP, Bytes::new(), consistency, TIMEOUT));
        }
    }

    pub(super) fn transfer_leadership(&mut self, to: NodeId) {
        self.ask_leader(|node, now, ticket| node.transfer_leadership(now, ticket, GROUP, Some(to), TIMEOUT));
    }

    /// Makes a request whose answer no client awaits.
    pub(super) fn ask_leader(&mut self, request: impl FnOnce(&mut Node, Time, Ticket)) {
        self.serial += 1;
        let ticket = Ticket(UNTRACKED + self.serial);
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
                self.input(to, |node, now| node.receive(now, *frame));
            }
            Event::Network(E::Late { .. }) => {}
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

    /// Notes what a node has become, and whether the group relies on a replica that has not loaded its state.
    fn watch(&mut self, host: usize) {
        let Some(node) = self.node(host) else { return };
        let Some(core) = node.core(GROUP) else { return };
        let host_of = |voter: &ReplicaId| self.hosts.iter().find(|host| host.id == *voter);
        let voters = || core.membership().voters().voters().iter().filter_map(host_of);
        let promoted =
            voters().find(|voter| voter.is_newcomer && !voter.has_applied).map(|voter| voter.id.node);
        let could_lead = |voter: &Host<V>| {
            let is_loaded =
                !voter.has_lost_state && voter.process.as_ref().is_some_and(|it| !it.is_loading());
            let is_heard =
                core.heard(voter.id.node).is_some_and(|at| self.clock().since(at) < Duration::from_secs(1));
            is_loaded && is_heard && core.matched(voter.id.node) == Some(core.log().last_index())
        };
        let is_loading = self.hosts[host].process.as_ref().is_some_and(Process::is_loading);
        let blocks = is_loading && core.is_serving() && voters().any(could_lead);
        let (membership, is_final) =
            (core.membership().clone(), node.admitted_version(GROUP) > self.first.version);
        self.is_upgrade_final |= is_final;
        let Host { process: Some(process), membership: known, id, .. } = &mut self.hosts[host] else {
            return;
        };
        *known = membership;
        process.blocks_since = blocks.then(|| process.blocks_since.unwrap_or(self.now));
        let leads = process.blocks_since.is_some_and(|since| self.now - since > HAND_OVER_WITHIN);
        let found =
            promoted.map(|node| (node, "has got a vote")).or(leads.then_some((id.node, "goes on leading")));
        if let Some((node, role)) = found {
            self.violation.get_or_insert(Violation::NotLoaded { node: node.as_u64(), role });
        }
    }

    /// Returns the calls that go on with a command of the older version.
    fn take_turn(&mut self, host: usize, input: impl FnOnce(&mut Node, Time)) -> Vec<(usize, Bytes)> {
        let (now, mut downgraded) = (self.clock(), Vec::new());
        let Host { process, replica, life, is_newcomer, has_applied, has_lost_state, slow_load, .. } =
            &mut self.hosts[host];
        let Some(Process { node, work, .. }) = process else { return downgraded };
        input(node, now);
        // Before the pump, which may lend the worker again.
        if let Some(applied) =
            node.applied(GROUP).filter(|applied| !*is_newcomer || *applied > LogIndex::ZERO)
        {
            *has_applied |= applied > LogIndex::ZERO;
            *has_lost_state &= applied == LogIndex::ZERO;
            self.history.saw(host, *life, applied, || replica.view());
        }
        node.pump(now);
        let known = LogIndex::new(self.history.log.len() as u64);
        if let Some(new) = node.core(GROUP).and_then(|core: &Raft| core.log().slice(known, core.commit()))
            && !new.is_empty()
        {
            self.history
                .log
                .extend(node.wal_mut().read(GROUP, &new, u64::MAX).expect("the log has its entries"));
        }
        while let Some(output) = node.poll_output() {
            match output {
                Output::Send(frame) => {
                    self.network.send(self.now, host, frame.to.as_u64() as usize - 1, frame)
                }
                Output::Answer { ticket: Ticket(UNTRACKED..), .. } => {}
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
                    let delay =
                        slow_load.take_if(|_| matches!(&output, Output::State(work) if work.is_load()));
                    work.insert(self.serial, output);
                    let at = (self.now + self.rng.tailed(100, 1_000)).saturating_add(delay.unwrap_or(0));
                    self.agenda.schedule(at, Event::Work { host, number: self.serial });
                }
            }
        }
        downgraded
    }
}
