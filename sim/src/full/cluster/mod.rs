//! The full tier: real nodes on simulated hosts, driven by one queue of events.
//!
//! The queue orders events by time, then by chance, then by age. An event goes to the process of a host, and the outputs of
//! the process become new events. The oracle checks every step. First there are faults; then everything is healed, and the
//! cluster must recover. Only the seed and the options decide what happens.

mod bucket_store;
mod cleaners;
mod clients;
mod connections;
mod consumers;
mod coordinators;
mod copies;
mod cut_host;
mod cuts;
mod disks;
mod events;
mod executor;
mod faults;
mod fetchers;
mod flooded_election;
mod healing;
mod instances;
mod links;
mod managers;
mod members;
mod processes;
mod producers;
mod publishers;
mod restores;
mod runtimes;
#[cfg(test)]
mod scenario;
mod share_delays;
mod share_expiry;
mod share_holds;
mod share_host;
mod share_limits;
mod share_locks;
mod share_receipts;
mod share_steps;
mod share_workers;
mod shares;
mod slow_links;
mod subscriber_requests;
mod subscribers;
mod tasks;
mod traffic;
mod transactions;
mod txn_host;
mod txn_requests;
mod txn_steps;
mod upload_host;
mod uploaders;

use std::collections::VecDeque;
use std::path::Path;

use raft_core::{DiskId, GroupId, NodeId, ReplicaId};
use raft_net::simulation::Agenda;
use raft_net::simulation::network::{self, Network};

use crate::full::disk::WAL_DIR;
use crate::full::host::Host;
use crate::full::machine::Shown;
use crate::full::marks::Mark;
use crate::full::mutant::Mutant;
use crate::full::options::RunOptions;
use crate::full::oracle::Oracle;
use crate::full::plan::{Death, Micros, PARTITIONS, Plan};
use crate::full::report::Summary;
use crate::full::standby;
use crate::full::trace::Trace;
use crate::full::workload::Workload;
use crate::invariant::{Checked, Invariant, Violation};
use crate::rng::{Rng, Stream, mix};

use cleaners::Cleaners;
use clients::What;
use coordinators::Groups;
use copies::Copies;
use cuts::Cuts;
use events::Event;
use executor::Executor;
use healing::Healing;
pub use healing::MIN_STEPS;
use managers::Managers;
use share_expiry::IdleShares;
use shares::Shares;
use slow_links::SlowLinks;
use subscribers::Subscribers;
use tasks::{Place, Task};
use transactions::Transactions;
use uploaders::Uploaders;

pub(crate) struct Cluster {
    plan: Plan,
    now: Micros,
    queue: Agenda<Event>,
    executor: Executor,
    hosts: Vec<Host>,
    /// The events for a host that arrived while it was paused.
    deferred: Vec<VecDeque<Event>>,
    network: Network,
    oracle: Oracle,
    trace: Trace,
    process: Rng,
    workload: Rng,
    next_ticket: u64,
    next_operation: u64,
    mutant: Option<Mutant>,
    /// Clients ask for nothing until this time.
    quiet_until: Micros,
    healing: Option<Healing>,
    operators: members::Operators,
    /// `None` if operators say which hosts are members.
    managers: Option<Managers>,
    shown: Vec<(GroupId, Shown)>,
    groups: Groups,
    cleaners: Cleaners,
    uploaders: Uploaders,
    transactions: Transactions,
    cuts: Cuts,
    /// Whether the histories of a [standby] come first.
    has_standby: bool,
    shares: Shares,
    subscribers: Subscribers,
    idle_shares: IdleShares,
    /// `Some` until the checks on slow links have ended.
    slow_links: Option<SlowLinks>,
    /// `Some` until the checks on copies have ended.
    copies: Option<Copies>,
    summary: Summary,
}

impl Cluster {
    pub(crate) fn new(options: &RunOptions, sink: Option<Box<dyn FnMut(String)>>) -> Self {
        Self::with_plan(options, options.plan(), sink)
    }

