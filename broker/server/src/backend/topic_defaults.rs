//! Partitions and replicas of a topic whose creator does not choose them.

use broker_core::service::{NewTopic, TopicError};
use manager_metadata::configs::cluster::{limits, nodes};
use manager_metadata::{MAX_PARTITIONS_PER_TOPIC, MAX_REPLICAS, ManagerClient};

/// Replicas of a partition, unless the topic's creator asks for another number.
pub const DEFAULT_REPLICAS: u16 = 3;

/// Partitions of the internal topic for consumer groups, unless a cluster is small. Each one can be led by another broker.
pub const DEFAULT_COORDINATORS: u32 = 24;

/// The defaults of a broker for new topics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopicDefaults {
    /// Number of partitions, at least 1.
    pub partitions: u32,
    /// Replicas of each partition, at least 1. A fixed number, which does not depend on how many brokers have joined so
    /// far: a topic that is created while the cluster starts would keep its single replica.
    pub replicas: u16,
    /// Partitions of the internal topic that coordinates consumer groups, at least 1. The first group needs it, and
    /// then it keeps this number.
    pub coordinators: u32,
    /// Whether this broker creates a topic when a client first asks for it.
    pub create_on_first_use: bool,
    /// Whether a new topic gets one replica, however many were requested, while this broker is the only one.
    pub accepts_any_replicas: bool,
}

impl TopicDefaults {
    /// These defaults, but for those that a cluster config overrides.
    pub(crate) fn in_force(self, client: &ManagerClient) -> Self {
        let metadata = client.view().current();
        let cluster = metadata.cluster_configs();
        let replicas = cluster.parsed(&nodes::DEFAULT_REPLICATION_FACTOR).unwrap_or(self.replicas);

        Self {
            partitions: cluster.parsed(&nodes::NUM_PARTITIONS).unwrap_or(self.partitions),
            replicas: replicas.max(cluster.parsed(&limits::MIN_REPLICATION_FACTOR).unwrap_or(1)),
            create_on_first_use: cluster
                .parsed(&nodes::AUTO_CREATE_TOPICS_ENABLE)
                .unwrap_or(self.create_on_first_use),
            ..self
        }
    }

    /// How many replicas a new topic gets if it should have `requested`.
    pub(crate) fn granted(self, client: &ManagerClient, requested: u16) -> u16 {
        let is_alone = || client.view().current().brokers().len() == 1;
        if self.accepts_any_replicas && is_alone() { 1 } else { requested }
    }

    /// The number of partitions of a new topic, and of replicas of each.
    pub(crate) fn counts(&self, topic: &NewTopic) -> Result<(u32, u16), TopicError> {
        let partitions = topic.partitions.unwrap_or(self.partitions);
        let limit = MAX_PARTITIONS_PER_TOPIC as u32;
        if partitions == 0 || partitions > limit {
            return Err(TopicError::InvalidPartitions { requested: partitions.into(), limit });
        }
        let replicas = topic.replicas.unwrap_or(self.replicas);
        if replicas == 0 || usize::from(replicas) > MAX_REPLICAS {
            return Err(TopicError::InvalidReplicas { requested: replicas.into(), limit: MAX_REPLICAS });
        }
        Ok((partitions, replicas))
    }
}
