//! The share-partitions that this broker leads, as a service. A partition gets a runtime when a share group first uses it in an
//! epoch.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use async_trait::async_trait;
use broker_core::clock::{Clock, TokioClock};
use broker_core::partition::PartitionReader;
use broker_core::record::{CheckedBatch, Offset, now_ms};
use broker_core::service::share::{
    LockOwner, SessionEnd, ShareError, SharePartition, SharePartitions, ShareProgress,
};
use broker_core::service::{PartitionError, PartitionRead, TopicKey};
use broker_core::share::{
    CapturedQueue, GroupLedger, Ledger, Moment, ShareLeader, SharePolicy, ShareRuntime, Subscription,
};
use manager_metadata::configs::group_table::SHARE_ISOLATION_LEVEL;
use manager_metadata::groups::{ShareStart, StartAt};
use manager_metadata::{Metadata, PartitionId, TopicId};
use raft_core::GroupId;
use tokio::time::{Instant, timeout_at};

use super::configs::configs_in;
use super::delay_memory::LeaderBudget;
use super::host::Host;
use crate::backend::ClusterBackend;
use crate::backend::partitions::Usage;

impl ClusterBackend {
    /// The runtime of a partition, which starts if it has none in this epoch.
    pub(crate) fn share_runtime(
        &self,
        group: GroupId,
        reader: &PartitionReader,
    ) -> Result<Arc<ShareRuntime>, PartitionError> {
        let epoch = reader.watch().borrow().serving()?;
        let is_current = |runtime: &&Arc<ShareRuntime>| runtime.epoch() >= epoch;
        if let Some(runtime) = self.shares.runtimes().get(&group).filter(is_current) {
            return Ok(runtime.clone());
        }

        // Loading a large state takes a while, so it holds no lock. Only the epoch's runtime changes the ledger.
        let metadata = self.metadata();
        let ledger = reader.state().ledger(Ledger::clone);
        let delays = LeaderBudget::new(self.shares.delays.clone());
        let host = Box::new(Host {
            backend: self.this.clone(),
            group,
            reader: reader.clone(),
            clock: TokioClock::default(),
            delays,
            peer_stops: self.shares.peer_stops.clone(),
        });
        let now = Moment { time: host.clock.now(), wall_ms: now_ms() };
        let leader = ShareLeader::load(epoch, &ledger, now, |number| policy(&metadata, number, group));

        // Checked again under the lock, so that an epoch never gets a second runtime.
        let mut running = self.shares.runtimes();
        if reader.watch().borrow().serving()? != epoch {
            return Err(PartitionError::NotReady);
        }
        if let Some(runtime) = running.get(&group).filter(is_current) {
            return Ok(runtime.clone());
        }

        let runtime = ShareRuntime::new(
            leader,
            epoch,
            Box::new(reader.clone()),
            self.shares.decompressions.clone(),
            host,
        );
        if self.shares.is_stopping.load(Ordering::SeqCst) {
            runtime.stop_deliveries();
        }
        tokio::spawn(runtime.clone().run());
        running.insert(group, runtime.clone());
        Ok(runtime)
    }

    /// Counts the records of a share-partition that this broker leads. A reset counts as soon as this broker's metadata has it.
    /// What takes a read is left out after `deadline`.
    pub(super) async fn share_progress(
        &self,
        group: &str,
        (topic, partition): (TopicId, PartitionId),
        deadline: Instant,
    ) -> Result<ShareProgress, PartitionError> {
        let index = i32::try_from(partition.as_u32()).map_err(|_| PartitionError::Absent)?;
        let (raft_group, reader) = self.hosted(TopicKey::Id(topic), index, Usage::Read)?;
        let (metadata, runtime) = (self.metadata(), self.share_runtime(raft_group, &reader)?);
        let Some((number, start)) = start_of(&metadata, group, topic, partition) else {
            return Ok(ShareProgress::default());
        };
        let of = Subscription { group: number, reset: start.reset };
        // A client that sees a pause, an order or a limit in the result relies on it being in force.
        let policy = policy(&metadata, number, raft_group);
        runtime.configure(number, policy);

        until(deadline, runtime.look_ahead(of)).await;
        let view = *reader.watch().borrow();
        let readable = view.log_start..view.end(policy.isolation);
        let committed = reader.state().ledger(|ledger| {
            ledger
                .group(number)
                .filter(|it| it.reset() >= start.reset)
                .map(|it| it.progress(readable.clone()))
        });
        let stored = match (committed, start.at) {
            (Some(committed), _) => committed,
            (None, StartAt::Offset(offset)) => {
                GroupLedger::new(start.reset, Offset::new(offset)).progress(readable)
            }
            (None, StartAt::Earliest) => GroupLedger::new(start.reset, Offset::ZERO).progress(readable),
            (None, StartAt::Configured) => ShareProgress::default(),
        };

        // The runtime corrects this number once the group has begun in the partition.
        let behind_transaction = view.high_watermark.since(view.end(policy.isolation));
        let stored = ShareProgress { behind_transaction, ..stored };
        let counted = if committed.is_some() { runtime.count(of, stored) } else { stored };
        let progress = until(deadline, runtime.with_age(of, counted)).await.unwrap_or(counted);
        Ok(ShareProgress {
            is_paused: policy.local.is_paused,
            awaits_promotion: policy.local.awaits_promotion,
            is_ordered: policy.local.is_ordered,
            holds_failed: policy.local.holds_failed,
            limits: metadata.group_settings(group).map(|settings| settings.limits()).unwrap_or_default(),
            clock_ms: Some(now_ms()),
            ..progress
        })
    }
}

