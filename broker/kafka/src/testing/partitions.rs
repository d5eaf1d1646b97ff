//! The partitions of the broker in memory.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use broker_core::record::{
    Batch, BatchHeader, Batches, CheckedBatch, LeaderEpoch, Offset, RecordRules, patch,
};
use broker_core::service::*;
use bytes::Bytes;
use manager_metadata::{CleanupPolicy, Setting};
use parking_lot::Mutex;
use raft_core::NodeId;
use tokio::sync::{oneshot, watch};

use super::broker::{Commits, FakeBroker, broker, epoch};

/// A partition in memory.
#[derive(Clone)]
pub struct FakePartition {
    state: Arc<Mutex<Log>>,
    /// `None` if the topic was deleted.
    view: Arc<Mutex<Option<watch::Sender<PartitionView>>>>,
    /// Not used to wait, only to make clones that are.
    watch: watch::Receiver<PartitionView>,
}

#[derive(Default)]
struct Log {
    batches: Vec<Bytes>,
    end: Offset,
    /// How often the log was read.
    reads: usize,
    is_damaged: bool,
    /// Whether the follower may not serve, be it this replica or another one.
    is_follower_unfit: bool,
}

impl FakePartition {
    pub(super) fn new() -> Self {
        let (view, watch) = watch::channel(PartitionView::empty(Leadership::Serving(epoch(3))));
        Self { state: Arc::default(), view: Arc::new(Mutex::new(Some(view))), watch }
    }

    /// Appends a batch in epoch `leader_epoch`; returns its base offset.
    pub fn append(&self, batch: Bytes, leader_epoch: i32) -> Offset {
        let mut log = self.state.lock();
        let base = log.end;
        let batch = patch(batch, base, epoch(leader_epoch)).expect("a whole header");
        let header = BatchHeader::parse(&batch).expect("a header");
        log.end = base.plus(header.record_count.unsigned_abs());
        log.batches.push(batch);
        base
    }

    /// Commits all batches in the log.
    pub fn commit(&self) {
        let end = self.state.lock().end;
        self.change(|view| (view.high_watermark, view.last_stable) = (end, end));
    }

    /// Acts as if a transaction were open from this offset on, until the next commit.
    pub fn hold_from(&self, offset: Offset) {
        self.change(|view| view.last_stable = offset);
    }

    pub fn lead(&self, leadership: Leadership) {
        self.change(|view| view.leadership = leadership);
    }

    /// Makes all reads fail.
    pub fn damage(&self) {
        self.state.lock().is_damaged = true;
    }

    /// Lets the follower serve no more. The view does not show that.
    pub fn spoil_follower(&self) {
        self.state.lock().is_follower_unfit = true;
    }

    fn change(&self, change: impl FnOnce(&mut PartitionView)) {
        if let Some(view) = &*self.view.lock() {
            view.send_modify(change);
        }
    }

    /// Deletes the partition.
    pub fn delete(&self) {
        self.view.lock().take();
    }

    /// How often the log was read.
    pub fn reads(&self) -> usize {
        self.state.lock().reads
    }

    fn committed(&self) -> Vec<Batch> {
        let high_watermark = self.watch.borrow().high_watermark;
        let batches = self.batches().into_iter().flat_map(Batches::new).map(|batch| batch.expect("whole"));
        batches.take_while(|batch| batch.base_offset() < high_watermark).collect()
    }

    pub fn batches(&self) -> Vec<Bytes> {
        self.state.lock().batches.clone()
    }

    /// Ends when one more request waits for a change of this partition than now.
    pub fn one_more_waits(&self) -> impl Future<Output = ()> {
        let view = self.view.clone();
        let receivers = move || view.lock().as_ref().map_or(0, watch::Sender::receiver_count);
        // Each request has three receivers: in its partition handle, its own, and the clone that it waits on.
        let enough = receivers() + 3;
        async move {
            while receivers() < enough {
                tokio::task::yield_now().await;
            }
        }
    }
}

#[async_trait]
impl PartitionRead for FakePartition {
    fn watch(&self) -> watch::Receiver<PartitionView> {
        self.watch.clone()
    }

    async fn read(&self, from: Offset, limit: ReadLimit) -> Result<Vec<Bytes>, PartitionError> {
        self.state.lock().reads += 1;
        if self.state.lock().is_damaged {
            return Err(PartitionError::Storage);
        }
        let mut found = Vec::new();
        let mut bytes = 0;
        for batch in self.committed() {
            if batch.end_offset() <= from {
                continue;
            }
            bytes += batch.bytes().len();
            let fits = match limit {
                ReadLimit::AtMost(most) => bytes <= most,
                ReadLimit::AtLeastOneBatch(most) => found.is_empty() || bytes <= most,
            };
            if !fits {
                break;
            }
            found.push(batch.bytes().clone());
        }
        Ok(found)
    }

    async fn read_committed(&self, from: Offset, limit: ReadLimit) -> Result<CommittedRead, PartitionError> {
        let (mut batches, stable) = (self.read(from, limit).await?, self.watch.borrow().last_stable.as_i64());
        batches.retain(|batch| BatchHeader::parse(batch).is_ok_and(|header| header.base_offset < stable));
        Ok(CommittedRead { batches, aborted: Vec::new() })
    }

