//! A cluster whose faults a test injects step by step, for cases that few seeds reach.

use std::time::Duration;

use raft_core::{GroupId, Raft};
use raft_net::simulation::network::NetworkPlan;

use super::{Cluster, Event, RunOptions};
use crate::full::app::App;
use crate::full::plan::{DiskPlan, GroupPlan, LoadPlan, Micros, Plan};
use crate::full::workload::Workload;

pub(super) const MS: Micros = 1_000;
pub(super) const ELECTION_TIMEOUT: Micros = 200 * MS;
/// The first group of a scenario.
pub(super) const GROUP: GroupId = GroupId::ROOT;
/// How long a scenario waits for one of its steps.
const STEP_TIMEOUT: Micros = 60_000 * MS;

/// A plan without faults, for one compacted partition with a voter on each host.
pub(super) fn calm_plan(nodes: usize) -> Plan {
    Plan {
        nodes,
        groups: vec![GroupPlan { group: GROUP, app: App::Partition, members: (0..nodes).collect() }],
        raft: raft_core::Options {
            election_timeout: Duration::from_micros(ELECTION_TIMEOUT),
            heartbeat_interval: Duration::from_micros(ELECTION_TIMEOUT / 4),
            suspicion_spread: Duration::from_millis(10),
            max_append_bytes: 1 << 20,
            ..raft_core::Options::default()
        },
        wal: raft_wal::Options {
            journal_bytes: 32 * 1024,
            journaled_bytes: 2048,
            ..raft_wal::Options::default()
        },
        network: NetworkPlan { latency: MS, spread: 50, has_tail: false, window: None, stragglers: 0 },
        disk: DiskPlan { latency: MS, spread: 50, has_tail: false },
        load: LoadPlan { interval: 100 * MS, large: 0, timeout: 1_000 * MS },
        snapshot_interval: u64::MAX,
        faults_until: Micros::MAX,
        actions: Vec::new(),
        membership_requests: Vec::new(),
        broker_events: Vec::new(),
        slow_links: None,
        copies: None,
    }
}

impl Cluster {
    /// Starts the hosts, the clients and the operators, and waits for a leader.
    pub(super) fn scenario(plan: Plan) -> Self {
        let options = RunOptions { workload: Some(Workload::Compaction), ..RunOptions::new(0) };
        let mut cluster = Self::with_plan(&options, plan, None);
        cluster.schedule_first_events();
        cluster.schedule(0, Event::Operate);

        cluster.run_until("a leader serves", |it| it.leading(0).is_some());
        cluster
    }

    /// Handles events until the condition holds. Panics on a violation, or if the run ends first.
    #[track_caller]
    pub(super) fn run_until(&mut self, what: &str, holds: impl Fn(&Self) -> bool) {
        let deadline = self.now + STEP_TIMEOUT;
        self.take_upcoming();

        while !holds(self) {
            assert!(!self.summary.is_healed, "the run ended before this step: {what}");
            let Some((at, event)) = self.queue.pop_until(deadline) else {
                panic!("this step timed out: {what}")
            };

            self.now = self.now.max(at);
            assert_eq!(self.handle(event), Ok(()), "before this step: {what}");
        }
    }

    #[track_caller]
    pub(super) fn run_for(&mut self, duration: Micros) {
        let end = self.now + duration;
        self.run_until("time passes", |it| it.now >= end);
    }

    #[track_caller]
    pub(super) fn leader(&self) -> usize {
        self.leading(0).expect("a leader serves").0
    }

    #[track_caller]
    pub(super) fn raft(&self, host: usize) -> &Raft {
        self.core(host, GROUP).expect("the process runs")
    }

    /// Runs to the end, once the test has called [`Cluster::heal`].
    #[track_caller]
    pub(super) fn assert_recovers(self) {
        let summary = self.run_to_end();
        assert_eq!(summary.violation, None);
        assert!(summary.is_healed);
    }
}
