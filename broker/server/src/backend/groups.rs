//! Consumer groups: finds the partition of the internal topic that coordinates a group, and asks its coordinator.

use std::sync::Arc;

use async_trait::async_trait;
use broker_core::group::{GroupPartition, GroupRuntime, GroupStore};
use broker_core::service::group::*;
use manager_metadata::{CONSUMER_OFFSETS, InternalTopic, Partition, Topic};
use raft_core::NodeId;

use super::{ClusterBackend, leaders};

impl ClusterBackend {
    fn coordinator_partition(&self, group: &GroupName) -> Result<Arc<GroupPartition>, GroupError> {
        let metadata = self.metadata();
        let partition = metadata.topic(CONSUMER_OFFSETS).and_then(|topic| partition_of(topic, group));
        partition
            .and_then(|found| self.registry().group_partition(found.group))
            .ok_or(GroupError::NotCoordinator)
    }

    fn group_runtime(&self, group: &GroupName) -> Result<GroupRuntime, GroupError> {
        Ok(self.coordinator_partition(group)?.runtime()?)
    }
}

#[async_trait]
impl Groups for ClusterBackend {
    async fn coordinator(&self, group: GroupName) -> Result<NodeId, GroupError> {
        let metadata = self.metadata();
        let Some(topic) = metadata.topic(CONSUMER_OFFSETS) else {
            self.create_internal(InternalTopic::ConsumerOffsets);
            return Err(GroupError::Unavailable);
        };
        let partition = partition_of(topic, &group).ok_or(GroupError::Unavailable)?;
        let live = leaders::live(self.handle());
        let leader = leaders::leader(self.handle(), partition, &live);
        let heard =
            || self.remote_leaders().of(partition.group, self.handle(), &live).map(|heard| heard.leader);
        leader.map(|(node, _)| node).or_else(heard).ok_or(GroupError::Unavailable)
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
    ) -> Result<Vec<TopicOffsets>, GroupError> {
        let partition = self.coordinator_partition(&group)?;
        let read = |store: &GroupStore| match topics {
            Some(topics) => store.offsets_of(&group, &topics),
            None => store.offsets(&group),
        };
        Ok(partition.read(read).await?)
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

/// The partition that coordinates a group. Never changes, because the topic always keeps its number of partitions.
fn partition_of<'a>(topic: &'a Arc<Topic>, group: &GroupName) -> Option<&'a Partition> {
    topic.partitions.get(hash(group) as usize % topic.partitions.len().max(1))
}

/// The hash that Kafka uses: that of a Java string, as a number that is not negative.
fn hash(group: &GroupName) -> u32 {
    let of_java = |hash: i32, unit: u16| hash.wrapping_mul(31).wrapping_add(unit.into());
    match group.as_str().encode_utf16().fold(0, of_java) {
        i32::MIN => 0,
        hash => hash.unsigned_abs(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// If this changed, groups would lose their offsets.
    #[test]
    fn a_group_stays_with_its_partition_in_every_version() {
        let hash = |name| hash(&GroupName::new(name));
        assert_eq!(hash(""), 0);
        assert_eq!(hash("hello"), 99_162_322);
        assert_eq!(hash("console-consumer"), 648_006_740);
        assert_eq!(hash("polygenelubricants"), 0, "the hash is the smallest number");
        assert_eq!(hash("größe 😀"), 175_604_178);
    }
}
