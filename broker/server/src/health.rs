//! `GET /healthz`, `/readyz` and `/metrics`: how this broker is, for load balancers, operators and Prometheus. Also the alerts
//! that it sends to the managers for `flotilla cluster status`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::Router;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use broker_core::share::Necessity;
use broker_gateway::Gateway;
use broker_gateway_admin::GroupMonitor;
use broker_kafka::Port;
use flotilla_ops::expiry::CertificateFindings;
use flotilla_ops::http::guard;
use flotilla_ops::metrics::{self, MetricsText};
use flotilla_ops::ready::has_caught_up;
use flotilla_ops::rounds;
use manager_metadata::alerts::Alerts;
use manager_metadata::clock;
use manager_metadata::finding::{Finding, Subject};
use manager_metadata::gate::LevelTooLow;
use manager_metadata::{Partition, RegisterBrokerRefused};
use raft_core::{Fault, GroupId, NodeId};
use raft_net::NodeHandle;
use raft_net::monitoring::Load;
use raft_net::storage::{DiskRoom, Space};
use tokio::sync::watch;

use crate::backend::ClusterBackend;
use crate::capacity::Capacity;
use crate::config_file::Unconfirmed;
use crate::findings::Findings;
use crate::pace::Pace;
use crate::replicas::cleaner::Cleaner;
use crate::replicas::damage::DamageSurvey;
use crate::replicas::disk_use;
use crate::replicas::linked::Linked;
use crate::replicas::vitals::Vitals;
use crate::transactions;

/// What the pages and the alerts are made from.
#[derive(Clone)]
pub(super) struct Monitor {
    pub(super) capacity: Capacity,
    pub(super) backend: Arc<ClusterBackend>,
    pub(super) cleaner: Arc<Cleaner>,
    pub(super) port: Port,
    pub(super) gateway: Arc<Gateway>,
    pub(super) sqs: Arc<broker_gateway_sqs::Endpoint>,
    pub(super) groups: Arc<GroupMonitor>,
    pub(super) refused: watch::Receiver<Option<RegisterBrokerRefused>>,
    pub(super) is_serving: watch::Receiver<bool>,
    pub(super) is_preparing: watch::Receiver<bool>,
}

/// Why a broker is of no use to its clients, and what to do.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
enum Unhealthy {
    #[error(
        "this broker did not respond within a second. If this continues, restart the broker: other brokers lead its partitions"
    )]
    Silent,
    #[error("{0}")]
    Refused(RegisterBrokerRefused),
    #[error("this broker {0}")]
    CertificateExpired(String),
    #[error("the disk of this broker has been busy with one write for too long: check the disk")]
    DiskStalled,
    #[error(
        "the disk of this broker is nearly full, so the broker rejects new records: {} MiB are free, and it needs {} MiB. \
         Delete topics, or other files on the disk", .0.free >> 20, .0.reserve() >> 20
    )]
    DiskFull(Space),
    #[error(
        "this broker is connected to {connected} of {all} managers: start the other managers, or check the network"
    )]
    FewManagers { connected: usize, all: usize },
    #[error(
        "this broker no longer receives metadata from the managers: {0}. If `flotilla cluster log recover` was used, keep \
         this broker's disk, and see \"A majority is lost\" in docs/operate/recover.md. Otherwise restart this broker. If \
         that does not help and its partitions have other replicas, replace its disk"
    )]
    Fenced(Fault),
    #[error(
        "this broker is not registered. If it was decommissioned, stop it. Otherwise wait, and check its log"
    )]
    Unregistered,
    #[error("{0}")]
    LevelTooLow(LevelTooLow),
    #[error("this broker has joined the cluster but is not serving clients yet: wait a moment")]
    Joining,
}

/// The pages. They are harmless to read, so they need no protection from host names with a dot.
pub(super) fn routes(monitor: Monitor) -> Router {
    let monitor = Arc::new(monitor);
    let (measured, probed) = (monitor.clone(), monitor.clone());
    let readyz = async move || probed.readyz().await;
    let healthz = async move || monitor.healthz().await;
    let metrics = async move |request: Request| measured.metrics(request).await;
    let probes = Router::new().route("/healthz", get(healthz)).route("/readyz", get(readyz));
    guard::readable(probes.route("/metrics", get(metrics)))
}

