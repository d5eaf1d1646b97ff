//! The hosts with a simulated clock and network. Carries out the steps, and passes what the hosts do to the checks.

use alloc::collections::{BTreeSet, VecDeque};
use alloc::vec::Vec;
use core::ops::Range;
use core::time::Duration;

use super::failure::{Rule, Violation};
use super::history::INFLATING;
use super::host::{Host, Input, Output, Start};
use super::ledger::Ledger;
use super::promises::Promises;
use super::step::Step;
use crate::effect::RoleKind;
use crate::id::{DiskId, NodeId, ReplicaId, Time};
use crate::membership::{Configuration, Learner, MembershipChange};
use crate::options::Options;
use crate::raft::Raft;
use crate::rng::Rng;
use crate::runs::TermRuns;

/// The number of nodes with which a history begins.
const FOUNDERS: usize = 3;

/// The clock advances in steps of this many milliseconds.
const TICK_MILLIS: u16 = 50;

/// A host that produces more outputs after one input, or needs more rounds of packets at one instant, is in a loop.
const MAX_ROUNDS: usize = 100_000;

/// How many seconds of simulated time a healed group gets to make progress.
const RECOVERY_SECONDS: u16 = 60;

pub(super) struct Cluster<H: Host> {
    now: Time,
    /// Has a fixed seed, so that the steps alone determine a history.
    rng: Rng,
    nodes: Vec<Node<H>>,
    disks: BTreeSet<DiskId>,
    ledger: Ledger,
    /// The number of the latest command or read.
    last_request: u64,
    /// The commands that are done and the reads that were served.
    succeeded: BTreeSet<u64>,
}

struct Node<H: Host> {
    id: ReplicaId,
    running: Option<Running<H>>,
    stopped: Option<Stopped<H>>,
    /// The packets on their way to this node, oldest first, each with its sender.
    inbox: VecDeque<(ReplicaId, H::Packet)>,
    faults: Faults,
}

struct Running<H> {
    host: H,
    promises: Promises,
    /// The log after the previous call to the host.
    log: TermRuns,
}

struct Stopped<H: Host> {
    disk: H::Disk,
    /// The core at the moment of the crash, and its promises. `None` for a new disk.
    crashed: Option<(Raft, Promises)>,
}

#[derive(Default)]
struct Faults {
    is_held: bool,
    is_reversed: bool,
    is_isolated: bool,
    is_stalled: bool,
}

impl<H: Host> Cluster<H> {
    pub(super) fn new() -> Result<Self, Violation> {
        let mut cluster = Self {
            now: Time::ZERO,
            rng: Rng::new(0),
            nodes: Vec::new(),
            disks: BTreeSet::new(),
            ledger: Ledger::new(Configuration::none()),
            last_request: 0,
            succeeded: BTreeSet::new(),
        };
        for at in 0..FOUNDERS {
            let node = cluster.format(NodeId::new(at as u64 + 1))?;
            cluster.nodes.push(node);
        }

        let founders = Configuration::new(cluster.nodes.iter().map(|node| node.id));
        cluster.ledger = Ledger::new(founders.expect("the three nodes differ"));
        cluster.positions().try_for_each(|at| cluster.start(at))?;
        Ok(cluster)
    }

