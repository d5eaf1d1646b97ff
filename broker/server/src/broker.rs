//! Starts and stops a broker.
//!
//! The broker binds its ports first, so that a taken port is reported at once. It serves Kafka clients as soon as its
//! own copy of the metadata has passed the [`gate`], lists it and names the leaders. Until then, clients can connect,
//! but their requests wait.

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::Router;
use broker_core::partition::MAX_STEP_BYTES;
use broker_gateway::{Gateway, Leases};
use broker_gateway_admin::GroupMonitor;
use broker_gateway_sqs::{EMULATOR_HOSTS, Endpoint, InitialQueues};
use broker_kafka::Port;
use broker_kafka::listener::Listener;
use flotilla_ops::http::HttpServer;
use flotilla_ops::http::guard::AllowedHost;
use flotilla_ops::log_level;
use flotilla_ops::task::{self, BackgroundTasks};
use futures_util::future::{BoxFuture, join_all};
use manager_metadata::configs::ConfigValues;
use manager_metadata::join::follow_log_level;
use manager_metadata::{
    BrokerRegistration, FeatureLevel, ManagerClient, MetadataMachine, MetadataView, RegisterBrokerRefused,
};
use manager_metadata::{clock, gate};
use raft_core::ReplicaId;
use raft_net::storage::{DiskHooks, open_files};
use raft_net::{Certificates, HostPort, NodeBuilder, NodeConfig, NodeHandle};
use raft_wal::RealFs;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::backend::{ClusterBackend, Reach, reassignments, remote_leaders};
use crate::backup::backups::Backups;
use crate::backup::checkpoint::CheckpointFile;
use crate::backup::completion::{self, IncompleteBackup};
use crate::backup::{cold_copy, states, uploads};
use crate::capacity::Capacity;
use crate::config::{BrokerConfig, Exposure, StartBrokerError};
use crate::health::{self, Monitor};
use crate::listeners::{ListenerConfig, Listeners};
use crate::replicas::cleaner::Cleaner;
use crate::replicas::finished_jobs::FinishedJobs;
use crate::replicas::reconcile::Reconciler;
use crate::replicas::registry::Registry;
use crate::replicas::vitals::Vitals;
use crate::replicas::{balance, members, retention};
use crate::share::stopping::announce_stop;
use crate::{address_check, calls, config_file, join, transactions};

/// How long a stopping broker may take to answer its last requests.
const LAST_ANSWERS: Duration = Duration::from_secs(2);
/// How long a broker that stops waits for the responses to HTTP requests in flight.
const LAST_HTTP_ANSWERS: Duration = Duration::from_secs(1);
/// The time for the snapshots of a stop.
const LAST_SNAPSHOTS: Duration = Duration::from_secs(12);
/// The backup must be complete this long after a stop has begun.
const BACKUP_DEADLINE: Duration = Duration::from_secs(20);
/// The snapshots end this long after a stop has begun. With the stop of a manager, that fits into the 30 seconds that
/// service managers allow.
const SNAPSHOT_DEADLINE: Duration = Duration::from_secs(25);
/// How long a starting broker keeps its clients waiting until the metadata has the addresses of its listeners.
const FIRST_ADVERTISEMENT: Duration = Duration::from_secs(5);
/// How long a stopping broker may take to hand its partitions over.
const HANDING_OVER: Duration = Duration::from_secs(6);
/// How much of that time the broker may spend waiting for running jobs and choosing the next leaders.
const ORDERLY_HANDOVERS: Duration = Duration::from_secs(4);

/// A running broker. If it is dropped without [`Broker::stop`], it closes its ports for clients, and the rest
/// keeps running until the runtime stops. Start it on a [`task::ServerRuntime`], so that it does not outlive a task
/// that panics.
pub struct Broker {
    client: ManagerClient,
    kafka: SocketAddr,
    backend: Arc<ClusterBackend>,
    cleaner: Arc<Cleaner>,
    refused: watch::Receiver<Option<RegisterBrokerRefused>>,
    is_serving: watch::Receiver<bool>,
    is_preparing: watch::Sender<bool>,
    config_file: watch::Sender<ConfigValues>,
    /// The server for [`BrokerConfig::http`] comes first.
    http: Vec<HttpServer>,
    gateway: Arc<Gateway>,
    sqs: Arc<Endpoint>,
    stop_begun: OnceLock<Instant>,
    stopping: CancellationToken,
    /// The task that serves Kafka clients. Ends after `stopping` is cancelled.
    serving: AbortOnDropHandle<()>,
    tasks: BackgroundTasks,
}

