//! Sends records until they are acknowledged, and lets the log keep each of them once.
//!
//! Each partition has at most one batch in flight. After an error that may pass, the same bytes are sent again, with
//! the same producer and sequence. The partition's leader recognises them, also if it is a new one (KIP-98). So records
//! keep their order, and a batch whose acknowledgement was lost is not stored twice.

use std::collections::BTreeMap;

use broker_core::protocol::extensions::{ON_TIME, REPEATS};
use broker_core::record::builder::{NewRecord, Sequence, encode};
use broker_core::record::named::{self, Repeats};
use broker_core::record::{CheckedBatch, Compression, Repacked};
use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::produce_response::PartitionProduceResponse;
use kafka_protocol::messages::{InitProducerIdRequest, ProduceRequest};

use crate::error::Error;
use crate::large_requests::with_replication_time;
use crate::retry::{Retriable, Retry};
use crate::topic::{REQUEST_TIMEOUT_MS, Topic};

/// After this sequence the producer takes a new id, so that sequences never wrap. A batch has fewer records than are
/// left.
const LAST_SEQUENCE: i32 = i32::MAX - (1 << 20);

/// What has become of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It is acknowledged.
    Acknowledged {
        /// Offset of its first record. Some brokers do not tell it for a batch that they have stored before.
        offset: Option<i64>,
    },
    /// It is not stored.
    Refused(ResponseError),
    /// It may be stored: it was time to give up before a broker said so.
    Unknown,
}

/// A batch that was sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Delivery {
    /// The partition.
    pub partition: i32,
    /// Number of records.
    pub records: usize,
    /// What has become of it.
    pub outcome: Outcome,
}

/// An idempotent producer for one topic.
pub struct Producer {
    topic: Topic,
    identity: Option<Identity>,
    /// The message that came with the last refusal of a batch.
    refusal: Option<String>,
    /// The jobs that had the ids of the last named batch.
    repeats: Option<Repeats>,
    refuses_late_jobs: bool,
}

#[derive(Debug)]
struct Identity {
    id: i64,
    epoch: i16,
    /// The next sequence of each partition.
    next: BTreeMap<i32, i32>,
}

struct InFlight {
    /// How many attempts a leader has refused because of its disk, which may be full.
    storage_errors: u64,
    records: usize,
    bytes: Bytes,
}

impl Producer {
    /// A producer for a topic. It gives up as the topic's client does.
    pub fn new(topic: Topic) -> Self {
        Self { topic, identity: None, refusal: None, repeats: None, refuses_late_jobs: false }
    }

    /// Chooses whether the brokers refuse a batch with a job that could not run on time, with
    /// [`LATE_JOB`](broker_core::protocol::LATE_JOB). By default they store such a batch.
    #[must_use]
    pub fn refusing_late_jobs(self, refuses_late_jobs: bool) -> Self {
        Self { refuses_late_jobs, ..self }
    }

    /// Continues in one partition where a producer that has ended would have sent its next batch. If that batch is still on its
    /// way, the broker stores only one of the two.
    #[must_use]
    pub fn continuing(self, partition: i32, next: Sequence) -> Self {
        let identity =
            Identity { id: next.producer, epoch: next.epoch, next: [(partition, next.first)].into() };
        Self { identity: Some(identity), ..self }
    }

    /// The topic.
    pub fn topic(&self) -> &Topic {
        &self.topic
    }

    /// What the broker said when it refused a batch of the last [`Producer::send`], if it said anything, or why no
    /// broker could be asked.
    pub fn refusal(&self) -> Option<&str> {
        self.refusal.as_deref()
    }

    /// The jobs for whose ids the last named batch was refused, or the job that the last replacement has replaced.
    pub fn repeats(&self) -> Option<&Repeats> {
        self.repeats.as_ref()
    }

    /// Sends at most one batch to each partition, and returns when the outcome of each is known or it is time to give
    /// up. A batch must fit the topic's `max.message.bytes`: see [`broker_core::record::builder::MAX_BATCH_SIZE`] for the default.
    pub async fn send(&mut self, batches: BTreeMap<i32, Vec<NewRecord>>) -> Vec<Delivery> {
        self.send_batches(batches, Vec::len, |records, sequence| encode(sequence, records)).await
    }

