//! The settings of `flotilla serve`.
//!
//! This is their only definition. The name of a flag is its key in the config file and, in capitals, its variable. Its help is
//! its line in `docs/reference/configuration.md`. A setting whose default depends on others is an `Option`: see [`crate::plan`].

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use broker::cli::BrokerOptions;
use broker_gateway_sqs::QueueList;
use clap::{Args, ValueEnum};
use flotilla_ops::flags::data_dir;
use flotilla_ops::flags::trust::TrustArgs;
use flotilla_ops::input::address::{
    self, AddressError, BROKER_HTTP_PORT, BROKER_PEER_PORT, KAFKA_PORT, MANAGER_HTTP_PORT, MANAGER_PEER_PORT,
};
use flotilla_ops::input::{boolean, trim, units};
use manager::controller::reassign::DEFAULT_RESTORE_AFTER;
use manager_metadata::configs::ConfigValues;
use raft_net::{Founders, HostPort};

/// What a process runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Role {
    Broker,
    Manager,
    Both,
}

#[derive(Clone, Debug, Args)]
pub(crate) struct Settings {
    /// The id of this node, which must be unique among all brokers and managers. The id is tied to the data directory and
    /// cannot be changed. If the process runs both roles, this is the broker's id, and the manager's id is 100 higher.
    #[arg(long, value_name = "ID", default_value_t = 1,
          value_parser = clap::value_parser!(u64).range(..=manager_metadata::MAX_BROKER_ID))]
    pub(crate) id: u64,
    /// Which nodes this process runs. Default: manager if --managers lists --id, both if --managers lists --id plus 100, or
    /// else broker.
    #[arg(long, value_name = "ROLE", ignore_case = true)]
    pub(crate) role: Option<Role>,
    /// All managers of the cluster. Use the same list on every node. The port is 7101 unless you specify another. Default:
    /// only this node's manager.
    #[arg(long, value_name = "ID=HOST,...", value_parser = address::nodes::<Founders, MANAGER_PEER_PORT>)]
    pub(crate) managers: Option<Founders>,
    /// The data directory. It is created if it does not exist.
    #[arg(long, value_name = "DIR", default_value = "flotilla-data", value_parser = data_dir::parse)]
    pub(crate) data: PathBuf,
    /// A file on another volume, which the node creates at its first start. While that file exists, the node refuses to
    /// start without its data, for example because the volume is not mounted. The systemd unit sets this.
    #[arg(long, value_name = "FILE")]
    pub(crate) data_marker: Option<PathBuf>,
    /// The host name or IP address at which clients and other nodes reach this machine. Default: the host of this node's
    /// manager in --managers, or 127.0.0.1 if all managers are on this machine.
    #[arg(long, value_name = "HOST", value_parser = host)]
    pub(crate) host: Option<String>,
    /// The IP address to listen on. Default: --host if that is a loopback address, or else all interfaces.
    #[arg(long, value_name = "IP", value_parser = |text: &str| address::listen::<1>(text).map(|address| address.ip()))]
    pub(crate) bind: Option<IpAddr>,
    #[command(flatten)]
    pub(crate) trust: TrustArgs,
    /// Where the broker listens for Kafka clients. Default: port 9092 of --bind.
    #[arg(long, value_name = "HOST:PORT", value_parser = listen::<KAFKA_PORT>)]
    pub(crate) kafka: Option<Listen>,
    /// Where the broker listens for other nodes. Default: port 7001 of --bind.
    #[arg(long, value_name = "HOST:PORT", value_parser = listen::<BROKER_PEER_PORT>)]
    pub(crate) listen: Option<Listen>,
    /// Where the broker serves its HTTP API and its metrics. Default: port 8001 of --bind.
    #[arg(long, value_name = "HOST:PORT", value_parser = listen::<BROKER_HTTP_PORT>)]
    pub(crate) http: Option<Listen>,
    /// The address that Kafka clients connect to. Default: --host with the port of --kafka.
    #[arg(long, value_name = "HOST:PORT", value_parser = address::advertised::<KAFKA_PORT>)]
    pub(crate) advertise: Option<HostPort>,
    /// The address at which other nodes connect to the broker. Default: --host with the port of --listen.
    #[arg(long, value_name = "HOST:PORT", value_parser = address::advertised::<BROKER_PEER_PORT>)]
    pub(crate) advertise_peer: Option<HostPort>,
    /// Where the manager listens for other nodes. Default: --bind with this manager's port from --managers.
    #[arg(long, value_name = "HOST:PORT", value_parser = listen::<MANAGER_PEER_PORT>)]
    pub(crate) manager_listen: Option<Listen>,
    /// Where the manager serves the console, the admin API and its metrics. Default: port 8101 of --bind.
    #[arg(long, value_name = "HOST:PORT", value_parser = listen::<MANAGER_HTTP_PORT>)]
    pub(crate) manager_http: Option<Listen>,
    /// Create a topic automatically when a client first requests it, as Kafka does.
    #[arg(long, value_name = "BOOL", default_value_t = true, action = clap::ArgAction::Set, num_args = 0..=1,
          default_missing_value = "true", value_parser = boolean)]
    pub(crate) auto_create_topics: bool,
    /// The default replication factor for new topics. Default: 3, or 1 if --managers lists only this node's manager.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=7))]
    pub(crate) default_replicas: Option<u16>,
    /// On a single node, accept a new topic with any replication factor, and give it one replica. For tests of
    /// applications that create their topics with three replicas.
    #[arg(long)]
    pub(crate) accept_any_replicas: bool,
    /// Create these queues of SQS before the node is ready, such as failed,mail:DelaySeconds=5:DeadLetterQueue=failed.
    /// The flag may be repeated, also as --queue. A name that ends in .fifo makes a FIFO queue. A queue that exists
    /// gets the attributes.
    #[arg(long, visible_alias = "queue", value_name = "NAME[:ATTRIBUTE=VALUE]")]
    pub(crate) queues: Vec<QueueList>,
    /// Also create the queues of this config file of ElasticMQ, and serve SQS on the file's port too, by default 9324.
    /// With --ephemeral, the file's port is not used. Default: /opt/elasticmq.conf in the development image, if that
    /// file exists.
    #[arg(long, value_name = "FILE")]
    pub(crate) elasticmq_conf: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) broker: BrokerOptions,
    /// How long a broker may be down before its replicas are reassigned to other brokers, in seconds or with a unit, such
    /// as 5m. Use the same value on all managers.
    #[arg(long, value_name = "SECONDS", default_value = DEFAULT_RESTORE_AFTER.as_secs().to_string(),
          value_parser = units::seconds)]
    pub(crate) restore_after: Duration,
    /// The file with the admin token, which authorizes changes through the admin API. The file is created if it does not
    /// exist. Default: admin-token in the manager's directory.
    #[arg(long, value_name = "FILE")]
    pub(crate) token_file: Option<PathBuf>,
    /// The HTTP addresses of the brokers that the console uses to access topics and groups. Default: the brokers on the
    /// managers' hosts, if this process runs both roles.
    #[arg(long, value_name = "HOST:PORT,...", value_delimiter = ',', value_parser = address::remote::<BROKER_HTTP_PORT>)]
    pub(crate) broker_http: Vec<HostPort>,
    /// While the cluster does not require authentication, let anyone who can reach the console read, send and delete data,
    /// as they already can on the broker's ports. Once authentication is required, the console applies the ACLs of the
    /// logged-in user.
    #[arg(long, value_name = "BOOL", default_value_t = true, action = clap::ArgAction::Set, num_args = 0..=1,
          default_missing_value = "true", value_parser = boolean)]
    pub(crate) console_data: bool,
    /// Accept a data directory that was copied from another location. Use this setting only for the newest copy, and never
    /// start a node on the original again.
    #[arg(long)]
    pub(crate) moved: bool,
    /// Behave like a container image of Kafka: read KAFKA_* and KAFKA_CFG_* variables, listen for Kafka clients on all
    /// interfaces, and store data in Kafka's directory. All other settings take precedence. SQS's policies and
    /// encryption attributes are accepted without effect. The development image turns this setting on.
    #[arg(long)]
    pub(crate) kafka_variables: bool,
    /// These are keys and variables, but no flags.
    #[arg(skip)]
    pub(crate) cluster_configs: ConfigValues,
    /// Whether the process ends with the test that has started it.
    #[arg(skip)]
    pub(crate) is_ephemeral: bool,
}

/// An address to listen on.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Listen {
    /// This port of `bind`.
    Port(u16),
    Address(SocketAddr),
}

fn listen<const PORT: u16>(text: &str) -> Result<Listen, String> {
    let address = address::listen::<PORT>(text).map_err(|why| why.to_string())?;
    match trim(text).parse() {
        _ if address.port() == 0 => Err("use a port from 1 to 65535".to_owned()),
        Ok(port) => Ok(Listen::Port(port)),
        Err(_) => Ok(Listen::Address(address)),
    }
}

fn host(text: &str) -> Result<String, String> {
    let parse =
        |parser: fn(&str) -> Result<HostPort, AddressError>| parser(text).map_err(|why| why.to_string());
    // Only a text without a port takes both defaults.
    match (parse(address::advertised::<1>)?, parse(address::advertised::<2>)?) {
        (one, other) if one == other => Err("specify the host without a port: see --advertise".to_owned()),
        (address, _) => Ok(address.host().to_owned()),
    }
}
