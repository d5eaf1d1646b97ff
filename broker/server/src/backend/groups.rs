//! Consumer groups: finds the partition of the internal topic that coordinates a group, and asks its coordinator.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use broker_coordinators::group::{GroupPartition, GroupRuntime};
use broker_core::service::group::*;
use futures_util::future::join_all;
use manager_metadata::configs::cluster::groups::OFFSET_METADATA_MAX_BYTES;
use manager_metadata::usage::Usage;
use manager_metadata::{InternalTopic, TopicId};
use raft_core::NodeId;

use super::ClusterBackend;

/// How long the assignor waits for the managers to confirm that a topic is gone. The group gets no other target meanwhile.
const READ_TIME: Duration = Duration::from_secs(1);

impl ClusterBackend {
    pub(crate) fn coordinator_partition(&self, group: &GroupName) -> Result<Arc<GroupPartition>, GroupError> {
        let found = self.coordinating_group(InternalTopic::ConsumerOffsets, group.as_str());
        let found = found.filter(|found| !self.registry().backups.is_closed(self.client.view(), *found));
        found.and_then(|found| self.registry().group_partition(found)).ok_or(GroupError::NotCoordinator)
    }

    fn group_runtime(&self, group: &GroupName) -> Result<GroupRuntime, GroupError> {
        Ok(self.coordinator_partition(group)?.runtime()?)
    }

    /// The coordinator, once it has seen the metadata, and has assigned the group's partitions if that was due.
    async fn assigned(&self, group: &GroupName) -> Result<GroupRuntime, GroupError> {
        let runtime = self.group_runtime(group)?;
        self.assign(&runtime, group).await?;
        Ok(runtime)
    }

    async fn assign(&self, runtime: &GroupRuntime, group: &GroupName) -> Result<(), GroupError> {
        let client = self.client.with_timeout(READ_TIME);
        runtime.assign(group, self.metadata(), async move { client.read_current().await.ok() }).await
    }

    /// The use of each limit on groups, in the fullest of this broker's coordinators.
    pub(crate) fn group_usage(&self) -> Vec<Usage> {
        let of_partition = |partition: Arc<GroupPartition>| {
            let stored = partition.read_local(|store| (store.all_bytes(), store.offset_bytes_max()));
            partition.runtime().ok()?.with(|coordinator, now| coordinator.usage(now, stored)).ok()
        };
        let mut all: Vec<Usage> =
            self.registry().group_partitions().into_iter().filter_map(of_partition).flatten().collect();
        all.sort_by_key(|usage| usage.used);
        let fullest: BTreeMap<_, _> = all.into_iter().map(|usage| (usage.name, usage)).collect();
        fullest.into_values().chain(self.shares.coordinator.usage(self)).collect()
    }

    /// Share groups are in the metadata, so the coordinator does not know that their names are taken.
    pub(crate) fn refuse_share_group(&self, group: &GroupName) -> Result<(), GroupError> {
        match self.metadata().share_group(group.as_str()) {
            Some(_) => Err(GroupError::OtherType(GroupType::Share)),
            None => Ok(()),
        }
    }
}

#[async_trait]
impl Groups for ClusterBackend {
    async fn coordinator(&self, group: GroupName) -> Result<NodeId, GroupError> {
        self.find_coordinator(InternalTopic::ConsumerOffsets, group.as_str()).ok_or(GroupError::Unavailable)
    }

    async fn join_group(&self, request: JoinGroup) -> Result<Joined, GroupError> {
        self.refuse_share_group(&request.group).map_err(|_| GroupError::InconsistentProtocol)?;
        self.assigned(&request.group).await?.join(request).await
    }

    async fn sync_group(&self, request: SyncGroup) -> Result<Synced, GroupError> {
        match self.assigned(&request.group).await {
            // As Kafka does: the member joins again. Some clients give up if they hear that the coordinator is loading.
            Err(GroupError::Loading) => Err(GroupError::RebalanceInProgress),
            runtime => runtime?.sync(request).await,
        }
    }

    async fn heartbeat(&self, request: Heartbeat) -> Result<(), GroupError> {
        match self.assigned(&request.group).await {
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

    async fn consumer_heartbeat(
        &self,
        request: ConsumerHeartbeat,
    ) -> Result<Option<ConsumerHeartbeatResponse>, GroupError> {
        self.refuse_share_group(&request.group)?;
        let (runtime, group) = (self.group_runtime(&request.group)?, request.group.clone());
        runtime.heartbeat_and_assign(request, || self.assign(&runtime, &group)).await
    }

    async fn check_member_epoch(
        &self,
        group: GroupName,
        member: MemberId,
        epoch: Option<Generation>,
    ) -> Result<(), GroupError> {
        self.group_runtime(&group)?.check_member_epoch(&group, &member, epoch)
    }

    fn offset_metadata_max(&self) -> usize {
        usize::try_from(self.metadata().cluster_number(&OFFSET_METADATA_MAX_BYTES)).unwrap_or(usize::MAX)
    }

    async fn commit_offsets(&self, request: CommitOffsets) -> Result<(), GroupError> {
        self.refuse_share_group(&request.group)?;
        let partition = self.coordinator_partition(&request.group)?;
        let runtime = partition.runtime()?;
        runtime.with(|coordinator, _| coordinator.see(self.metadata()))?;

        self.follow_before_commit(&partition, &request.topics).await;
        runtime.commit_offsets(request).await
    }

    async fn committed_offsets(
        &self,
        group: GroupName,
        topics: Option<Vec<TopicPartitions>>,
    ) -> Result<GroupOffsets, GroupError> {
        self.current_offsets(&group, topics.as_deref()).await
    }

    async fn delete_offsets(
        &self,
        group: GroupName,
        topics: Vec<TopicPartitions>,
    ) -> Result<StillSubscribed, GroupError> {
        self.refuse_share_group(&group)?;
        self.assigned(&group).await?.delete_offsets(group, topics).await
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

    async fn groups_without_offsets(&self, topics: &[TopicId]) -> Vec<GroupName> {
        // Each read waits for a majority, which is needless for a partition without such groups.
        let mut partitions = self.registry().group_partitions();
        partitions.retain(|it| !it.read_local(|store| store.groups_without_offsets(topics)).is_empty());

        let reads = partitions.iter().map(|it| it.read(|store| store.groups_without_offsets(topics)));
        join_all(reads).await.into_iter().flatten().flatten().collect()
    }

    async fn describe_group(&self, group: GroupName) -> Result<Option<GroupDescription>, GroupError> {
        self.group_runtime(&group)?.describe(&group)
    }

    async fn describe_consumer_group(
        &self,
        group: GroupName,
    ) -> Result<ConsumerGroupDescription, GroupError> {
        self.refuse_share_group(&group)?;
        self.assigned(&group).await?.describe_consumers(&group)
    }

    async fn delete_group(&self, group: GroupName) -> Result<(), GroupError> {
        if self.metadata().share_group(group.as_str()).is_some() {
            return self.delete_share_group(&group).await;
        }
        self.group_runtime(&group)?.delete_group(group).await
    }
}
