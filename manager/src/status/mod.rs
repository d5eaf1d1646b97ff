//! Whether the cluster is healthy, why not, and what to do: `flotilla cluster status`.
//!
//! Any manager can tell. It sees itself which brokers are away, and the leaders of the partitions tell all nodes which
//! copies are behind. [`Status::of`] computes the page from [`ClusterView`], without I/O. Nodes add what only they know
//! as [`Alerts`].

mod access;
mod backup;
mod connections;
mod counts;
mod health;
pub mod lists;
pub(crate) mod metrics;
pub(crate) mod moves;
mod notices;
mod pins;
pub mod preview;
mod problem;
mod problems;
mod racks;
pub mod reassignments;
pub mod reorders;
pub(crate) mod reports;
pub(crate) mod settling;
mod storage;
mod text;
pub mod view;

use std::collections::{BTreeMap, BTreeSet};

use manager_metadata::alerts::Alerts;
use manager_metadata::disks::DiskUse;
use manager_metadata::reassign::progress::MoveProgress;
use manager_metadata::{Broker, BrokerId, BrokerState, Demotion, Metadata, Topic};
use raft_core::NodeId;
use serde::{Deserialize, Serialize};

use self::connections::BrokenConnections;
use self::problems::problems;
use self::view::ClusterView;

pub use self::backup::BackupStatus;
pub(crate) use self::counts::ClusterCounts;
pub(crate) use self::health::ReplicaHealth;
pub use self::problem::{Problem, ProblemKind};
pub use self::text::Partitions;

/// The most partitions in [`Status::partitions`].
const MAX_LISTED: usize = 1_000;

/// The state of the cluster on one page. The names of the fields are a contract.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    /// What is wrong, the worst first, with what to do. Empty if the cluster is healthy.
    pub problems: Vec<String>,
    /// The same problems with their kinds.
    pub problem_details: Vec<Problem>,
    /// What an operator should know, although it is no problem.
    #[serde(default)]
    pub notices: Vec<String>,
    /// The manager that reports.
    pub manager: u64,
    /// The manager that leads. `None` if it is unknown.
    pub leader: Option<u64>,
    /// The managers that the reporting one is connected to, and itself.
    pub managers_up: Vec<u64>,
    /// The managers that it is not connected to.
    pub managers_down: Vec<u64>,
    /// The registered brokers.
    pub brokers: Vec<BrokerStatus>,
    /// How many partitions there are.
    pub partition_count: usize,
    /// How many partitions are being copied to another broker. `None` if another manager leads.
    pub moving: Option<usize>,
    /// The progress of all moves. `None` while no partition moves.
    #[serde(default)]
    pub move_progress: Option<MoveProgress>,
    /// Partitions with too few good copies or without a leader, by topic. At most 1,000.
    pub partitions: Vec<PartitionStatus>,
    /// `None` if the cluster has no bucket.
    #[serde(default)]
    pub backup: Option<BackupStatus>,
}

/// One broker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerStatus {
    /// Its node id.
    pub id: u64,
    /// `up`, `draining` or `away`.
    pub state: String,
    /// For how many seconds it has been away.
    pub away_seconds: Option<u64>,
    /// How many partitions it should hold.
    pub partitions: u64,
    /// How many partitions it leads.
    pub leads: u64,
    /// Whether every partition keeps a majority of good copies if this broker stops now, and it can rejoin. A copy on a
    /// full or slow disk is not good.
    pub may_stop: bool,
    /// Its disk. `None` while the broker is away.
    #[serde(default)]
    pub disk: Option<DiskUse>,
    /// Why it is demoted: `maintenance`, `slow-disk`, `hanging-disk` or `expired-certificate`.
    #[serde(default)]
    pub demoted: Option<String>,
    /// Whether its handovers wait for the running jobs of Kafka clients. `None` if it has not said.
    pub waits_for_jobs: Option<bool>,
}

impl BrokerStatus {
    /// Its state for a table, where `demoted` replaces `up`.
    fn shown_state(&self) -> String {
        if self.state == "up" && self.demoted.is_some() { "demoted".to_owned() } else { self.state.clone() }
    }
}

