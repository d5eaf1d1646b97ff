//! The flags of one broker.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use broker_coordinators::transaction;
use broker_kafka::listener::OutsideAddresses;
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

use super::{BucketArgs, ListenerSetting, SchemaArgs, TokenArgs};

/// The default port of the listener for clients outside.
const OUTSIDE_PORT: u16 = 19092;

/// The flags of `broker serve`.
#[derive(Clone, Debug, Args)]
pub struct ServeArgs {
    /// This broker's id, which must be unique among all managers and brokers. The id is tied to the data directory and
    /// cannot be changed.
    #[arg(long, value_name = "ID", value_parser = clap::value_parser!(u64).range(..=manager_metadata::MAX_BROKER_ID))]
    pub id: u64,
    /// Where to listen for other nodes of the cluster.
    #[arg(long, value_name = "HOST:PORT", value_parser = address::listen::<BROKER_PEER_PORT>)]
    pub listen: SocketAddr,
    /// Where to listen for Kafka clients.
    #[arg(long, value_name = "HOST:PORT", value_parser = address::listen::<KAFKA_PORT>)]
    pub kafka: SocketAddr,
    /// Where to serve the HTTP API for clients such as curl, and the endpoints /metrics and /healthz. Default: no HTTP
    /// listener.
    #[arg(long, value_name = "HOST:PORT", value_parser = address::listen::<BROKER_HTTP_PORT>)]
    pub http: Option<SocketAddr>,
    /// The address that Kafka clients should connect to, if it differs from --kafka.
    #[arg(long, value_name = "HOST:PORT", value_parser = address::advertised::<KAFKA_PORT>)]
    pub advertise: Option<HostPort>,
    /// The address that other nodes should connect to, if it differs from --listen.
    #[arg(long, value_name = "HOST:PORT", value_parser = address::advertised::<BROKER_PEER_PORT>)]
    pub advertise_peer: Option<HostPort>,
    /// The managers of the cluster and their peer addresses.
    #[arg(long, value_name = "ID=HOST:PORT,...", value_parser = address::nodes::<Founders, MANAGER_PEER_PORT>)]
    pub managers: Founders,
    /// The data directory; created if it does not exist.
    #[arg(long, value_name = "DIR", value_parser = data_dir::parse)]
    pub data: PathBuf,
    /// Accept a data directory that was copied from another location. Use this flag only for the newest copy, and never
    /// start a node on the original again.
    #[arg(long)]
    pub moved: bool,
    /// Create a topic automatically when a client first requests it. This is off by default, unlike in `flotilla serve`.
    #[arg(long)]
    pub auto_create_topics: bool,
    /// The default replication factor for new topics.
    #[arg(long, value_name = "N", default_value_t = DEFAULT_REPLICAS, value_parser = clap::value_parser!(u16).range(1..=7))]
    pub default_replicas: u16,
    /// See [`TopicDefaults::accepts_any_replicas`](broker_server::TopicDefaults::accepts_any_replicas).
    #[arg(skip)]
    pub accepts_any_replicas: bool,
    /// The certificate of this broker.
    #[command(flatten)]
    pub trust: TrustArgs,
    /// See [`BrokerConfig::local_manager`](broker_server::BrokerConfig::local_manager).
    #[arg(skip)]
    pub local_manager: Option<(NodeId, HostPort)>,
    /// See [`BrokerConfig::cluster_configs`](broker_server::BrokerConfig::cluster_configs).
    #[arg(skip)]
    pub cluster_configs: ConfigValues,
    /// Whether a manager in the same process listens beyond loopback.
    #[arg(skip)]
    pub is_manager_on_network: bool,
    /// Whether the broker stands in for a container image of Kafka, whose client ports are open to other containers.
    #[arg(skip)]
    pub replaces_kafka_image: bool,
    /// See [`BrokerConfig::second_http_port`](broker_server::BrokerConfig::second_http_port).
    #[arg(skip)]
    pub second_http_port: Option<u16>,
    /// See [`BrokerConfig::is_emulator`](broker_server::BrokerConfig::is_emulator).
    #[arg(skip)]
    pub is_emulator: bool,
    /// The other flags.
    #[command(flatten)]
    pub options: BrokerOptions,
}