    fn with_plan(options: &RunOptions, plan: Plan, sink: Option<Box<dyn FnMut(String)>>) -> Self {
        let seed = options.seed;
        let workload = options.chosen_workload();
        let host = |at: usize| {
            let id = u128::from(mix(seed ^ ((at as u64 + 1) << 32)));
            let replica = ReplicaId::new(NodeId::new(at as u64 + 1), DiskId::new((id << 64) | at as u128));
            let rng = |of: fn(u64) -> Stream| Rng::new(seed, of(at as u64));
            Host::new(replica, plan.disk.clone(), rng(Stream::Disk), rng(Stream::Reads), options.mutant)
        };
        let hosts: Vec<Host> = (0..plan.nodes).map(host).collect();

        let mut oracle = Oracle::default();
        let cleaners = Cleaners::new(seed, &plan);
        let transactions = Transactions::new(seed);
        let mut shares = Shares::new(options, &plan);
        for group in &plan.groups {
            let is_compacted =
                if plan.has_transactions() { group.group == PARTITIONS[0] } else { options.has_cleaners() };
            let voters: Vec<ReplicaId> = group.members.iter().map(|at| hosts[*at].replica).collect();
            let model = group.app.model(
                options.mutant,
                is_compacted.then_some(cleaners.policy),
                &transactions.register,
            );
            let model = shares.around(group.group, model, options.mutant);
            oracle.add_group(group.group, &voters, Path::new(WAL_DIR), model);
        }

        let operators = members::Operators::new(seed, &plan.groups, &hosts, &plan.membership_requests);
        let managers = matches!(workload, Workload::Moves | Workload::Copies)
            .then(|| Managers::new(seed, &plan.groups, &hosts, &plan.broker_events));
        let summary = Summary { seed, nodes: plan.nodes, groups: plan.groups.len(), ..Summary::default() };
        Self {
            network: Network::new(plan.nodes, plan.network.clone(), Rng::new(seed, Stream::Network)),
            now: 0,
            executor: Executor::default(),
            queue: Agenda::new(Rng::new(seed, Stream::Ties)),
            deferred: (0..plan.nodes).map(|_| VecDeque::new()).collect(),
            hosts,
            oracle,
            trace: Trace::new(sink),
            process: Rng::new(seed, Stream::Process),
            workload: Rng::new(seed, Stream::Workload),
            next_ticket: 0,
            next_operation: 0,
            mutant: options.mutant,
            quiet_until: 0,
            healing: None,
            operators,
            managers,
            shown: Vec::new(),
            groups: Groups::new(seed, &plan.groups, options.has_layouts()),
            cleaners,
            uploaders: Uploaders::new(seed, &plan, options.bucket_use(), options.mutant),
            transactions,
            cuts: Cuts::new(seed, options.has_cuts()),
            has_standby: workload == Workload::Links,
            shares,
            subscribers: Subscribers::new(seed, options.has_parts()),
            idle_shares: IdleShares::new(seed, options.has_idle_shares()),
            slow_links: plan.slow_links.clone().map(SlowLinks::new),
            copies: plan.copies.map(Copies::new),
            plan,
            summary,
        }
    }

    /// Runs the history to its end.
    pub(crate) fn run(mut self) -> Summary {
        self.schedule_first_events();
        self.run_to_end()
    }

    fn schedule_first_events(&mut self) {
        for host in 0..self.hosts.len() {
            let at = self.process.below(50_000);
            self.schedule(at, Event::Boot { host, fuse: None, death: Death::Kill });
        }
        if self.slow_links.is_some() {
            return self.schedule(0, Event::SlowLinks);
        }
        if self.copies.is_some() {
            return self.schedule(0, Event::Copies);
        }

        self.start_faults_and_clients();
        self.start_consumers();
        self.start_shares();
        if self.plan.has_transactions() {
            self.start_producers();
            self.after(Place::Client, 0, Self::keep_fetching);
        }
        if self.cuts.is_on {
            self.after(Place::Client, 0, Self::keep_cutting);
        }
        if self.plan.has_subscribers() {
            self.start_subscribers();
            self.start_idle_shares();
        }
        if !self.plan.membership_requests.is_empty() || self.managers.is_some() {
            self.schedule(500_000, Event::Operate);
        }
        if self.managers.is_some() {
            self.schedule(500_000, Event::Manage);
        }
    }

    fn start_faults_and_clients(&mut self) {
        for action in std::mem::take(&mut self.plan.actions) {
            self.schedule(self.now + action.at, Event::Fault(action.fault));
        }

        self.plan.faults_until += self.now;
        self.schedule(self.now + 100_000, Event::Client);
    }

    fn run_to_end(mut self) -> Summary {
        let mut checked = match self.has_standby {
            true => standby::check(self.summary.seed, self.mutant, &mut self.trace, &mut self.summary.marks),
            false => Ok(()),
        };
        while checked.is_ok() && !self.summary.is_healed {
            let Some((at, event)) = self.queue.pop_until(Micros::MAX) else { break };
            self.now = self.now.max(at);
            self.summary.events += 1;
            checked = self.handle(event);
            if self.healing.is_none() && self.is_time_to_heal() && checked.is_ok() {
                checked = self.heal();
            }
        }
        if checked.is_ok() {
            let life = |node: NodeId| {
                let host = self.hosts.iter().find(|host| host.id() == node)?;
                host.process.as_ref().map(|_| host.life)
            };
            checked = self.oracle.at_the_end(self.now, life);
        }
        if let Err(violation) = checked {
            let node = violation.node.map_or(0, NodeId::as_u64);
            self.trace.event(self.now, node, "VIOLATION", violation.group, 0, || violation.to_string());
            self.summary.violation = Some((self.now, *violation));
        }
        self.summary.simulated = self.now;
        self.summary.hash = self.trace.hash();
        (self.summary.committed, self.summary.elections) = self.oracle.progress();
        self.summary.ended = self.oracle.clients.ended;
        self.summary
    }

