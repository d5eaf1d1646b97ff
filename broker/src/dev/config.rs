//! What each node of the cluster gets: its id, ports, data directory and settings.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use broker_coordinators::group::Settings;
use broker_server::DEFAULT_CLEANER_RATE;
use broker_server::{BrokerConfig, DEFAULT_REPLICAS, Exposure, ListenerConfig, TopicDefaults};
use flotilla_ops::memory::Memory;
use manager::admin::dev::Role;
use manager::serve::ManagerConfig;
use raft_core::NodeId;
use raft_net::{Founders, HostPort, Trust};

use super::{DevError, DevPorts, FIRST_BROKER, FIRST_MANAGER, MAX_BROKERS, local};

/// Partitions of the internal topic for consumer groups: fewer than in a real cluster, so that the first group starts
/// sooner.
const COORDINATORS: u32 = 3;
/// How long a broker is stopped before its replicas move to others: short, so that one can watch it.
const RESTORE_AFTER: Duration = Duration::from_secs(10);

/// The configuration of a cluster on this machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DevConfig {
    /// The ports of all nodes, and by their number the number of brokers.
    pub ports: DevPorts,
    /// The data directory of the cluster, with a directory for each node. Created if it does not exist.
    pub data: PathBuf,
    /// Partitions of a topic whose creator does not choose a number; at least 1.
    pub default_partitions: u32,
}

impl DevConfig {
    /// Checks that nodes can start with this configuration.
    pub(super) async fn check(&self) -> Result<(), DevError> {
        let (held, requested) = (brokers_held(&self.data), self.ports.brokers.len());
        if held > requested {
            return Err(DevError::FewerBrokers { data: self.data.clone(), held, requested });
        }
        Ok(self.ports.check().await?)
    }

    /// All nodes, first the brokers. Position 0 is the first of its role.
    pub(crate) fn nodes(&self) -> impl Iterator<Item = (NodeId, Role, usize)> {
        let brokers =
            (0..self.ports.brokers.len()).map(|position| (broker_id(position), Role::Broker, position));
        let managers =
            (0..self.ports.managers.len()).map(|position| (manager_id(position), Role::Manager, position));
        brokers.chain(managers)
    }

    /// Where the pages of a node are.
    pub(super) fn http(&self, role: Role, position: usize) -> SocketAddr {
        local(match role {
            Role::Broker => self.ports.brokers[position].http,
            Role::Manager => self.ports.managers[position].http,
        })
    }

    fn manager_list(&self) -> Result<Founders, DevError> {
        let pairs = self.ports.managers.iter().enumerate().filter_map(|(position, ports)| {
            Some((manager_id(position), HostPort::try_from(local(ports.peer)).ok()?))
        });
        Ok(Founders::new(pairs)?)
    }

    /// The configuration of the manager at this position.
    pub(super) fn manager(&self, position: usize) -> Result<ManagerConfig, DevError> {
        let (id, ports) = (manager_id(position), self.ports.managers[position]);
        Ok(ManagerConfig {
            id,
            listen: local(ports.peer),
            http: local(ports.http),
            managers: self.manager_list()?,
            dir: self.data.join(format!("manager-{id}")),
            // A copied node must not run, because the others remember what it has promised since. Here a copy of the
            // directory takes all nodes back to the same moment.
            moved: true,
            restore_after: RESTORE_AFTER,
            token_file: None,
            requires_login: false,
            broker_http: self
                .ports
                .brokers
                .iter()
                .filter_map(|ports| HostPort::try_from(local(ports.http)).ok())
                .collect(),
            console_data: true,
            max_feature_level: None,
            allowed_hosts: Vec::new(),
            trust: Trust::default(),
            raft: raft_core::Options::default(),
        })
    }

    /// The configuration of the broker at this position.
    ///
    /// # Errors
    /// If the ports of the managers form no valid list.
    pub fn broker(&self, position: usize) -> Result<BrokerConfig, DevError> {
        let ports = self.ports.brokers[position];
        Ok(BrokerConfig {
            id: broker_id(position),
            listen: local(ports.peer),
            listeners: vec![ListenerConfig::kafka(local(ports.kafka), None)],
            http: Some(local(ports.http)),
            advertise_peer: None,
            max_feature_level: None,
            rack: None,
            local_manager: None,
            cluster_configs: Default::default(),
            config_file_delay: broker_server::CONFIG_FILE_DELAY,
            managers: self.manager_list()?,
            data: broker_data(&self.data, position),
            defaults: TopicDefaults {
                partitions: self.default_partitions,
                replicas: self.default_replicas(),
                coordinators: COORDINATORS,
                create_on_first_use: true,
                accepts_any_replicas: false,
            },
            groups: Settings::dev(),
            transactions: broker_coordinators::transaction::Settings::default(),
            trust: Trust::default(),
            tokens: None,
            exposure: Exposure::default(),
            has_loopback_http: false,
            second_http_port: None,
            is_emulator: false,
            allowed_hosts: Vec::new(),
            memory: Memory::detect(),
            io_threads: 0,
            cleaner_rate: DEFAULT_CLEANER_RATE,
            backup: None,
            schemas: None,
            raft: raft_core::Options::default(),
            wal: raft_wal::Options { moved: true, ..raft_wal::Options::default() },
            journal_growth: raft_wal::JournalGrowth::WithDisk,
        })
    }

    /// Replicas of a partition whose topic's creator does not choose a number: 1 in a cluster of a single broker, which
    /// could hold no other topic.
    pub(crate) fn default_replicas(&self) -> u16 {
        if self.ports.brokers.len() == 1 { 1 } else { DEFAULT_REPLICAS }
    }
}

fn broker_id(position: usize) -> NodeId {
    NodeId::new(FIRST_BROKER + position as u64)
}

fn manager_id(position: usize) -> NodeId {
    NodeId::new(FIRST_MANAGER + position as u64)
}

/// The data directory of the broker at this position.
pub(super) fn broker_data(data: &Path, position: usize) -> PathBuf {
    data.join(format!("broker-{}", broker_id(position)))
}

/// How many brokers have data in this directory.
fn brokers_held(data: &Path) -> usize {
    (0..usize::from(MAX_BROKERS))
        .rev()
        .find(|position| broker_data(data, *position).exists())
        .map_or(0, |last| last + 1)
}
