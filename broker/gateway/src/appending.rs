//! Appends messages to partitions. Those without a sequence that wait for the same partition share a batch.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use axum::body::Bytes;
use axum::http::StatusCode;
use broker_core::protocol::LATE_JOB;
use broker_core::protocol::extensions::ON_TIME;
use broker_core::record::builder::{self, NewRecord, Sequence};
use broker_core::record::timestamp::with_topic_name;
use broker_core::service::TopicInfo;
use futures_util::future::BoxFuture;
use kafka_protocol::messages::produce_request::{PartitionProduceData, ProduceRequest, TopicProduceData};
use kafka_protocol::messages::produce_response::PartitionProduceResponse;
use kafka_protocol::protocol::StrBytes;
use manager_metadata::access::{Operation, Resource};
use raft_core::NodeId;

use crate::auth::Principal;
use crate::coalescing::Part;
use crate::error::HttpError;
use crate::failed::{Failed, RETRY_TIMEOUT, retry};
use crate::gateway::{Gateway, SMALL_BYTES};

/// The batch of a producer without an id.
pub(crate) const UNNUMBERED: Sequence = Sequence { producer: -1, epoch: -1, first: -1 };
/// The most bytes of messages in a shared batch. A worker that leases one of them makes the leader read all.
pub(crate) const SHARED_BYTES: usize = 128 << 10;
/// More than the header of a batch.
const HEADER_ROOM: usize = 100;

/// A message that waits for a batch.
pub(crate) struct Append(NewRecord);

/// With the leader in it, no message waits behind a call to an earlier leader that hangs.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct Target {
    pub(crate) topic: Arc<str>,
    pub(crate) partition: i32,
    leader: NodeId,
}

impl Target {
    pub(crate) fn of(topic: &TopicInfo, partition: i32) -> Option<Self> {
        Some(Self { topic: topic.name.clone(), partition, leader: reachable_leader(topic, partition)? })
    }
}

fn reachable_leader(topic: &TopicInfo, partition: i32) -> Option<NodeId> {
    let found = topic.partitions.get(usize::try_from(partition).ok()?)?;
    found.leader.map(|(leader, _)| leader).filter(|leader| !found.offline.contains(leader))
}

impl Part for Append {
    type Key = Target;
    /// `None` if the batch was refused, perhaps because of another message.
    type Outcome = Option<Result<i64, Failed>>;
    /// Batches replicate side by side. With one, a message would often wait for two commits.
    const IN_FLIGHT: usize = 2;
    /// A batch costs every replica far more than a message in it does.
    const GATHERS: bool = true;

    fn size(&self) -> usize {
        self.0.size()
    }

    fn room(gateway: &Gateway, target: &Target) -> usize {
        gateway.batch_room(&target.topic)
    }

    fn call<'a>(
        gateway: &'a Arc<Gateway>,
        target: &'a Target,
        parts: Vec<Self>,
    ) -> BoxFuture<'a, Vec<Self::Outcome>> {
        Box::pin(async move {
            let records: Vec<_> = parts.into_iter().map(|part| part.0).collect();
            let batch = builder::encode(UNNUMBERED, &records);
            let appended = gateway.append(&target.topic, target.partition, batch).await;
            let is_known = records.len() == 1 || !matches!(appended, Err(Failed::Refused(_)));
            let outcome = |delta| is_known.then(|| appended.clone().map(|first| first + delta));
            (0..records.len() as i64).map(outcome).collect()
        })
    }
}

impl Gateway {
    /// The topic with this name. It is created on first use if the broker and the user's ACLs allow that.
    pub(crate) async fn topic_to_write(
        &self,
        principal: &Principal,
        name: &str,
    ) -> Result<Arc<TopicInfo>, HttpError> {
        let may_create = || {
            let topic = Resource::Topic(name);
            if self.may(principal, Operation::Create, &Resource::Cluster) {
                true
            } else if self.backend.creates_on_first_use() {
                // The ACLs alone decide, so a denial belongs in the audit log.
                self.check(principal, Operation::Create, topic).is_ok()
            } else {
                self.may(principal, Operation::Create, &topic)
            }
        };

        match self.topic(name).await {
            Err(error) if error.status == StatusCode::NOT_FOUND && may_create() => {
                self.topic_for_messages(name).await
            }
            found => found,
        }
    }

    /// The partition for a message without a key. The partitions take turns, but messages that arrive together go to the
    /// same one, so that they fill one batch and not one for each partition (like the sticky partitioner of KIP-480).
    pub(crate) fn next_partition(&self, topic: &TopicInfo) -> i32 {
        let led: Vec<_> =
            (0..topic.partitions.len() as i32).filter(|at| reachable_leader(topic, *at).is_some()).collect();
        let target_of = |turn: usize| Target::of(topic, *led.get(turn % led.len().max(1))?);

        let previous = target_of(self.turn.load(Ordering::Relaxed).wrapping_sub(1));
        let gathering = previous.filter(|target| self.appends.is_gathering(target));
        let target = gathering.or_else(|| target_of(self.turn.fetch_add(1, Ordering::Relaxed)));

        target.map_or(0, |target| target.partition)
    }

