//! Appends messages to partitions. Those without a sequence that wait for the same partition share a batch.

use std::sync::Arc;

use axum::body::Bytes;
use broker_core::record::builder::{self, NewRecord, Sequence};
use futures_util::future::BoxFuture;
use kafka_protocol::messages::produce_request::{PartitionProduceData, ProduceRequest, TopicProduceData};
use kafka_protocol::protocol::StrBytes;
use raft_core::NodeId;

use crate::coalescing::Part;
use crate::failed::{Failed, RETRY_TIMEOUT};
use crate::gateway::{Gateway, SMALL_BYTES};

/// The batch of a producer without an id.
pub(crate) const UNNUMBERED: Sequence = Sequence { producer: -1, epoch: -1, first: -1 };
/// The most bytes of messages in a shared batch. A worker that leases one of them makes the leader read all.
const SHARED_BYTES: usize = 128 << 10;
/// More than the header of a batch.
pub(crate) const HEADER_ROOM: usize = 100;

/// A message that waits for a batch.
pub(crate) struct Append(NewRecord);

/// With the leader in it, no message waits behind a call to an earlier leader that hangs.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct Target {
    topic: Arc<str>,
    partition: i32,
    leader: NodeId,
}

impl Part for Append {
    type Key = Target;
    /// `None` if the batch was refused, perhaps because of another message.
    type Outcome = Option<Result<i64, Failed>>;
    /// Batches replicate side by side. With one, a message would often wait for two commits.
    const IN_FLIGHT: usize = 2;

    fn size(&self) -> usize {
        self.0.size()
    }

    fn room(gateway: &Gateway, target: &Target) -> usize {
        let limit = gateway.backend.batch_rules((*target.topic).into()).max_bytes;
        limit.saturating_sub(HEADER_ROOM).min(SHARED_BYTES)
    }

    fn call<'a>(
        gateway: &'a Gateway,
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
    /// Appends a message without a sequence. Returns its offset once it is committed.
    pub(crate) async fn append_message(
        self: &Arc<Self>,
        topic: &str,
        partition: i32,
        record: &NewRecord,
    ) -> Result<i64, Failed> {
        // A large one stays with its request, which holds the permit for its memory.
        if record.size() <= SMALL_BYTES {
            let target = Target { topic: topic.into(), partition, leader: self.leader(topic, partition)? };
            let outcome = self.appends.run(self, target, Append(record.clone())).await;
            if let Some(outcome) =
                outcome.ok_or_else(|| Failed::Unknown("its batch has failed".to_owned()))?
            {
                return outcome;
            }
        }
        self.append(topic, partition, builder::encode(UNNUMBERED, std::slice::from_ref(record))).await
    }

    /// Appends a batch to a partition. Returns its offset once it is committed.
    pub(crate) async fn append(&self, topic: &str, partition: i32, batch: Bytes) -> Result<i64, Failed> {
        let leader = self.leader(topic, partition)?;
        let data = PartitionProduceData::default().with_index(partition).with_records(Some(batch));
        let data = TopicProduceData::default()
            .with_name(StrBytes::from_string(topic.to_owned()).into())
            .with_partition_data(vec![data]);
        let request = ProduceRequest::default()
            .with_acks(-1)
            .with_timeout_ms(RETRY_TIMEOUT.as_millis() as i32)
            .with_topic_data(vec![data]);
        let response = self.call(leader, &request, 2 * RETRY_TIMEOUT).await?;
        let answered = response.responses.into_iter().flat_map(|topic| topic.partition_responses).next();
        let answered =
            answered.ok_or_else(|| Failed::Unknown("the leader's response is empty".to_owned()))?;
        match Failed::from_code(answered.error_code, answered.error_message.as_deref()) {
            Some(failed) => Err(failed),
            None => Ok(answered.base_offset),
        }
    }
}
