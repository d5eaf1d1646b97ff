//! What a broker needs to start, and why it may not.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use broker_coordinators::group::Settings;
use broker_core::service::BrokerSettings;
use broker_kafka::Tokens;
use broker_kafka::listener::Login;
use broker_kafka::sasl::Authenticator;
use broker_schemas::Registry;
use flotilla_ops::http::guard::AllowedHost;
use flotilla_ops::memory::Memory;
use manager_metadata::Rack;
use manager_metadata::configs::ConfigValues;
use raft_core::NodeId;
use raft_net::network::ClusterRole;
use raft_net::{Founders, HostPort, NodeConfig, StartError, Trust};

use crate::backend::topic_defaults::TopicDefaults;
use crate::backup::backups::BackupConfig;
use crate::listeners::{ListenerConfig, Listeners};

/// The configuration of a broker.
#[derive(Clone, Debug)]
pub struct BrokerConfig {
    /// Its node id, at most [`manager_metadata::MAX_BROKER_ID`].
    pub id: NodeId,
    /// Where to listen for other nodes. Port 0 chooses a free port.
    pub listen: SocketAddr,
    /// Where to listen for Kafka clients. The first listener is `kafka`, which must exist.
    pub listeners: Vec<ListenerConfig>,
    /// The address that other nodes should connect to; `None` for the one in `listen`.
    pub advertise_peer: Option<HostPort>,
    /// Where the broker runs, for Kafka clients.
    pub rack: Option<Rack>,
    /// Keeps the cluster's feature level from rising above this level.
    pub max_feature_level: Option<u16>,
    /// Where to listen for HTTP clients of the queue, if at all. Port 0 chooses a free port.
    pub http: Option<SocketAddr>,
    /// The managers and their peer addresses.
    pub managers: Founders,
    /// A manager in the same process, and where it listens. Its address in `managers` may work only from other machines.
    pub local_manager: Option<(NodeId, HostPort)>,
    /// The cluster configs of the config file and the variables, as [`ClusterConfigs::check_file`] has returned them.
    ///
    /// [`ClusterConfigs::check_file`]: manager_metadata::configs::ClusterConfigs::check_file
    pub cluster_configs: ConfigValues,
    /// How long those that would delete records wait for a confirmation, before they apply anyway.
    pub config_file_delay: Duration,
    /// The data directory; created if it does not exist.
    pub data: PathBuf,
    /// Partitions and replicas of a topic whose creator does not choose them.
    pub defaults: TopicDefaults,
    /// Limits and times of consumer groups.
    pub groups: Settings,
    /// Limits of transactions.
    pub transactions: broker_coordinators::transaction::Settings,
    /// Whom the broker takes for a node of the cluster. With certificates, its HTTP clients must use TLS, too.
    pub trust: Trust,
    /// Accepts tokens of an identity provider in place of passwords.
    pub tokens: Option<Arc<Tokens>>,
    /// Who can reach the broker's process, and who must log in.
    pub exposure: Exposure,
    /// Whether the HTTP API also listens on 127.0.0.1, for a health check. `http` must then be another interface.
    pub has_loopback_http: bool,
    /// A further port for the HTTP API, on the interface of `http`.
    pub second_http_port: Option<u16>,
    /// Whether the broker stands in for SQS in tests. It then accepts policies and encryption without effect.
    pub is_emulator: bool,
    /// The HTTP API also accepts requests for these host names.
    pub allowed_hosts: Vec<AllowedHost>,
    /// Sizes its pools.
    pub memory: Memory,
    /// Threads for the connections to other nodes: see [`raft_net::NodeBuilder::io_threads`].
    pub io_threads: usize,
    /// How many bytes the log cleaner copies in a second. Four bytes that it reads count as one. 0 means no limit.
    pub cleaner_rate: u64,
    /// Its bucket, if it has one.
    pub backup: Option<BackupConfig>,
    /// Lets the search of the HTTP API decode records.
    pub schemas: Option<Arc<Registry>>,
    /// Raft timeouts and limits, for all Raft groups.
    pub raft: raft_core::Options,
    /// Sizes of the log.
    pub wal: raft_wal::Options,
    /// How far the log's journal may grow when many partitions are busy.
    pub journal_growth: raft_wal::JournalGrowth,
}