/// Tells the managers each second what only this broker knows.
pub(super) async fn send_alerts(
    Monitor { backend, port, cleaner, gateway, groups, capacity, .. }: Monitor,
    mut vitals: Vitals,
    unconfirmed: watch::Receiver<Option<Unconfirmed>>,
) {
    let mut ticks = rounds::every(Duration::from_secs(1));
    let mut damage = DamageSurvey::default();
    let mut pace = Pace::default();
    // The results of the last walk over all partitions.
    let mut stopped = Vec::new();
    let mut repeated_elections = None;
    let mut disk = None;

    loop {
        ticks.tick().await;
        let handle = backend.handle();
        vitals.observe(handle, backend.registry()).await;

        if pace.is_due(&backend.client) || repeated_elections.is_some() {
            stopped = stopped_partitions(handle);
            repeated_elections =
                handle.read_status(|node| backend.registry().elections.observe(node, Instant::now()));
            vitals.observe_reach(handle, &backend.metadata());
            disk = None;
        }

        let Findings { mut problems, mut notices, .. } =
            Findings::gather(&backend, &port, &cleaner, &gateway, &groups);
        problems.splice(..0, vitals.problem().map(Finding::general));
        notices.extend(
            flotilla_ops::memory::resident().and_then(|bytes| capacity.notice(bytes)).map(Finding::general),
        );
        notices.extend(vitals.notice().map(Finding::general));
        let unconfirmed = unconfirmed.borrow().clone();
        // First, because a long report loses its last notices.
        notices.splice(..0, unconfirmed.as_ref().map(|it| Finding::of(Subject::ClusterConfigs, it.notice())));
        let mut alerts = Alerts::new(port.offenders(), stopped.clone(), cleaner.uncleanable())
            .with_texts(problems, notices);
        let certificates = CertificateFindings::of(backend.handle());
        alerts.has_expired_certificate = certificates.expired.is_some();
        alerts.has_refused_certificate =
            certificates.has_refused_files || backend.listeners.has_refused_files();
        alerts.relies_on_access_control =
            backend.exposure.is_secured_on_network && !backend.exposure.requires_login;
        alerts.waits_for_jobs = Some(backend.shares.held_up_handovers().contains(&Necessity::Required));
        alerts.busiest_clients = port.busiest_clients();
        alerts.repeated_elections = repeated_elections;
        alerts.unconfirmed_configs = unconfirmed.map(|it| it.values);
        backend.registry().backups.add_alerts(&mut alerts);

        disk = disk_use::report(&backend.client, backend.registry(), disk).await;
        let damaged = damage.findings(handle, backend.registry()).await;
        let alerts = vitals.add_to(alerts).with_storage(disk.clone(), damaged);
        handle.placement().report_to_founders(alerts.encode()).await;
    }
}

/// The partitions whose replica on this broker is fenced, or is in doubt and has no leader that could repair it.
fn stopped_partitions(handle: &NodeHandle) -> Vec<GroupId> {
    handle.read_status(|node| {
        let is_only_voter = |group| {
            node.memberships.get(group).is_some_and(|members| members.voters().voters() == [handle.replica()])
        };

        let partitions = node.groups.iter().filter(|(group, _)| **group != GroupId::ROOT);
        partitions
            .filter(|(group, status)| status.fenced.is_some() || status.in_doubt && is_only_voter(*group))
            .map(|(group, _)| *group)
            .collect()
    })
}

