//! Appending to the partitions of this broker, and opening them for reading.

use std::future::Future;
use std::pin::Pin;
use std::time::Duration;

use async_trait::async_trait;
use manager_metadata::{TimestampType, TopicId};
use raft_core::NodeId;
use serde::{Deserialize, Serialize};

use super::partition::{PartitionError, PartitionRead};
use crate::link::{CheckedCopy, CutCommand};
use crate::record::named::{BatchIds, Repeats};
use crate::record::{CheckedBatch, DEFAULT_MAX_BATCH_BYTES, LeaderEpoch, Offset, RecordRules};

/// A committed batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Produced {
    /// Offset of its first record. A retry of a committed batch gets the offset of the first attempt.
    pub base_offset: Offset,
    /// Offset of the first record that the partition still holds.
    pub log_start: Offset,
}

/// An idempotent producer that a partition remembers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ActiveProducer {
    /// Its id.
    pub id: i64,
    /// Its epoch.
    pub epoch: i16,
    /// The sequence of its last committed record.
    pub last_sequence: i32,
    /// Its open transaction, if that has records here.
    pub transaction: Option<OpenTransaction>,
}

/// The part of an open transaction that is in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenTransaction {
    /// The offset of its first record.
    pub first_offset: Offset,
    /// The timestamp of its last batch, in milliseconds since 1970.
    pub timestamp_ms: i64,
}

/// A batch in flight. The future ends when the batch is committed, refused, or its outcome is unknown.
///
/// The batch makes progress even if the future is not polled, and dropping the future does not cancel it.
pub type Pending = Pin<Box<dyn Future<Output = Result<Produced, PartitionError>> + Send>>;

/// What a topic demands of new batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchRules {
    /// The largest batch that it accepts, in bytes; at most
    /// [`MAX_BATCH_BYTES`](crate::record::MAX_BATCH_BYTES).
    pub max_bytes: usize,
    /// Who sets the timestamps of records.
    pub timestamps: TimestampType,
}

impl Default for BatchRules {
    fn default() -> Self {
        Self { max_bytes: DEFAULT_MAX_BATCH_BYTES, timestamps: TimestampType::CreateTime }
    }
}

/// What an ordered queue with several partitions does about a key in the wrong partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyRule {
    /// The number of partitions.
    pub partitions: u32,
    /// Whether the batch is refused. Otherwise it is only reported.
    pub refuses: bool,
}

/// A topic, as a request names it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TopicKey<'a> {
    /// The topic that has this name now.
    Name(&'a str),
    /// The topic with this id. If it is deleted and created again, the new one has another id.
    Id(TopicId),
}

impl<'a> From<&'a str> for TopicKey<'a> {
    fn from(name: &'a str) -> Self {
        Self::Name(name)
    }
}

/// Which brokers are in a client's rack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RackBrokers {
    /// No broker.
    None,
    /// This broker, and perhaps others.
    This,
    /// Only other brokers.
    Others,
}

