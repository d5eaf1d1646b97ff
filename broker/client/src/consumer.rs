//! Reads the partitions of a topic, each in its order.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use broker_core::record::{Batch, BatchError, Batches, Content, Isolation, Offset, Visibility, contents};
use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::{BrokerId, FetchRequest, FetchResponse};
use tokio::time::sleep;

use crate::api::text;
use crate::error::{Error, ErrorKind};
use crate::offsets::{OffsetSpec, partitions};
use crate::retry::{Attempts, RetryPolicy};
use crate::topic::Topic;

/// How long a broker waits for new records. It also delays the records of other brokers.
const WAIT: Duration = Duration::from_millis(100);
/// The bytes of one answer, over all brokers. Each broker sends at least one batch.
const BYTES_AT_ONCE: usize = 16 << 20;
const BYTES_OF_A_PARTITION: usize = 1 << 20;
/// The largest decompressed batch that the client reads, in bytes.
const MAX_PLAIN_BYTES: u64 = 256 << 20;

/// A Fetch without a session, for partitions that one broker leads.
#[derive(Clone, Copy, Debug)]
pub struct Fetch<'a> {
    /// The topic.
    pub topic: &'a str,
    /// Whether it reads open transactions.
    pub isolation: Isolation,
    /// The most bytes in all. The first partition with records returns a batch in any case.
    pub max_bytes: usize,
    /// The same for one partition.
    pub partition_max_bytes: usize,
    /// How long the broker waits for the first record.
    pub wait: Duration,
}

impl Fetch<'_> {
    /// The request for these partitions, each with the offset from which to read.
    pub fn request(&self, positions: impl IntoIterator<Item = (i32, i64)>) -> FetchRequest {
        let clamped = |number: usize| i32::try_from(number).unwrap_or(i32::MAX);
        let wanted = positions.into_iter().map(|(partition, offset)| {
            FetchPartition::default()
                .with_partition(partition)
                .with_fetch_offset(offset)
                .with_partition_max_bytes(clamped(self.partition_max_bytes))
        });
        let topic =
            FetchTopic::default().with_topic(text(self.topic).into()).with_partitions(wanted.collect());
        FetchRequest::default()
            .with_replica_id(BrokerId(-1))
            .with_max_wait_ms(i32::try_from(self.wait.as_millis()).unwrap_or(i32::MAX))
            .with_min_bytes(1)
            .with_max_bytes(clamped(self.max_bytes))
            .with_isolation_level(self.isolation as i8)
            .with_session_epoch(-1)
            .with_topics(vec![topic])
    }
}

/// Tells which batches of a response a consumer sees.
pub fn visibility(fetched: &PartitionData) -> Visibility {
    let aborted = fetched.aborted_transactions.iter().flatten();
    Visibility::new(aborted.map(|it| (Offset::new(it.first_offset), it.producer_id.0)))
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

    /// The largest timestamp of its records.
    pub fn max_timestamp_ms(&self) -> i64 {
        self.batch.header().max_timestamp
    }

    /// The new records of the batch, in their order.
    ///
    /// # Errors
    /// [`ErrorKind::DamagedBatch`]
    pub fn records(&self) -> Result<impl Iterator<Item = Result<Content, Error>>, Error> {
        self.records_within(MAX_PLAIN_BYTES)
    }

    /// The same, and fails after this many decompressed bytes.
    ///
    /// # Errors
    /// [`ErrorKind::DamagedBatch`]
    pub fn records_within(
        &self,
        plain_bytes: u64,
    ) -> Result<impl Iterator<Item = Result<Content, Error>>, Error> {
        let damaged =
            |why| Error::from(ErrorKind::DamagedBatch { partition: self.partition, offset: self.from, why });
        self.batch.check_crc().map_err(damaged)?;
        let records = contents(&self.batch, plain_bytes).map_err(damaged)?;
        let is_new = |record: &Content| record.offset.as_i64() >= self.from && self.is_visible;
        Ok(records
            .filter(move |record| record.as_ref().map_or(true, is_new))
            .map(move |record| record.map_err(damaged)))
    }
}

/// Reads the partitions of one topic.
pub struct Consumer {
    topic: Topic,
    /// The next offset of each partition to read.
    positions: BTreeMap<i32, i64>,
    isolation: Isolation,
    /// The most bytes of one partition in a response.
    pub partition_bytes: usize,
    /// Set while a partition has no leader that answers.
    failing: Option<Attempts>,
    rounds: usize,
}

impl Consumer {
    /// Reads these partitions from these offsets on. It gives up as the topic's client does.
    pub fn new(topic: Topic, positions: BTreeMap<i32, i64>) -> Self {
        Self {
            topic,
            positions,
            isolation: Isolation::ReadCommitted,
            partition_bytes: BYTES_OF_A_PARTITION,
            failing: None,
            rounds: 0,
        }
    }

    /// Chooses whether it reads open and aborted transactions. By default it does not.
    #[must_use]
    pub fn with_isolation(self, isolation: Isolation) -> Self {
        Self { isolation, ..self }
    }

