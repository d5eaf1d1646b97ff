//! Groups in memory: a real coordinator, whose log commits at once.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use broker_core::group::classic::{NotReplicated, Settings};
use broker_core::group::store::{Applied, Entry};
use broker_core::group::{Coordinator, GroupHost, GroupLog, GroupStore, Replicating};
use broker_core::service::group::*;
use raft_core::NodeId;

use super::broker::{FakeBroker, broker, epoch, lock};

/// The groups of a [`FakeBroker`].
pub(crate) struct FakeGroups {
    host: GroupHost,
    store: Arc<Mutex<GroupStore>>,
}

struct FakeLog(Arc<Mutex<GroupStore>>);

impl GroupLog for FakeLog {
    async fn replicate(&self, entry: Entry) -> Replicating {
        let applied: Result<Applied, NotReplicated> = Ok(lock(&self.0).apply(epoch(3), entry));
        Box::pin(async { applied })
    }
}

impl Default for FakeGroups {
    fn default() -> Self {
        let store: Arc<Mutex<GroupStore>> = Arc::default();
        let start = |now| Coordinator::new(Settings::dev(), epoch(3), now, []);
        Self { host: GroupHost::start(epoch(3), FakeLog(store.clone()), start), store }
    }
}

impl FakeBroker {
    /// Starts with the first request, because that runs on a runtime.
    fn groups(&self) -> &FakeGroups {
        self.groups.get_or_init(FakeGroups::default)
    }

    /// Another broker becomes the coordinator of all groups.
    pub fn lose_groups(&self) {
        self.groups().host.resign();
    }
}

#[async_trait]
impl Groups for FakeBroker {
    async fn coordinator(&self, group: GroupName) -> Result<NodeId, GroupError> {
        if group.as_str() == "lost" { Err(GroupError::Unavailable) } else { Ok(broker(1)) }
    }

    async fn join_group(&self, request: JoinGroup) -> Result<Joined, GroupError> {
        self.groups().host.join(request).await
    }

    async fn sync_group(&self, request: SyncGroup) -> Result<Synced, GroupError> {
        self.groups().host.sync(request).await
    }

    async fn heartbeat(&self, request: Heartbeat) -> Result<(), GroupError> {
        self.groups().host.with(|coordinator, now| coordinator.heartbeat(now, &request))?
    }

    async fn leave_group(
        &self,
        group: GroupName,
        members: Vec<Leaving>,
    ) -> Result<Vec<Result<(), GroupError>>, GroupError> {
        self.groups().host.with(|coordinator, now| coordinator.leave(now, &group, &members))
    }

    async fn commit_offsets(&self, request: CommitOffsets) -> Result<(), GroupError> {
        self.groups().host.commit_offsets(request).await
    }

    async fn committed_offsets(
        &self,
        group: GroupName,
        topics: Option<Vec<TopicPartitions>>,
    ) -> Result<Vec<TopicOffsets>, GroupError> {
        self.groups().host.with(|_, _| ())?;
        for TopicPartitions { topic, partitions } in topics.iter().flatten() {
            let distinct: BTreeSet<_> = partitions.iter().collect();
            assert_eq!(distinct.len(), partitions.len(), "{topic:?} is read once");
        }
        let store = lock(&self.groups().store);
        Ok(topics.map_or_else(|| store.offsets(&group), |topics| store.offsets_of(&group, &topics)))
    }

    async fn delete_offsets(
        &self,
        group: GroupName,
        topics: Vec<TopicPartitions>,
    ) -> Result<StillSubscribed, GroupError> {
        self.groups().host.delete_offsets(group, topics).await
    }

    async fn list_groups(&self) -> Result<Vec<ListedGroup>, GroupError> {
        self.groups().host.with(|coordinator, _| coordinator.list())
    }

    async fn describe_group(&self, group: GroupName) -> Result<Option<GroupDescription>, GroupError> {
        self.groups().host.with(|coordinator, _| coordinator.describe(&group))
    }

    async fn delete_group(&self, group: GroupName) -> Result<(), GroupError> {
        self.groups().host.delete_group(group).await
    }
}