impl Broker {
    /// Starts a broker. Returns when its log is recovered and its ports are bound. It then joins the cluster in the
    /// background.
    ///
    /// # Errors
    /// See [`StartBrokerError`]. Nothing is left running.
    pub fn start(config: BrokerConfig) -> BoxFuture<'static, Result<Self, StartBrokerError>> {
        // Boxed, because an `async fn` is compiled in the crate that polls it, with all the tasks that it starts.
        Box::pin(Self::assemble(config))
    }

    async fn assemble(mut config: BrokerConfig) -> Result<Self, StartBrokerError> {
        let capacity = Capacity::new(config.memory, open_files::limit());
        let sockets = config.listeners.iter_mut().map(ListenerConfig::bind).collect::<Result<Vec<_>, _>>()?;
        let kafka = config.listeners[0].address;
        flotilla_ops::private::close_data(&config.data);
        let http_addresses = config.http_addresses();
        let checkpoint = CheckpointFile::new(&config.data, config.wal.moved);
        let fs = Arc::new(RealFs::with_descriptors(capacity.segment_files()));
        let (client, registration) = start_node(&config, kafka, &capacity, fs.clone()).await?;
        capacity.announce();
        let listeners = Listeners::new(&config.listeners, config.id, &registration.kafka);
        let listeners = Arc::new(listeners.beside(config.listen, config.http));
        let certificates = config.trust.certificates().cloned();
        let kafka_certificates = certificates.clone().filter(|_| config.listeners[0].encryption.is_on());
        let is_protected = certificates.is_some() || config.listeners.iter().any(|it| it.encryption.is_on());
        let registry = Arc::new(Registry::new(Backups::new(
            config.backup.clone(),
            capacity.object_bytes(),
            capacity.chunk_cache_bytes(),
        )));
        let backend = ClusterBackend::new(
            client.clone(),
            registry.clone(),
            config.defaults,
            config.described(&listeners),
            &config.managers,
            capacity.delay_bytes(),
            Reach { listeners: listeners.clone(), is_protected, exposure: config.exposure },
        );

        let (refused_sender, refused) = watch::channel(None);
        let (serving_sender, is_serving) = watch::channel(false);
        let is_preparing = watch::Sender::new(false);
        let port = Port::with_authenticator(capacity.kafka(), backend.clone(), config.authenticator());
        let mut gateway = Gateway::new(
            backend.clone(),
            config.id,
            kafka,
            kafka_certificates,
            port.clone(),
            is_serving.clone(),
            capacity.http(),
        );
        gateway.is_emulator = config.is_emulator;
        if config.is_emulator {
            config
                .allowed_hosts
                .extend(EMULATOR_HOSTS.iter().filter_map(|host| host.parse::<AllowedHost>().ok()));
        }
        let gateway = Arc::new(gateway.with_schemas(config.schemas));
        let reporter = config_file::Reporter {
            managers: client.clone(),
            brokers: gateway.display.clone(),
            is_serving: is_serving.clone(),
            unconfirmed: watch::Sender::new(None),
            delay: config.config_file_delay,
        };
        let unconfirmed = reporter.unconfirmed.subscribe();
        let groups = Arc::new(GroupMonitor::new(gateway.clone()));
        let cleaner =
            Arc::new(Cleaner::new(client.clone(), registry.clone()).with_map_keys(capacity.cleaner_keys()));
        cleaner.set_rate(config.cleaner_rate);
        let leases = Arc::new(Leases::new(gateway.clone()));
        let sqs = Arc::new(Endpoint::new(leases.clone(), is_preparing.subscribe()));
        let monitor = Monitor {
            capacity,
            cleaner: cleaner.clone(),
            backend: backend.clone(),
            port: port.clone(),
            gateway: gateway.clone(),
            sqs: sqs.clone(),
            groups: groups.clone(),
            refused: refused.clone(),
            is_serving: is_serving.clone(),
            is_preparing: is_preparing.subscribe(),
        };
        let probes = health::routes(monitor.clone());
        let own_gateway = gateway.clone();
        let admin = broker_gateway_admin::routes(gateway.clone());
        let routes = sqs.clone().in_front_of(broker_gateway::routes(leases, admin, probes));
        let serving_http = serve_http(http_addresses, &gateway, routes, certificates, config.allowed_hosts);
        let http = match serving_http.await {
            Ok(http) => http,
            Err(error) => {
                client.handle().stop().await;
                return Err(error);
            }
        };
        let stopping = CancellationToken::new();
        let reconciler = Reconciler::new(backend.clone(), config.groups, config.transactions);
        let serving = serve_once_known(
            client.clone(),
            (registration.clone(), config.cluster_configs.clone()),
            sockets,
            backend.clone(),
            port.clone(),
            serving_sender,
            stopping.clone(),
        );
        let tasks = BackgroundTasks::default();
        tasks.spawn("cluster time", clock::follow(&client, config.managers.ids().collect()));
        tasks.spawn("gate", gate::watch(client.clone(), config.managers.ids().collect()));
        // Below the gate, the reconciler opens no partition, so the tasks that look after partitions need no gate.
        tasks.spawn("reconciler", reconciler.run());
        tasks.spawn("open transactions", transactions::metrics::watch(registry.clone()));
        tasks.spawn("calls of brokers", calls::serve::run(backend.clone()));
        tasks.spawn("uploads", uploads::run(client.clone(), registry.clone()));
        let copy_checked = CancellationToken::new();
        let checking = copy_checked.clone().drop_guard();
        if config.backup.is_some() {
            drop(checking);
            tasks.spawn("state files", states::run(backend.clone(), checkpoint));
        } else {
            tasks.spawn("cold copy", cold_copy::check(client.clone(), checkpoint, checking));
        }
        tasks.spawn("retention", retention::run(client.clone(), registry, FinishedJobs::new(&own_gateway)));
        tasks.spawn("stopping brokers", completion::keep_noting_brokers(backend.clone()));
        tasks.spawn("share-partitions", backend.clone().keep_share_partitions());
        let move_tasks = broker_gateway_sqs::run_move_tasks(own_gateway.clone(), client.view().clone());
        tasks.spawn("message move tasks", move_tasks);
        tasks.spawn("log cleaner", cleaner.clone().run());
        tasks.spawn("replication throttles", crate::replicas::throttles::run(client.clone()));
        tasks.spawn("membership changes", members::run(client.clone(), backend.shares.clone()));
        tasks.spawn("reassignments", reassignments::complete(client.clone()));
        tasks.spawn("leader balance", balance::run(client.clone(), backend.shares.clone()));
        tasks.spawn("uncommitted groups", groups.clone().run());
        let alerts = health::send_alerts(monitor, Vitals::new(client.handle(), fs), unconfirmed);
        tasks.spawn("alerts", gate::behind(client.view(), alerts));
        listeners.keep_current(&tasks);
        tasks.spawn(
            "listener addresses",
            gate::behind(client.view(), listeners.keep_advertised(client.clone())),
        );
        if let Some(tokens) = config.tokens {
            tasks.spawn("token keys", tokens.keep_current());
        }
        tasks.spawn("address check", address_check::run(backend.clone(), port.clone()));
        tasks.spawn("network configs", port.clone().follow_configs(client.view().clone()));
        tasks.spawn(
            "unlisted managers",
            flotilla_ops::unlisted::warn_of_unlisted_managers(client.handle().clone()),
        );
        tasks.spawn("deleted users", port.revoke_deleted_users(client.view().clone()));
        tasks.spawn("remote leaders", gate::behind(client.view(), remote_leaders::run(backend.clone())));
        tasks.spawn("registered disks", manager_metadata::join::prefer_registered_disks(client.clone()));
        tasks.spawn("daily snapshots", manager_metadata::snapshots::take_daily(client.clone()));
        tasks.spawn("recoveries", join::confirm_recoveries(client.clone()));
        let (config_file, values) = watch::channel(config.cluster_configs);
        tasks.spawn("config file", gate::behind(client.view(), reporter.run(values)));
        tasks.spawn("log level", follow_log_level(client.view().clone(), log_level::set_for_cluster));
        tasks.spawn("registration", join(client.clone(), registration, config.exposure, refused_sender));
        let view = client.view().clone();
        let stop = stopping.clone();
        let serving = async move {
            if stop.run_until_cancelled(gate::passed(&view)).await != Some(true) {
                return;
            }
            let _ = tokio::time::timeout(cold_copy::CHECK_WITHIN, copy_checked.cancelled()).await;
            serving.await;
        };
        let serving = AbortOnDropHandle::new(task::spawn("Kafka listener", serving));
        Ok(Self {
            client,
            kafka,
            backend,
            cleaner,
            refused,
            is_serving,
            is_preparing,
            config_file,
            http,
            gateway: own_gateway,
            sqs,
            stop_begun: OnceLock::new(),
            stopping,
            serving,
            tasks,
        })
    }

    /// The address where it listens for Kafka clients.
    pub fn kafka(&self) -> SocketAddr {
        self.kafka
    }

    /// The address where it listens for HTTP clients, if it does.
    pub fn http(&self) -> Option<SocketAddr> {
        self.http.first().map(HttpServer::address)
    }

    /// The address where it listens for other nodes.
    pub fn peer(&self) -> SocketAddr {
        self.handle().address()
    }

    /// Its node id and disk id.
    pub fn replica(&self) -> ReplicaId {
        self.handle().replica()
    }

    /// Its Raft node.
    pub fn handle(&self) -> &NodeHandle {
        self.client.handle()
    }

    /// Its copy of the cluster's metadata.
    pub fn metadata(&self) -> &MetadataView {
        self.client.view()
    }

    /// The services that its Kafka port uses.
    pub fn backend(&self) -> &Arc<ClusterBackend> {
        &self.backend
    }

    /// The partitions that it hosts.
    pub fn registry(&self) -> &Registry {
        self.backend.registry()
    }

    /// Replaces [`BrokerConfig::cleaner_rate`].
    pub fn set_cleaner_rate(&self, bytes_per_second: u64) {
        self.cleaner.set_rate(bytes_per_second);
    }

    /// Replaces [`BrokerConfig::cluster_configs`].
    pub fn set_config_file(&self, cluster_configs: ConfigValues) {
        self.config_file.send_replace(cluster_configs);
    }

    /// Waits until it serves Kafka clients.
    ///
    /// # Errors
    /// If the managers refuse this broker. It then keeps running, but never serves clients. A broker with another disk
    /// than the registered one is not refused: it waits until an operator replaces the disk.
    pub async fn serving(&self) -> Result<(), RegisterBrokerRefused> {
        let mut is_serving = self.is_serving.clone();
        tokio::select! {
            refused = self.refused() => Err(refused),
            _ = is_serving.wait_for(|serving| *serving) => Ok(()),
        }
    }

    /// While this is true, `/healthz` fails, so that clients wait for the topics and queues that the program creates.
    pub fn set_preparing(&self, is_preparing: bool) {
        self.is_preparing.send_replace(is_preparing);
    }

    /// Creates these queues, or gives them their attributes if they exist. Waits while the cluster cannot do that.
    ///
    /// # Errors
    /// A message that contains the queue's name.
    pub async fn create_queues(&self, queues: &InitialQueues) -> Result<(), String> {
        self.sqs.create_queues(queues).await
    }

    /// Waits until the managers refuse this broker: at its start, or when it hears that its disk was replaced.
    pub async fn refused(&self) -> RegisterBrokerRefused {
        let mut refused = self.refused.clone();
        if let Ok(reason) = refused.wait_for(Option::is_some).await
            && let Some(reason) = reason.clone()
        {
            return reason;
        }
        std::future::pending().await
    }

    /// Waits until the node stops by itself. It does so only if it cannot continue; its log says why.
    pub async fn ended(&self) {
        self.handle().ended().await;
    }

    /// Lets other brokers lead the partitions that this one leads, and ends its deliveries of jobs for good. Takes 6
    /// seconds at most. Call it before [`Broker::stop`] if other brokers go on: their clients then need not wait for an
    /// election.
    pub async fn hand_over(&self) {
        let start = Instant::now();
        let is_handing_over = &self.registry().backups.is_handing_over;
        is_handing_over.send_replace(true);

        let orderly = balance::before_shutdown(&self.client, &self.backend.shares);
        let _ = tokio::join!(tokio::time::timeout(ORDERLY_HANDOVERS, orderly), self.begin_stop());
        self.backend.shares.stop_deliveries().await;

        if !completion::ends_all_majorities(&self.backend) {
            let left = self.handle().hand_over(HANDING_OVER.saturating_sub(start.elapsed())).await;
            if left > 0 {
                tracing::info!(left, "stop: no other broker can lead these partitions");
            }
        }
        is_handing_over.send_replace(false);
    }

    /// Announces the stop to the other brokers, unless that has happened. Returns when the stop has begun.
    async fn begin_stop(&self) -> Instant {
        if let Some(begun) = self.stop_begun.get() {
            return *begun;
        }
        let begun = *self.stop_begun.get_or_init(Instant::now);

        completion::note_stop(&self.backend, self.handle().id());
        announce_stop(self.handle(), &self.backend.metadata(), &self.backend.peer_calls).await;
        begun
    }

    /// As [`Broker::stop`], but first completes the backup of the partitions that lose their majority with this broker.
    ///
    /// # Errors
    /// If that has failed, or was not done 20 seconds after the stop began. The broker has stopped all the same.
    pub fn back_up_and_stop(mut self) -> BoxFuture<'static, Result<(), IncompleteBackup>> {
        Box::pin(async move {
            let begun = self.begin_stop().await;
            self.finish_http().await;

            let backed_up = completion::before_stop(&self.backend, begun + BACKUP_DEADLINE).await;
            self.stop_node(begun).await;
            backed_up
        })
    }

    /// Stops the broker. It reads no more requests, has two seconds to answer those in flight, takes the snapshots
    /// that shorten its next start, and finishes its writes to disk.
    pub async fn stop(mut self) {
        let begun = Instant::now();
        self.finish_http().await;
        self.stop_node(begun).await;
    }

    async fn finish_http(&mut self) {
        // The running jobs of a partition that no other broker has taken over continue after the restart.
        self.backend.shares.stop_deliveries().await;
        // A broken connection ends some workers, so requests get their responses while the partitions serve.
        let drained = join_all(self.http.drain(..).map(|http| http.drain(LAST_HTTP_ANSWERS)));
        self.gateway.stopping.cancel();
        drained.await;
    }

    async fn stop_node(self, begun: Instant) {
        self.stopping.cancel();
        self.backend.resign();
        let _ = tokio::time::timeout(LAST_ANSWERS, self.serving).await;

        let time_left = SNAPSHOT_DEADLINE.saturating_sub(begun.elapsed());
        self.client.handle().prepare_restart(LAST_SNAPSHOTS.min(time_left)).await;
        self.client.handle().stop().await;
        self.tasks.stop().await;
    }
}

