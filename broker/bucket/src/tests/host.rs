//! The test's broker as the host of the uploader and of the publisher, and a store that misbehaves on request.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

use async_trait::async_trait;
use broker_core::partition::{RemoteRead, RemoteTier};
use broker_core::service::Loading;
use parking_lot::{Mutex, MutexGuard};

use super::*;
use crate::publish::LedPartitions;
use crate::state::{Catalog, CatalogTopic, Committed};
use crate::store::{Listed, Store, StoreError};
use crate::upload::UploadHost;

pub(super) struct Host<'a>(Mutex<&'a mut Leader>);

impl<'a> Host<'a> {
    pub(super) fn of(leader: &'a mut Leader) -> Self {
        Self(Mutex::new(leader))
    }

    fn leader(&self) -> MutexGuard<'_, &'a mut Leader> {
        self.0.lock()
    }
}

#[async_trait]
impl UploadHost for Host<'_> {
    type Permit = ();

    fn now(&self) -> Moment {
        self.leader().moment()
    }

    fn policy(&self) -> Option<Policy> {
        Some(self.leader().policy)
    }

    fn serving(&self) -> Option<LeaderEpoch> {
        Some(self.leader().epoch())
    }

    fn next_counter(&self) -> u64 {
        let mut leader = self.leader();
        leader.attempts += 1;
        leader.attempts
    }

    async fn permit(&self, _: u64) {}

    async fn read(&self, from: Offset) -> Result<CommittedRead, PartitionError> {
        let mut leader = self.leader();
        leader.before_read.take().inspect(|interrupt| interrupt(&mut leader));
        leader.read(from)
    }

    async fn submit(&self, command: Bytes) -> bool {
        let mut leader = self.leader();
        let is_applied = leader.intercepted.is_none();
        match &mut leader.intercepted {
            Some(slot) => *slot = Some(command),
            None => leader.commit(Body::Command(command)),
        }
        is_applied
    }
}

#[async_trait]
impl StateHost for Host<'_> {
    fn now(&self) -> Moment {
        self.leader().moment()
    }

    fn random(&self) -> u64 {
        static DRAWN: AtomicU64 = AtomicU64::new(1 << 20);
        DRAWN.fetch_add(1 << 20, Ordering::Relaxed)
    }

    fn cluster(&self) -> ClusterState {
        self.leader().cluster
    }

    async fn refresh(&self) -> bool {
        true
    }

    fn peers(&self) -> Vec<u64> {
        self.leader().peers.clone()
    }

    async fn set_marker(&self, id: i64) {
        self.leader().cluster.marker = Some(id);
    }

    async fn begin_timeline(&self, parent: TimelineId, timeline: TimelineId) {
        let cluster = &mut self.leader().cluster;
        *cluster = ClusterState { timeline, parent, is_recovered: false, ..*cluster };
    }

    async fn save(&self, checkpoint: Checkpoint) -> Result<(), String> {
        self.leader().checkpoint = checkpoint;
        Ok(())
    }

    fn writes_catalog(&self) -> bool {
        self.leader().me.broker == 1
    }

    async fn catalog(&self) -> Option<(u64, Catalog)> {
        let leader = self.leader();
        let policy = if leader.is_compacted { "compact" } else { "delete" };
        let topics = leader
            .policy
            .is_backed_up
            .then_some(("orders", GROUP))
            .into_iter()
            .chain(leader.more_topics.clone());
        let topics = topics.map(|(name, group)| CatalogTopic {
            name: name.to_owned(),
            partitions: vec![group],
            configs: [("cleanup.policy".to_owned(), policy.to_owned())].into(),
            ..CatalogTopic::default()
        });

        let catalog = Catalog {
            topics: topics.collect(),
            coordinators: vec![COORDINATOR],
            last_group: Some(leader.more_topics.last().map_or(GROUP, |(_, group)| *group).number()),
            ..Catalog::default()
        };
        Some((leader.more_topics.len() as u64, catalog))
    }

    fn led(&self) -> LedPartitions {
        let leader = self.leader();
        let coordinator = leader.committed.map(|offset| {
            let offset = Offset::new(offset);
            let committed =
                Committed { topic: uuid::Uuid::nil(), partition: 0, offset, metadata: String::new() };
            (COORDINATOR, [("billing".to_owned(), vec![committed])].into())
        });

        LedPartitions {
            uploaders: leader.uploader.iter().cloned().collect(),
            share_states: leader
                .policy
                .is_backed_up
                .then_some((GROUP, BTreeMap::new()))
                .into_iter()
                .collect(),
            coordinators: coordinator.into_iter().collect(),
        }
    }
}

/// A tier without a cache.
#[async_trait]
impl RemoteTier for ClusterFolder {
    async fn chunk(&self, group: GroupId, read: RemoteRead, _: bool) -> Option<Bytes> {
        ClusterFolder::chunk(self, group, read).await.ok()
    }

    fn loading(&self, _: GroupId, _: RemoteRead) -> Option<Loading> {
        None
    }
}

#[derive(Debug)]
pub(super) struct Faulty(Mutex<Faults>);

/// Each text selects the keys that contain it.
#[derive(Debug, Default)]
pub(super) struct Faults {
    /// Where the URL leads.
    pub(super) store: Arc<MemoryStore>,
    pub(super) refused_puts: Option<String>,
    pub(super) refused_deletes: Option<String>,
    pub(super) refuses_replacements: bool,
    pub(super) unlisted: Option<String>,
    pub(super) archived: Option<String>,
}

impl Faulty {
    pub(super) fn new(store: Arc<MemoryStore>) -> Self {
        Self(Mutex::new(Faults { store, ..Faults::default() }))
    }

    pub(super) fn faults(&self) -> MutexGuard<'_, Faults> {
        self.0.lock()
    }

    fn store_unless(
        &self,
        key: &str,
        fault: fn(&Faults) -> &Option<String>,
    ) -> Result<Arc<MemoryStore>, StoreError> {
        let faults = self.faults();
        if selects(fault(&faults), key) {
            Err(StoreError::Refused("refused".to_owned()))
        } else {
            Ok(faults.store.clone())
        }
    }
}

fn selects(text: &Option<String>, key: &str) -> bool {
    text.as_ref().is_some_and(|text| key.contains(text))
}

#[async_trait]
impl Store for Faulty {
    async fn put(&self, key: &str, parts: Vec<Bytes>) -> Result<(), StoreError> {
        let store = self.store_unless(key, |faults| &faults.refused_puts)?;
        if self.faults().refuses_replacements && store.objects().contains_key(key) {
            return Err(StoreError::Refused("locked".to_owned()));
        }
        store.put(key, parts).await
    }

    async fn get(&self, key: &str, range: Range<u64>) -> Result<Bytes, StoreError> {
        self.store_unless(key, |faults| &faults.archived)?.get(key, range).await
    }

    async fn list(&self, folder: &str) -> Result<Vec<Listed>, StoreError> {
        let faults = self.faults();
        let mut listed = at_once(faults.store.list(folder))?;
        listed.retain(|file| !selects(&faults.unlisted, &format!("{folder}{}", file.name)));
        listed.iter_mut().for_each(|file| file.is_archived = selects(&faults.archived, &file.name));
        Ok(listed)
    }

    async fn delete(&self, key: &str) -> Result<(), StoreError> {
        self.store_unless(key, |faults| &faults.refused_deletes)?.delete(key).await
    }
}
