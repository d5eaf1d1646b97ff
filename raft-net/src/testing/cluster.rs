//! The cluster that a test drives.

use std::fmt::Debug;
use std::marker::PhantomData;
use std::time::Duration;

use bytes::Bytes;
use raft_core::{GroupId, NodeId};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::conversions::{check_commands, check_states};
use super::difference::differ;
use super::history::{Called, Era, Operation, Recorded, Request};
use super::leader_tasks::LeaderTasks;
use super::program::{Program, preparing};
use super::queries::check_queries;
use super::replay::{Machine, Replay, Start};
use super::step::Step;
use super::violation::Violation;
use super::world::World;
use crate::disk_machine::{self, DiskMachine};
use crate::node::{Caller, Health, Mutant, Route};
use crate::outcome::{Consistency, Refusal, RequestError};
use crate::simulation::Micros;
use crate::simulation::network::Uplink;
use crate::state_machine::{self, StateMachine};
use crate::versions::{Codec, decode_answer};

/// How often [`Cluster::settle`] looks at the cluster, and for how long.
const SETTLE_STEP: Micros = 10_000;
const SETTLE_MAX: Micros = 60_000_000;

/// A simulated cluster with the command type `C` and the answer type `A`. `V` is what the test sees of a state.
///
/// Most tests call only [`new`](Self::new), [`run`](Self::run) with the steps of [`stories`](super::stories()), and
/// [`check`](Self::check).
///
/// | to | call |
/// |---|---|
/// | test a state without `PartialEq`, or on disk | [`with_view`](Self::with_view), [`on_disk`](Self::on_disk) |
/// | check your own rules | [`invariant`](Self::invariant), [`history`](Self::history) |
/// | run a leader's task | [`leaders_run`](Self::leaders_run) |
/// | raise counters at a restore | [`before_adoption`](Self::before_adoption) |
/// | mix programs | [`upgrades_run`](Self::upgrades_run), [`newcomers_run`](Self::newcomers_run) |
/// | script a scenario | [`step`](Self::step), [`submit`](Self::submit), [`outcome`](Self::outcome) |
/// | inspect the nodes | [`state`](Self::state), [`health`](Self::health), [`leader`](Self::leader) |
///
/// Nodes count from 1. All methods panic at the number of a node that does not exist.
pub struct Cluster<C, A, V> {
    world: World<V>,
    invariants: Vec<Invariant<V>>,
    commands: Codec<C>,
    foreign: Option<Foreign<C>>,
    tasks: LeaderTasks<C, V>,
    answers: PhantomData<fn() -> A>,
}

type Invariant<V> = Box<dyn Fn(&V) -> bool>;