    pub(super) fn take(&mut self, step: Step) -> Result<(), Violation> {
        let leader = self.leader();
        let positions = self.positions();
        let at =
            |node: u8| usize::from(node).checked_sub(1).filter(|at| positions.contains(at)).unwrap_or(leader);

        match step {
            Step::Run(millis) => self.run(millis)?,
            Step::Campaign(node) => self.campaign(at(node))?,
            Step::Tick(node) => {
                self.advance(300);
                self.input(at(node), Input::Tick)?;
            }
            Step::Propose(node, count) => (0..count).try_for_each(|_| self.propose(at(node)).map(drop))?,
            Step::Read(node) => _ = self.read(at(node))?,
            Step::Snapshot(node) => self.input(at(node), Input::Snapshot)?,
            Step::Sync(node) => _ = self.sync(at(node))?,
            Step::Deliver(node) => _ = self.deliver(at(node), VecDeque::pop_front)?,
            Step::Overtake(node) => _ = self.deliver(at(node), VecDeque::pop_back)?,
            Step::Repeat(node) => {
                let inbox = &mut self.nodes[at(node)].inbox;
                inbox.extend(inbox.front().cloned());
                self.deliver(at(node), VecDeque::pop_front)?;
            }
            Step::Lose(node) => _ = self.nodes[at(node)].inbox.pop_back(),
            Step::Hold(node) => self.nodes[at(node)].faults.is_held = true,
            Step::Reverse(node) => self.nodes[at(node)].faults.is_reversed = true,
            Step::Isolate(node) => self.nodes[at(node)].faults.is_isolated = true,
            Step::Stall(node) => self.nodes[at(node)].faults.is_stalled = true,
            Step::Heal => self.nodes.iter_mut().for_each(|node| node.faults = Faults::default()),
            Step::Crash(node) => self.crash(at(node), H::crash),
            Step::Restart(node) => {
                self.crash(at(node), H::crash);
                self.start(at(node))?;
            }
            // With a voter missing, the loss of a second voter could stop the group for good.
            Step::Wipe(_) | Step::Remove(_) if !self.is_whole() => {}
            Step::Wipe(node) => self.wipe(at(node))?,
            Step::Remove(node) => {
                let change = MembershipChange::RemoveVoter(self.nodes[at(node)].id);
                self.input(leader, Input::Change(change))?;
            }
            Step::Add(node) => self.add(at(node))?,
            Step::Inflate(node) => {
                self.last_request += 1;
                self.input(at(node), Input::Propose(INFLATING | self.last_request))?;
            }
            Step::Tear(node, operations) => self.crash(at(node), |host| host.crash_within_write(operations)),
            Step::Join => self.join()?,
        }
        Ok(())
    }

    /// Ends all faults, and requires progress before and after a restart of all hosts.
    pub(super) fn finish(mut self) -> Result<(), Violation> {
        self.take(Step::Heal)?;
        self.recover()?;

        self.positions().for_each(|at| self.crash(at, H::crash));
        self.recover()
    }

    fn recover(&mut self) -> Result<(), Violation> {
        self.positions().try_for_each(|at| self.start(at))?;

        self.repeat_until("not all nodes became voters", |cluster| {
            cluster.positions().try_for_each(|at| cluster.add(at))?;
            Ok(cluster.is_whole())
        })?;
        self.repeat_until("no proposal was answered as done", |cluster| {
            let command = cluster.propose(cluster.leader())?;
            cluster.settle()?;
            Ok(cluster.succeeded.contains(&command))
        })?;
        self.repeat_until("not every node applied all committed commands", |cluster| {
            let hosts = cluster.nodes.iter().filter_map(|node| node.running.as_ref());
            Ok(hosts
                .map(|running| running.host.state())
                .all(|state| state.commands() == cluster.ledger.history()))
        })?;
        self.repeat_until("not every node served a read", |cluster| {
            let reads = cluster.positions().map(|at| cluster.read(at)).collect::<Result<Vec<u64>, _>>()?;
            cluster.settle()?;
            Ok(reads.iter().all(|read| cluster.succeeded.contains(read)))
        })
    }

    fn repeat_until(
        &mut self,
        failure: &str,
        attempt: impl Fn(&mut Self) -> Result<bool, Violation>,
    ) -> Result<(), Violation> {
        for _ in 0..RECOVERY_SECONDS * 4 {
            if attempt(self)? {
                return Ok(());
            }
            self.run(250)?;
        }
        Err(Rule::Progress.broken(format_args!("{failure} within {RECOVERY_SECONDS} s after the last fault")))
    }

    /// The positions of the nodes. The node at position 0 is node 1.
    fn positions(&self) -> Range<usize> {
        0..self.nodes.len()
    }

    fn raft(&self, at: usize) -> Option<&Raft> {
        self.nodes[at].running.as_ref().map(|running| running.host.raft())
    }

    /// See [`LEADER`](super::LEADER).
    fn leader(&self) -> usize {
        let states = self.positions().filter_map(|at| Some((at, self.raft(at)?.soft_state())));
        let leaders = states.filter(|(_, state)| state.role == RoleKind::Leader);
        leaders.max_by_key(|(_, state)| state.term).map_or(0, |(at, _)| at)
    }

    /// Whether the present disks of all nodes are voters, and will stay voters.
    fn is_whole(&self) -> bool {
        self.ledger
            .settled_voters()
            .is_some_and(|voters| self.nodes.iter().all(|node| voters.is_voter(node.id)))
    }

    fn advance(&mut self, millis: u16) {
        self.now = self.now.after(Duration::from_millis(millis.into()));
    }

    fn run(&mut self, millis: u16) -> Result<(), Violation> {
        self.settle()?;
        for _ in 0..millis.div_ceil(TICK_MILLIS) {
            self.advance(TICK_MILLIS);
            self.positions().try_for_each(|at| self.input(at, Input::Tick))?;
            self.settle()?;
        }
        Ok(())
    }