/// Finds partitions by topic and partition number.
#[async_trait]
pub trait Partitions: Send + Sync + 'static {
    /// Opens a partition for reading, if this broker holds a replica of it.
    ///
    /// # Errors
    /// [`PartitionError::Absent`] if the cluster has no such partition, [`PartitionError::AbsentId`] if no topic has the
    /// id, [`PartitionError::NotLeader`] if only other brokers hold it.
    fn partition(
        &self,
        topic: TopicKey<'_>,
        partition: i32,
    ) -> Result<Box<dyn PartitionRead>, PartitionError>;

    /// Like [`partition`](Self::partition) for several partitions of a topic, in their order.
    fn partitions(
        &self,
        topic: TopicKey<'_>,
        partitions: &[i32],
    ) -> Vec<Result<Box<dyn PartitionRead>, PartitionError>> {
        partitions.iter().map(|partition| self.partition(topic, *partition)).collect()
    }

    /// Appends a batch to a partition that this broker leads, in two steps.
    ///
    /// The first future ends when the batch has its place in the partition's order: if a caller starts batch B after
    /// this future ended for batch A, then A comes first in the log. It may wait while the broker has too many batches
    /// in flight. The caller reads no further request from its client until then.
    ///
    /// The returned [`Pending`] ends when the batch is committed, at the latest after `timeout`, which starts now.
    ///
    /// # Errors
    /// See [`PartitionError`]; nothing was appended.
    async fn start_produce(
        &self,
        topic: &str,
        partition: i32,
        batch: CheckedBatch,
        timeout: Duration,
    ) -> Result<Pending, PartitionError>;

    /// Like [`start_produce`](Self::start_produce) for the only batch of a request, which need not share a flush with others.
    async fn start_produce_alone(
        &self,
        topic: &str,
        partition: i32,
        batch: CheckedBatch,
        timeout: Duration,
    ) -> Result<Pending, PartitionError> {
        self.start_produce(topic, partition, batch, timeout).await
    }

    /// Like [`start_produce`](Self::start_produce) for a [named batch](crate::record::named) with these ids.
    ///
    /// # Errors
    /// Also [`PartitionError::RepeatedIds`], [`PartitionError::IdInFlight`] and [`PartitionError::NoDeduplication`].
    async fn start_named(
        &self,
        topic: &str,
        partition: i32,
        batch: (CheckedBatch, BatchIds),
        timeout: Duration,
    ) -> Result<Pending, PartitionError> {
        let _ = (topic, partition, batch, timeout);
        Err(PartitionError::NoDeduplication)
    }

    /// Commits a [replacement](crate::record::named). Also returns the jobs that had its ids.
    ///
    /// # Errors
    /// Those of [`start_named`](Self::start_named), and [`PartitionError::NotReplaced`].
    async fn replace_job(
        &self,
        topic: &str,
        partition: i32,
        batch: (CheckedBatch, BatchIds),
        timeout: Duration,
    ) -> Result<(Produced, Option<Repeats>), PartitionError> {
        let _ = (topic, partition, batch, timeout);
        Err(PartitionError::NoDeduplication)
    }

    /// Like [`start_produce`](Self::start_produce) for the step of a link.
    ///
    /// # Errors
    /// Also [`PartitionError::NotLinked`] and [`PartitionError::StaleCopy`].
    async fn start_copy(
        &self,
        topic: TopicKey<'_>,
        partition: i32,
        step: CheckedCopy,
        timeout: Duration,
    ) -> Result<Pending, PartitionError> {
        let _ = (topic, partition, step, timeout);
        Err(PartitionError::NotLinked)
    }

    /// Like [`start_copy`](Self::start_copy) for a command about the cuts of a copy.
    ///
    /// # Errors
    /// The same. [`PartitionError::StaleCopy`] means that the copy has refused the command.
    fn start_cut_command(
        &self,
        _topic: TopicKey<'_>,
        _partition: i32,
        _command: CutCommand,
        _timeout: Duration,
    ) -> Result<Pending, PartitionError> {
        Err(PartitionError::NotLinked)
    }

    /// Deletes the records before an offset for good, or all records if it is `None`. Returns the offset of the first
    /// record that is left. Changes nothing if the partition starts there or later already.
    ///
    /// # Errors
    /// [`PartitionError::OffsetOutOfRange`] if the offset is above the high watermark,
    /// [`PartitionError::Compacted`]. After [`PartitionError::Unknown`] the records may be gone. See [`PartitionError`] for
    /// the others.
    async fn delete_records(
        &self,
        topic: &str,
        partition: i32,
        before: Option<Offset>,
        timeout: Duration,
    ) -> Result<Offset, PartitionError>;

    /// The producers that a partition remembers: the 1,000 that have written last, newest first, and all with an open
    /// transaction. Every replica answers.
    ///
    /// # Errors
    /// See [`PartitionError`].
    async fn producers(&self, topic: &str, partition: i32) -> Result<Vec<ActiveProducer>, PartitionError>;

    /// The rules of a topic for new batches. The default ones if there is no such topic.
    fn batch_rules(&self, topic: TopicKey<'_>) -> BatchRules;

    /// The rules of a topic for each new record. The default ones if there is no such topic.
    fn record_rules(&self, topic: TopicKey<'_>) -> RecordRules {
        let _ = topic;
        RecordRules::default()
    }

    /// `None` if any key may be in any partition of the topic.
    fn key_rule(&self, _topic: &str) -> Option<KeyRule> {
        None
    }

    /// Tells the operator that a batch has broken the topic's [rule](Self::key_rule).
    fn note_misplaced_key(&self, _topic: &str, _rule: KeyRule) {}

    /// Waits until a majority has confirmed that this broker still leads a partition (ReadIndex). Its view then has every
    /// record that was acknowledged before this call. Without it, a leader that was paused may have been replaced.
    ///
    /// # Errors
    /// Those of [`partition`](Self::partition), and [`PartitionError::NotLeader`], also if `timeout` passes first.
    async fn confirm_leader(
        &self,
        topic: TopicKey<'_>,
        partition: i32,
        timeout: Duration,
    ) -> Result<(), PartitionError> {
        let _ = timeout;
        let view = self.partition(topic, partition).map(|partition| *partition.watch().borrow());
        view.and_then(|view| view.serving()).map(drop)
    }

    /// Which brokers are in a rack.
    fn rack_brokers(&self, rack: &str) -> RackBrokers {
        let _ = rack;
        RackBrokers::None
    }

    /// On the leader of a partition, a follower in this rack that is connected and in sync (KIP-392).
    fn read_replica(&self, topic: TopicKey<'_>, partition: i32, rack: &str) -> Option<NodeId> {
        let _ = (topic, partition, rack);
        None
    }

    /// The leader epoch under which this broker serves a consumer as a follower. It learns of the next commits at once then.
    /// `None` if it has lost its leader, is behind or damaged, or is being removed.
    fn serve_as_follower(&self, topic: TopicKey<'_>, partition: i32) -> Option<LeaderEpoch> {
        let _ = (topic, partition);
        None
    }

    /// The other broker that has last announced that it leads a partition, even if this one cannot reach it now.
    fn last_leader(&self, topic: TopicKey<'_>, partition: i32) -> Option<NodeId> {
        let _ = (topic, partition);
        None
    }

    /// What this broker remembers of one producer in all partitions that have had this topic name and number, also in
    /// deleted ones.
    fn producer_history(&self, topic: &str, partition: i32, producer: i64) -> Vec<ActiveProducer> {
        let _ = (topic, partition, producer);
        Vec::new()
    }
}