    fn schedule(&mut self, at: Micros, event: Event) {
        self.queue.schedule(at, event);
    }

    fn take_upcoming(&mut self) {
        let mut upcoming = std::mem::take(&mut self.network.upcoming);
        for (at, event) in upcoming.drain(..) {
            self.schedule(at, Event::Network(event));
        }
        self.network.upcoming = upcoming;
    }

    /// The host whose process receives an event.
    fn addressee(&self, event: &Event) -> Option<usize> {
        match event {
            Event::Disk { host, .. }
            | Event::Read { host, .. }
            | Event::State { host, .. }
            | Event::Maintenance { host, .. }
            | Event::Coordinate { host, .. }
            | Event::Clean { host, .. }
            | Event::Upload { host, .. }
            | Event::Task(Task { place: Place::Process { host, .. }, .. })
            | Event::Tick { host, .. } => Some(*host),
            Event::Call(call) => Some(call.host),
            Event::Network(network::Event::Up { pair, end, .. } | network::Event::Down { pair, end, .. }) => {
                Some(self.network.hosts(*pair)[*end])
            }
            Event::Network(
                network::Event::Deliver { pair, direction, .. }
                | network::Event::Receiving { pair, direction, .. },
            ) => Some(self.network.hosts(*pair)[1 - *direction]),
            Event::Network(network::Event::Late { to, .. }) => Some(*to),
            _ => None,
        }
    }

    fn handle(&mut self, event: Event) -> Checked {
        if let Some(host) = self.addressee(&event)
            && self.hosts[host].paused_until > self.now
        {
            self.deferred[host].push_back(event);
            return Ok(());
        }
        self.show_time();
        let stepping = self.addressee(&event).filter(|_| matches!(event, Event::Task(_)));
        let checked =
            self.dispatch(event).and_then(|()| stepping.map_or(Ok(()), |at| self.check_share_leader(at)));
        self.schedule_woken();
        self.take_upcoming();
        checked
    }

    fn dispatch(&mut self, event: Event) -> Checked {
        match event {
            Event::Network(event) => self.on_network(event),
            Event::Disk { host, life, turn } => self.on_disk(host, life, turn),
            Event::Read { host, life, number } => self.on_read(host, life, number),
            Event::State { host, life, number } => self.on_state(host, life, number),
            Event::Maintenance { host, life } => self.on_maintenance(host, life),
            Event::Tick { host, life, at } => self.on_tick(host, life, at),
            Event::Resume { host, life } => self.on_resume(host, life),
            Event::Boot { host, fuse, death } => self.boot(host, fuse, death),
            Event::Fault(fault) if self.healing.is_none() => self.strike(fault),
            Event::Fault(_) => Ok(()),
            Event::Mend(cuts, manner) => {
                self.mend(&cuts, manner);
                Ok(())
            }
            Event::Client => self.on_client(),
            Event::Operate => self.operate(),
            Event::Manage => self.manage(),
            Event::Look => self.look(),
            Event::SlowLinks => self.step_slow_links(),
            Event::Copies => self.step_copies(),
            Event::Coordinate { host, life, group } => self.coordinate(host, life, group),
            Event::Clean { host, life, group } => self.clean(host, life, group),
            Event::Upload { host, life, group } => self.upload(host, life, group),
            Event::Call(call) => self.on_call(*call),
            Event::Consume { group, consumer } => self.consume(group, consumer),
            Event::Task(task) => self.run_task(task),
        }
    }

    /// Records an event of a host.
    fn note(
        &mut self,
        host: usize,
        name: &'static str,
        group: Option<GroupId>,
        fingerprint: u64,
        detail: impl FnOnce() -> String,
    ) {
        let node = self.hosts[host].id().as_u64();
        self.trace.event(self.now, node, name, group, fingerprint, detail);
    }
}

fn wrong(node: NodeId, group: GroupId, error: &dyn std::fmt::Display) -> Box<Violation> {
    Violation::by(node, Invariant::S1, error.to_string()).within(group)
}