/// One partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionStatus {
    /// The topic.
    pub topic: String,
    /// Its number in the topic.
    pub partition: u32,
    /// The broker that leads it. `None` if no leader is known.
    pub leader: Option<u64>,
    /// The brokers that should hold it.
    pub replicas: Vec<u64>,
    /// The voters whose copy lacks nothing, including those of `removing`. Only a leader can tell, so it is empty
    /// without one.
    pub in_sync: Vec<u64>,
    /// Whether too few copies are there to elect a leader.
    pub is_stopped: bool,
    /// During a move, those of `replicas` that are getting a copy.
    #[serde(default)]
    pub adding: Vec<u64>,
    /// During a move, the brokers that keep their replicas until the move ends.
    #[serde(default)]
    pub removing: Vec<u64>,
    /// Whether a user has chosen its brokers, so that balancing leaves it alone.
    #[serde(default)]
    pub is_pinned: bool,
}

/// Whether a broker is connected with the disk that it is registered with.
fn is_there(view: &ClusterView, broker: BrokerId) -> bool {
    let is_away = view
        .reassignment
        .as_ref()
        .is_some_and(|reassignment| reassignment.away.contains_key(&broker.as_u64()));
    view.live.contains(&broker) && !is_away
}

/// The alerts of this manager and of the nodes that are connected to it, each with a name such as "broker 1".
fn reporting<'a>(
    view: &'a ClusterView,
    alerts: &'a BTreeMap<NodeId, Alerts>,
) -> impl Iterator<Item = (String, &'a Alerts)> {
    let connected = alerts.iter().filter(|(node, _)| **node == view.manager || view.live.contains(node));
    connected.map(|(node, alerts)| {
        let role = if view.managers.contains(*node) { "manager" } else { "broker" };
        (format!("{role} {node}"), alerts)
    })
}

/// The brokers of [`is_there`], looked up once for all partitions.
pub(crate) fn there(view: &ClusterView) -> BTreeSet<BrokerId> {
    view.metadata.brokers().map(|broker| broker.id()).filter(|id| is_there(view, *id)).collect()
}

impl Status {
    /// The status, as one manager sees it by itself.
    pub fn of(view: &ClusterView) -> Self {
        Self::with_alerts(view, &BTreeMap::new())
    }

