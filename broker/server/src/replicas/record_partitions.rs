//! The partitions with records on this broker, each with what its topic keeps.
//!
//! Retention looks at each partition every second. So this list is built again only when the metadata or the hosted
//! partitions have changed.

use std::sync::Arc;
use std::time::Duration;

use broker_core::partition::{PartitionReader, Periods, Retention, Unfinished};
use broker_core::service::PartitionRead;
use broker_core::share::Subscription;
use manager_metadata::configs::JobRetention;
use manager_metadata::{Metadata, PartitionId, Topic, TopicKind};
use raft_core::GroupId;

use super::registry::Registry;

pub(super) struct RecordPartition {
    pub(super) topic: Arc<Topic>,
    pub(super) number: usize,
    pub(super) group: GroupId,
    pub(super) reader: PartitionReader,
    /// The limits that apply to any record, even to an unfinished job.
    pub(super) retention: Retention,
    pub(super) periods: Periods,
    /// `None` unless the topic is a queue.
    pub(super) queue: Option<Queue>,
}

pub(super) struct Queue {
    pub(super) retention: JobRetention,
    /// The share groups that read the partition, each after its last reset.
    groups: Vec<Subscription>,
}

impl Queue {
    fn of(metadata: &Metadata, topic: &Topic, partition: PartitionId) -> Option<Self> {
        let retention = metadata.job_retention(topic)?;
        let groups = metadata.share_groups_of(topic.id).filter_map(|group| {
            Some(Subscription { group: group.number, reset: group.start(topic.id, partition)?.reset })
        });
        Some(Self { retention, groups: groups.collect() })
    }
}

impl RecordPartition {
    /// `None` unless the topic is a queue.
    pub(super) fn first_unfinished(&self) -> Option<Unfinished> {
        let groups = &self.queue.as_ref()?.groups;
        Some(self.reader.state().ledger(|ledger| ledger.first_unfinished(groups)))
    }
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
            for (id, partition) in topic.numbered() {
                let group = partition.group;
                let Some(reader) = registry.get(group) else { continue };

                let number = id.as_usize();
                let queue = Queue::of(&metadata, topic, id);
                all.push(RecordPartition {
                    topic: topic.clone(),
                    number,
                    group,
                    reader,
                    retention,
                    periods,
                    queue,
                });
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

/// The limits that apply to any record of a topic, even to an unfinished job.
pub(crate) fn limits_of(metadata: &Metadata, topic: &Topic) -> Retention {
    let configs = metadata.topic_configs(topic);
    if !configs.expires() {
        return Retention { bytes: None, ms: None };
    }

    let ms = metadata.job_retention(topic).map_or(configs.retention_ms(), |queue| queue.expiry_ms);
    Retention { bytes: configs.retention_bytes(), ms }
}

/// What the partitions of a topic keep. `None` for an internal topic.
fn rules_of(metadata: &Metadata, topic: &Topic) -> Option<(Retention, Periods)> {
    let TopicKind::Records(configs) = &topic.kind else { return None };
    let retention = limits_of(metadata, topic);

    let max_lag = if metadata.is_compacted(topic) { configs.max_compaction_lag_ms() } else { u64::MAX };
    // With a retention of 0, a queue deletes its finished jobs whatever their blocks.
    let finished_ms = metadata.job_retention(topic).and_then(|queue| queue.finished_ms);
    let finished_ms = finished_ms.filter(|millis| *millis > 0 && configs.expires());
    let shortest = [retention.ms, finished_ms, configs.local_retention_ms()].into_iter().flatten().min();
    let periods = Periods {
        segment: Duration::from_millis(configs.segment_ms().min(max_lag)),
        retention: shortest.map(Duration::from_millis),
    };
    Some((retention, periods))
}
