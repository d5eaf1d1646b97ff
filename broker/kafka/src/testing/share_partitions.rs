//! The share-partitions of the broker in memory. They run the real runtime, whose commands are committed at once.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use broker_core::clock::{Clock, TokioClock};
use broker_core::service::share::{LockOwner, SessionEnd, ShareError, SharePartition, SharePartitions};
use broker_core::service::{PartitionError, PartitionRead, TopicKey};
use broker_core::share::{
    Archiving, CapturedQueue, Ledger, Moment, Settle, ShareConfigs, ShareHost, ShareLeader, SharePolicy,
    ShareRuntime,
};
use manager_metadata::TopicId;
use manager_metadata::configs::group_table::SHARE_ISOLATION_LEVEL;
use manager_metadata::groups::{ShareStart, StartAt};
use tokio::sync::Semaphore;

use super::broker::FakeBroker;

/// A runtime for each group and partition.
pub(crate) type FakeShareRuntimes = BTreeMap<(String, TopicId, i32), Arc<ShareRuntime>>;

/// A host whose group configs never change, and that has no dead-letter topics.
#[derive(Default)]
struct AtOnce(TokioClock);

#[async_trait]
impl ShareHost for AtOnce {
    fn clock(&self) -> &dyn Clock {
        &self.0
    }

    fn delivery_delay(&self) -> Option<Duration> {
        None
    }

    async fn still_leads(&self) -> bool {
        true
    }

    async fn settle(&self, _: &Settle) -> bool {
        true
    }

    async fn confirm(&self, _: &[u64]) -> Option<Vec<ShareConfigs>> {
        Some(Vec::new())
    }

    fn known_configs(&self, _: u64) -> Option<ShareConfigs> {
        None
    }

    async fn write_letters(
        &self,
        _: &str,
        _: Option<&dyn PartitionRead>,
        _: &mut Archiving,
    ) -> Result<(), String> {
        Err("there is no such topic".to_owned())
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
            (self.find(TopicKey::Id(topic), index)?, self.metadata.lock().group_configs(group));
        let epoch = partition.watch().borrow().serving()?;
        let mut runtimes = self.share_runtimes.lock();
        runtimes.retain(|_, runtime| !runtime.has_ended());
        let runtime = runtimes.entry((group.to_owned(), topic, index)).or_insert_with(|| {
            let leader =
                ShareLeader::load(epoch, &Ledger::default(), Moment::ZERO, |_| SharePolicy::from(&configs));
            let (turns, host) = (Arc::new(Semaphore::new(1)), Box::new(AtOnce::default()));
            let runtime = ShareRuntime::new(leader, epoch, Box::new(partition), turns, host);
            tokio::spawn(runtime.clone().run());
            runtime
        });
        Ok(runtime.open(
            1,
            ShareStart { reset: 1, at: StartAt::Earliest },
            SharePolicy::from(&configs),
            configs.auto_offset_reset,
        ))
    }

    /// This broker keeps no ledger.
    fn queue_state(
        &self,
        _: &str,
        topic: TopicId,
        index: i32,
    ) -> Result<Option<CapturedQueue>, PartitionError> {
        self.find(TopicKey::Id(topic), index).map(|_| None)
    }

    fn lock_duration(&self, group: &str) -> Duration {
        self.metadata.lock().group_configs(group).lock_duration
    }

    fn max_fetch_records(&self, group: &str) -> Option<u64> {
        self.metadata.lock().group_configs(group).max_fetch_records
    }

    fn has_isolation_level(&self, group: &str) -> bool {
        self.metadata.lock().is_set_for_group(group, &SHARE_ISOLATION_LEVEL)
    }

    fn release_locks(&self, owner: LockOwner, end: SessionEnd) {
        self.share_runtimes
            .lock()
            .values()
            .for_each(|runtime| runtime.with(|leader, now| leader.release(now, owner, end)));
    }
}
