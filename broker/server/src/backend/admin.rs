//! The requests of admin clients: topics, reassignments, producer ids and the data directory.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use broker_core::service::{
    Admin, CreatedTopic, DataDir, Intent, MovingPartition, NewTopic, PartitionRead, ProducerIdError,
    ProducerIdentity, TopicError, TopicInfo,
};
use manager_metadata::configs::cluster::defaults::batch_limit_warning;
use manager_metadata::{TopicId, TopicName, TopicRef};
use raft_core::{GroupId, NodeId};
use raft_wal::{Fs, RealFs};
use tokio::time::Instant;

use super::{ClusterBackend, placement, reassignments, reconnection, replication_factor};
use crate::leaders;

/// How long a Metadata request waits for the first leaders of new partitions.
const FIRST_LEADERS: Duration = Duration::from_millis(500);

impl ClusterBackend {
    async fn create_placed(
        &self,
        topic: NewTopic,
        assignment: Option<Vec<Vec<NodeId>>>,
        intent: Intent,
        timeout: Duration,
    ) -> Result<CreatedTopic, TopicError> {
        let create = |rest| self.topic_changes.create(topic.clone(), assignment.clone(), intent, rest);
        let created = reconnection::retry(timeout, create).await?;

        let warning = topic.settings.values().find_map(|(name, value)| batch_limit_warning(name, value));
        if intent == Intent::Do
            && let Some(warning) = warning
        {
            tracing::warn!(topic = %topic.name, "create topic: {warning}");
        }
        Ok(created)
    }

    async fn grow_placed(
        &self,
        name: TopicName,
        partitions: u32,
        assignment: Option<Vec<Vec<NodeId>>>,
        intent: Intent,
        timeout: Duration,
    ) -> Result<(), TopicError> {
        self.check_keys_may_move(name.as_str(), partitions).await?;

        let grow = |rest| self.topic_changes.grow(name.clone(), partitions, assignment.clone(), intent, rest);
        reconnection::retry(timeout, grow).await
    }
}

#[async_trait]
impl Admin for ClusterBackend {
    fn create_on_first_use(&self, name: TopicName) -> TopicError {
        self.topic_changes.create_on_first_use(name)
    }

    async fn create_topic(
        &self,
        topic: NewTopic,
        intent: Intent,
        timeout: Duration,
    ) -> Result<CreatedTopic, TopicError> {
        self.create_placed(topic, None, intent, timeout).await
    }

    async fn create_assigned_topic(
        &self,
        topic: NewTopic,
        assignment: Vec<Vec<NodeId>>,
        intent: Intent,
        timeout: Duration,
    ) -> Result<CreatedTopic, TopicError> {
        self.create_placed(topic, Some(assignment), intent, timeout).await
    }

    async fn grow_topic(
        &self,
        name: TopicName,
        partitions: u32,
        intent: Intent,
        timeout: Duration,
    ) -> Result<(), TopicError> {
        self.grow_placed(name, partitions, None, intent, timeout).await
    }

    async fn grow_assigned_topic(
        &self,
        name: TopicName,
        partitions: u32,
        assignment: Vec<Vec<NodeId>>,
        intent: Intent,
        timeout: Duration,
    ) -> Result<(), TopicError> {
        self.grow_placed(name, partitions, Some(assignment), intent, timeout).await
    }

    async fn wait_for_new_partitions(&self, is_wanted: &(dyn for<'a> Fn(&'a str, TopicId) -> bool + Sync)) {
        let groups: Vec<GroupId> = {
            let metadata = self.metadata();
            let history = self.history.lock();

            let topics = metadata.topics_after(history.awaited_after());
            let wanted = topics.filter(|topic| is_wanted(topic.name.as_str(), topic.id));
            wanted.flat_map(|topic| history.awaited(topic)).collect()
        };
        if !groups.is_empty() {
            leaders::wait_for_leaders(&self.client, &groups, Instant::now() + FIRST_LEADERS).await;
        }
    }

    async fn delete_topic(&self, topic: TopicRef, timeout: Duration) -> Result<Arc<TopicInfo>, TopicError> {
        self.back_up_and_delete(topic, timeout).await
    }

    async fn back_up_topic(&self, topic: TopicRef, timeout: Duration) -> Result<(), TopicError> {
        self.back_up(topic, timeout).await
    }

    async fn move_partition(
        &self,
        topic: &str,
        partition: i32,
        brokers: Vec<NodeId>,
        timeout: Duration,
    ) -> Result<(), TopicError> {
        reassignments::start(&self.client, topic, partition, brokers, timeout).await
    }

    async fn cancel_move(&self, topic: &str, partition: i32, timeout: Duration) -> Result<(), TopicError> {
        reassignments::cancel(&self.client, topic, partition, timeout).await
    }

    async fn set_replication_factor(
        &self,
        topic: &str,
        factor: usize,
        timeout: Duration,
    ) -> Result<Vec<Vec<NodeId>>, TopicError> {
        reconnection::retry(timeout, |rest| replication_factor::set(&self.client, topic, factor, rest)).await
    }

    async fn unpin(&self, topic: &str, timeout: Duration) -> Result<usize, TopicError> {
        replication_factor::unpin(&self.client, topic, timeout).await
    }

    fn pinned(&self, topic: &str) -> Vec<i32> {
        replication_factor::pinned(&self.metadata(), topic)
    }

    async fn moving(&self) -> Vec<MovingPartition> {
        reassignments::list(&self.client).await
    }

    fn removing(&self, topic: &str, partition: i32) -> Vec<NodeId> {
        reassignments::removing(&self.metadata(), topic, partition)
    }

    async fn wait_for_preferred_leaders(&self, partitions: &[(Arc<str>, i32)], timeout: Duration) {
        placement::wait_for_preferred_leaders(self, partitions, timeout).await;
    }

    async fn data_dir(&self, topics: Option<&[&str]>) -> DataDir {
        let metadata = self.metadata();
        let mut partitions: BTreeMap<Arc<str>, Vec<(i32, u64)>> = BTreeMap::new();
        let topics: Vec<_> = match topics {
            Some(names) => names.iter().filter_map(|name| metadata.topic(name)).collect(),
            None => metadata.topics().collect(),
        };
        for topic in topics {
            let hosted = topic.numbered().filter_map(|(number, partition)| {
                let reader = self.registry.get(partition.group)?;
                Some((i32::try_from(number.as_u32()).ok()?, reader.bytes_from(reader.local_start())))
            });
            let hosted: Vec<_> = hosted.collect();
            if !hosted.is_empty() {
                partitions.insert(Arc::from(topic.name.as_str()), hosted);
            }
        }
        let path = self.settings.data.clone();
        let dir = PathBuf::from(&path);
        // A network file system can take its time.
        let space = tokio::task::spawn_blocking(move || RealFs::new().space(&dir).ok().flatten());
        let space = space.await.ok().flatten().map(|space| (space.total, space.free));
        DataDir { path, space, partitions }
    }

    async fn allocate_producer_id(&self) -> Result<ProducerIdentity, ProducerIdError> {
        self.producer_ids.next(&self.client).await
    }
}
