//! Runs one broker until a signal stops it.

use std::net::SocketAddr;
use std::process::ExitCode;
use std::sync::Arc;

use broker_coordinators::group::Settings;
use broker_kafka::Tokens;
use broker_server::{
    Broker, BrokerConfig, DEFAULT_COORDINATORS, ListenerConfig, StartBrokerError, TopicDefaults,
};
use flotilla_ops::directory_watch::{DirectoryWatch, WatchError};
use flotilla_ops::listen::is_on_network;
use flotilla_ops::log_level::{self, LogLevel};
use flotilla_ops::memory::Memory;
use flotilla_ops::process::{LogFormat, ReloadSignal, StopSignals};
use manager_metadata::RegisterBrokerRefused;
use raft_core::NodeId;
use raft_net::Trust;

use super::args::ServeArgs;
use super::failure::Failure;

/// The exit code after a stop that has not completed the backup: `EX_TEMPFAIL` of `sysexits.h`.
const INCOMPLETE_BACKUP: u8 = 75;

/// Runs `server` as all that this process does, and prints its error.
pub fn as_server(
    (format, level): (LogFormat, Option<LogLevel>),
    server: impl Future<Output = Result<(), Failure>>,
) -> ExitCode {
    format.start(tracing::Level::INFO.into());
    log_level::set_for_node(level);
    raft_net::storage::open_files::raise_limit();
    super::on_runtime(server).map_or_else(Failure::report, |()| ExitCode::SUCCESS)
}

/// Runs a broker until SIGINT or SIGTERM, then stops it cleanly.
pub(super) async fn run(args: ServeArgs) -> Result<(), Failure> {
    let mut stop = StopSignals::listen()?;
    // There is no file to reload, but the signal must not end the process.
    ReloadSignal::listen()?;

    let dir = args.data.clone();
    let broker = start(args, raft_wal::Options::default()).await?;
    let _watch = DirectoryWatch::start(&dir)?;
    flotilla_ops::optimisation::note_if_missing();

    let ended = tokio::select! {
        () = stop.next() => Ok(()),
        ended = ended(&broker) => ended,
    };
    finish(broker, ended).await
}

/// Starts a broker with these flags, and these sizes of its log.
///
/// # Errors
/// If a file cannot be read, or the broker does not start.
pub async fn start(args: ServeArgs, wal: raft_wal::Options) -> Result<Broker, Failure> {
    let data = args.data.display().to_string();
    let trust = args.trust.load(NodeId::new(args.id)).map_err(Failure::new)?;
    let tokens = args.options.tokens.load(&args.data).map_err(Failure::new)?;
    let listeners = args.listeners(trust.certificates()).map_err(Failure::new)?;
    let backup = args.options.bucket.load().map_err(Failure::new)?;
    let schemas = args.options.schemas.load().map_err(Failure::new)?;
    let config = BrokerConfig { backup, schemas, ..config(args, listeners, trust, tokens, wal) };
    flotilla_ops::task::spawn("allocator", crate::allocator::purge_under_pressure(config.memory));

    let broker = Broker::start(config).await?;
    tracing::info!(
        id = %broker.handle().id(), kafka = %broker.kafka(), peer = %broker.peer(), data, "serve: started, joining"
    );
    Ok(broker)
}

/// Waits until a broker cannot continue.
///
/// # Errors
/// Unless that is because it was decommissioned.
pub async fn ended(broker: &Broker) -> Result<(), Failure> {
    tokio::select! {
        refused = broker.refused() => failure_of(broker, &refused).map_or(Ok(()), Err),
        () = broker.ended() => Err(Failure::new("the broker stopped unexpectedly").hint("see the broker's log for the cause")),
    }
}

/// Stops a broker. It hands its partitions over and completes the backup first, unless it has failed.
///
/// # Errors
/// That of `ended`, or if the backup is not complete.
pub async fn finish(broker: Broker, ended: Result<(), Failure>) -> Result<(), Failure> {
    tracing::info!("serve: stopping");
    if ended.is_err() {
        broker.stop().await;
        return ended;
    }

    broker.hand_over().await;
    broker.back_up_and_stop().await.map_err(|why| {
        Failure::new(why.to_string())
            .code(INCOMPLETE_BACKUP)
            .hint("the disks have lost nothing. Keep them, because the backup continues after the next start")
    })
}