    /// The same, with compression.
    pub async fn send_compressed(&mut self, batches: BTreeMap<i32, Vec<NewRecord>>) -> Vec<Delivery> {
        let compress = |records: &Vec<NewRecord>, sequence| {
            let plain = encode(sequence, records);
            let batch = CheckedBatch::parse(plain.clone(), usize::MAX);
            batch
                .and_then(|batch| batch.compressed(Compression::Zstd))
                .map_or(plain, CheckedBatch::into_bytes)
        };
        self.send_batches(batches, Vec::len, compress).await
    }

    /// The same for [named batches](named). A batch with a repeated id is refused with `DUPLICATE_RESOURCE`.
    pub async fn send_named(&mut self, batches: BTreeMap<i32, Vec<NewRecord>>) -> Vec<Delivery> {
        self.send_batches(batches, Vec::len, |records, _| named::encode(records)).await
    }

    /// The same for [replacements](named).
    pub async fn send_replacement(&mut self, records: BTreeMap<i32, NewRecord>) -> Vec<Delivery> {
        self.send_batches(records, |_| 1, |record, _| named::encode_replacement(std::slice::from_ref(record)))
            .await
    }

    /// The same for records that were read from another cluster.
    pub async fn send_repacked(&mut self, batches: BTreeMap<i32, Repacked>) -> Vec<Delivery> {
        self.send_batches(batches, Repacked::records, Repacked::encode).await
    }

    async fn send_batches<B>(
        &mut self,
        batches: BTreeMap<i32, B>,
        count: fn(&B) -> usize,
        encode: fn(&B, Sequence) -> Bytes,
    ) -> Vec<Delivery> {
        let mut deliveries = Vec::new();
        self.refusal = None;
        self.repeats = None;
        let identity = match self.identity().await {
            Ok(identity) => identity,
            Err(why) => {
                let refused = |(partition, batch): (i32, B)| Delivery {
                    partition,
                    records: count(&batch),
                    outcome: Outcome::Refused(why),
                };
                return batches.into_iter().map(refused).collect();
            }
        };
        let mut waiting: BTreeMap<i32, InFlight> = batches
            .into_iter()
            .map(|(partition, batch)| {
                let sequence = identity.take(partition, count(&batch));
                (
                    partition,
                    InFlight { records: count(&batch), bytes: encode(&batch, sequence), storage_errors: 0 },
                )
            })
            .collect();
        let mut attempts = self.topic.client.retry.begin();
        for sent in 1.. {
            for (partition, outcome) in self.attempt(&mut waiting).await {
                if let Some(batch) = waiting.remove(&partition) {
                    deliveries.push(Delivery { partition, records: batch.records, outcome });
                }
            }
            if waiting.is_empty() {
                break;
            }
            let cause = waiting.keys().find_map(|partition| self.topic.leader_failure(*partition));
            if !attempts.again_after(cause.or(self.refusal())).await {
                let given_up = |(partition, batch): (i32, InFlight)| Delivery {
                    partition,
                    records: batch.records,
                    outcome: match batch.storage_errors == sent {
                        true => Outcome::Refused(ResponseError::KafkaStorageError),
                        false => Outcome::Unknown,
                    },
                };
                deliveries.extend(waiting.into_iter().map(given_up));
                break;
            }
            self.topic.refresh().await;
        }
        let is_acknowledged = |delivery: &Delivery| matches!(delivery.outcome, Outcome::Acknowledged { .. });
        if !deliveries.iter().all(is_acknowledged) {
            // The log may lack a sequence, and would refuse the next one.
            self.identity = None;
        }
        deliveries
    }

    /// Sends all batches to their leaders once. Returns the outcomes that are known now.
    async fn attempt(&mut self, waiting: &mut BTreeMap<i32, InFlight>) -> Vec<(i32, Outcome)> {
        let data = waiting.iter().map(|(partition, batch)| {
            (
                *partition,
                PartitionProduceData::default()
                    .with_index(*partition)
                    .with_records(Some(batch.bytes.clone())),
            )
        });
        let requests: Vec<_> = self
            .topic
            .by_leader(data)
            .into_iter()
            .map(|(leader, data)| {
                let topic =
                    TopicProduceData::default().with_name(self.topic.wire_name()).with_partition_data(data);
                let mut request = ProduceRequest::default().with_acks(-1).with_timeout_ms(REQUEST_TIMEOUT_MS);
                if self.refuses_late_jobs {
                    request.unknown_tagged_fields.extend([ON_TIME.flag()]);
                }
                (leader, with_replication_time(request.with_topic_data(vec![topic])))
            })
            .collect();
        let responses = self.topic.exchange(&requests).await;
        let answers = responses
            .iter()
            .flat_map(|response| &response.responses)
            .flat_map(|topic| &topic.partition_responses);
        let mut outcomes = Vec::new();
        for answer in answers {
            let outcome = judge(answer.error_code, answer.base_offset);
            let is_storage_error = answer.error_code == ResponseError::KafkaStorageError.code();
            if is_storage_error || matches!(outcome, Some(Outcome::Refused(_))) {
                self.refusal = answer.error_message.as_ref().map(ToString::to_string);
            }
            waiting
                .entry(answer.index)
                .and_modify(|batch| batch.storage_errors += u64::from(is_storage_error));

            let Some(outcome) = outcome else { continue };
            self.repeats = repeats_in(answer).or(self.repeats.take());
            outcomes.push((answer.index, outcome));
        }
        outcomes
    }