    fn bytes_from(&self, from: Offset) -> u64 {
        let batches = self.committed().into_iter().filter(|batch| batch.end_offset() > from);
        batches.map(|batch| batch.bytes().len() as u64).sum()
    }

    fn end_of_epoch(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        let batches = self.committed();
        let next = batches.partition_point(|batch| batch.leader_epoch() <= Some(epoch));
        let found = batches[..next].last().and_then(Batch::leader_epoch).unwrap_or(epoch);
        let end = batches.get(next).map_or(self.watch.borrow().high_watermark, Batch::base_offset);
        Some((found, end))
    }

    fn latest(&self) -> Option<Offset> {
        let batches = self.committed().into_iter().rev();
        batches.max_by_key(|batch| batch.header().max_timestamp).map(|batch| batch.base_offset())
    }
}

#[async_trait]
impl Partitions for FakeBroker {
    fn partition(
        &self,
        topic: TopicKey<'_>,
        partition: i32,
    ) -> Result<Box<dyn PartitionRead>, PartitionError> {
        Ok(Box::new(self.find(topic, partition)?))
    }

    async fn confirm_leader(
        &self,
        topic: TopicKey<'_>,
        partition: i32,
        _: Duration,
    ) -> Result<(), PartitionError> {
        let view = *self.partition(topic, partition)?.watch().borrow();
        view.serving()?;
        if self.is_cut_off { Err(PartitionError::NotLeader { leader: None }) } else { Ok(()) }
    }

    /// This broker is in the rack `here`, and broker 2 in `there`.
    fn rack_brokers(&self, rack: &str) -> RackBrokers {
        match rack {
            "here" => RackBrokers::This,
            "there" => RackBrokers::Others,
            _ => RackBrokers::None,
        }
    }

    fn read_replica(&self, topic: TopicKey<'_>, partition: i32, _: &str) -> Option<NodeId> {
        self.serve_as_follower(topic, partition).map(|_| broker(2))
    }

    fn serve_as_follower(&self, topic: TopicKey<'_>, partition: i32) -> Option<LeaderEpoch> {
        (!self.find(topic, partition).ok()?.state.lock().is_follower_unfit).then(|| epoch(3))
    }

    fn last_leader(&self, _: TopicKey<'_>, _: i32) -> Option<NodeId> {
        Some(broker(2))
    }

    fn batch_rules(&self, _topic: TopicKey<'_>) -> BatchRules {
        let mut rules = BatchRules::default();
        for setting in self.settings.lock().iter() {
            match setting {
                Setting::MaxMessageBytes(bytes) => rules.max_bytes = *bytes as usize,
                Setting::TimestampType(timestamps) => rules.timestamps = *timestamps,
                _ => {}
            }
        }
        rules
    }

    fn record_rules(&self, _topic: TopicKey<'_>) -> RecordRules {
        let is_compacted = |setting: &Setting| *setting == Setting::CleanupPolicy(CleanupPolicy::Compact);
        RecordRules { needs_key: self.settings.lock().iter().any(is_compacted), ..RecordRules::default() }
    }

    async fn start_produce(
        &self,
        topic: &str,
        partition: i32,
        batch: CheckedBatch,
        timeout: Duration,
    ) -> Result<Pending, PartitionError> {
        if self.commits == Commits::Overloaded {
            tokio::time::sleep(timeout).await;
            return Err(PartitionError::Overloaded);
        }
        let partition = self.find(topic, partition)?;
        let view = *partition.watch().borrow();
        let leader_epoch = view.serving()?;
        let base_offset = partition.append(batch.into_bytes(), leader_epoch.as_i32());
        let (answer, end) = oneshot::channel();
        self.waiting.lock().push((
            Ok(Produced { base_offset, log_start: view.log_start }),
            partition,
            answer,
        ));
        self.started.send_modify(|started| *started += 1);
        if self.commits == Commits::AtOnce {
            self.commit_one();
        }
        Ok(Box::pin(async move { end.await.unwrap_or(Err(PartitionError::Unknown)) }))
    }

    async fn delete_records(
        &self,
        topic: &str,
        partition: i32,
        before: Option<Offset>,
        timeout: Duration,
    ) -> Result<Offset, PartitionError> {
        if matches!(self.commits, Commits::Overloaded) {
            tokio::time::sleep(timeout).await;
            return Err(PartitionError::Overloaded);
        }
        let partition = self.find(topic, partition)?;
        let PartitionView { log_start, high_watermark, .. } = *partition.watch().borrow();
        let start = before.unwrap_or(high_watermark).max(log_start);
        if start > high_watermark {
            let requested = start.as_i64();
            return Err(PartitionError::OffsetOutOfRange { requested, log_start, high_watermark });
        }
        if let Some(view) = &*partition.view.lock() {
            view.send_modify(|view| view.log_start = start);
        }
        Ok(start)
    }

    async fn producers(&self, topic: &str, partition: i32) -> Result<Vec<ActiveProducer>, PartitionError> {
        self.find(topic, partition)?;
        Ok((0..1000).map(|id| ActiveProducer { id, epoch: 1, last_sequence: 7, transaction: None }).collect())
    }
}
