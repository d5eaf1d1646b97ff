//! The hosts, the network and the clock of a simulated cluster. It records a [`History`], and checks nothing.

use std::time::Duration;

use bytes::Bytes;
use raft_core::{Configuration, GroupId, LogIndex, NodeId, Raft, Time};

use super::check::{History, Request};
use super::host::{Host, Process, replica_id};
use super::replica::NewReplica;
use crate::node::{Node, Output, Ticket};
use crate::outcome::{Consistency, Outcome, Refusal, UnknownReason};
use crate::simulation::network::{self, Network, NetworkPlan};
use crate::simulation::{Agenda, Micros, Rng};

const GROUP: GroupId = GroupId::ROOT;
const TIMEOUT: Duration = Duration::from_secs(5);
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
    agenda: Agenda<Event>,
    voters: Configuration,
    snapshot_interval: u64,
    /// The last number of a piece of work, or of an untracked request.
    serial: u64,
    rng: Rng,
}

impl<V> World<V> {
    pub(super) fn new(seed: u64, nodes: u64, new_replica: &NewReplica<V>) -> Self {
        let voters = Configuration::new((1..=nodes).map(replica_id)).ok().filter(|_| nodes > 0);
        let plan = NetworkPlan { latency: 100, spread: 500, has_tail: true, window: None, stragglers: 100 };
        let mut rng = Rng::new(seed, 0_u64);
        let mut world = Self {
            voters: voters.expect("a cluster has 1 to 7 nodes"),
            hosts: (1..=nodes).map(|node| Host::new(node, new_replica())).collect(),
            history: History::default(),
            network: Network::new(nodes as usize, plan, Rng::new(seed, 1_u64)),
            now: 0,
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
            self.hosts[host].boot(now, &self.voters, self.snapshot_interval, &mut self.rng);
            self.network.booted(self.now, host, self.hosts[host].life);
            self.input(host, |_, _| {});
        }
    }

    pub(super) fn kill(&mut self, host: usize, is_power_cut: bool) {
        self.hosts[host].kill(is_power_cut, &mut self.rng);
        self.network.died(self.now, host, is_power_cut);
        self.history.abandon(host, &Outcome::Unknown(UnknownReason::Stopped));
    }

    pub(super) fn submit(&mut self, host: usize, command: Result<Bytes, String>) -> usize {
        let call = self.history.begin(host, Request::Command(None));
        let now = self.clock();
        match (&mut self.hosts[host].process, command) {
            (None, _) => self.history.end(call, Outcome::Refused(Refusal::Stopping), None),
            (_, Err(why)) => self.history.end(call, Outcome::Refused(Refusal::NotEncodable(why)), None),
            (Some(Process { node, origin, .. }), Ok(command)) => {
                let before = node.last_sequence();
                node.submit(now, Ticket(call as u64), GROUP, command, TIMEOUT);
                let sequence = Some(node.last_sequence()).filter(|sequence| *sequence > before);
                self.history.calls[call].request =
                    Request::Command(sequence.map(|sequence| (*origin, sequence)));
                self.input(host, |_, _| {});
            }
        }
        call
    }

    pub(super) fn read(&mut self, host: usize, consistency: Consistency) {
        if self.node(host).is_some() {
            let ticket = Ticket(self.history.begin(host, Request::Read) as u64);
            self.input(host, |node, now| node.query(now, ticket, GROUP, Bytes::new(), consistency, TIMEOUT));
        }
    }

    pub(super) fn transfer_leadership(&mut self, to: NodeId) {
        self.serial += 1;
        let ticket = Ticket(UNTRACKED + self.serial);
        if let Some(leader) = self.leader() {
            self.input(leader, |node, now| node.transfer_leadership(now, ticket, GROUP, Some(to), TIMEOUT));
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
        let now = self.clock();
        let Host { process: Some(Process { node, work, .. }), replica, life, .. } = &mut self.hosts[host]
        else {
            return;
        };
        input(node, now);
        // Before the pump, which may lend the worker again.
        if let Some(applied) = node.applied(GROUP) {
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
                    let is_read = matches!(self.history.calls[ticket.0 as usize].request, Request::Read);
                    self.history.end(ticket.0 as usize, outcome, is_read.then(|| replica.view()).flatten());
                }
                output => {
                    self.serial += 1;
                    work.insert(self.serial, output);
                    let at = self.now + self.rng.tailed(100, 1_000);
                    self.agenda.schedule(at, Event::Work { host, number: self.serial });
                }
            }
        }
    }
}
