//! Brokers, topics and partitions, as the metadata stores them.

use raft_core::{Configuration, GroupId, LogIndex, ReplicaId};
use raft_net::HostPort;
use serde::{Deserialize, Serialize};

use super::configs::{ClusterConfigs, TopicSettings};
use super::level::FeatureLevel;
use super::names::{BrokerId, PartitionId, Rack, TopicId, TopicName};
use super::replicas::Replicas;
use super::{MAX_PARTITIONS_PER_TOPIC, PRODUCER_IDS_PER_BLOCK};

/// A registered broker, live or not.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Broker {
    /// Its node and its disk. A new disk needs [`super::Command::ReplaceDisk`].
    pub replica: ReplicaId,
    /// The address for Kafka clients.
    pub kafka: HostPort,
    /// The address for other nodes.
    pub peer: HostPort,
    /// Where it runs. Kafka clients see it, and the replicas of a partition are in different racks if possible.
    pub rack: Option<Rack>,
    /// The highest level that its program knows.
    pub knows: FeatureLevel,
    /// Whether it takes new partitions.
    pub state: BrokerState,
    /// The entry that registered it first.
    pub registered_at: LogIndex,
}

/// Whether a broker takes new partitions. A decommissioned broker is no longer in the metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BrokerState {
    /// It takes new partitions.
    InService,
    /// It keeps its partitions until they are moved, and takes no new ones.
    Draining,
}

impl Broker {
    /// Its id. Kafka clients use the same number.
    pub fn id(&self) -> BrokerId {
        self.replica.node
    }
}

/// A topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topic {
    /// The name. No other existing topic has it.
    pub name: TopicName,
    /// The id. No other topic ever has it.
    pub id: TopicId,
    /// What its partitions hold.
    pub kind: TopicKind,
    /// The partitions in the order of their numbers: 1 to [`MAX_PARTITIONS_PER_TOPIC`] of them.
    pub partitions: Vec<Partition>,
    /// The entry that created the topic.
    pub created_at: LogIndex,
}

/// What the partitions of a topic hold.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TopicKind {
    /// Records of clients.
    Records(TopicSettings),
    /// The offsets of consumer groups. Each partition coordinates some of the groups, so their number never changes.
    ConsumerOffsets,
    /// The state of transactions. Each partition coordinates some of the transactional ids. From feature level 7 on.
    TransactionState,
}

impl TopicKind {
    /// The same kind, with the defaults of this cluster if it has records.
    pub(super) fn inheriting(self, cluster: &ClusterConfigs) -> Self {
        match self {
            Self::Records(settings) => Self::Records(settings.inheriting(cluster)),
            internal => internal,
        }
    }
}

impl Topic {
    /// The partition with this number.
    pub fn partition(&self, id: PartitionId) -> Option<&Partition> {
        self.partitions.get(id.as_usize())
    }

    /// All partitions with their numbers, ascending.
    pub fn numbered(&self) -> impl Iterator<Item = (PartitionId, &Partition)> {
        (0..MAX_PARTITIONS_PER_TOPIC as u32).map(PartitionId::new).zip(&self.partitions)
    }

    /// Divides the partitions into runs whose groups have consecutive numbers. Returns the first number of each run, and
    /// the partition with that number.
    pub(super) fn runs(&self) -> impl Iterator<Item = (u32, (TopicId, PartitionId))> {
        let mut next = None;
        self.numbered().filter_map(move |(id, partition)| {
            let number = partition.group.number();
            let begins = next != Some(number);
            next = number.checked_add(1);
            begins.then_some((number, (self.id, id)))
        })
    }
}

/// A partition: a Raft group and its replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Partition {
    /// The group. Its id is never used again, not even after the topic is deleted.
    pub group: GroupId,
    /// The first voters of the group. This never changes, also when all of them are replaced.
    pub genesis: Configuration,
    /// The brokers that should hold the partition now.
    pub replicas: Replicas,
    /// How often `replicas` was changed.
    pub epoch: u64,
}

/// Consecutive producer ids that belong to one broker. No other broker ever gets them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProducerIdBlock {
    /// The first id, never negative.
    pub first: i64,
}

impl ProducerIdBlock {
    /// The ids in ascending order: [`PRODUCER_IDS_PER_BLOCK`] of them.
    pub fn ids(self) -> std::ops::Range<i64> {
        self.first..self.first.saturating_add(PRODUCER_IDS_PER_BLOCK as i64)
    }
}