/// Starts the Raft node. Also returns what the broker tells the managers about itself.
async fn start_node(
    config: &BrokerConfig,
    kafka: SocketAddr,
    capacity: &Capacity,
    fs: Arc<RealFs>,
) -> Result<(ManagerClient, BrokerRegistration), StartBrokerError> {
    let kafka = config.listeners[0].advertise.clone().map_or_else(|| reachable(kafka), Ok)?;
    let peer = |address| config.advertise_peer.clone().map_or_else(|| reachable(address), Ok);
    peer(config.listen)?; // Fails while nothing runs yet.
    let (machine, view) = MetadataMachine::new();
    let node = NodeBuilder::new(NodeConfig { wal: capacity.log(config.wal.clone()), ..config.node() });
    // The addresses of brokers are in the metadata.
    let node =
        node.address_book(false).max_command_bytes(MAX_STEP_BYTES).queue_bytes(capacity.node_queue_bytes());
    let node = node.io_threads(config.io_threads).journal_growth(config.journal_growth);
    let node = node.salvage_journal(true);
    let node = node.disk(DiskHooks { fs, ..DiskHooks::default() });
    let handle = node.start_log_machine(Box::new(machine)).await?;
    let (replica, peer, rack) = (handle.replica(), peer(handle.address())?, config.rack.clone());
    let knows = FeatureLevel::at_most(config.max_feature_level);
    let registration = BrokerRegistration { replica, kafka, peer, rack, knows };
    Ok((ManagerClient::new(handle, view), registration))
}

