//! Groups in memory: a real coordinator, whose log commits at once.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use broker_coordinators::coordinator::{Entry, Log, NotReplicated, Replicating, Store};
use broker_coordinators::group::classic::Settings;
use broker_coordinators::group::{GroupRuntime, GroupStore};
use broker_core::service::group::*;
use raft_core::NodeId;

use super::broker::{FakeBroker, broker, epoch, lock};

/// The groups of a [`FakeBroker`].
pub(crate) struct FakeGroups {
    runtime: GroupRuntime,
    store: Arc<Mutex<GroupStore>>,
}

/// Applies each entry at once.
pub(super) struct FakeLog<S>(pub(super) Arc<Mutex<S>>);

impl<S: Store> Log<S> for FakeLog<S> {
    async fn replicate(&self, entry: Entry<S::Command>) -> Replicating<S::Applied> {
        let applied: Result<S::Applied, NotReplicated> = Ok(lock(&self.0).apply(epoch(3), entry));
        Box::pin(async { applied })
    }
}

impl Default for FakeGroups {
    fn default() -> Self {
        let store: Arc<Mutex<GroupStore>> = Arc::default();
        let runtime =
            GroupRuntime::start(Settings::dev(), epoch(3), &GroupStore::default(), FakeLog(store.clone()));
        Self { runtime, store }
    }
}

impl FakeBroker {
    /// Starts with the first request, because that runs on a runtime.
    fn groups(&self) -> &FakeGroups {
        self.groups.get_or_init(FakeGroups::default)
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
        self.groups().runtime.join(request).await
    }

    async fn sync_group(&self, request: SyncGroup) -> Result<Synced, GroupError> {
        self.groups().runtime.sync(request).await
    }

    async fn heartbeat(&self, request: Heartbeat) -> Result<(), GroupError> {
        self.groups().runtime.heartbeat(&request)
    }

    async fn leave_group(
        &self,
        group: GroupName,
        members: Vec<Leaving>,
    ) -> Result<Vec<Result<(), GroupError>>, GroupError> {
        self.groups().runtime.leave(&group, &members)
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
        Ok(lock(&self.groups().store).fetch(&group, topics.as_deref()))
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

    async fn describe_group(&self, group: GroupName) -> Result<Option<GroupDescription>, GroupError> {
        self.groups().runtime.describe(&group)
    }

    async fn delete_group(&self, group: GroupName) -> Result<(), GroupError> {
        self.groups().runtime.delete_group(group).await
    }
}