/// A decommissioned broker has not failed, so a service manager should not start it again.
fn failure_of(broker: &Broker, refused: &RegisterBrokerRefused) -> Option<Failure> {
    let is_listed = broker.metadata().current().broker(broker.handle().id()).is_some();
    if matches!(refused, RegisterBrokerRefused::Retired { .. }) && !is_listed {
        tracing::warn!("serve: this broker was decommissioned: delete its data");
        return None;
    }
    Some(Failure::new(refused.to_string()))
}

fn config(
    args: ServeArgs,
    listeners: Vec<ListenerConfig>,
    trust: Trust,
    tokens: Option<Arc<Tokens>>,
    wal: raft_wal::Options,
) -> BrokerConfig {
    let exposure = args.exposure(&listeners);
    let is_one_interface = |http: SocketAddr| is_on_network(http) && !http.ip().is_unspecified();
    let has_loopback_http = args.replaces_kafka_image && args.http.is_some_and(is_one_interface);

    let options = args.options;
    BrokerConfig {
        id: NodeId::new(args.id),
        listen: args.listen,
        listeners,
        http: args.http,
        advertise_peer: args.advertise_peer,
        rack: options.rack,
        max_feature_level: options.max_feature_level,
        managers: args.managers,
        local_manager: args.local_manager,
        cluster_configs: args.cluster_configs,
        config_file_delay: broker_server::CONFIG_FILE_DELAY,
        data: args.data,
        defaults: TopicDefaults {
            partitions: options.default_partitions,
            replicas: args.default_replicas,
            coordinators: DEFAULT_COORDINATORS,
            create_on_first_use: args.auto_create_topics,
            accepts_any_replicas: args.accepts_any_replicas,
        },
        groups: Settings::default(),
        transactions: broker_coordinators::transaction::Settings {
            timeout_max: options.transaction_max_timeout,
        },
        trust,
        tokens,
        exposure,
        has_loopback_http,
        second_http_port: args.second_http_port,
        is_emulator: args.is_emulator,
        allowed_hosts: options.allow_host,
        memory: Memory::chosen(options.memory),
        io_threads: options.io_threads.map_or_else(default_io_threads, usize::from),
        cleaner_rate: options.cleaner_rate,
        backup: None,
        schemas: None,
        raft: raft_core::Options::default(),
        wal: raft_wal::Options { moved: args.moved, ..wal },
        journal_growth: options
            .journal_limit
            .map_or(raft_wal::JournalGrowth::WithDisk, raft_wal::JournalGrowth::UpTo),
    }
}

impl From<WatchError> for Failure {
    fn from(error: WatchError) -> Self {
        Failure::new(error.to_string())
    }
}

impl From<StartBrokerError> for Failure {
    fn from(error: StartBrokerError) -> Self {
        let failure = Failure::new(error.to_string());
        match error {
            StartBrokerError::Kafka { .. } => {
                failure.hint("choose another address with --kafka, --outside or --listener, \
                     or stop the process that uses this address")
            }
            StartBrokerError::Http { .. } => {
                failure.hint("choose another address with --http, or stop the process that uses this address")
            }
            StartBrokerError::Unreachable { .. } => failure.hint(
                "listen on an address that clients and other nodes can connect to, or advertise such an address: --advertise \
                 HOST:PORT for Kafka clients, and --advertise-peer HOST:PORT for other nodes",
            ),
            StartBrokerError::Node(raft_net::StartError::Bind { .. }) => {
                failure.hint("choose another address with --listen, or stop the process that uses this address")
            }
            _ => failure,
        }
    }
}

/// A quarter of the cores. With fewer than four, a further thread would only take time from the others.
fn default_io_threads() -> usize {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);

    (cores / 4).min(8)
}
