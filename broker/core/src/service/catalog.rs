//! The brokers, topics and leaders of the cluster, as one broker knows them.

use std::collections::BTreeMap;
use std::sync::Arc;

use manager_metadata::{Rack, TopicId};
use raft_core::NodeId;

use super::configs::BrokerSettings;
use super::partitions::TopicKey;
use crate::record::LeaderEpoch;

/// The address of a broker for Kafka clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerAddress {
    /// The broker's node id.
    pub id: NodeId,
    /// Host name or IP address, as clients resolve it.
    pub host: String,
    /// TCP port.
    pub port: u16,
    /// Where the broker runs, if it says so.
    pub rack: Option<Rack>,
    /// The addresses of its named listeners.
    pub listeners: manager_metadata::ListenerAddresses,
}

/// The cluster, without its topics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterInfo {
    /// The cluster's id: the same on every broker, at most 64 bytes long, empty until this broker has joined.
    pub cluster_id: String,
    /// The broker that admin clients should send their requests to. Any live broker will do, since each one forwards
    /// them to the managers.
    pub controller: NodeId,
    /// All registered brokers, sorted by id.
    pub brokers: Vec<BrokerAddress>,
}

/// A topic and its partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicInfo {
    /// Its name.
    pub name: Arc<str>,
    /// Its id. If a topic is deleted and created again under the same name, the new one has another id.
    pub id: TopicId,
    /// The partition at position `p` has number `p`.
    pub partitions: Vec<PartitionInfo>,
    /// Whether the topic belongs to the cluster itself. Clients can neither write to it nor read it.
    pub is_internal: bool,
}

/// The leader and the replicas of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionInfo {
    /// The leader and its epoch. `None` until the winner of an election has announced itself: it is never a guess.
    pub leader: Option<(NodeId, LeaderEpoch)>,
    /// The brokers that hold a replica, the preferred leader first. During a move: the target replicas, followed by
    /// those that are being removed.
    pub replicas: Vec<NodeId>,
    /// Those of `replicas` that are neither offline nor behind the leader.
    pub in_sync: Vec<NodeId>,
    /// Those of `replicas` that this broker is not connected to, and itself if its own replica is damaged. The other
    /// brokers do not know that, so a client that looks for damaged replicas must ask every broker.
    pub offline: Vec<NodeId>,
}

/// Looks things up in this broker's own copy of the cluster's metadata. No method blocks.
pub trait Catalog: Send + Sync + 'static {
    /// The cluster and its brokers.
    fn cluster(&self) -> ClusterInfo;

    /// A number that changes when the cluster learns that it may have gone back in time. A topic with the same id may
    /// then have other records at the same offsets.
    fn history(&self) -> u64 {
        0
    }

    /// Whether a broker has been down for so long that clients should no longer be told of it. Never true of this broker, or
    /// of a leader that it names.
    fn is_fenced(&self, _broker: NodeId) -> bool {
        false
    }

    /// The topic without new partitions that wait for their first leaders. `None` if the whole topic does.
    fn published(&self, topic: Arc<TopicInfo>) -> Option<Arc<TopicInfo>> {
        Some(topic)
    }

    /// The epoch of the last leader of a partition that this broker knows of, whether or not it still leads.
    fn last_leader_epoch(&self, _topic: TopicId, _partition: i32) -> Option<LeaderEpoch> {
        None
    }

    /// Whether this broker leads no partition and is connected to so few brokers that it cannot know who does. Its
    /// clients should ask another broker.
    fn is_cut_off(&self) -> bool;

    /// All topics by name.
    fn topics(&self) -> BTreeMap<Arc<str>, Arc<TopicInfo>>;

    /// The topic with this name.
    fn topic(&self, name: &str) -> Option<Arc<TopicInfo>>;

    /// Whether there is an [internal](TopicInfo::is_internal) topic with this name.
    fn is_internal(&self, name: &str) -> bool {
        self.topic(name).is_some_and(|topic| topic.is_internal)
    }

    /// The id of the topic with this name, and the number of its partitions. Cheaper than [`Catalog::topic`], which also
    /// looks up each leader.
    fn topic_id(&self, name: &str) -> Option<(TopicId, usize)> {
        self.topic(name).map(|topic| (topic.id, topic.partitions.len()))
    }

    /// The name of the topic with this id. Cheaper than [`Catalog::topic_by_id`], which also looks up each leader.
    fn topic_name(&self, id: TopicId) -> Option<Arc<str>> {
        self.topic_by_id(id).map(|topic| topic.name.clone())
    }

    /// The topic with this id.
    fn topic_by_id(&self, id: TopicId) -> Option<Arc<TopicInfo>>;

    /// The leader of a partition and its epoch, if it is another broker that this one is connected to.
    fn leader_elsewhere(&self, topic: TopicKey<'_>, partition: i32) -> Option<(NodeId, LeaderEpoch)>;

    /// The settings of this broker.
    fn broker_settings(&self) -> BrokerSettings;

    /// The number of partitions of the topic with this name, or of all topics if `topic` is `None`. 0 if there is no
    /// such topic. Cheaper than [`Catalog::topic`], which also looks up each leader.
    fn partition_count(&self, topic: Option<&str>) -> usize;
}