    /// How many bytes of messages may share a batch of this topic.
    pub(crate) fn batch_room(&self, topic: &str) -> usize {
        let limit = self.backend.batch_rules(topic.into()).max_bytes;
        limit.saturating_sub(HEADER_ROOM).min(SHARED_BYTES)
    }

    /// Appends a message without a sequence, and retries while that is safe. Returns its offset once it is committed.
    pub(crate) async fn append_message(
        self: &Arc<Self>,
        topic: &TopicInfo,
        partition: i32,
        record: &NewRecord,
    ) -> Result<i64, HttpError> {
        // A look-up describes all partitions of the topic, so the first attempt uses the request's own.
        let is_first = AtomicBool::new(true);
        retry(|| {
            let known = Target::of(topic, partition).filter(|_| is_first.swap(false, Ordering::Relaxed));
            self.append_message_once(&topic.name, partition, known, record)
        })
        .await
    }

    async fn append_message_once(
        self: &Arc<Self>,
        topic: &str,
        partition: i32,
        known: Option<Target>,
        record: &NewRecord,
    ) -> Result<i64, Failed> {
        // A large one stays with its request, which holds the permit for its memory.
        if record.size() <= SMALL_BYTES {
            let target = known.map_or_else(|| self.target(topic, partition), Ok)?;
            let outcome = self.appends.run(self, target, Append(record.clone())).await;
            if let Some(outcome) = outcome
                .ok_or_else(|| Failed::Unknown("the batch that contained the message failed".to_owned()))?
            {
                return outcome;
            }
        }
        self.append(topic, partition, builder::encode(UNNUMBERED, std::slice::from_ref(record))).await
    }

    /// The partition with its present leader.
    pub(crate) fn target(&self, topic: &str, partition: i32) -> Result<Target, Failed> {
        Ok(Target { topic: topic.into(), partition, leader: self.leader(topic, partition)? })
    }

    /// Appends a batch to a partition. Returns its offset once it is committed.
    pub(crate) async fn append(&self, topic: &str, partition: i32, batch: Bytes) -> Result<i64, Failed> {
        offset_in(&self.send_batch(topic, partition, batch).await?, topic)
    }

    /// Sends a batch to the leader of its partition, and returns the leader's response.
    pub(crate) async fn send_batch(
        &self,
        topic: &str,
        partition: i32,
        batch: Bytes,
    ) -> Result<PartitionProduceResponse, Failed> {
        let leader = self.leader(topic, partition)?;
        let data = PartitionProduceData::default().with_index(partition).with_records(Some(batch));
        let data = TopicProduceData::default()
            .with_name(StrBytes::from_string(topic.to_owned()).into())
            .with_partition_data(vec![data]);
        let request = ProduceRequest::default()
            .with_acks(-1)
            .with_timeout_ms(RETRY_TIMEOUT.as_millis() as i32)
            .with_topic_data(vec![data])
            .with_unknown_tagged_fields([ON_TIME.flag()].into());
        let mut request = broker_client::with_replication_time(request);
        // The HTTP client must get its response before the server closes the connection.
        request.timeout_ms = request.timeout_ms.min(3 * RETRY_TIMEOUT.as_millis() as i32);

        let response = self.call(leader, &request, 2 * RETRY_TIMEOUT).await?;
        let answered = response.responses.into_iter().flat_map(|topic| topic.partition_responses).next();
        answered.ok_or_else(|| Failed::Unknown("the leader's response is empty".to_owned()))
    }
}

/// The offset of a committed batch.
pub(crate) fn offset_in(answered: &PartitionProduceResponse, topic: &str) -> Result<i64, Failed> {
    let message = answered.error_message.as_ref().map(|message| with_topic_name(message, topic));
    if answered.error_code == LATE_JOB {
        // Client libraries repeat a request after 429 or 5xx, and the limit may last for days.
        let error = HttpError::new(StatusCode::UNPROCESSABLE_ENTITY, message.unwrap_or_default());
        return Err(Failed::Refused(error));
    }

    match Failed::from_code(answered.error_code, message.as_deref()) {
        Some(failed) => Err(failed),
        None => Ok(answered.base_offset),
    }
}

/// Refuses a message that exceeds the topic's `limit` even in a batch of its own.
pub(crate) fn check_size(record: &NewRecord, topic: &str, limit: usize) -> Result<(), HttpError> {
    let exact_size = || builder::encode(UNNUMBERED, std::slice::from_ref(record)).len();

    if record.size() + HEADER_ROOM > limit && exact_size() > limit {
        Err(too_large(topic, limit))
    } else {
        Ok(())
    }
}

pub(crate) fn too_large(topic: &str, limit: usize) -> HttpError {
    let message = format!(
        "the message exceeds the length limit of topic '{topic}': max.message.bytes={limit}, which includes the key, the \
         headers and about 70 bytes of overhead"
    );
    HttpError::new(StatusCode::PAYLOAD_TOO_LARGE, message)
}