    async fn identity(&mut self) -> Result<&mut Identity, ResponseError> {
        let is_used_up = |identity: &Identity| identity.next.values().any(|next| *next > LAST_SEQUENCE);
        let identity = match self.identity.take().filter(|identity| !is_used_up(identity)) {
            Some(identity) => identity,
            None => self.new_identity().await?,
        };
        Ok(self.identity.insert(identity))
    }

    async fn new_identity(&mut self) -> Result<Identity, ResponseError> {
        let request =
            InitProducerIdRequest::default().with_transactional_id(None).with_transaction_timeout_ms(0);
        let mut attempts = self.topic.client.retry.begin();
        loop {
            let answer = self.topic.client.call_any(&request).await;
            let error = match answer.and_then(|answer| Error::check(answer.error_code, None).map(|()| answer))
            {
                Ok(answer) => {
                    return Ok(Identity {
                        id: answer.producer_id.0,
                        epoch: answer.producer_epoch,
                        next: BTreeMap::new(),
                    });
                }
                Err(error) => error,
            };
            // An unused id does no harm.
            if error.retry() == Retry::Useless || !attempts.again_after(error.cause().as_deref()).await {
                self.refusal = error.cause();
                return Err(error.code().unwrap_or(ResponseError::CoordinatorNotAvailable));
            }
            self.topic.client.rotate();
        }
    }
}

impl Identity {
    /// The sequence of the next batch for this partition.
    fn take(&mut self, partition: i32, records: usize) -> Sequence {
        let next = self.next.entry(partition).or_default();
        let first = *next;
        *next = next.saturating_add(i32::try_from(records).unwrap_or(i32::MAX));
        Sequence { producer: self.id, epoch: self.epoch, first }
    }
}

/// The outcome that an answer for a partition means. `None` if the batch must be sent again.
fn judge(code: i16, base_offset: i64) -> Option<Outcome> {
    let offset = (base_offset >= 0).then_some(base_offset);
    match ResponseError::try_from_code(code) {
        None => Some(Outcome::Acknowledged { offset }),
        // It was stored by an earlier attempt.
        Some(ResponseError::DuplicateSequenceNumber) => Some(Outcome::Acknowledged { offset: None }),
        Some(error) if error.is_retriable() => None,
        Some(error) => Some(Outcome::Refused(error)),
    }
}

/// The jobs that had the ids of a named batch, if the batch was refused for them or has replaced one.
pub fn repeats_in(response: &PartitionProduceResponse) -> Option<Repeats> {
    REPEATS.response_in(&response.unknown_tagged_fields)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_is_sent_again_only_after_errors_that_may_pass() {
        assert_eq!(judge(0, 41), Some(Outcome::Acknowledged { offset: Some(41) }));
        for error in [
            ResponseError::NotLeaderOrFollower,
            ResponseError::RequestTimedOut,
            ResponseError::NotEnoughReplicas,
            ResponseError::KafkaStorageError,
            ResponseError::UnknownTopicOrPartition,
        ] {
            assert_eq!(judge(error.code(), -1), None, "{error}");
        }
        let stored = Outcome::Acknowledged { offset: None };
        assert_eq!(judge(ResponseError::DuplicateSequenceNumber.code(), -1), Some(stored));
        let refused = ResponseError::MessageTooLarge;
        assert_eq!(judge(refused.code(), -1), Some(Outcome::Refused(refused)));
    }

    #[test]
    fn each_partition_has_its_own_sequence() {
        let mut identity = Identity { id: 5, epoch: 0, next: BTreeMap::new() };
        let firsts = [(0, 10), (1, 3), (0, 1), (0, 1)]
            .map(|(partition, records)| identity.take(partition, records).first);
        assert_eq!(firsts, [0, 0, 10, 11]);
    }
}
