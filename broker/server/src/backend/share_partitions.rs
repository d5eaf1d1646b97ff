//! The share-partitions that this broker leads, as a service. A partition gets a runtime when a share group first uses it in an
//! epoch.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use broker_core::partition::PartitionReader;
use broker_core::record::Offset;
use broker_core::service::share::{LockOwner, ShareError, SharePartition, SharePartitions, ShareProgress};
use broker_core::service::{Leadership, PartitionError, PartitionRead, TopicKey};
use broker_core::share::{GroupLedger, Settle, ShareLeader, ShareLog, SharePolicy, ShareRuntime};
use manager_metadata::groups::{ShareStart, StartAt};
use manager_metadata::{Metadata, PartitionId, TopicId};
use raft_core::GroupId;
use raft_net::Outcome;
use tokio::sync::{Notify, Semaphore};

use super::ClusterBackend;
use super::partitions::Usage;
use super::share_configs::{configs_in, confirm};
use crate::links::Way;
use crate::overdue::place;
use crate::replicas::markers::Courier;

/// How long one attempt to commit a command may take.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The runtimes of this broker.
pub(super) struct ShareRuntimes {
    running: Mutex<HashMap<GroupId, Arc<ShareRuntime>>>,
    /// Those that have no task for their dead letters yet.
    new: Mutex<Vec<(GroupId, Arc<ShareRuntime>)>>,
    has_new: Notify,
    /// One permit for each batch that may be decompressed at the same time.
    pub(super) turns: Arc<Semaphore>,
}

impl ShareRuntimes {
    pub(super) fn new() -> Self {
        let turns = Arc::new(Semaphore::new(std::thread::available_parallelism().map_or(1, usize::from)));
        Self { running: Mutex::default(), new: Mutex::default(), has_new: Notify::new(), turns }
    }

    /// Waits until runtimes have started, and returns each of them once.
    pub(super) async fn started(&self) -> Vec<(GroupId, Arc<ShareRuntime>)> {
        self.has_new.notified().await;
        std::mem::take(&mut lock(&self.new))
    }

    /// The runtimes whose leadership lasts. Drops the others.
    pub(super) fn all(&self) -> Vec<(GroupId, Arc<ShareRuntime>)> {
        let mut running = lock(&self.running);
        running.retain(|_, runtime| !runtime.has_ended());
        running.iter().map(|(group, runtime)| (*group, runtime.clone())).collect()
    }
}

struct RaftLog {
    courier: Courier,
    group: GroupId,
}

impl ShareLog for RaftLog {
    async fn settle(&self, settle: &Settle) -> bool {
        let outcome = self.courier.client.handle().submit(self.group, settle.to_bytes(), TIMEOUT).await;
        matches!(outcome, Outcome::Done(answer) if answer == Settle::APPLIED)
    }

    async fn confirm(&self, groups: &[u64]) -> Option<Vec<(u64, SharePolicy)>> {
        let Courier { client, registry } = &self.courier;
        let Some(confirmed) = confirm(&self.courier, groups, Way::Any).await else {
            registry.overdue.questions.failed(self.group, || {
                let place = place(&client.view().current(), client.handle(), self.group);
                format!(
                    "the managers do not confirm the group configs for {place}. Check them, and the network"
                )
            });
            return None;
        };
        registry.overdue.questions.done(&self.group);
        Some(groups.iter().copied().zip(confirmed.into_iter().map(|it| it.policy)).collect())
    }
}