async fn serve_http(
    addresses: Vec<SocketAddr>,
    gateway: &Gateway,
    routes: Router,
    certificates: Option<Arc<Certificates>>,
    hosts: Vec<AllowedHost>,
) -> Result<Vec<HttpServer>, StartBrokerError> {
    let mut servers = Vec::new();
    for address in addresses {
        let server =
            broker_gateway::serve(address, gateway, routes.clone(), certificates.clone(), hosts.clone());
        servers.push(server.await.map_err(|why| StartBrokerError::Http { address, why })?);
    }
    Ok(servers)
}

/// The address that others should connect to.
fn reachable(address: SocketAddr) -> Result<HostPort, StartBrokerError> {
    if address.ip().is_unspecified() {
        return Err(StartBrokerError::Unreachable { address });
    }
    // The system replaces port 0 when the port is bound. Until then only the host is checked.
    let port = address.port().max(1);
    HostPort::new(address.ip().to_string(), port).map_err(|_| StartBrokerError::Unreachable { address })
}

async fn join(
    client: ManagerClient,
    registration: BrokerRegistration,
    exposure: Exposure,
    refused: watch::Sender<Option<RegisterBrokerRefused>>,
) {
    if exposure.is_secured_on_network {
        manager_metadata::join::close_new_cluster(&client).await;
    }

    if let Err(reason) = join::register(&client, &registration).await {
        tracing::error!(%reason, "join: the managers refused to register this broker");
        refused.send_replace(Some(reason));
    }
    // Keeps the sender alive, so that `Broker::refused` continues to wait.
    refused.closed().await;
}

