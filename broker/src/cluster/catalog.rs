//! Brokers and topics as clients see them: the cluster's metadata, joined with who leads and who is connected.

use std::sync::Arc;

use manager::metadata::{CleanupPolicy, Metadata, Partition, Setting, TimestampType, Topic, TopicKind};
use raft_core::{GroupId, NodeId, RoleKind};
use raft_net::{GroupStatus, NodeHandle};

use super::leaders::{leader, live};
use crate::partition::Retention;
use crate::record::DEFAULT_MAX_BATCH_BYTES;
use crate::service::{BrokerAddress, ClusterInfo, PartitionInfo, SettingInForce, TopicInfo, TopicKey};

/// The cluster with all its registered brokers, also those that are down. librdkafka forgets a partition's new leader
/// for a second if the answer that names this leader no longer lists the old one, and most brokers come back soon.
pub(super) fn cluster(metadata: &Metadata, handle: &NodeHandle) -> ClusterInfo {
    let brokers = metadata.brokers().map(|broker| BrokerAddress {
        id: broker.id(),
        host: broker.kafka.host().to_owned(),
        port: broker.kafka.port(),
        rack: broker.rack.clone(),
    });
    let cluster_id = handle.cluster().map_or_else(String::new, |cluster| cluster.to_string());
    ClusterInfo { cluster_id, controller: handle.id(), brokers: brokers.collect() }
}

/// Whether this broker leads no partition and is connected to so few brokers that it cannot know who does.
pub(super) fn is_cut_off(metadata: &Metadata, handle: &NodeHandle) -> bool {
    let live = live(handle);
    let seen = metadata.brokers().filter(|broker| live.binary_search(&broker.id()).is_ok()).count();
    let leads = |(group, status): (&GroupId, &GroupStatus)| {
        *group != GroupId::ROOT && status.role == RoleKind::Leader && status.fenced.is_none()
    };
    2 * seen <= metadata.brokers().len()
        && !handle.read_status(|node_status| node_status.groups.iter().any(leads))
}

/// The topic that a request names.
pub(super) fn find<'a>(metadata: &'a Metadata, topic: TopicKey<'_>) -> Option<&'a Arc<Topic>> {
    match topic {
        TopicKey::Name(name) => metadata.topic(name),
        TopicKey::Id(id) => metadata.topic_by_id(id),
    }
}

/// A topic with the leader and the replicas of each partition. `live` are the nodes from [`live()`].
pub(super) fn topic(handle: &NodeHandle, topic: &Topic, live: &[NodeId]) -> TopicInfo {
    let partition = |partition: &Partition| {
        let replicas: Vec<NodeId> = partition.replicas.as_slice().to_vec();
        let is_damaged = handle.status(partition.group).is_some_and(|status| is_damaged(&status));
        let behind = handle.read_status(|status| status.behind.get(&partition.group).cloned());
        let leader = leader(handle, partition, live);
        // A leader whose metadata has stopped does not hear of a move, so it has copied nothing.
        let has_stopped = |node| handle.read_status(|status| status.is_behind(GroupId::ROOT, node));
        let is_stuck = leader.is_some_and(|(node, _)| !replicas.contains(&node) && has_stopped(node));
        let is_behind = |node: &NodeId| is_stuck || behind.iter().flatten().any(|behind| behind == node);
        let is_offline =
            |node: &NodeId| live.binary_search(node).is_err() || (is_damaged && *node == handle.id());
        let (offline, mut in_sync): (Vec<NodeId>, Vec<NodeId>) =
            replicas.iter().copied().partition(is_offline);
        in_sync.retain(|node| !is_behind(node));
        PartitionInfo { leader, replicas, in_sync, offline }
    };
    TopicInfo {
        name: Arc::from(topic.name.as_str()),
        id: topic.id,
        partitions: topic.partitions.iter().map(partition).collect(),
    }
}

/// How long a topic keeps its records, unless its creator asks for another time: 7 days, as in Kafka.
const DEFAULT_RETENTION_MS: u64 = 7 * 24 * 60 * 60 * 1000;

/// The settings of topics for which nothing was chosen. `min.insync.replicas` is then a majority of the replicas.
pub(super) fn default_settings() -> Vec<Setting> {
    vec![
        Setting::CleanupPolicy(CleanupPolicy::Delete),
        Setting::MaxMessageBytes(DEFAULT_MAX_BATCH_BYTES as u32),
        Setting::TimestampType(TimestampType::CreateTime),
        Setting::RetentionBytes(None),
        Setting::RetentionMs(Some(DEFAULT_RETENTION_MS)),
        Setting::SegmentBytes(raft_wal::Options::default().segment_bytes as u32),
    ]
}

/// What the partitions of a topic keep.
pub(super) fn retention(topic: &Topic) -> Retention {
    let mut retention = Retention { bytes: None, ms: None };
    let mut is_deleting = false;
    for setting in settings(topic) {
        match setting.value() {
            Setting::RetentionBytes(bytes) => retention.bytes = bytes,
            Setting::RetentionMs(ms) => retention.ms = ms,
            Setting::CleanupPolicy(policy) => is_deleting = policy != CleanupPolicy::Compact,
            _ => {}
        }
    }
    if is_deleting { retention } else { Retention { bytes: None, ms: None } }
}

/// All settings of a topic. Some of them have no effect yet, so their defaults are what every topic does.
pub(super) fn settings(topic: &Topic) -> Vec<SettingInForce> {
    let TopicKind::Records(chosen) = &topic.kind else { return Vec::new() };
    let majority = topic.partitions.first().map_or(1, |partition| partition.replicas.majority());
    let majority = Setting::MinInsyncReplicas(majority as u8);
    let in_force = |default: Setting| SettingInForce {
        chosen: chosen.iter().copied().find(|setting| setting.key() == default.key()),
        default,
    };
    default_settings().into_iter().chain([majority]).map(in_force).collect()
}

/// Whether a replica is useless until a leader has repaired it, or an operator has looked at it.
fn is_damaged(status: &GroupStatus) -> bool {
    status.in_doubt || status.fenced.is_some()
}
