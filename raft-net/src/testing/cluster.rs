//! The cluster that a test drives.

use std::fmt::Debug;
use std::marker::PhantomData;
use std::rc::Rc;

use raft_core::{GroupId, NodeId};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::check::Violation;
use super::replica::{self, NewReplica};
use super::step::Step;
use super::world::World;
use crate::disk_machine::{self, DiskMachine};
use crate::outcome::{Consistency, RequestError, UnknownReason};
use crate::simulation::Micros;
use crate::state_machine::{self, StateMachine};
use crate::versions::Codec;

/// How often [`Cluster::settle`] looks at the cluster, and for how long.
const SETTLE_STEP: Micros = 10_000;
const SETTLE_MAX: Micros = 60_000_000;

/// A simulated cluster with the command type `C` and the answer type `A`. `V` is what the test sees of a state.
///
/// Nodes count from 1. All methods panic at the number of a node that does not exist.
pub struct Cluster<C, A, V> {
    world: World<V>,
    new_replica: NewReplica<V>,
    commands: Codec<C>,
    answers: PhantomData<fn() -> A>,
}

/// A command that was submitted. See [`Cluster::outcome`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Call(usize);

impl<M: StateMachine + PartialEq + Debug> Cluster<M::Command, M::Answer, M> {
    /// A cluster of 1 to 7 voters that has elected a leader. `first` makes the state before the first command, at each start of
    /// a node.
    pub fn new(seed: u64, nodes: u64, first: impl Fn() -> M + 'static) -> Self {
        Self::with_view(seed, nodes, first, M::clone)
    }
}

