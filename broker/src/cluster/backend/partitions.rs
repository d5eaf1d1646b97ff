//! The partitions that this broker hosts, as a service: appending, reading and deleting records.

use std::time::Duration;

use bytes::Bytes;
use manager::PartitionId;
use manager::metadata::{Setting, Topic, TopicKind};
use raft_core::GroupId;
use raft_net::Consistency;

use super::ClusterBackend;
use crate::cluster::{catalog, leaders, produce};
use crate::partition::{Command, PartitionReader, producers_of};
use crate::record::{CheckedBatch, MAX_BATCH_BYTES, Offset};
use crate::service::{
    ActiveProducer, BatchRules, Leadership, PartitionError, PartitionRead, PartitionView, Partitions,
    Pending, TopicKey,
};

/// How long the state machine of a partition may take to answer.
const QUERY_TIMEOUT: Duration = Duration::from_secs(5);

impl ClusterBackend {
    fn not_leader(&self, group: GroupId) -> PartitionError {
        let metadata = self.metadata();
        let partition = metadata.partition(group);
        let live = leaders::live(self.handle());
        let leader = partition.and_then(|partition| leaders::leader(self.handle(), partition, &live));
        PartitionError::NotLeader { leader: leader.map(|(node, _)| node) }
    }

    /// The group of a partition, and its reader if this broker hosts it.
    fn hosted(
        &self,
        topic: TopicKey<'_>,
        partition: i32,
    ) -> Result<(GroupId, PartitionReader), PartitionError> {
        let metadata = self.metadata();
        let number = PartitionId::from_kafka(partition).ok_or(PartitionError::Absent)?;
        let absent = match topic {
            TopicKey::Name(_) => PartitionError::Absent,
            TopicKey::Id(_) => PartitionError::AbsentId,
        };
        let topic = catalog::find(&metadata, topic).ok_or(absent)?;
        let group = topic.partition(number).ok_or(PartitionError::Absent)?.group;
        if topic.kind == TopicKind::ConsumerOffsets {
            return Err(PartitionError::Internal);
        }
        let reader = self.registry.get(group).ok_or_else(|| self.not_leader(group))?;
        Ok((group, reader))
    }
}

impl Partitions for ClusterBackend {
    type Partition = PartitionReader;

    fn partition<'a>(
        &self,
        topic: impl Into<TopicKey<'a>>,
        partition: i32,
    ) -> Result<PartitionReader, PartitionError> {
        self.hosted(topic.into(), partition).map(|(_, reader)| reader)
    }

    fn batch_rules(&self, topic: TopicKey<'_>) -> BatchRules {
        let metadata = self.metadata();
        catalog::find(&metadata, topic).map_or_else(BatchRules::default, |topic| batch_rules(topic))
    }

    async fn start_produce(
        &self,
        topic: &str,
        partition: i32,
        batch: CheckedBatch,
        timeout: Duration,
    ) -> Result<Pending, PartitionError> {
        let (group, reader) = self.hosted(topic.into(), partition)?;
        let view = reader.watch();
        if let Leadership::Elsewhere { .. } = view.borrow().leadership {
            return Err(self.not_leader(group));
        }
        self.producing.start(group, view, batch.into_bytes(), timeout).await
    }

    async fn delete_records(
        &self,
        topic: &str,
        partition: i32,
        before: Option<Offset>,
        timeout: Duration,
    ) -> Result<Offset, PartitionError> {
        let (group, reader) = self.hosted(topic.into(), partition)?;
        let view = *reader.watch().borrow();
        if let Leadership::Elsewhere { .. } = view.leadership {
            return Err(self.not_leader(group));
        }
        view.serving()?;
        let before = before.unwrap_or(view.high_watermark);
        if before > view.high_watermark {
            let PartitionView { log_start, high_watermark, .. } = view;
            return Err(PartitionError::OffsetOutOfRange {
                requested: before.as_i64(),
                log_start,
                high_watermark,
            });
        }
        let command = Command::StartAt(before).to_bytes();
        let start = produce::done(self.handle().submit(group, command, timeout).await)?;
        let start = std::str::from_utf8(&start).ok().and_then(|start| start.parse().ok());
        start.map(Offset::new).ok_or(PartitionError::Unknown)
    }

    async fn producers(&self, topic: &str, partition: i32) -> Result<Vec<ActiveProducer>, PartitionError> {
        let (group, reader) = self.hosted(topic.into(), partition)?;
        reader.watch().borrow().serving()?;
        // Like a fetch, this needs no round to a majority.
        let answer = self.handle().query(group, Bytes::new(), Consistency::Local, QUERY_TIMEOUT).await;
        producers_of(&produce::done(answer)?).ok_or(PartitionError::Storage)
    }
}

/// What a topic demands of new batches.
fn batch_rules(topic: &Topic) -> BatchRules {
    let mut rules = BatchRules::default();
    let TopicKind::Records(chosen) = &topic.kind else { return rules };
    for setting in chosen.iter() {
        match setting {
            Setting::MaxMessageBytes(bytes) => rules.max_bytes = MAX_BATCH_BYTES.min(*bytes as usize),
            Setting::TimestampType(timestamps) => rules.timestamps = *timestamps,
            _ => {}
        }
    }
    rules
}
