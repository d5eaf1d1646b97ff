//! The share-partitions of the broker in memory. They run the real runtime, whose commands are committed at once.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use broker_core::service::share::{LockOwner, ShareError, SharePartition, SharePartitions};
use broker_core::service::{PartitionRead, TopicKey};
use broker_core::share::{Ledger, Settle, ShareLeader, ShareLog, SharePolicy, ShareRuntime};
use manager_metadata::TopicId;
use manager_metadata::groups::{ShareStart, StartAt};
use tokio::sync::Semaphore;

use super::broker::{FakeBroker, lock};

/// A runtime for each group and partition.
pub(crate) type FakeShareRuntimes = BTreeMap<(String, TopicId, i32), Arc<ShareRuntime>>;

struct AtOnce;

impl ShareLog for AtOnce {
    async fn settle(&self, _: &Settle) -> bool {
        true
    }

    async fn confirm(&self, _: &[u64]) -> Option<Vec<(u64, SharePolicy)>> {
        Some(Vec::new())
    }
}

#[async_trait]
impl SharePartitions for FakeBroker {
    /// Every group reads every topic, from its beginning.
    fn share_partition(
        &self,
        group: &str,
        topic: TopicId,
        index: i32,
    ) -> Result<Box<dyn SharePartition>, ShareError> {
        let (partition, configs) =
            (self.find(TopicKey::Id(topic), index)?, lock(&self.metadata).group_configs(group));
        let epoch = partition.watch().borrow().serving()?;
        let mut runtimes = lock(&self.share_runtimes);
        runtimes.retain(|_, runtime| !runtime.has_ended());
        let runtime = runtimes.entry((group.to_owned(), topic, index)).or_insert_with(|| {
            let leader = ShareLeader::load(epoch, &Ledger::default(), |_| SharePolicy::from(&configs));
            ShareRuntime::start(leader, epoch, Box::new(partition), Arc::new(Semaphore::new(1)), AtOnce)
        });
        Ok(runtime.open(
            1,
            ShareStart { reset: 1, at: StartAt::Earliest },
            &configs,
            raft_core::LogIndex::ZERO,
        ))
    }

    fn lock_duration(&self, group: &str) -> Duration {
        lock(&self.metadata).group_configs(group).lock_duration
    }

    fn release_locks(&self, owner: LockOwner) {
        lock(&self.share_runtimes)
            .values()
            .for_each(|runtime| runtime.with(|leader, _| leader.release(owner)));
    }
}