impl<C: Serialize + DeserializeOwned, A: Serialize + DeserializeOwned, V: PartialEq + Debug + 'static>
    Cluster<C, A, V>
{
    /// Like [`Cluster::new`], for a state that cannot be compared as a whole. The check compares what `view` returns, which
    /// should be all that affects answers.
    pub fn with_view<M: StateMachine<Command = C, Answer = A>>(
        seed: u64,
        nodes: u64,
        first: impl Fn() -> M + 'static,
        view: impl Fn(&M) -> V + 'static,
    ) -> Self {
        Self::of(
            seed,
            nodes,
            replica::in_memory(Rc::new(first), Rc::new(view)),
            state_machine::commands::<M>(),
        )
    }

    /// Like [`Cluster::with_view`], for a state on disk.
    ///
    /// `open(None)` makes an empty machine with storage of its own. At a restart, `open` gets the machine of the dead process.
    /// It may return it as it is, open its storage again, or drop the transactions since the last
    /// [`sync`](DiskMachine::sync).
    pub fn on_disk<M: DiskMachine<Command = C, Answer = A>>(
        seed: u64,
        nodes: u64,
        open: impl Fn(Option<M>) -> M + 'static,
        view: impl Fn(&M) -> V + 'static,
    ) -> Self {
        Self::of(seed, nodes, replica::on_disk(Rc::new(open), Rc::new(view)), disk_machine::commands::<M>())
    }

    fn of(seed: u64, nodes: u64, new_replica: NewReplica<V>, commands: Codec<C>) -> Self {
        let mut cluster = Self {
            world: World::new(seed, nodes, &new_replica),
            new_replica,
            commands,
            answers: PhantomData,
        };
        cluster.settle();
        cluster
    }

    /// Takes one step after the other.
    pub fn run(&mut self, steps: impl IntoIterator<Item = Step<C>>) {
        steps.into_iter().for_each(|step| self.step(step));
    }

    /// Takes a step.
    pub fn step(&mut self, step: Step<C>) {
        let (now, hosts) = (self.world.now, 0..self.world.hosts.len());
        match step {
            Step::Run(millis) => self.world.run(millis.saturating_mul(1_000)),
            Step::Submit(node, command) => drop(self.submit(node, command)),
            Step::Read(node) => self.world.read(self.host(node), Consistency::Linearizable),
            Step::ReadLocal(node) => self.world.read(self.host(node), Consistency::Local),
            Step::Snapshot(node) => {
                self.world.input(self.host(node), |node, _| node.take_snapshot(GroupId::ROOT))
            }
            Step::TransferLeadership(node) => self.world.transfer_leadership(NodeId::new(node)),
            Step::Crash(node) => self.world.kill(self.host(node), false),
            Step::PowerCut(node) => self.world.kill(self.host(node), true),
            Step::Restart(node) => self.world.boot(self.host(node)),
            Step::Cut(from, to) => {
                let (from, to) = (self.host(from), self.host(to));
                self.world.network.cut(now, from, to);
            }
            Step::Isolate(node) => {
                let host = self.host(node);
                for other in hosts {
                    self.world.network.cut(now, host, other);
                    self.world.network.cut(now, other, host);
                }
            }
            Step::Heal => {
                self.world.network.mend_all(now);
                hosts.for_each(|host| self.world.boot(host));
            }
        }
    }

    /// Submits a command at a node. It ends within five simulated seconds, which only [`Step::Run`] and
    /// [`check`](Self::check) let pass.
    pub fn submit(&mut self, node: u64, command: C) -> Call {
        Call(self.world.submit(self.host(node), self.commands.encode_checked(&command)))
    }

    /// What [`Group::submit`](crate::Group::submit) would have returned. `None` while the command is pending.
    pub fn outcome(&self, call: Call) -> Option<Result<A, RequestError>> {
        let answer = self.world.history.calls[call.0].outcome.clone()?.into_result();
        let decode = |answer: bytes::Bytes| Codec::without_upgrade(self.commands.version).decode(&answer);
        Some(answer.and_then(|answer| decode(answer).map_err(|_| UnknownReason::UnreadableAnswer.into())))
    }

    /// The state on a node now. `None` while the node is down, and after a panic.
    pub fn state(&self, node: u64) -> Option<V> {
        let host = &self.world.hosts[self.host(node)];
        host.process.as_ref().and_then(|_| host.replica.view())
    }

    /// The node that leads in the highest term. `None` if none serves.
    pub fn leader(&self) -> Option<u64> {
        self.world.leader().map(|host| host as u64 + 1)
    }

    /// Ends all faults, waits until all calls have ended and all nodes have caught up, and checks all that has happened. Returns
    /// the state that all nodes have then. The test may go on afterwards.
    ///
    /// # Errors
    /// The first [`Violation`]. Mistakes of the machine itself come before their effects in the cluster.
    pub fn check(&mut self) -> Result<V, Violation> {
        self.step(Step::Heal);
        let is_settled = self.settle();
        self.world.history.check(&self.new_replica)?;
        self.fenced().map_or(Ok(()), Err)?;
        self.state(1).filter(|_| is_settled).ok_or(Violation::Stalled)
    }

    /// Returns whether the cluster has become quiet.
    fn settle(&mut self) -> bool {
        let end = self.world.now + SETTLE_MAX;
        while !self.world.is_settled() && self.fenced().is_none() && self.world.now < end {
            self.world.run(SETTLE_STEP);
        }
        self.world.is_settled()
    }

    fn fenced(&self) -> Option<Violation> {
        (0..self.world.hosts.len()).find_map(|host| {
            let fault = self.world.node(host)?.core(GroupId::ROOT)?.fault()?;
            Some(Violation::Fenced { node: host as u64 + 1, fault })
        })
    }

    fn host(&self, node: u64) -> usize {
        let nodes = self.world.hosts.len() as u64;
        assert!((1..=nodes).contains(&node), "the cluster has the nodes 1 to {nodes}, and no node {node}");
        node as usize - 1
    }
}

impl<C, A, V> Debug for Cluster<C, A, V> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Cluster").field("nodes", &self.world.hosts.len()).finish_non_exhaustive()
    }
}