/// Does not begin the work after the deadline.
pub(super) async fn until<T>(deadline: Instant, work: impl Future<Output = T>) -> Option<T> {
    if Instant::now() < deadline { timeout_at(deadline, work).await.ok() } else { None }
}

#[async_trait]
impl SharePartitions for ClusterBackend {
    fn share_partition(
        &self,
        group: &str,
        topic: TopicId,
        partition: i32,
    ) -> Result<Box<dyn SharePartition>, ShareError> {
        let (raft_group, reader) = self.hosted(TopicKey::Id(topic), partition, Usage::Share)?;
        reader.watch().borrow().serving()?;
        let (metadata, partition) =
            (self.metadata(), PartitionId::from_kafka(partition).ok_or(PartitionError::Absent)?);
        let (number, start) =
            start_of(&metadata, group, topic, partition).ok_or(ShareError::NotSubscribed)?;
        self.note_share_use(group);
        let runtime = self.share_runtime(raft_group, &reader)?;
        if !runtime.retire_before(number, start.reset) {
            return Err(PartitionError::NotReady.into());
        }

        let configs = metadata.group_configs(group);
        let topic = metadata.topic_by_id(topic).ok_or(PartitionError::Absent)?;
        let policy = SharePolicy::new(&configs, &metadata).in_partition(&metadata, group, topic, partition);
        Ok(runtime.open(number, start, policy, configs.auto_offset_reset))
    }

    fn queue_state(
        &self,
        group: &str,
        topic: TopicId,
        partition: i32,
    ) -> Result<Option<CapturedQueue>, PartitionError> {
        let (_, reader) = self.hosted(TopicKey::Id(topic), partition, Usage::Share)?;
        reader.watch().borrow().serving()?;

        let partition = PartitionId::from_kafka(partition).ok_or(PartitionError::Absent)?;
        let chosen = start_of(&self.metadata(), group, topic, partition);
        Ok(chosen.and_then(|(number, start)| reader.state().capture_queue(number, start)))
    }

    async fn admit_jobs(
        &self,
        topic: &str,
        partition: i32,
        batch: &CheckedBatch,
        timeout: Duration,
    ) -> Result<(), PartitionError> {
        self.admit(topic, partition, batch, None, timeout).await
    }

    fn lock_duration(&self, group: &str) -> Duration {
        self.metadata().group_configs(group).lock_duration
    }

    fn max_fetch_records(&self, group: &str) -> Option<u64> {
        self.metadata().group_configs(group).max_fetch_records
    }

    fn has_isolation_level(&self, group: &str) -> bool {
        self.metadata().is_set_for_group(group, &SHARE_ISOLATION_LEVEL)
    }

    fn release_locks(&self, owner: LockOwner, end: SessionEnd) {
        for runtime in self.shares.running() {
            runtime.with(|leader, now| leader.release(now, owner, end));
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

/// The policy of the group with this number in a partition. The defaults if the metadata does not have the group.
pub(super) fn policy(metadata: &Metadata, number: u64, partition: GroupId) -> SharePolicy {
    let policy = configs_in(metadata, number).policy;
    match metadata.share_group_by_number(number).zip(metadata.partition_of(partition)) {
        Some((group, (topic, id))) => policy.in_partition(metadata, &group.name, topic, id),
        None => policy,
    }
}
