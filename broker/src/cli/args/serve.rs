//! The flags of one broker.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use broker_coordinators::transaction;
use broker_kafka::OutsideAddresses;
use broker_server::{DEFAULT_CLEANER_RATE, DEFAULT_REPLICAS};
use clap::Args;
use flotilla_ops::flags::data_dir;
use flotilla_ops::flags::trust::TrustArgs;
use flotilla_ops::http::guard::AllowedHost;
use flotilla_ops::input::address::{self, BROKER_HTTP_PORT, BROKER_PEER_PORT, KAFKA_PORT, MANAGER_PEER_PORT};
use flotilla_ops::input::units;
use flotilla_ops::log_level::LogLevel;
use flotilla_ops::process::LogFormat;
use manager_metadata::Rack;
use manager_metadata::configs::ConfigValues;
use raft_core::NodeId;
use raft_net::{Founders, HostPort};

use super::{BucketArgs, SchemaArgs, TokenArgs};

/// The default port of the listener for clients outside.
const OUTSIDE_PORT: u16 = 19092;

/// The flags of `broker serve`.
#[derive(Clone, Debug, Args)]
pub struct ServeArgs {
    /// This broker's id: a number unique over managers and brokers. It belongs to the data directory and never changes.
    #[arg(long, value_name = "ID", value_parser = clap::value_parser!(u64).range(..=manager_metadata::MAX_BROKER_ID))]
    pub id: u64,
    /// Where to listen for other nodes of the cluster.
    #[arg(long, value_name = "HOST:PORT", value_parser = address::listen::<BROKER_PEER_PORT>)]
    pub listen: SocketAddr,
    /// Where to listen for Kafka clients.
    #[arg(long, value_name = "HOST:PORT", value_parser = address::listen::<KAFKA_PORT>)]
    pub kafka: SocketAddr,
    /// Where to listen for HTTP: the queue for clients such as curl, and /metrics and /healthz for operators. Default:
    /// nowhere. Without --certs, use a loopback address unless you trust the network.
    #[arg(long, value_name = "HOST:PORT", value_parser = address::listen::<BROKER_HTTP_PORT>)]
    pub http: Option<SocketAddr>,
    /// The address that Kafka clients should connect to, if it is not the one of --kafka.
    #[arg(long, value_name = "HOST:PORT", value_parser = address::advertised::<KAFKA_PORT>)]
    pub advertise: Option<HostPort>,
    /// The address that other nodes should connect to, if it is not the one of --listen.
    #[arg(long, value_name = "HOST:PORT", value_parser = address::advertised::<BROKER_PEER_PORT>)]
    pub advertise_peer: Option<HostPort>,
    /// The managers of the cluster and their peer addresses.
    #[arg(long, value_name = "ID=HOST:PORT,...", value_parser = address::nodes::<Founders, MANAGER_PEER_PORT>)]
    pub managers: Founders,
    /// The data directory; created if it does not exist.
    #[arg(long, value_name = "DIR", value_parser = data_dir::parse)]
    pub data: PathBuf,
    /// Accept a data directory that was copied to another place. Use it only for the newest copy, and never start the
    /// original again.
    #[arg(long)]
    pub moved: bool,
    /// Create topics when a client first asks for them.
    #[arg(long)]
    pub auto_create_topics: bool,
    /// Replicas of each partition of a topic whose creator does not choose a number.
    #[arg(long, value_name = "N", default_value_t = DEFAULT_REPLICAS, value_parser = clap::value_parser!(u16).range(1..=7))]
    pub default_replicas: u16,
    /// The certificate of this broker.
    #[command(flatten)]
    pub trust: TrustArgs,
    /// See [`BrokerConfig::local_manager`](broker_server::BrokerConfig::local_manager).
    #[arg(skip)]
    pub local_manager: Option<(NodeId, HostPort)>,
    /// See [`BrokerConfig::cluster_configs`](broker_server::BrokerConfig::cluster_configs).
    #[arg(skip)]
    pub cluster_configs: ConfigValues,
    /// The other flags.
    #[command(flatten)]
    pub options: BrokerOptions,
}