/// The types of a client, and how it encodes a command of the test.
type Foreign<C> = (Caller, Box<dyn Fn(C) -> Option<Bytes>>);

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
        Self::of(seed, nodes, Program::in_memory(first, view), state_machine::commands::<M>())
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
        Self::of(seed, nodes, Program::on_disk(open, view), disk_machine::commands::<M>())
    }

    fn of(seed: u64, nodes: u64, program: Program<V>, commands: Codec<C>) -> Self {
        let world = World::new(seed, nodes, program);
        let tasks = LeaderTasks::default();
        let mut cluster =
            Self { world, invariants: Vec::new(), commands, foreign: None, tasks, answers: PhantomData };
        cluster.settle();
        cluster
    }

    /// What a node runs after [`Step::LoseDisk`], until it is upgraded. Give it an empty first state, if the founders have begun
    /// with data. By default it is their program.
    pub fn newcomers_run(&mut self, program: Program<V>) {
        self.world.newcomer = Some(program);
    }

    /// What a node runs after [`Step::Upgrade`]: a program with a higher [`VERSION`](StateMachine::VERSION). Its view of a state
    /// must equal that of the first program.
    ///
    /// The steps keep their type of commands, and an upgraded node converts them. The [outcome](Self::outcome) of a call to such a
    /// node has no readable answer. Once the group writes the new version, [`check`](Self::check) upgrades the remaining nodes.
    pub fn upgrades_run(&mut self, program: Program<V>) {
        self.world.upgraded = Some(program);
    }

    /// The machine type with which [`Step::SubmitForeign`] submits, for example that of a service which is deployed separately.
    /// `convert` returns the command that has the same meaning there. The group must apply that meaning, or refuse the command.
    pub fn foreign_clients_run<M: StateMachine>(&mut self, convert: impl Fn(C) -> M::Command + 'static) {
        let encode = move |command| state_machine::commands::<M>().encode_checked(&convert(command)).ok();
        self.foreign = Some((Caller::of::<M>(state_machine::types::<M>), Box::new(encode)));
    }

    /// Runs a task on each leader, as a loop over [`Group::leadership`](crate::Group::leadership) does.
    ///
    /// `start` makes a task whenever a node begins to serve. During [`Step::Run`], the task is called every 100 ms of
    /// simulated time, with the time since its start and with the state on its node. The commands that it returns are
    /// [submitted as that leader](crate::Group::submit_as_leader). A leader that is cut off keeps its task until it
    /// steps down.
    pub fn leaders_run<T>(&mut self, start: impl Fn() -> T + 'static)
    where
        T: FnMut(Duration, &V) -> Vec<C> + 'static,
    {
        self.tasks = LeaderTasks::new(Box::new(move || Box::new(start())));
    }

    /// Lets each [`Step::Restore`] change a state in memory between [`read_backup`](crate::read_backup) and the
    /// adoption, for example to raise a counter above every number that a client has seen.
    ///
    /// `prepare` also receives the number of the restore, counted from 1. The same backup can be restored twice, so a
    /// fixed margin would repeat numbers.
    ///
    /// A backup that `M` cannot read is adopted unchanged. To test an upgrade, call this method for the old machine and
    /// then for the new machine.
    pub fn before_adoption<M: StateMachine>(&mut self, prepare: impl Fn(&mut M, u64) + 'static) {
        self.world.preparations.push(preparing(prepare));
    }

    /// Adds a rule that [`check`](Self::check) tests on the first state, and on the one after each entry of the log.
    pub fn invariant(&mut self, holds: impl Fn(&V) -> bool + 'static) {
        self.invariants.push(Box::new(holds));
    }

    /// Puts a fault of the library back, for the tests of this kit.
    #[doc(hidden)]
    pub fn put_back(&mut self, mutant: Mutant) {
        self.world.mutant = Some(mutant);
        (0..self.world.hosts.len())
            .for_each(|host| self.world.input(host, |node, _| node.put_back(Some(mutant))));
    }

    /// Takes one step after the other.
    pub fn run(&mut self, steps: impl IntoIterator<Item = Step<C>>) {
        steps.into_iter().for_each(|step| self.step(step));
    }

    /// Takes a step.
    pub fn step(&mut self, step: Step<C>) {
        let (now, hosts) = (self.world.now, 0..self.world.hosts.len());
        let group = self.world.group();
        match step {
            Step::Run(millis) => self.tasks.run(&mut self.world, self.commands, millis.saturating_mul(1_000)),
            Step::Submit(node, command) => drop(self.submit(node, command)),
            Step::Read(node) => {
                self.world.check_staleness(self.host(node));
                self.world.read(self.host(node), Consistency::Linearizable);
            }
            Step::ReadLocal(node) => self.world.read(self.host(node), Consistency::Local),
            Step::Snapshot(node) => self.world.input(self.host(node), |node, _| node.take_snapshot(group)),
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
            Step::Heal => self.world.heal(),
            Step::AddVoter(node) => self.world.add_voter(self.host(node)),
            Step::RemoveVoter(node) => self.world.remove_voter(self.host(node)),
            Step::LoseDisk(node) | Step::LoseState(node) if !self.world.may_lose(self.host(node)) => {}
            Step::LoseState(node) if self.world.first.is_on_disk => self.world.lose_state(self.host(node)),
            Step::LoseDisk(node) | Step::LoseState(node) => self.world.lose_disk(self.host(node)),
            Step::SlowLoad(node, millis) => {
                let host = self.host(node);
                self.world.hosts[host].slow_load = Some(millis.saturating_mul(1_000));
            }
            Step::Upgrade(node) => self.world.deploy(self.host(node), true),
            Step::Downgrade(_) if self.world.is_upgrade_final => {}
            Step::Downgrade(node) => self.world.deploy(self.host(node), false),
            Step::HoldVersion(node) => {
                let host = self.host(node);
                self.world.hosts[host].holds_version = true;
            }
            Step::FinishUpgrade(node) => self.world.finish_upgrade(self.host(node)),
            Step::SlowApply(node, millis) => {
                let host = self.host(node);
                self.world.hosts[host].slow_apply = Some(millis.saturating_mul(1_000));
            }
            Step::SubmitRemote(node, command) => {
                let host = self.host(node);
                let route = Route::Remote(self.world.program(host).caller);
                self.world.submit(host, self.commands.encode_checked(&command), route);
            }
            Step::SubmitForeign(node, command) => self.submit_foreign(self.host(node), command),
            Step::Priority(node, priority) => self.world.set_priority(self.host(node), priority),
            Step::HandOver(node) => self.world.hand_over(self.host(node)),
            Step::AddObserver(node) => self.world.set_observer(self.host(node), true),
            Step::RemoveObserver(node) => self.world.set_observer(self.host(node), false),
            Step::RemoveReplica(node) => self.world.remove_replica(self.host(node)),
            Step::PrepareRestart(node) => {
                self.world.input(self.host(node), |node, _| node.take_last_states())
            }
            Step::NewGroup => self.world.found_group(),
            Step::Backup(node) => self.back_up(self.host(node)),
            Step::Restore(node) => self.world.restore(self.host(node)),
            Step::RestoreInPlace(node) => self.world.restore_in_place(self.host(node)),
            Step::FoundAgain(node) => self.world.found_again(self.host(node)),
            Step::LimitRate(node, rate) => {
                let host = self.host(node);
                self.world.network.limit(host, Uplink::with_rate(rate));
            }
            Step::RoundTrip(millis) => {
                self.world.network.set_round_trip(millis.saturating_mul(1_000).min(SETTLE_MAX))
            }
        }
    }

    fn submit_foreign(&mut self, host: usize, command: C) {
        let Some((caller, encode)) = &self.foreign else { return };
        let is_upgrading = self.world.hosts.iter().any(|host| host.is_upgraded);

        if let Some((meant, sent)) = self.commands.encode_checked(&command).ok().zip(encode(command))
            && !is_upgrading
        {
            self.world.submit_foreign(host, *caller, meant, sent);
        }
    }

    /// Takes a backup, and makes sure that it restores the state.
    fn back_up(&mut self, host: usize) {
        if !self.world.back_up(host) {
            return;
        }

        let world = &self.world;
        let restored = world.backup.as_ref().and_then(|backup| world.restored(world.program(host), backup));
        let restored = restored.and_then(|replica| Machine::new(replica).view().ok());
        if let Some(difference) = differ(&restored, &world.hosts[host].replica.view()) {
            self.world.broken_promise(host, format!("has written a backup that restores {difference}"));
        }
    }

    /// Submits a command at a node. It ends within five simulated seconds, which only [`Step::Run`] and
    /// [`check`](Self::check) let pass.
    pub fn submit(&mut self, node: u64, command: C) -> Call {
        Call(self.world.submit(self.host(node), self.commands.encode_checked(&command), Route::Replica))
    }

    /// Sends a [query](crate::Remote::query) from a node to the leader. It ends like a [command](Self::submit).
    /// [`check`](Self::check) makes sure that the answer belongs to a state that the group had during the call.
    pub fn query(&mut self, node: u64, command: C) -> Call {
        let host = self.host(node);
        let route = Route::Remote(self.world.program(host).caller.querying());

        Call(self.world.submit(host, self.commands.encode_checked(&command), route))
    }

    /// What [`Group::submit`](crate::Group::submit) would have returned. `None` while the command is pending.
    pub fn outcome(&self, call: Call) -> Option<Result<A, RequestError>> {
        let answer = self.world.history.calls[call.0].outcome.clone()?.into_result();
        Some(answer.and_then(|answer| Ok(decode_answer(self.commands.version, &answer)?)))
    }

    /// All commands and reads so far, in the order in which they began. It lacks commands that postcard cannot encode, and reads
    /// of nodes that were down.
    pub fn history(&self) -> Vec<Operation<C, A, V>>
    where
        V: Clone,
    {
        let operation = |(number, call): (usize, &Recorded<V>)| {
            let called = match call.request {
                Request::Command(_) if call.is_query() => Called::Query(
                    self.commands.decode(call.command.as_ref()?).ok()?,
                    self.outcome(Call(number)),
                ),
                Request::Command(_) => Called::Submit(
                    self.commands.decode(call.command.as_ref()?).ok()?,
                    self.outcome(Call(number)),
                ),
                Request::Read => Called::Read(call.outcome.clone().map(|outcome| {
                    outcome.into_result()?;
                    Ok(call.view.clone().ok_or(Refusal::Fenced(self.world.group()))?)
                })),
            };
            let (began, ended) = (Duration::from_micros(call.began), call.ended.map(Duration::from_micros));
            Some(Operation { node: call.host as u64 + 1, began, ended, called })
        };
        self.world.history.calls.iter().enumerate().filter_map(operation).collect()
    }

    /// The time on the simulated clock.
    pub fn now(&self) -> Duration {
        Duration::from_micros(self.world.now)
    }

    /// The [health](crate::NodeHandle::health) of the replica on a node. `None` while the node is down.
    pub fn health(&self, node: u64) -> Option<Health> {
        self.world.health(self.host(node))
    }

    /// The nodes that have a vote, as the leader sees it. Empty if none serves.
    pub fn voters(&self) -> Vec<u64> {
        let core = self.world.leader().and_then(|leader| self.world.node(leader)?.core(self.world.group()));
        let votes = |node: &u64| {
            core.is_some_and(|it| it.membership().is_voter(self.world.hosts[self.host(*node)].id))
        };
        (1..=self.world.hosts.len() as u64).filter(votes).collect()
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

    /// The highest term among the running nodes. Each election raises the term.
    pub fn term(&self) -> u64 {
        let cores =
            (0..self.world.hosts.len()).filter_map(|host| self.world.node(host)?.core(self.world.group()));
        cores.map(|core| core.hard_state().term.as_u64()).max().unwrap_or(0)
    }

    /// How many bytes the nodes have sent to each other so far, approximately.
    pub fn sent_bytes(&self) -> u64 {
        self.world.network.sent_bytes
    }

    /// Ends all faults, replaces lost disks, waits until all calls have ended and all nodes have caught up, and checks all that has happened. Returns
    /// the state that all nodes have then. The test may go on afterwards.
    ///
    /// To find a clock in `apply`, it waits for the next second of the real clock: once in a test program for each machine and each
    /// variant of its commands. A clock that counts minutes or days is found only by chance.
    ///
    /// # Errors
    /// The first [`Violation`]. Mistakes of the machine itself come before their effects in the cluster.
    pub fn check(&mut self) -> Result<V, Violation> {
        self.step(Step::Heal);
        let is_settled = self.settle();
        if is_settled {
            self.world.check_versions();
        }

        self.world.history.eras.iter().try_for_each(|era| self.check_era(era))?;
        self.world.violation.clone().map_or(Ok(()), Err)?;
        self.fenced().map_or(Ok(()), Err)?;
        self.state(1).filter(|_| is_settled).ok_or(Violation::Stalled)
    }

    fn check_era(&self, era: &Era<V>) -> Result<(), Violation> {
        let world = &self.world;
        let newest = world.upgraded.as_ref().unwrap_or(&world.first);
        let Some(start) = self.start_of(era, newest) else {
            return Err(Violation::WrongUpgrade {
                index: 0,
                difference: "the new program cannot read a backup".to_owned(),
            });
        };

        let replay = Replay::of(&era.log, &start)?;
        for (index, state) in (0..).zip(&replay.states) {
            if let Some(broken) = self.invariants.iter().position(|holds| !holds(state)) {
                return Err(Violation::Invariant { number: broken + 1, index, state: format!("{state:?}") });
            }
        }
        era.check(&replay, &world.history.calls)?;
        check_queries(era, &start, &world.history.calls)?;
        check_commands(&era.log, &start, &world.history.meant())?;

        let has_old_states = newest.version > world.first.version && !newest.is_on_disk;
        let old = self.start_of(era, &world.first).filter(|_| has_old_states);
        old.map_or(Ok(()), |old| check_states(&era.log, &old, &start))?;

        replay.discontinuity.map_or(Ok(()), Err)
    }

    /// How a program begins the log of an era. `None` if it cannot read the backup that the group has adopted.
    fn start_of<'a>(&'a self, era: &'a Era<V>, program: &'a Program<V>) -> Option<Start<'a, V>> {
        let replica = move || match &era.backup {
            Some(backup) => self.world.restored(program, backup),
            None => Some((program.new_replica)(None)),
        };

        replica()?;
        Some(Start { program, replica: Box::new(move || replica().expect("it has read this backup before")) })
    }

    /// Returns whether the cluster has become quiet.
    fn settle(&mut self) -> bool {
        let end = self.world.now + SETTLE_MAX;
        while self.world.now < end && self.world.violation.is_none() {
            self.repair();
            if self.world.is_settled() || self.fenced().is_some() {
                break;
            }
            self.world.run(SETTLE_STEP);
        }
        self.world.is_settled()
    }

    /// Does what an operator must: finishes an upgrade that has no way back or leaves no voter to write old snapshots, lets a node
    /// without its state join anew, replaces lost disks, lets all nodes follow the group, and allows each to lead.
    fn repair(&mut self) {
        let group = self.world.group();
        let lacks_snapshot = self.leader().and_then(|it| self.health(it)?.snapshot_failure).is_some();
        let must_upgrade = self.world.is_upgrade_final || lacks_snapshot && self.world.are_voters_upgraded();
        for host in 0..self.world.hosts.len() {
            if must_upgrade {
                self.world.finish_upgrade(host);
                self.world.deploy(host, true);
            }
            // A higher priority would take the leadership away from the voter that can write a snapshot.
            let priority = self.world.hosts[host].priority;
            if priority == 0 || lacks_snapshot && priority > 1 {
                self.world.set_priority(host, 1);
            }
            if group != GroupId::ROOT && self.world.node(host).is_some_and(|node| !node.is_observer(group)) {
                self.world.set_observer(host, true);
            }
            if self.world.hosts[host].has_lost_state
                && self.health(host as u64 + 1).is_some_and(|it| it.fenced.is_some())
            {
                self.world.lose_disk(host);
                self.world.boot(host);
            }
            if self.world.has_vote_of_lost_disk(host) {
                self.world.add_voter(host);
            }
        }
    }

    fn fenced(&self) -> Option<Violation> {
        (0..self.world.hosts.len()).find_map(|host| {
            let fault = self.world.node(host)?.core(self.world.group())?.fault()?;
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