    fn campaign(&mut self, at: usize) -> Result<(), Violation> {
        self.settle()?;
        for _ in 0..3000 / TICK_MILLIS {
            if self.leader() == at && self.raft(at).is_some_and(Raft::is_serving) {
                break;
            }
            self.advance(TICK_MILLIS);
            self.input(at, Input::Tick)?;
            self.settle()?;
        }
        Ok(())
    }

    /// Delivers packets and finishes writes until the hosts fall silent.
    fn settle(&mut self) -> Result<(), Violation> {
        for _ in 0..MAX_ROUNDS {
            let mut is_busy = false;
            for at in self.positions() {
                let Faults { is_held, is_reversed, is_stalled, .. } = self.nodes[at].faults;
                let next = if is_reversed { VecDeque::pop_back } else { VecDeque::pop_front };
                is_busy |= !is_stalled && self.sync(at)?;
                is_busy |= !is_held && self.deliver(at, next)?;
            }
            if !is_busy {
                return Ok(());
            }
        }
        Err(Rule::Progress
            .broken(format_args!("the hosts write or send without end, although no time passes")))
    }

    /// Delivers the packet that `choose` takes from the node's inbox. Returns whether there was a packet.
    fn deliver(
        &mut self,
        at: usize,
        choose: impl FnOnce(&mut VecDeque<(ReplicaId, H::Packet)>) -> Option<(ReplicaId, H::Packet)>,
    ) -> Result<bool, Violation> {
        let Some((from, packet)) = choose(&mut self.nodes[at].inbox) else { return Ok(false) };
        self.input(at, Input::Packet { from, packet })?;
        Ok(true)
    }

    fn propose(&mut self, at: usize) -> Result<u64, Violation> {
        self.last_request += 1;
        self.input(at, Input::Propose(self.last_request))?;
        Ok(self.last_request)
    }

    fn read(&mut self, at: usize) -> Result<u64, Violation> {
        self.last_request += 1;
        self.ledger.read_began(self.last_request);
        self.input(at, Input::Read(self.last_request))?;
        Ok(self.last_request)
    }

    fn add(&mut self, at: usize) -> Result<(), Violation> {
        let replica = self.nodes[at].id;
        let leader = self.leader();
        let Some(membership) = self.raft(leader).map(Raft::membership) else { return Ok(()) };
        if membership.is_member(replica) {
            return Ok(());
        }

        let learner = Learner { replica, replaces: membership.voters().voter_on(replica.node) };
        self.input(leader, Input::Change(MembershipChange::AddLearner(learner)))
    }

    fn join(&mut self) -> Result<(), Violation> {
        let at = self.nodes.len();
        if !H::ACCEPTS_NEW_NODES || at > FOUNDERS || !self.is_whole() {
            return Ok(());
        }

        let joiner = self.format(NodeId::new(at as u64 + 1))?;
        for running in self.nodes.iter_mut().filter_map(|node| node.running.as_mut()) {
            running.host.add_peer(joiner.id.node);
        }

        self.nodes.push(joiner);
        self.start(at)?;
        self.add(at)
    }

    fn format(&mut self, node: NodeId) -> Result<Node<H>, Violation> {
        let random = u128::from(self.rng.next()) << 64 | u128::from(self.rng.next());
        let (disk, id) = H::format(node, random);
        Rule::NewDiskId.require(
            self.disks.insert(id),
            format_args!("the empty disk of node {node} got the id {id}, which an earlier disk had"),
        )?;

        Ok(Node {
            id: ReplicaId::new(node, id),
            running: None,
            stopped: Some(Stopped { disk, crashed: None }),
            inbox: VecDeque::new(),
            faults: Faults::default(),
        })
    }

    fn wipe(&mut self, at: usize) -> Result<(), Violation> {
        self.crash(at, H::crash);
        let mut empty = self.format(self.nodes[at].id.node)?;
        empty.inbox = core::mem::take(&mut self.nodes[at].inbox);
        self.nodes[at] = empty;
        self.start(at)
    }

    fn crash(&mut self, at: usize, cut_power: impl FnOnce(H) -> H::Disk) {
        let node = &mut self.nodes[at];
        if let Some(Running { host, promises, .. }) = node.running.take() {
            let crashed = Some((host.raft().clone(), promises));
            node.stopped = Some(Stopped { disk: cut_power(host), crashed });
        }
    }