/// The flags that mean the same for `broker serve` and `flotilla serve`, with the same defaults.
#[derive(Clone, Debug, Args)]
pub struct BrokerOptions {
    /// Also accept HTTP requests for these host names, or for all names in a domain, as in *.example.com. IP addresses, names
    /// without a dot and the names in the certificate are always accepted.
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    pub allow_host: Vec<AllowedHost>,
    /// Where to listen for Kafka clients that cannot reach the advertised addresses, such as those outside of a container
    /// network.
    #[arg(long, value_name = "HOST:PORT", requires = "outside_brokers", value_parser = address::listen::<OUTSIDE_PORT>)]
    pub outside: Option<SocketAddr>,
    /// The addresses of all brokers for the clients of --outside. Give every broker the same list.
    #[arg(long, value_name = "ID=HOST:PORT,...", requires = "outside", value_parser = address::nodes::<OutsideAddresses, OUTSIDE_PORT>)]
    pub outside_brokers: Option<OutsideAddresses>,
    /// Where this broker runs, such as eu-west-1a. The copies of a partition are in different racks if possible. Kafka
    /// clients see it, too.
    #[arg(long, value_name = "NAME")]
    pub rack: Option<Rack>,
    /// Partitions of a topic whose creator does not choose a number.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub default_partitions: u32,
    /// The memory of this process, as in 512MiB or 4G. It sizes the broker's pools, at which clients are slowed down. Default: the
    /// limit of its cgroup, or else the machine's memory.
    #[arg(long, value_name = "SIZE", value_parser = flotilla_ops::memory::parse)]
    pub memory: Option<u64>,
    /// Threads that read, write and encrypt the connections to other nodes, so that the Raft thread need not. Default: a quarter of
    /// the cores, at most 8.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(0..=64))]
    pub io_threads: Option<u8>,
    /// How much the log cleaner copies in a second at most, in MiB or as in 50MB. It reads four times as fast. 0 means no limit.
    #[arg(long, value_name = "MIB", default_value = (DEFAULT_CLEANER_RATE >> 20).to_string(),
          value_parser = |text: &str| units::rate(text, 1 << 20))]
    pub cleaner_rate: u64,
    /// How far each of the two journal files may grow when many partitions are busy, as in 1GiB. A larger journal needs fewer
    /// disk requests, and makes a start after a crash slower. Default: a two-hundredth of the disk, at most 512 MiB.
    #[arg(long, value_name = "SIZE", value_parser = journal_limit)]
    pub journal_limit: Option<u64>,
    /// The longest transaction.timeout.ms that a producer may choose, in seconds or as in 15m.
    #[arg(long, value_name = "SECONDS", value_parser = units::seconds,
          default_value = transaction::Settings::default().timeout_max.as_secs().to_string())]
    pub transaction_max_timeout: Duration,
    /// Do not encrypt the Kafka port, although the broker has a certificate.
    #[arg(long, requires = "certs")]
    pub plain_kafka: bool,
    /// Backups and tiered storage.
    #[command(flatten)]
    pub bucket: BucketArgs,
    /// The schemas of records.
    #[command(flatten)]
    pub schemas: SchemaArgs,
    /// Logins with tokens.
    #[command(flatten)]
    pub tokens: TokenArgs,
    /// The format of the log.
    #[arg(long, value_name = "FORMAT", default_value = "text", ignore_case = true)]
    pub log_format: LogFormat,
    /// The least important lines to log. Default: what RUST_LOG says, or else info.
    #[arg(long, value_name = "LEVEL", ignore_case = true)]
    pub log_level: Option<LogLevel>,
}

fn journal_limit(text: &str) -> Result<u64, units::UnitError> {
    match units::size(text, 1)? {
        bytes if (16 << 20..=1 << 30).contains(&bytes) => Ok(bytes),
        _ => Err(units::UnitError::Range("a size from 16MiB to 1GiB")),
    }
}
