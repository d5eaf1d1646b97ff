//! The partitions with records on this broker, each with what its topic keeps.
//!
//! Retention looks at each partition every second. So this list is built again only when the metadata or the hosted
//! partitions have changed.

use std::sync::Arc;
use std::time::Duration;

use broker_core::partition::{PartitionReader, Periods, Retention};
use broker_core::service::PartitionRead;
use manager_metadata::{Metadata, Topic, TopicKind};
use raft_core::GroupId;

use super::registry::Registry;

pub(super) struct RecordPartition {
    pub(super) topic: Arc<Topic>,
    pub(super) number: usize,
    pub(super) group: GroupId,
    pub(super) reader: PartitionReader,
    pub(super) retention: Retention,
    pub(super) periods: Periods,
}

/// The list for one version of the metadata, sorted by topic name and then by number.
pub(super) struct RecordPartitions {
    pub(super) metadata: Arc<Metadata>,
    pub(super) all: Vec<RecordPartition>,
    registry_version: u64,
}

impl RecordPartitions {
    pub(super) fn new(metadata: Arc<Metadata>, registry: &Registry) -> Self {
        let registry_version = registry.version();
        let mut all = Vec::new();

        for topic in metadata.topics() {
            let Some((retention, periods)) = rules_of(&metadata, topic) else { continue };
            for (number, partition) in topic.partitions.iter().enumerate() {
                let group = partition.group;
                let Some(reader) = registry.get(group) else { continue };
                all.push(RecordPartition { topic: topic.clone(), number, group, reader, retention, periods });
            }
        }
        Self { metadata, all, registry_version }
    }

    pub(super) fn update(&mut self, metadata: Arc<Metadata>, registry: &Registry) {
        if !Arc::ptr_eq(&self.metadata, &metadata) || self.registry_version != registry.version() {
            *self = Self::new(metadata, registry);
        }
    }

    /// The partitions that this broker leads.
    pub(super) fn led(&self) -> impl Iterator<Item = &RecordPartition> {
        self.all.iter().filter(|partition| partition.reader.watch().borrow().serving().is_ok())
    }
}

/// What the partitions of a topic keep. `None` for an internal topic.
fn rules_of(metadata: &Metadata, topic: &Topic) -> Option<(Retention, Periods)> {
    let TopicKind::Records(configs) = &topic.kind else { return None };
    let retention = if configs.expires() {
        Retention { bytes: configs.retention_bytes(), ms: configs.retention_ms() }
    } else {
        Retention { bytes: None, ms: None }
    };

    let max_lag = if metadata.is_compacted(topic) { configs.max_compaction_lag_ms() } else { u64::MAX };
    let shortest = retention.ms.into_iter().chain(configs.local_retention_ms()).min();
    let periods = Periods {
        segment: Duration::from_millis(configs.segment_ms().min(max_lag)),
        retention: shortest.map(Duration::from_millis),
    };
    Some((retention, periods))
}