    fn start(&mut self, at: usize) -> Result<(), Violation> {
        let Some(Stopped { disk, crashed }) = self.nodes[at].stopped.take() else { return Ok(()) };
        let id = self.nodes[at].id;
        let founders = Some(self.ledger.founders()).filter(|founders| founders.is_voter(id));
        // A small limit splits appends and snapshots.
        let options = Options { max_append_bytes: 128, ..Options::default() };
        let start = Start {
            founders: founders.cloned().unwrap_or_default(),
            options,
            seed: self.rng.next(),
            now: self.now,
        };

        let rule = if crashed.is_some() { Rule::Reopen } else { Rule::NoPanic };
        let mut host = rule.catch(format_args!("node {} did not start", id.node), || H::open(disk, start))?;
        if H::ACCEPTS_NEW_NODES {
            let peers = self.nodes.iter().filter(|peer| peer.id != id);
            peers.for_each(|peer| host.add_peer(peer.id.node));
        }

        let raft = host.raft();
        let me = raft.me();
        Rule::NewDiskId.require(me == id, format_args!("replica {id} started as replica {me}"))?;
        if let Some((crashed, promises)) = crashed {
            promises.check(&crashed, raft)?;
        }
        self.ledger.learn(raft)?;
        self.ledger.check_memberships(raft, Rule::RestoreMemberships)?;

        let promises = Promises::new(raft);
        let log = raft.log().clone();
        self.nodes[at].running = Some(Running { host, promises, log });
        self.drain(at, None)
    }

    fn input(&mut self, at: usize, input: Input<H::Packet>) -> Result<(), Violation> {
        let Some(running) = &mut self.nodes[at].running else { return Ok(()) };
        let command = match input {
            Input::Propose(command) => Some(command),
            _ => None,
        };

        running.host.handle(self.now, input);
        self.drain(at, command)
    }

    /// Returns whether a write was in progress.
    fn sync(&mut self, at: usize) -> Result<bool, Violation> {
        let Some(running) = &mut self.nodes[at].running else { return Ok(false) };
        if !running.host.sync(self.now) {
            running.promises = Promises::new(running.host.raft());
            return Ok(false);
        }

        self.drain(at, None)?;
        Ok(true)
    }

    /// Takes a host's outputs, and checks the host. `proposed` is the command that the host has just received.
    fn drain(&mut self, at: usize, proposed: Option<u64>) -> Result<(), Violation> {
        let Some(Running { host, log, .. }) = &mut self.nodes[at].running else { return Ok(()) };
        let outputs: Vec<_> = core::iter::from_fn(|| host.poll(self.now)).take(MAX_ROUNDS).collect();
        let raft = host.raft();
        let node = raft.me().node;
        Rule::Progress
            .require(outputs.len() < MAX_ROUNDS, format_args!("node {node} has outputs without end"))?;

        let earlier = core::mem::replace(log, raft.log().clone());
        if let Some(command) = proposed.filter(|_| log.last_id() > earlier.last_id()) {
            self.ledger.proposed(log.last_id(), command);
        }
        self.ledger.learn(raft)?;
        self.ledger.check_memberships(raft, Rule::ReceiveMemberships)?;

        // The log has restarted after an entry that it did not contain.
        if !earlier.contains(log.before()) && log.is_empty() {
            self.ledger.check_snapshot(raft, host.state())?;
        }
        self.ledger.check_state(node, host.state(), Rule::ApplyCommitted)?;

        outputs.into_iter().try_for_each(|output| self.carry_out(at, output))
    }

    fn carry_out(&mut self, at: usize, output: Output<H::Packet>) -> Result<(), Violation> {
        let from = self.nodes[at].id;
        match output {
            Output::Send { to, packet } => {
                if let Some(running) = &mut self.nodes[at].running
                    && let Some(message) = H::message(&packet)
                {
                    running.promises.sent(from.node, to, &message);
                }

                let is_cut_off = self.nodes[at].faults.is_isolated;
                let receiver = self.nodes.iter_mut().find(|node| node.id.node == to);
                if let Some(receiver) = receiver.filter(|node| !is_cut_off && !node.faults.is_isolated) {
                    receiver.inbox.push_back((from, packet));
                }
            }
            Output::Proposal { command, outcome } => {
                self.ledger.check_answer(command, outcome)?;
                self.succeeded.extend(outcome.done().map(|_| command));
            }
            Output::Read { read, state: Some(state) } => {
                self.ledger.check_read(from.node, read, &state)?;
                self.succeeded.insert(read);
            }
            Output::Read { state: None, .. } => {}
        }
        Ok(())
    }
}
