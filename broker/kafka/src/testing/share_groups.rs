//! Share groups in memory: a real coordinator, whose managers decide at once.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use broker_coordinators::share::{Cluster, ShareCoordinator, Tenure};
use broker_core::service::PartitionError;
use broker_core::service::group::{GroupError, GroupName, GroupType, Groups, ListedGroup};
use broker_core::service::share::{
    ShareGroupDescription, ShareGroups, ShareHeartbeat, ShareMembership, ShareProgress,
};
use manager_metadata::groups::{GroupChange, GroupRefused, OffsetReset, ShareGroup, StartAt};
use manager_metadata::{
    BrokerRegistration, Command, FeatureLevel, Metadata, PartitionId, Replicas, Response, TopicId, TopicKind,
    TopicName, TopicRef, TopicSettings,
};
use raft_core::{DiskId, ReplicaId};

use super::broker::{FakeBroker, broker, epoch};

/// The end of every partition, for the lag.
const END_OFFSET: i64 = 10;

impl FakeBroker {
    /// Changes a group in the metadata.
    ///
    /// # Errors
    /// Those of the managers.
    pub fn change_group(&self, name: &str, change: GroupChange) -> Result<(), GroupRefused> {
        self.mirror_topics();
        match self.apply(Command::ChangeGroup { name: name.to_owned(), change }) {
            Response::ChangeGroup(changed) => changed,
            other => unreachable!("{other:?}"),
        }
    }

    fn share_coordinator(&self) -> &ShareCoordinator {
        self.share_coordinator.get_or_init(ShareCoordinator::default)
    }

    fn apply(&self, command: Command) -> Response {
        let mut metadata = self.metadata.lock();
        let at = metadata.changed_at().next();
        metadata.apply(at, command)
    }

    /// Puts the topics of records into the metadata. It refuses those that it has already.
    fn mirror_topics(&self) {
        let topics: Vec<_> = self.topics.lock().values().map(|(info, _)| info.clone()).collect();
        let mirrored: Vec<TopicId> = self.metadata.lock().topics().map(|topic| topic.id).collect();
        for id in mirrored.into_iter().filter(|id| topics.iter().all(|topic| topic.id != *id)) {
            self.apply(Command::DeleteTopic { topic: TopicRef::Id(id) });
        }
        let address = || "b1:9092".parse().expect("an address");
        self.apply(Command::RegisterBroker(BrokerRegistration {
            replica: ReplicaId::new(broker(1), DiskId::new(1)),
            kafka: address(),
            peer: address(),
            rack: None,
            knows: FeatureLevel::NEWEST,
        }));
        for topic in topics {
            self.apply(Command::CreateTopic {
                name: TopicName::new(&*topic.name).expect("a valid name"),
                id: topic.id,
                kind: TopicKind::Records(TopicSettings::default()),
                partitions: vec![Replicas::new(vec![broker(1)]).expect("one broker"); topic.partitions.len()],
            });
        }
    }
}

#[async_trait]
impl ShareGroups for FakeBroker {
    fn share_group(&self, name: &str) -> Option<Arc<ShareGroup>> {
        Cluster::metadata(self).share_group(name).cloned()
    }

    fn share_group_names(&self, prefix: &str) -> Vec<String> {
        Cluster::metadata(self).share_group_names(prefix).map(str::to_owned).collect()
    }

    fn dead_letter_sources(&self, topic: &str) -> Vec<String> {
        Cluster::metadata(self).dead_letter_sources(topic).map(str::to_owned).collect()
    }

    fn listed_share_groups(
        &self,
        is_wanted: &dyn Fn(&ShareGroup) -> bool,
    ) -> Result<Vec<ListedGroup>, GroupError> {
        self.share_coordinator().list(self, is_wanted)
    }

    async fn subscribe_share_group(
        &self,
        group: GroupName,
        topic: TopicId,
        from_earliest: bool,
    ) -> Option<Result<(), GroupRefused>> {
        let subscribe =
            if from_earliest { GroupChange::SubscribeFromEarliest } else { GroupChange::Subscribe };
        Cluster::change(self, &group, subscribe(vec![topic]), Duration::MAX).await
    }

    async fn share_heartbeat(&self, request: ShareHeartbeat) -> Result<ShareMembership, GroupError> {
        self.share_coordinator().heartbeat(self, request).await
    }

    async fn describe_share_group(&self, group: GroupName) -> Result<ShareGroupDescription, GroupError> {
        self.share_coordinator().describe(self, &group)
    }

    /// No group gets beyond the offset to which it was reset.
    async fn share_offsets(
        &self,
        group: GroupName,
        partitions: Vec<(TopicId, PartitionId)>,
    ) -> Result<Vec<Result<ShareProgress, PartitionError>>, GroupError> {
        self.tenure(&group)?;
        let stored = self.share_group(group.as_str());
        let progress = |(topic, partition)| match stored.as_ref()?.start(topic, partition)?.at {
            StartAt::Offset(offset) => Some(ShareProgress {
                start_offset: Some(offset),
                lag: (END_OFFSET - offset).max(0).unsigned_abs(),
                ..ShareProgress::default()
            }),
            StartAt::Configured | StartAt::Earliest => None,
        };
        Ok(partitions.into_iter().map(|partition| Ok(progress(partition).unwrap_or_default())).collect())
    }

    async fn reset_share_offsets(
        &self,
        group: GroupName,
        resets: Vec<OffsetReset>,
    ) -> Result<(), GroupError> {
        self.share_coordinator().change_empty(self, &group, GroupChange::Reset(resets)).await
    }

    async fn delete_share_offsets(&self, group: GroupName, topics: Vec<TopicId>) -> Result<(), GroupError> {
        self.share_coordinator().change_empty(self, &group, GroupChange::DeleteOffsets(topics)).await
    }
}

#[async_trait]
impl Cluster for FakeBroker {
    fn metadata(&self) -> Arc<Metadata> {
        self.mirror_topics();
        Arc::new(self.metadata.lock().clone())
    }

    fn tenure(&self, group: &GroupName) -> Result<Tenure, GroupError> {
        let tenure = Tenure { epoch: epoch(3), age: Duration::MAX };
        if group.as_str() == "lost" { Err(GroupError::NotCoordinator) } else { Ok(tenure) }
    }

    async fn confirm(&self, group: &GroupName, _timeout: Duration) -> Result<(), GroupError> {
        self.tenure(group).map(drop)
    }

    async fn check_name(&self, group: &GroupName) -> Result<(), GroupError> {
        let classic = self.describe_group(group.clone()).await?;
        classic.map_or(Ok(()), |_| Err(GroupError::OtherType(GroupType::Classic)))
    }

    async fn check_dead_letters(&self, _: &GroupName, _: &GroupChange) -> Result<(), GroupError> {
        Ok(())
    }

    async fn change(
        &self,
        group: &GroupName,
        change: GroupChange,
        _timeout: Duration,
    ) -> Option<Result<(), GroupRefused>> {
        Some(self.change_group(group.as_str(), change))
    }
}