/// The flags that mean the same for `broker serve` and `flotilla serve`, with the same defaults.
#[derive(Clone, Debug, Args)]
pub struct BrokerOptions {
    /// Also accept HTTP requests for these host names. A pattern such as *.example.com matches all names in a domain. IP
    /// addresses, names without a dot, *.internal, *.localhost and the names in the certificate are always accepted.
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    pub allow_host: Vec<AllowedHost>,
    /// Where to listen for Kafka clients that cannot reach the advertised addresses, such as clients outside a container
    /// network.
    #[arg(long, value_name = "HOST:PORT", requires = "outside_brokers", value_parser = address::listen::<OUTSIDE_PORT>)]
    pub outside: Option<SocketAddr>,
    /// The addresses of all brokers that are advertised to clients of the --outside listener. Give every broker the same
    /// list. For a broker that the list lacks, clients get the address from that broker's own list.
    #[arg(long, value_name = "ID=HOST:PORT,...", requires = "outside", value_parser = address::nodes::<OutsideAddresses, OUTSIDE_PORT>)]
    pub outside_brokers: Option<OutsideAddresses>,
    /// A setting of a named listener for Kafka clients, such as public.address=9094. The keys are address, advertise,
    /// tls, cert, key, client-ca and login. Repeat the flag for each setting. In the config file, write
    /// listener.NAME.KEY.
    #[arg(long, value_name = "NAME.KEY=VALUE")]
    pub listener: Vec<ListenerSetting>,
    /// The rack or zone of this broker, such as eu-west-1a. The replicas of a partition are placed in different racks if
    /// possible. The rack is also reported to Kafka clients.
    #[arg(long, value_name = "NAME")]
    pub rack: Option<Rack>,
    /// The default number of partitions for new topics.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub default_partitions: u32,
    /// The memory available to this process, such as 512MiB or 4G. The broker sizes its memory pools from this value, and
    /// slows clients down when a pool is full. Default: the memory limit of the cgroup, or else the machine's memory.
    #[arg(long, value_name = "SIZE", value_parser = flotilla_ops::memory::parse)]
    pub memory: Option<u64>,
    /// The number of threads that read, write and encrypt the connections to other nodes, to take this work off the Raft
    /// thread. Default: a quarter of the cores, at most 8.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(0..=64))]
    pub io_threads: Option<u8>,
    /// The maximum amount of data that the log cleaner copies per second, in MiB or with a unit, such as 50MB. The cleaner
    /// may read at four times this rate. 0 means no limit.
    #[arg(long, value_name = "MIB", default_value = (DEFAULT_CLEANER_RATE >> 20).to_string(),
          value_parser = |text: &str| units::rate(text, 1 << 20))]
    pub cleaner_rate: u64,
    /// The size to which each of the two journal files may grow when many partitions are busy, such as 1GiB. A larger
    /// journal needs fewer disk operations, but slows down the restart after a crash. Default: 0.5% of the disk, at most
    /// 512 MiB.
    #[arg(long, value_name = "SIZE", value_parser = journal_limit)]
    pub journal_limit: Option<u64>,
    /// The maximum transaction.timeout.ms that a producer may request, in seconds or with a unit, such as 15m.
    #[arg(long, value_name = "SECONDS", value_parser = units::seconds,
          default_value = transaction::Settings::default().timeout_max.as_secs().to_string())]
    pub transaction_max_timeout: Duration,
    /// Do not use TLS on the listeners kafka and outside, even though the broker has a certificate.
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
    /// Keep the cluster's feature level from rising above this level, so that an upgrade can be rolled back. To
    /// finalise the upgrade, restart the node without this setting. At least 14. Default: no limit.
    #[arg(long, value_name = "LEVEL", value_parser = manager_metadata::FeatureLevel::parse_limit)]
    pub max_feature_level: Option<u16>,
    /// The format of log messages.
    #[arg(long, value_name = "FORMAT", default_value = "text", ignore_case = true)]
    pub log_format: LogFormat,
    /// The minimum level of log messages. Default: the value of RUST_LOG, or else info.
    #[arg(long, value_name = "LEVEL", ignore_case = true)]
    pub log_level: Option<LogLevel>,
}

fn journal_limit(text: &str) -> Result<u64, units::UnitError> {
    match units::size(text, 1)? {
        bytes if (16 << 20..=1 << 30).contains(&bytes) => Ok(bytes),
        _ => Err(units::UnitError::Range("a size from 16MiB to 1GiB")),
    }
}
