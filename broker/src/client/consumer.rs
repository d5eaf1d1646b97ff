//! Reads the partitions of a topic, each in its order.

use std::collections::BTreeMap;
use std::ops::Range;
use std::thread::sleep;
use std::time::Duration;

use broker_core::record::{Batch, BatchError, Batches, Content, Isolation, Offset, Visibility, contents};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{BrokerId, FetchRequest};

use super::retry::{Attempts, RetryPolicy};
use super::topic::{IfAbsent, Topic, TopicError};

/// How long a broker waits for new records. It also delays the records of other brokers.
const WAIT_MS: i32 = 100;
/// The bytes of one answer, over all brokers. Each broker sends at least one batch.
const BYTES_AT_ONCE: i32 = 16 << 20;
const BYTES_OF_A_PARTITION: i32 = 1 << 20;
/// The largest decompressed batch that the client reads, in bytes.
const MAX_PLAIN_BYTES: u64 = 256 << 20;

/// Why a topic cannot be read on.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ConsumeError {
    /// The topic cannot be used.
    #[error(transparent)]
    Topic(#[from] TopicError),
    /// A batch is damaged.
    #[error("partition {partition}, offset {offset}: {why}")]
    Damaged {
        /// The partition.
        partition: i32,
        /// Where the client reads.
        offset: i64,
        /// What is wrong.
        why: BatchError,
    },
}

/// What a partition has at the consumer's position.
#[derive(Debug)]
pub enum Fetched {
    /// A batch with new records.
    Batch(FetchedBatch),
    /// Nothing any more: the records of these offsets were deleted before they were read. The consumer continues after
    /// them.
    Deleted {
        /// The partition.
        partition: i32,
        /// The offsets.
        offsets: Range<i64>,
    },
}

/// A batch that was read.
#[derive(Debug)]
pub struct FetchedBatch {
    /// The partition.
    pub partition: i32,
    /// Records with a lower offset were read before.
    from: i64,
    batch: Batch,
    /// Whether it is neither a marker nor aborted.
    is_visible: bool,
}

impl FetchedBatch {
    /// The offset after it.
    pub fn end(&self) -> i64 {
        self.batch.end_offset().as_i64()
    }

    /// The new records of the batch, in their order.
    ///
    /// # Errors
    /// [`ConsumeError::Damaged`].
    pub fn records(&self) -> Result<impl Iterator<Item = Result<Content, ConsumeError>>, ConsumeError> {
        let damaged = |why| ConsumeError::Damaged { partition: self.partition, offset: self.from, why };
        self.batch.check_crc().map_err(damaged)?;
        let records = contents(&self.batch, MAX_PLAIN_BYTES).map_err(damaged)?;
        let is_new = |record: &Content| record.offset.as_i64() >= self.from && self.is_visible;
        Ok(records
            .filter(move |record| record.as_ref().map_or(true, is_new))
            .map(move |record| record.map_err(damaged)))
    }
}

/// Reads the partitions of one topic.
#[derive(Debug)]
pub struct Consumer {
    topic: Topic,
    /// The next offset of each partition to read.
    positions: BTreeMap<i32, i64>,
    retry: RetryPolicy,
    isolation: Isolation,
    /// Set while a partition has no leader that answers.
    failing: Option<Attempts>,
    rounds: usize,
}

impl Consumer {
    /// Reads these partitions from these offsets on.
    pub fn new(topic: Topic, positions: BTreeMap<i32, i64>, retry: RetryPolicy) -> Self {
        Self { topic, positions, retry, isolation: Isolation::ReadCommitted, failing: None, rounds: 0 }
    }

    /// Chooses whether it reads open and aborted transactions. By default it does not.
    #[must_use]
    pub fn with_isolation(self, isolation: Isolation) -> Self {
        Self { isolation, ..self }
    }

    /// The topic.
    pub fn topic(&mut self) -> &mut Topic {
        &mut self.topic
    }

    /// The partitions that are read, each with its next offset.
    pub fn positions(&self) -> &BTreeMap<i32, i64> {
        &self.positions
    }

    /// Reads these partitions from now on, and no others.
    pub fn assign(&mut self, positions: BTreeMap<i32, i64>) {
        self.positions = positions;
    }

    /// Reads a partition no longer.
    pub fn stop(&mut self, partition: i32) {
        self.positions.remove(&partition);
    }