    /// The status, as one manager sees it with the alerts of the nodes.
    pub fn with_alerts(view: &ClusterView, alerts: &BTreeMap<BrokerId, Alerts>) -> Self {
        let (metadata, there): (&Metadata, _) = (&view.metadata, there(view));
        let partitions: Vec<(&Topic, u32, ReplicaHealth<'_>)> = metadata
            .topics()
            .flat_map(|topic| topic.numbered().map(move |(id, partition)| (topic, id.as_u32(), partition)))
            .map(|(topic, id, partition)| (&**topic, id, ReplicaHealth::of(view, &there, partition)))
            .collect();
        let (up, down): (Vec<NodeId>, Vec<NodeId>) =
            view.managers.ids().partition(|id| *id == view.manager || view.live.contains(id));
        let number = |ids: Vec<NodeId>| ids.into_iter().map(NodeId::as_u64).collect();
        let slow = storage::slow_disks(view, alerts);
        let broken =
            BrokenConnections::of(alerts, partitions.iter().map(|(_, _, health)| health.in_sync().collect()));
        let mut tallies = tallies(&partitions, &view.full, &slow, &broken);
        let is_copying = partitions.iter().any(|(_, _, health)| health.is_copying());
        let needy =
            || partitions.iter().map(|(_, _, health)| health).filter(|health| health.may_need_others());
        // One without a leader has no majority to lose. But it may lack a leader only for a moment.
        let (needs_draining, needs_any) =
            (needy().next().is_some(), needy().any(|health| health.leader.is_some()));
        // Open connections outlive a certificate, but a broker that restarts needs new ones.
        let cannot_rejoin = reporting(view, alerts).any(|(_, alerts)| alerts.has_expired_certificate);
        let brokers = metadata.brokers().map(|broker| {
            let mut tally = tallies.remove(&broker.id()).unwrap_or_default();
            tally.is_needed |= needs_any
                || cannot_rejoin
                || reports::has_refused_certificate(view, alerts, broker)
                || (is_copying || needs_draining) && broker.state == BrokerState::Draining;
            broker_status(view, broker, tally, alerts.get(&broker.id()))
        });
        let brokers: Vec<BrokerStatus> = brokers.collect();
        let slow_commits = storage::slow_commits(&partitions, &view.full, &slow);
        let problem_details = problems(view, alerts, &down, &brokers, &partitions);
        Self {
            problems: problem_details.iter().map(|problem| problem.text.clone()).collect(),
            problem_details,
            notices: notices::notices(view, alerts)
                .into_iter()
                .chain(slow_commits)
                .chain(broken.notice())
                .collect(),
            backup: BackupStatus::of(
                view,
                alerts,
                partitions.iter().all(|(_, _, health)| health.leader.is_some()),
            ),
            manager: view.manager.as_u64(),
            leader: view.root.and_then(|root| root.leader).map(NodeId::as_u64),
            managers_up: number(up),
            managers_down: number(down),
            brokers,
            partition_count: partitions.len(),
            moving: view.reassignment.as_ref().and_then(|reassignment| reassignment.moving),
            move_progress: moves::progress(view),
            partitions: partitions
                .iter()
                .filter(|(_, _, health)| !health.is_whole())
                .take(MAX_LISTED)
                .map(|(topic, id, health)| health.status(topic, *id))
                .collect(),
        }
    }

    /// Whether nothing is wrong.
    pub fn is_healthy(&self) -> bool {
        self.problems.is_empty()
    }
}

/// What the partitions say about one broker.
#[derive(Default)]
struct Tally {
    partitions: u64,
    leads: u64,
    /// Whether a partition would lose its majority of good copies with this broker, or may need it until it has moved.
    is_needed: bool,
}

fn tallies(
    partitions: &[(&Topic, u32, ReplicaHealth<'_>)],
    full: &BTreeSet<BrokerId>,
    slow: &BTreeSet<BrokerId>,
    broken: &BrokenConnections,
) -> BTreeMap<BrokerId, Tally> {
    let mut tallies: BTreeMap<BrokerId, Tally> = BTreeMap::new();
    for (_, _, health) in partitions {
        let replicas = &health.partition.replicas;
        for broker in replicas.as_slice() {
            tallies.entry(*broker).or_default().partitions += 1;
        }
        for broker in health.needed(full, slow).chain(health.needed_to_connect(broken)) {
            tallies.entry(broker).or_default().is_needed = true;
        }
        if let Some(leader) = health.leader {
            let tally = tallies.entry(leader).or_default();
            tally.leads += 1;
            // The partition moves to another broker, and this one may have the only copy.
            tally.is_needed |= !health.voters.contains(leader) && !replicas.contains(leader);
        }
    }
    tallies
}

fn broker_status(view: &ClusterView, broker: &Broker, tally: Tally, alerts: Option<&Alerts>) -> BrokerStatus {
    let id = broker.id();
    let is_live = is_there(view, id);
    let away =
        view.reassignment.as_ref().and_then(|reassignment| reassignment.away.get(&id.as_u64()).copied());
    BrokerStatus {
        id: id.as_u64(),
        state: match broker.state {
            _ if !is_live => "away",
            BrokerState::InService => "up",
            BrokerState::Draining => "draining",
        }
        .to_owned(),
        away_seconds: away.filter(|_| !is_live),
        partitions: tally.partitions,
        leads: tally.leads,
        may_stop: !tally.is_needed,
        waits_for_jobs: alerts.and_then(|alerts| alerts.waits_for_jobs),
        disk: view
            .reassignment
            .as_ref()
            .and_then(|reassignment| Some(reassignment.disks.reports().get(&id)?.usage)),
        demoted: view.metadata.demotion(id).map(|demotion| {
            match demotion {
                Demotion::Maintenance { .. } => "maintenance",
                Demotion::SlowDisk => "slow-disk",
                Demotion::HangingDisk => "hanging-disk",
                Demotion::ExpiredCertificate => "expired-certificate",
            }
            .to_owned()
        }),
    }
}

#[cfg(test)]
mod tests;
