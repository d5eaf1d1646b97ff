//! The configs of topics, brokers and groups.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use manager_metadata::configs::cluster::nodes::AUTO_CREATE_TOPICS_ENABLE;
use manager_metadata::configs::{Author, BrokerConfigs, ClusterConfigs, ConfigChange, ConfigDef, table};
use manager_metadata::groups::{GroupRefused, GroupSettings, MAX_GROUP_NAME_BYTES};
use manager_metadata::{Rack, TopicName, TopicSettings};
use raft_core::NodeId;

use super::catalog::Catalog;
use super::topic_admin::{Intent, TopicError};

/// The configs of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicConfigs {
    /// Those that were set for it, or as defaults of the cluster.
    pub set: TopicSettings,
    /// Its replication factor.
    pub replicas: usize,
    /// Whether it is `__consumer_offsets`.
    pub is_internal: bool,
}

impl TopicConfigs {
    /// The value that counts for this topic unless one is set.
    pub fn default_value(&self, config: &ConfigDef) -> String {
        if *config == table::MIN_INSYNC_REPLICAS {
            (self.replicas / 2 + 1).to_string()
        } else if *config == table::CLEANUP_POLICY && self.is_internal {
            "compact".to_owned()
        } else {
            config.default_value()
        }
    }
}

/// The settings that a broker was started with. Cluster configs can override those for new topics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerSettings {
    /// The broker.
    pub id: NodeId,
    /// Its data directory.
    pub data: String,
    /// Where it runs, if it says so.
    pub rack: Option<Rack>,
    /// Its listeners for Kafka clients. The first is the listener `kafka`.
    pub listeners: Vec<Listener>,
    /// Partitions of a new topic, unless its creator chooses their number.
    pub partitions: u32,
    /// Replicas of each partition of a new topic, unless its creator chooses their number.
    pub replicas: u16,
    /// Whether it creates a topic when a client first asks for it.
    pub create_on_first_use: bool,
}

/// A listener for Kafka clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listener {
    /// Its name, such as `kafka`.
    pub name: String,
    /// Whether it uses TLS.
    pub is_encrypted: bool,
    /// Whether its clients log in with SASL. `None` if they do so only while access control is on.
    pub needs_sasl: Option<bool>,
    /// The address that it is bound to.
    pub bound: SocketAddr,
    /// The address that clients are given, as `HOST:PORT`.
    pub advertised: String,
}

/// Whose configs a client changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConfigTarget {
    /// A topic.
    Topic(TopicName),
    /// A topic whose configs are all replaced, as by AlterConfigs.
    WholeTopic(TopicName),
    /// A broker. `None` stands for the default of all brokers.
    Broker(Option<NodeId>),
    /// A group of any type. It need not exist.
    Group(String),
}

/// Why the configs of a group were not changed.
impl From<GroupRefused> for TopicError {
    fn from(refused: GroupRefused) -> Self {
        const _: () = assert!(MAX_GROUP_NAME_BYTES == 255);
        let feature = match refused {
            GroupRefused::Setting(error) => return Self::Setting(error),
            GroupRefused::BadName => "setting configs for a group whose name is longer than 255 bytes",
            GroupRefused::TooManyConfigured => "setting configs for more groups than max.metadata.entries",
            _ => "this change to a group",
        };
        Self::Unsupported { feature }
    }
}

/// Describes and changes configs.
#[async_trait]
pub trait Configs: Catalog {
    /// The configs of the topic with this name. `None` if there is no such topic.
    fn topic_configs(&self, topic: &str) -> Option<TopicConfigs>;

    /// The throttles that clients have set for a broker or, with `None`, as the default of all.
    fn broker_configs(&self, broker: Option<NodeId>) -> BrokerConfigs;

    /// The configs that have one value for the whole cluster.
    fn cluster_configs(&self) -> Arc<ClusterConfigs>;

    /// Whether this broker creates a topic when a client first asks for it.
    fn creates_on_first_use(&self) -> bool {
        let of_cluster = self.cluster_configs().parsed(&AUTO_CREATE_TOPICS_ENABLE);
        of_cluster.unwrap_or_else(|| self.broker_settings().create_on_first_use)
    }

    /// The configs that clients have set for a group of any type. It need not exist.
    fn group_settings(&self, group: &str) -> GroupSettings;

    /// The groups for which clients have set configs, sorted.
    fn configured_groups(&self) -> Vec<String>;

    /// Makes all changes or, if one is refused, none. With [`Intent::Do`] it returns once they are committed and applied on
    /// this broker. Others can apply them a moment later.
    ///
    /// # Errors
    /// See [`TopicError`].
    async fn alter_configs(
        &self,
        target: ConfigTarget,
        changes: Vec<ConfigChange>,
        author: Author,
        intent: Intent,
        timeout: Duration,
    ) -> Result<(), TopicError>;
}