    /// The topic.
    pub fn topic(&self) -> &Topic {
        &self.topic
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
    /// [`ErrorKind::NoLeader`] or [`ErrorKind::LeaderUnreachable`] if it is time to give up a partition,
    /// [`ErrorKind::TopicRefused`] if the user may not read, [`ErrorKind::DamagedBatch`], [`ErrorKind::DamagedOnBroker`].
    pub async fn poll(&mut self) -> Result<Vec<Fetched>, Error> {
        if self.positions.is_empty() {
            sleep(WAIT).await;
            return Ok(Vec::new());
        }
        let topics = self.fetch().await.into_iter().flat_map(|response| response.responses);
        let answers: Vec<_> = topics.flat_map(|topic| topic.partitions).collect();
        let (mut fetched, mut missing) = (Vec::new(), self.positions.clone());
        let mut damaged = None;
        for answer in answers {
            let partition = answer.partition_index;
            let Some(&position) = self.positions.get(&partition) else { continue };
            let next = match ResponseError::try_from_code(answer.error_code) {
                None => batches(answer, position, &mut fetched)?,
                Some(ResponseError::OffsetOutOfRange) => {
                    // A deposed leader may have a shorter log, so this error is no reason to move back.
                    let Some(start) = self.log_start(&answer).await.filter(|start| *start > position) else {
                        continue;
                    };
                    fetched.push(Fetched::Deleted { partition, offsets: position..start });
                    start
                }
                Some(error @ ResponseError::TopicAuthorizationFailed) => {
                    return Err(ErrorKind::TopicRefused { topic: self.topic.name().to_owned(), error }.into());
                }
                Some(ResponseError::CorruptMessage) => {
                    damaged = Some(ErrorKind::DamagedOnBroker { partition, offset: position });
                    continue;
                }
                Some(_) => continue,
            };
            self.positions.insert(partition, next);
            missing.remove(&partition);
        }

        // The records of the other partitions come first, because their positions have advanced.
        if let Some(damaged) = damaged {
            return if fetched.is_empty() { Err(damaged.into()) } else { Ok(fetched) };
        }
        match missing.keys().next() {
            None => self.failing = None,
            Some(partition) => {
                self.topic.find_leader(&mut self.failing, *partition, fetched.is_empty()).await?
            }
        }
        Ok(fetched)
    }

    /// Apache Kafka does not tell it beside an error.
    async fn log_start(&self, answer: &PartitionData) -> Option<i64> {
        if answer.log_start_offset >= 0 {
            return Some(answer.log_start_offset);
        }
        let (client, partition) = (self.topic.client.with_retry(RetryPolicy::ONCE), [answer.partition_index]);
        client
            .offsets(&partitions(self.topic.name(), partition), OffsetSpec::Start)
            .await
            .known
            .into_values()
            .next()
    }

    async fn fetch(&mut self) -> Vec<FetchResponse> {
        let mut wanted: Vec<_> = self.positions.iter().map(|(at, offset)| (*at, (*at, *offset))).collect();
        // A full answer leaves out the last partitions, so each round begins with another one.
        let count = wanted.len().max(1);
        wanted.rotate_left(self.rounds % count);
        self.rounds = self.rounds.wrapping_add(1);
        let by_leader = self.topic.by_leader(wanted);
        let fetch = Fetch {
            topic: self.topic.name(),
            isolation: self.isolation,
            max_bytes: BYTES_AT_ONCE / by_leader.len().max(1),
            partition_max_bytes: self.partition_bytes,
            wait: WAIT,
        };
        let requests: Vec<_> =
            by_leader.into_iter().map(|(leader, positions)| (leader, fetch.request(positions))).collect();
        self.topic.exchange(&requests).await
    }
}

/// The batches of a ShareFetch. They have no aborted records among the acquired ones.
pub(crate) fn shared_batches(partition: i32, records: Option<Bytes>) -> Result<Vec<Fetched>, Error> {
    let mut fetched = Vec::new();
    batches(PartitionData::default().with_partition_index(partition).with_records(records), 0, &mut fetched)?;
    Ok(fetched)
}

/// Adds the batches that have records from `position` on. Returns the position after them.
fn batches(answer: PartitionData, mut position: i64, fetched: &mut Vec<Fetched>) -> Result<i64, Error> {
    let (partition, mut visibility) = (answer.partition_index, visibility(&answer));
    for batch in Batches::new(answer.records.unwrap_or_default()) {
        let batch = match batch {
            Ok(batch) => batch,
            // Apache Kafka cuts a response at its size limit. The next one begins with that batch.
            Err(BatchError::CutOff { .. }) => break,
            Err(why) => return Err(ErrorKind::DamagedBatch { partition, offset: position, why }.into()),
        };
        let (from, end, is_visible) = (position, batch.end_offset().as_i64(), visibility.shows(&batch));
        if end > from {
            position = end;
            fetched.push(Fetched::Batch(FetchedBatch { partition, from, batch, is_visible }));
        }
    }
    Ok(position)
}