/// Waits a moment, so that the first clients of a named listener are not sent to the listener `kafka`.
async fn await_listeners(client: &ManagerClient, listeners: &Listeners) {
    let me = client.handle().replica();
    let mut view = client.view().clone();
    let advertised = view.wait_for(|metadata| !listeners.is_report_due(metadata, me));

    let _ = tokio::time::timeout(FIRST_ADVERTISEMENT, advertised).await;
}

async fn serve_once_known(
    client: ManagerClient,
    (registration, cluster_configs): (BrokerRegistration, ConfigValues),
    listeners: Vec<Listener>,
    backend: Arc<ClusterBackend>,
    port: Port,
    is_serving: watch::Sender<bool>,
    stop: CancellationToken,
) {
    let BrokerRegistration { replica, kafka, .. } = registration;
    let mut view = client.view().clone();
    let known = view.wait_for(|metadata| {
        metadata.broker(replica.node).is_some_and(|broker| broker.replica == replica && broker.kafka == kafka)
    });
    let ready = async {
        let is_known = known.await.is_ok();
        if is_known {
            backend.catch_up().await;
            clock::await_agreement().await;
            await_listeners(&client, &backend.listeners).await;
            config_file::await_report(&client, &cluster_configs).await;
        }
        is_known
    };
    tokio::select! {
        is_known = ready => if !is_known { return },
        () = stop.cancelled() => return,
    }
    is_serving.send_replace(true);
    let upkeep = async move { tokio::join!(backend.keep_history(), backend.prepare()) };
    let _upkeep = AbortOnDropHandle::new(task::spawn("backend upkeep", upkeep));
    port.serve(listeners, stop).await;
}