/// What follows from the addresses and the login rules of all ports of a process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Exposure {
    /// Whether the process has certificates and a port beyond loopback. A new cluster then starts with access control
    /// on.
    pub is_secured_on_network: bool,
    /// Whether HTTP and SQS clients must log in even while access control is off, because Kafka clients must.
    pub requires_login: bool,
}

impl BrokerConfig {
    /// The broker's rules for logins.
    pub(super) fn authenticator(&self) -> Authenticator {
        Authenticator {
            tokens: self.tokens.clone(),
            requires_http_login: self.exposure.requires_login,
            guards_accounts: self.trust.certificates().is_some()
                || self.listeners.iter().any(|listener| listener.login.is_always_required()),
            laxest_login: self.laxest_login(),
            ..Authenticator::default()
        }
    }

    fn laxest_login(&self) -> Login {
        let has = |login: Login| self.listeners.iter().any(|listener| listener.login == login);
        let has_open_http = self.http.is_some() && !self.exposure.requires_login;

        if has(Login::Optional) {
            Login::Optional
        } else if has(Login::Cluster) || has_open_http {
            Login::Cluster
        } else {
            Login::Required
        }
    }

    /// The addresses on which the broker serves HTTP.
    pub(super) fn http_addresses(&self) -> Vec<SocketAddr> {
        let on_loopback = |http: SocketAddr| SocketAddr::new(Ipv4Addr::LOCALHOST.into(), http.port());
        let on_second_port = |http: SocketAddr| {
            self.second_http_port
                .filter(|port| *port != http.port())
                .map(|port| SocketAddr::new(http.ip(), port))
        };

        let first =
            self.http.into_iter().chain(self.http.filter(|_| self.has_loopback_http).map(on_loopback));
        first.clone().chain(first.filter_map(on_second_port)).collect()
    }

    /// What DescribeConfigs says about a broker that has these listeners.
    pub(super) fn described(&self, listeners: &Listeners) -> BrokerSettings {
        BrokerSettings {
            id: self.id,
            data: self.data.display().to_string(),
            rack: self.rack.clone(),
            listeners: listeners.described(),
            partitions: self.defaults.partitions,
            replicas: self.defaults.replicas,
            create_on_first_use: self.defaults.create_on_first_use,
        }
    }

    /// The configuration of its Raft node, which follows the managers' group without a vote.
    pub(super) fn node(&self) -> NodeConfig {
        let dialled = self.managers.iter().map(|(id, listed)| match &self.local_manager {
            Some((local, address)) if *local == id => (id, address.clone()),
            _ => (id, listed.clone()),
        });
        NodeConfig {
            id: self.id,
            listen: self.listen,
            dir: self.data.clone(),
            // Another manager can be listed with the same address if this machine is behind NAT.
            founders: Founders::new(dialled).unwrap_or_else(|_| self.managers.clone()),
            role: ClusterRole::Learner,
            admit_learners: true,
            trust: self.trust.clone(),
            raft: self.raft.clone(),
            wal: self.wal.clone(),
        }
    }
}

/// Why a broker did not start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartBrokerError {
    /// The broker cannot listen on the Kafka address.
    #[error("cannot listen for Kafka clients on {address}: {why}")]
    Kafka {
        /// The address.
        address: SocketAddr,
        /// The system's reason.
        why: std::io::Error,
    },
    /// The broker cannot listen on the HTTP address.
    #[error("cannot listen for HTTP clients on {address}: {why}")]
    Http {
        /// The address.
        address: SocketAddr,
        /// The system's reason.
        why: std::io::Error,
    },
    /// The broker would listen on all addresses, such as 0.0.0.0, and so have none to give to others.
    #[error("clients and other nodes cannot connect to {address}: use the address of one network interface")]
    Unreachable {
        /// The address.
        address: SocketAddr,
    },
    /// The node did not start.
    #[error("{}", flotilla_ops::explain::start(.0))]
    Node(StartError),
}

/// Not with `#[from]`, which would also print the library's message as the cause.
impl From<StartError> for StartBrokerError {
    fn from(error: StartError) -> Self {
        Self::Node(error)
    }
}