impl Monitor {
    async fn healthz(&self) -> Response {
        match self.health(metrics::load(self.backend.handle()).await.as_ref()) {
            Ok(()) => "ok\n".into_response(),
            Err(why) => (StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n")).into_response(),
        }
    }

    async fn readyz(&self) -> Response {
        let health = self.healthz().await;
        let behind = self.partitions_behind();
        if behind == 0 || !health.status().is_success() {
            return health;
        }
        let why = format!(
            "this broker has not caught up in {behind} of its partitions: wait before you stop another broker\n"
        );
        (StatusCode::SERVICE_UNAVAILABLE, why).into_response()
    }

    /// Counts the partitions in which this broker should vote, and has not caught up with a leader. A replica that is
    /// still being copied here has no vote, so no partition depends on it.
    fn partitions_behind(&self) -> usize {
        let (handle, metadata) = (self.backend.handle(), self.backend.metadata());
        let me = handle.id();
        let is_behind = |group: &GroupId| {
            !handle.read_status(|node| {
                has_caught_up(me, node.groups.get(group), node.leaders.get(group), node.behind.get(group))
            })
        };
        let is_missed = |partition: &&Partition| match metadata.transition(partition.group) {
            Some(it) if !it.original.contains(me) => false,
            // The group may have removed this replica already.
            Some(it) if !it.target.contains(me) => {
                handle.read_status(|node| node.is_behind(partition.group, me))
            }
            _ => partition.replicas.contains(me) && is_behind(&partition.group),
        };
        metadata.topics().flat_map(|topic| &topic.partitions).filter(is_missed).count()
    }

    async fn metrics(&self, request: Request) -> MetricsText {
        let handle = self.backend.handle();
        let mut load = metrics::load(handle).await;
        let mut page = MetricsText::default();
        page.healthy(self.health(load.as_ref()).is_ok());
        if let Some(load) = &mut load {
            load.queues.extend(self.backend.queues());
            load.queues.extend(self.port.queues());
            load.queues.extend(self.gateway.queues());
            load.queues.sort_unstable();
        }
        metrics::add_node(&mut page, handle, load.as_ref());
        page.float(clock::SKEW_METRIC, clock::SKEW_HELP, clock::skew_seconds());
        self.capacity.add_metrics(&mut page);
        self.port.add_metrics(&mut page);
        self.sqs.add_metrics(&mut page);
        self.cleaner.add_metrics(&mut page);
        let registry = self.backend.registry();
        page.gauge(
            "flotilla_log_bytes",
            "Bytes of record batches that the partitions on this broker store.",
            registry.record_bytes(),
        );
        page.gauge(
            "flotilla_consumer_groups",
            "Consumer groups that this broker coordinates.",
            registry.consumer_groups() as u64,
        );
        registry.elections.add_metrics(&mut page);
        transactions::metrics::add(registry, &mut page);
        self.backend.shares.add_metrics(&mut page);
        registry.job_ids.lock().add_metrics(&mut page);
        Linked::of(&self.backend.metadata(), registry).add_metrics(&mut page);
        registry.backups.add_metrics(&mut page, &self.backend.metadata());
        let findings =
            Findings::gather(&self.backend, &self.port, &self.cleaner, &self.gateway, &self.groups);
        page.limits(findings.usage.iter().map(|usage| (usage.name, usage.used, usage.max)));
        self.groups.add_named_metrics(&mut page, request).await;
        page
    }

    /// Checks that this broker can serve clients. `load` is `None` if the node did not answer.
    fn health(&self, load: Option<&Load>) -> Result<(), Unhealthy> {
        if let Some(refused) = &*self.refused.borrow() {
            return Err(Unhealthy::Refused(refused.clone()));
        }
        if let Some(text) = CertificateFindings::of(self.backend.handle()).expired {
            return Err(Unhealthy::CertificateExpired(text));
        }
        let load = load.ok_or(Unhealthy::Silent)?;
        check_disk(load)?;
        check_managers(&self.backend.voters(), &self.backend.handle().live())?;
        if let Some(fault) = self.backend.handle().status(GroupId::ROOT).and_then(|root| root.fenced) {
            return Err(Unhealthy::Fenced(fault));
        }
        let me = self.backend.handle().replica();
        match self.backend.metadata().broker(me.node).map(|known| known.replica.disk) {
            Some(disk) if disk == me.disk => {}
            Some(registered) => {
                let (broker, offered) = (me.node, me.disk);
                let refused = RegisterBrokerRefused::OtherDisk { broker, registered, offered };
                return Err(Unhealthy::Refused(refused));
            }
            None => return Err(Unhealthy::Unregistered),
        }
        if let Some(too_low) = LevelTooLow::of(&self.backend.metadata(), self.backend.voters()) {
            return Err(Unhealthy::LevelTooLow(too_low));
        }
        let is_ready = *self.is_serving.borrow() && !*self.is_preparing.borrow();
        if is_ready { Ok(()) } else { Err(Unhealthy::Joining) }
    }
}

fn check_disk(load: &Load) -> Result<(), Unhealthy> {
    match load.space {
        _ if load.is_disk_stalled => Err(Unhealthy::DiskStalled),
        Some(space) if load.room != DiskRoom::Enough => Err(Unhealthy::DiskFull(space)),
        _ => Ok(()),
    }
}

/// Without a majority of the managers, this broker hears of no new topic or leader.
fn check_managers(managers: &[NodeId], live: &[NodeId]) -> Result<(), Unhealthy> {
    let connected = managers.iter().filter(|id| live.contains(id)).count();
    let all = managers.len();
    if 2 * connected > all { Ok(()) } else { Err(Unhealthy::FewManagers { connected, all }) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_that_is_slow_or_nearly_full_is_named() {
        let space = Space { free: 100 << 20, total: 100 << 30 };
        let load = Load {
            groups: 0,
            led: 0,
            space: Some(space),
            room: DiskRoom::Enough,
            is_disk_stalled: false,
            queues: Vec::new(),
        };
        assert_eq!(check_disk(&load), Ok(()));
        let stalled = Load { is_disk_stalled: true, ..load.clone() };
        assert_eq!(check_disk(&stalled), Err(Unhealthy::DiskStalled));
        let why = check_disk(&Load { room: DiskRoom::Low, ..load }).unwrap_err().to_string();
        assert!(why.contains("100 MiB are free, and it needs 256 MiB"), "{why}");
    }

    #[test]
    fn half_of_the_managers_are_too_few() {
        let managers = [101, 102, 103, 104].map(NodeId::new);
        let check = |live: &[u64]| {
            check_managers(&managers, &live.iter().copied().map(NodeId::new).collect::<Vec<_>>())
        };
        assert_eq!(check(&[1, 101, 102]), Err(Unhealthy::FewManagers { connected: 2, all: 4 }));
        assert_eq!(check(&[1, 101, 102, 104]), Ok(()));
    }
}