impl ClusterBackend {
    /// The runtime of a partition, which starts if it has none in this epoch.
    pub(super) fn share_runtime(
        &self,
        group: GroupId,
        reader: &PartitionReader,
    ) -> Result<Arc<ShareRuntime>, PartitionError> {
        let mut running = lock(&self.share_runtimes.running);
        // Read under the lock, so that an epoch never gets a second runtime.
        let epoch = reader.watch().borrow().serving()?;
        if let Some(runtime) = running.get(&group).filter(|runtime| runtime.epoch() >= epoch) {
            return Ok(runtime.clone());
        }
        let metadata = self.metadata();
        let leader = reader
            .state()
            .ledger(|ledger| ShareLeader::load(epoch, ledger, |number| policy(&metadata, number)));
        let (turns, log) =
            (self.share_runtimes.turns.clone(), RaftLog { courier: self.courier.clone(), group });
        let runtime = ShareRuntime::start(leader, epoch, Box::new(reader.clone()), turns, log);
        running.insert(group, runtime.clone());
        lock(&self.share_runtimes.new).push((group, runtime.clone()));
        self.share_runtimes.has_new.notify_one();
        Ok(runtime)
    }

    /// Counts the records of a share-partition that this broker leads. A reset counts as soon as this broker's metadata has it.
    ///
    /// # Errors
    /// Unless this broker serves the partition.
    pub fn share_progress(
        &self,
        group: &str,
        topic: TopicId,
        partition: PartitionId,
    ) -> Result<ShareProgress, PartitionError> {
        let index = i32::try_from(partition.as_u32()).map_err(|_| PartitionError::Absent)?;
        let (raft_group, reader) = self.hosted(TopicKey::Id(topic), index, Usage::Read)?;
        let (metadata, view) = (self.metadata(), *reader.watch().borrow());
        view.serving()?;
        let Some((number, start)) = start_of(&metadata, group, topic, partition) else {
            return Ok(ShareProgress::default());
        };
        let readable = view.log_start..view.end(policy(&metadata, number).isolation);
        let committed = reader.state().ledger(|ledger| {
            ledger
                .group(number)
                .filter(|it| it.reset() >= start.reset)
                .map(|it| it.progress(readable.clone()))
        });
        let runtime = lock(&self.share_runtimes.running).get(&raft_group).cloned();
        let runtime = runtime.filter(|runtime| view.leadership == Leadership::Serving(runtime.epoch()));
        let locked = runtime.map_or(0, |runtime| runtime.with(|leader, _| leader.locked(number)));
        Ok(match (committed, start.at) {
            (Some(committed), _) => ShareProgress { locked, ..committed },
            (None, StartAt::Offset(offset)) => {
                GroupLedger::new(start.reset, Offset::new(offset)).progress(readable)
            }
            (None, StartAt::Earliest) => GroupLedger::new(start.reset, Offset::ZERO).progress(readable),
            (None, StartAt::Configured) => ShareProgress::default(),
        })
    }
}

#[async_trait]
impl SharePartitions for ClusterBackend {
    fn share_partition(
        &self,
        group: &str,
        topic: TopicId,
        partition: i32,
    ) -> Result<Box<dyn SharePartition>, ShareError> {
        let (raft_group, reader) = self.hosted(TopicKey::Id(topic), partition, Usage::Write)?;
        reader.watch().borrow().serving()?;
        let (metadata, partition) =
            (self.metadata(), PartitionId::from_kafka(partition).ok_or(PartitionError::Absent)?);
        let (number, start) =
            start_of(&metadata, group, topic, partition).ok_or(ShareError::NotSubscribed)?;
        self.note_share_use(group);
        let runtime = self.share_runtime(raft_group, &reader)?;
        Ok(runtime.open(number, start, &metadata.group_configs(group), metadata.changed_at()))
    }

    fn lock_duration(&self, group: &str) -> Duration {
        self.metadata().group_configs(group).lock_duration
    }

    fn release_locks(&self, owner: LockOwner) {
        for (_, runtime) in self.share_runtimes.all() {
            runtime.with(|leader, _| leader.release(owner));
        }
    }
}

fn start_of(
    metadata: &Metadata,
    group: &str,
    topic: TopicId,
    partition: PartitionId,
) -> Option<(u64, ShareStart)> {
    let group = metadata.share_group(group)?;
    Some((group.number, group.start(topic, partition)?))
}

/// The configs of the group with this number. The defaults if the metadata does not have it.
pub(super) fn policy(metadata: &Metadata, number: u64) -> SharePolicy {
    configs_in(metadata, number).policy
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
