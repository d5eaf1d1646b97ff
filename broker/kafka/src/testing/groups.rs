//! Groups in memory: a real coordinator, whose log commits at once.

use std::collections::BTreeSet;
use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use async_trait::async_trait;
use broker_coordinators::coordinator::{Entry, Log, NotReplicated, Replicating, Store};
use broker_coordinators::group::Settings;
use broker_coordinators::group::{FixedView, GroupRuntime, GroupStore, KnownTopic};
use broker_core::service::group::*;
use broker_core::service::{Catalog, Security};
use manager_metadata::{TopicId, TopicName};
use parking_lot::Mutex;
use raft_core::NodeId;

use super::broker::{FakeBroker, broker, epoch};

/// The groups of a [`FakeBroker`].
pub(crate) struct FakeGroups {
    runtime: GroupRuntime,
    store: Arc<Mutex<GroupStore>>,
    /// Each view counts as a change.
    views: AtomicU64,
}

/// Applies each entry at once.
pub(super) struct FakeLog<S>(pub(super) Arc<Mutex<S>>);

impl<S: Store> Log<S> for FakeLog<S> {
    async fn replicate(&self, entry: Entry<S::Command>) -> Replicating<S::Applied> {
        let applied: Result<S::Applied, NotReplicated> = Ok(self.0.lock().apply(epoch(3), entry));
        Box::pin(async { applied })
    }
}

impl Default for FakeGroups {
    fn default() -> Self {
        let store: Arc<Mutex<GroupStore>> = Arc::default();
        let runtime =
            GroupRuntime::start(Settings::dev(), epoch(3), &GroupStore::default(), FakeLog(store.clone()));
        Self { runtime, store, views: AtomicU64::new(0) }
    }
}

impl FakeBroker {
    /// Starts with the first request, because that runs on a runtime.
    fn groups(&self) -> &FakeGroups {
        self.groups.get_or_init(FakeGroups::default)
    }

    fn view(&self) -> Arc<FixedView> {
        let topics = self.topics().into_values().map(|info| KnownTopic {
            topic: GroupTopic { id: info.id, name: TopicName::new(&*info.name).expect("a name") },
            partitions: info.partitions.len() as u32,
        });
        let (version, access) =
            (self.groups().views.fetch_add(1, Ordering::Relaxed), (*self.access()).clone());
        Arc::new(FixedView { version, topics: topics.collect(), access, ..FixedView::default() })
    }

    /// The coordinator, once it has assigned the group's partitions if that was due.
    async fn assigned(&self, group: &GroupName) -> Result<&GroupRuntime, GroupError> {
        let (runtime, view) = (&self.groups().runtime, self.view());
        runtime.assign(group, view.clone(), ready(Some(view))).await?;
        Ok(runtime)
    }

    /// Another broker becomes the coordinator of all groups.
    pub fn lose_groups(&self) {
        self.groups().runtime.resign();
    }
}

#[async_trait]
impl Groups for FakeBroker {
    async fn coordinator(&self, group: GroupName) -> Result<NodeId, GroupError> {
        if group.as_str() == "lost" { Err(GroupError::Unavailable) } else { Ok(broker(1)) }
    }

    async fn join_group(&self, request: JoinGroup) -> Result<Joined, GroupError> {
        self.assigned(&request.group).await?.join(request).await
    }

    async fn sync_group(&self, request: SyncGroup) -> Result<Synced, GroupError> {
        self.groups().runtime.sync(request).await
    }

    async fn heartbeat(&self, request: Heartbeat) -> Result<(), GroupError> {
        self.assigned(&request.group).await?.heartbeat(&request)
    }

    async fn leave_group(
        &self,
        group: GroupName,
        members: Vec<Leaving>,
    ) -> Result<Vec<Result<(), GroupError>>, GroupError> {
        self.groups().runtime.leave(&group, &members)
    }

    async fn consumer_heartbeat(
        &self,
        request: ConsumerHeartbeat,
    ) -> Result<Option<ConsumerHeartbeatResponse>, GroupError> {
        self.assigned(&request.group).await?.consumer_heartbeat(request).await
    }

    async fn check_member_epoch(
        &self,
        group: GroupName,
        member: MemberId,
        epoch: Option<Generation>,
    ) -> Result<(), GroupError> {
        self.groups().runtime.check_member_epoch(&group, &member, epoch)
    }

    async fn commit_offsets(&self, request: CommitOffsets) -> Result<(), GroupError> {
        self.groups().runtime.commit_offsets(request).await
    }

    async fn committed_offsets(
        &self,
        group: GroupName,
        topics: Option<Vec<TopicPartitions>>,
    ) -> Result<GroupOffsets, GroupError> {
        self.groups().runtime.with(|_, _| ())?;
        for TopicPartitions { topic, partitions } in topics.iter().flatten() {
            let distinct: BTreeSet<_> = partitions.iter().collect();
            assert_eq!(distinct.len(), partitions.len(), "{topic:?} is read once");
        }
        Ok(self.groups().store.lock().fetch(&group, topics.as_deref()))
    }

    async fn delete_offsets(
        &self,
        group: GroupName,
        topics: Vec<TopicPartitions>,
    ) -> Result<StillSubscribed, GroupError> {
        self.groups().runtime.delete_offsets(group, topics).await
    }

    async fn list_groups(&self) -> Result<Vec<ListedGroup>, GroupError> {
        self.groups().runtime.list()
    }

    async fn groups_without_offsets(&self, topics: &[TopicId]) -> Vec<GroupName> {
        self.groups().store.lock().groups_without_offsets(topics)
    }

    async fn describe_group(&self, group: GroupName) -> Result<Option<GroupDescription>, GroupError> {
        self.groups().runtime.describe(&group)
    }

    async fn describe_consumer_group(
        &self,
        group: GroupName,
    ) -> Result<ConsumerGroupDescription, GroupError> {
        self.assigned(&group).await?.describe_consumers(&group)
    }

    async fn delete_group(&self, group: GroupName) -> Result<(), GroupError> {
        self.groups().runtime.delete_group(group).await
    }
}