    /// Asks all leaders for the next records, and waits a moment if there are none.
    ///
    /// # Errors
    /// [`TopicError::Leaderless`] or [`TopicError::LeaderUnreachable`] if it is time to give up a partition,
    /// [`TopicError::Refused`] if the user may not read, [`ConsumeError::Damaged`].
    pub fn poll(&mut self) -> Result<Vec<Fetched>, ConsumeError> {
        if self.positions.is_empty() {
            sleep(Duration::from_millis(WAIT_MS as u64));
            return Ok(Vec::new());
        }
        let responses = self.fetch();
        let answers =
            responses.into_iter().flat_map(|answer| answer.responses).flat_map(|topic| topic.partitions);
        let mut fetched = Vec::new();
        let mut missing = self.positions.clone();
        for answer in answers {
            let partition = answer.partition_index;
            let Some(position) = self.positions.get_mut(&partition) else { continue };
            match ResponseError::try_from_code(answer.error_code) {
                None => {}
                Some(ResponseError::OffsetOutOfRange) if answer.log_start_offset > *position => {
                    let offsets = *position..answer.log_start_offset;
                    *position = offsets.end;
                    fetched.push(Fetched::Deleted { partition, offsets });
                }
                Some(why @ ResponseError::TopicAuthorizationFailed) => {
                    return Err(self.topic.refused(why).into());
                }
                // A deposed leader may have a shorter log, so this error is no reason to move back.
                Some(_) => continue,
            }
            missing.remove(&partition);
            let aborted = answer.aborted_transactions.iter().flatten();
            let mut visibility =
                Visibility::new(aborted.map(|it| (Offset::new(it.first_offset), it.producer_id.0)));
            for batch in Batches::new(answer.records.unwrap_or_default()) {
                let batch =
                    batch.map_err(|why| ConsumeError::Damaged { partition, offset: *position, why })?;
                let (from, end, is_visible) =
                    (*position, batch.end_offset().as_i64(), visibility.shows(&batch));
                if end > from {
                    *position = end;
                    fetched.push(Fetched::Batch(FetchedBatch { partition, from, batch, is_visible }));
                }
            }
        }
        match missing.keys().next() {
            None => self.failing = None,
            Some(partition) => self.find_leader(*partition, fetched.is_empty())?,
        }
        Ok(fetched)
    }

    /// Asks another broker for the leaders.
    fn find_leader(&mut self, partition: i32, is_idle: bool) -> Result<(), TopicError> {
        let attempts = self.failing.get_or_insert_with(|| self.retry.begin());
        // The records that were read must not wait.
        if is_idle && !attempts.again_after(self.topic.leader_failure(partition)) {
            return Err(self.topic.leaderless(partition));
        }
        let _ = self.topic.refresh(IfAbsent::Fail); // The next round asks another broker.
        Ok(())
    }

    fn fetch(&mut self) -> Vec<kafka_protocol::messages::FetchResponse> {
        let mut wanted: Vec<_> = self
            .positions
            .iter()
            .map(|(partition, offset)| {
                let wanted = FetchPartition::default().with_partition(*partition).with_fetch_offset(*offset);
                (
                    *partition,
                    wanted.with_current_leader_epoch(-1).with_partition_max_bytes(BYTES_OF_A_PARTITION),
                )
            })
            .collect();
        // A full answer leaves out the last partitions, so each round begins with another one.
        let count = wanted.len().max(1);
        wanted.rotate_left(self.rounds % count);
        self.rounds = self.rounds.wrapping_add(1);
        let by_leader = self.topic.by_leader(wanted);
        let share = BYTES_AT_ONCE / i32::try_from(by_leader.len().max(1)).unwrap_or(i32::MAX);
        let requests: Vec<_> = by_leader
            .into_iter()
            .map(|(leader, partitions)| {
                let topic =
                    FetchTopic::default().with_topic(self.topic.wire_name()).with_partitions(partitions);
                let request = FetchRequest::default()
                    .with_replica_id(BrokerId(-1))
                    .with_max_wait_ms(WAIT_MS)
                    .with_min_bytes(1)
                    .with_max_bytes(share)
                    .with_isolation_level(self.isolation as i8)
                    .with_session_epoch(-1)
                    .with_topics(vec![topic]);
                (leader, request)
            })
            .collect();
        self.topic.exchange(requests, 11)
    }
}
