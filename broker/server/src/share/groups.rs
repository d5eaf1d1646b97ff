//! The members of share groups, and the offsets at which the groups begin.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use broker_coordinators::share::{Cluster, Tenure};
use broker_core::service::PartitionError;
use broker_core::service::group::{GroupError, GroupName, GroupType, Groups, ListedGroup};
use broker_core::service::share::{
    ShareGroupDescription, ShareGroups, ShareHeartbeat, ShareMembership, ShareProgress,
};
use manager_metadata::client::RequestError;
use manager_metadata::groups::{GroupChange, GroupRefused, OffsetReset, ShareGroup};
use manager_metadata::{Metadata, PartitionId, TopicId};
use raft_core::Time;

use crate::backend::ClusterBackend;

/// How long a registration over HTTP waits for the managers.
const SUBSCRIBE_TIME: Duration = Duration::from_secs(5);

impl ClusterBackend {
    /// Has the status say so if the workers of a group wait for a restore or a promotion.
    fn note_early_workers(&self, name: &str) {
        let metadata = self.metadata();
        let Some(group) = metadata.share_group(name) else { return };

        let mut topics = group.topics().filter_map(|id| metadata.topic_by_id(id));
        if topics.any(|topic| metadata.awaits_promotion(name, topic)) {
            self.shares.setbacks.note_early_workers(name);
        }
    }

    /// Deletes a share group that has no members. The leaders of its partitions then drop their state.
    pub async fn delete_share_group(&self, group: &GroupName) -> Result<(), GroupError> {
        self.shares.coordinator.change_empty(self, group, GroupChange::Delete).await?;
        tracing::info!(?group, "delete a share group");
        Ok(())
    }
}

#[async_trait]
impl ShareGroups for ClusterBackend {
    fn share_group(&self, name: &str) -> Option<Arc<ShareGroup>> {
        self.metadata().share_group(name).cloned()
    }

    fn share_group_names(&self, prefix: &str) -> Vec<String> {
        self.metadata().share_group_names(prefix).map(str::to_owned).collect()
    }

    fn dead_letter_sources(&self, topic: &str) -> Vec<String> {
        self.metadata().dead_letter_sources(topic).map(str::to_owned).collect()
    }

    fn listed_share_groups(
        &self,
        is_wanted: &dyn Fn(&ShareGroup) -> bool,
    ) -> Result<Vec<ListedGroup>, GroupError> {
        self.shares.coordinator.list(self, is_wanted)
    }

    async fn subscribe_share_group(
        &self,
        group: GroupName,
        topic: TopicId,
        from_earliest: bool,
    ) -> Option<Result<(), GroupRefused>> {
        let subscribe =
            if from_earliest { GroupChange::SubscribeFromEarliest } else { GroupChange::Subscribe };
        Cluster::change(self, &group, subscribe(vec![topic]), SUBSCRIBE_TIME).await
    }

    async fn share_heartbeat(&self, request: ShareHeartbeat) -> Result<ShareMembership, GroupError> {
        let group = request.group.clone();
        let membership = self.shares.coordinator.heartbeat(self, request).await?;

        self.note_share_use(group.as_str());
        self.note_early_workers(group.as_str());
        Ok(membership)
    }

    async fn describe_share_group(&self, group: GroupName) -> Result<ShareGroupDescription, GroupError> {
        self.shares.coordinator.describe(self, &group)
    }

    async fn share_offsets(
        &self,
        group: GroupName,
        partitions: Vec<(TopicId, PartitionId)>,
    ) -> Result<Vec<Result<ShareProgress, PartitionError>>, GroupError> {
        self.tenure(&group)?;
        Ok(self.gather_progress(group.as_str(), &partitions).await)
    }

    async fn reset_share_offsets(
        &self,
        group: GroupName,
        resets: Vec<OffsetReset>,
    ) -> Result<(), GroupError> {
        let partitions = resets.len();
        self.shares.coordinator.change_empty(self, &group, GroupChange::Reset(resets)).await?;
        tracing::info!(?group, partitions, "reset the offsets of a share group");
        Ok(())
    }

    async fn delete_share_offsets(&self, group: GroupName, topics: Vec<TopicId>) -> Result<(), GroupError> {
        let count = topics.len();
        self.shares.coordinator.change_empty(self, &group, GroupChange::DeleteOffsets(topics)).await?;
        tracing::info!(?group, topics = count, "delete the offsets of a share group");
        Ok(())
    }
}

#[async_trait]
impl Cluster for ClusterBackend {
    fn metadata(&self) -> Arc<Metadata> {
        self.client.view().current()
    }

    fn tenure(&self, group: &GroupName) -> Result<Tenure, GroupError> {
        let runtime = self.coordinator_partition(group)?.runtime()?;
        Ok(Tenure { epoch: runtime.epoch(), age: runtime.with(|_, now| now.since(Time::ZERO))? })
    }

    async fn confirm(&self, group: &GroupName, timeout: Duration) -> Result<(), GroupError> {
        self.coordinator_partition(group)?.read(|_| ()).await?;
        self.client.with_timeout(timeout).read_current().await.map(drop).map_err(|_| GroupError::Unavailable)
    }

    async fn check_name(&self, group: &GroupName) -> Result<(), GroupError> {
        match self.describe_group(group.clone()).await {
            Ok(None) | Err(GroupError::OtherType(GroupType::Share)) => Ok(()),
            Ok(Some(_)) => Err(GroupError::OtherType(GroupType::Classic)),
            Err(error) => Err(error),
        }
    }

    async fn check_dead_letters(&self, group: &GroupName, change: &GroupChange) -> Result<(), GroupError> {
        let metadata = self.metadata();
        let configs = metadata.group_configs(group.as_str());
        let (Some(found), Some(target)) = (metadata.share_group(group.as_str()), &configs.dead_letter_topic)
        else {
            return Ok(());
        };
        // The letters would have been deleted with their queue, so they must not stop a teardown.
        if matches!(change, GroupChange::Delete)
            && metadata.has_lost_dead_letter_queue(group.as_str(), &configs)
        {
            return Ok(());
        }

        let topics = found.topics().filter(|id| change.drops(*id)).filter_map(|id| metadata.topic_by_id(id));
        let partitions: Vec<_> =
            topics.flat_map(|topic| topic.numbered().map(|(id, _)| (topic.id, id))).collect();
        let progress = self.gather_progress(group.as_str(), &partitions).await;
        match progress.into_iter().map(|it| it.map(|it| it.archiving)).sum::<Result<u64, _>>() {
            Ok(0) => Ok(()),
            Ok(waiting) => Err(GroupError::InvalidRequest(format!(
                "{waiting} records are waiting to be written to the dead-letter topic '{target}': fix that topic, or \
                 discard the records by deleting the group config errors.deadletterqueue.topic.name"
            ))),
            Err(_) => Err(GroupError::Unavailable),
        }
    }

    async fn change(
        &self,
        group: &GroupName,
        change: GroupChange,
        timeout: Duration,
    ) -> Option<Result<(), GroupRefused>> {
        match self.client.with_timeout(timeout).change_group(group.as_str(), change).await {
            Ok(()) => {
                self.note_share_use(group.as_str());
                Some(Ok(()))
            }
            Err(RequestError::Refused(refused)) => Some(Err(refused)),
            Err(why) => {
                tracing::debug!(?group, %why, "cannot change a share group");
                None
            }
        }
    }
}
