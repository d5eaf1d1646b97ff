//! Consumer groups: finds the partition of the internal topic that coordinates a group, and asks its coordinator.

use std::sync::Arc;

use async_trait::async_trait;
use broker_coordinators::group::{GroupPartition, GroupRuntime};
use broker_core::service::group::*;
use manager_metadata::InternalTopic;
use raft_core::NodeId;

use super::ClusterBackend;

impl ClusterBackend {
    fn coordinator_partition(&self, group: &GroupName) -> Result<Arc<GroupPartition>, GroupError> {
        let found = self.coordinating_group(InternalTopic::ConsumerOffsets, group.as_str());
        found.and_then(|found| self.registry().group_partition(found)).ok_or(GroupError::NotCoordinator)
    }

    fn group_runtime(&self, group: &GroupName) -> Result<GroupRuntime, GroupError> {
        Ok(self.coordinator_partition(group)?.runtime()?)
    }
}

#[async_trait]
impl Groups for ClusterBackend {
    async fn coordinator(&self, group: GroupName) -> Result<NodeId, GroupError> {
        self.find_coordinator(InternalTopic::ConsumerOffsets, group.as_str()).ok_or(GroupError::Unavailable)
    }

    async fn join_group(&self, request: JoinGroup) -> Result<Joined, GroupError> {
        self.group_runtime(&request.group)?.join(request).await
    }

    async fn sync_group(&self, request: SyncGroup) -> Result<Synced, GroupError> {
        match self.group_runtime(&request.group) {
            // As Kafka does: the member joins again. Some clients give up if they hear that the coordinator is loading.
            Err(GroupError::Loading) => Err(GroupError::RebalanceInProgress),
            runtime => runtime?.sync(request).await,
        }
    }

    async fn heartbeat(&self, request: Heartbeat) -> Result<(), GroupError> {
        match self.group_runtime(&request.group) {
            // The same. A new coordinator gives each member a whole session anyway.
            Err(GroupError::Loading) => Ok(()),
            runtime => runtime?.heartbeat(&request),
        }
    }

    async fn leave_group(
        &self,
        group: GroupName,
        members: Vec<Leaving>,
    ) -> Result<Vec<Result<(), GroupError>>, GroupError> {
        self.group_runtime(&group)?.leave(&group, &members)
    }

    async fn commit_offsets(&self, request: CommitOffsets) -> Result<(), GroupError> {
        self.group_runtime(&request.group)?.commit_offsets(request).await
    }

    async fn committed_offsets(
        &self,
        group: GroupName,
        topics: Option<Vec<TopicPartitions>>,
    ) -> Result<GroupOffsets, GroupError> {
        Ok(self.coordinator_partition(&group)?.read(|store| store.fetch(&group, topics.as_deref())).await?)
    }

    async fn delete_offsets(
        &self,
        group: GroupName,
        topics: Vec<TopicPartitions>,
    ) -> Result<StillSubscribed, GroupError> {
        self.group_runtime(&group)?.delete_offsets(group, topics).await
    }

    async fn list_groups(&self) -> Result<Vec<ListedGroup>, GroupError> {
        let mut groups = Vec::new();
        for partition in self.registry().group_partitions() {
            match partition.runtime().map_err(GroupError::from) {
                Ok(runtime) => groups.extend(runtime.list()?),
                Err(GroupError::NotCoordinator) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(groups)
    }

    async fn describe_group(&self, group: GroupName) -> Result<Option<GroupDescription>, GroupError> {
        self.group_runtime(&group)?.describe(&group)
    }

    async fn delete_group(&self, group: GroupName) -> Result<(), GroupError> {
        self.group_runtime(&group)?.delete_group(group).await
    }
}
