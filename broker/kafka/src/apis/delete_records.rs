//! DeleteRecords: deletes the records of a partition before an offset (KIP-107).

use std::time::Duration;

use broker_core::record::Offset;
use broker_core::service::{Backend, Denied, PartitionError};
use kafka_protocol::messages::ApiKey;
use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsRequest};
use kafka_protocol::messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsResponse, DeleteRecordsTopicResult,
};
use manager_metadata::access::Operation;
use tokio::time::Instant;

use super::call::{Call, CallError, client_timeout};
use crate::need::Need;
use crate::response_budget::Response;
use crate::wire::{Api, Field, Shape};
use crate::{error_code, gather};

pub(super) const API: Api = Api {
    key: ApiKey::DeleteRecords,
    versions: 0..=2,
    needs: &[Need::topic(Operation::Delete)],
    fields: &[Field::new("topics", Shape::Structs(TOPIC)), Field::new("timeout", Shape::Fixed(4))],
};
const TOPIC: &[Field] =
    &[Field::new("name", Shape::Text), Field::new("partitions", Shape::Structs(PARTITION))];
const PARTITION: &[Field] =
    &[Field::new("partition index", Shape::Fixed(4)), Field::new("offset", Shape::Fixed(8))];

/// How many partitions of a topic are changed at the same time.
const AT_ONCE: usize = 16;
/// The least time for a request. Some clients send the timeout 0, with which Kafka still deletes the records.
const LEAST_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) async fn answer(mut call: Call<'_>) -> Result<Response, CallError> {
    let request: DeleteRecordsRequest = call.decode().await?;
    let deadline = Instant::now() + client_timeout(request.timeout_ms).max(LEAST_TIMEOUT);
    let backend = call.backend();
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in &request.topics {
        let allowed = call.authorizer().topic(Operation::Delete, &topic.name);
        let delete = |partition| delete(backend, &topic.name, allowed, partition, deadline);
        let partitions = gather::each(&topic.partitions, AT_ONCE, delete).await;
        topics.push(
            DeleteRecordsTopicResult::default().with_name(topic.name.clone()).with_partitions(partitions),
        );
    }
    call.answer(&DeleteRecordsResponse::default().with_topics(topics))
}

async fn delete(
    backend: &dyn Backend,
    topic: &str,
    allowed: Result<(), Denied>,
    requested: &DeleteRecordsPartition,
    deadline: Instant,
) -> DeleteRecordsPartitionResult {
    let number = requested.partition_index;
    let timeout = deadline.saturating_duration_since(Instant::now());
    let deleted = match (allowed, requested.offset) {
        (Err(denied), _) => Err(denied.into()),
        _ if timeout.is_zero() => Err(PartitionError::Overloaded),
        (_, -1) => backend.delete_records(topic, number, None, timeout).await,
        (_, 0..) => backend.delete_records(topic, number, Some(Offset::new(requested.offset)), timeout).await,
        // No partition has this offset either. So the errors of the partition come first, as in Kafka.
        _ => backend.delete_records(topic, number, Some(Offset::new(i64::MAX)), timeout).await,
    };
    let result = DeleteRecordsPartitionResult::default().with_partition_index(number);
    match deleted {
        Ok(start) => result.with_low_watermark(start.as_i64()),
        Err(error) => result.with_low_watermark(-1).with_error_code(error_code::of_partition(&error).code()),
    }
}

#[cfg(any(test, feature = "testing"))]
pub(super) fn full_request(_version: i16) -> DeleteRecordsRequest {
    use kafka_protocol::messages::delete_records_request::DeleteRecordsTopic;

    use crate::wire::text;
    let partition = DeleteRecordsPartition::default().with_partition_index(1).with_offset(7);
    let topic = DeleteRecordsTopic::default()
        .with_name(text("a").into())
        .with_partitions(vec![partition.clone(), partition]);
    DeleteRecordsRequest::default().with_topics(vec![topic.clone(), topic]).with_timeout_ms(5)
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use bytes::BytesMut;
    use kafka_protocol::messages::delete_records_request::DeleteRecordsTopic;
    use kafka_protocol::protocol::Encodable;

    use super::*;
    use crate::Limits;
    use crate::apis::SERVED;
    use crate::context::ServerContext;
    use crate::session::Session;
    use crate::testing::broker::{Commits, FakeBroker};
    use crate::wire::{Request, text};

    /// Each 16 partitions once had the whole timeout, so a request could hold its connection for hours.
    #[tokio::test(start_paused = true)]
    async fn the_timeout_covers_the_whole_request() {
        let context =
            ServerContext::new(FakeBroker::with_lines(Commits::Overloaded), SERVED, Limits::default());
        let partitions = (0..100).map(|index| DeleteRecordsPartition::default().with_partition_index(index));
        let topic = DeleteRecordsTopic::default()
            .with_name(text("lines").into())
            .with_partitions(partitions.collect());
        let request = DeleteRecordsRequest::default().with_topics(vec![topic; 3]).with_timeout_ms(5_000);
        let mut frame = BytesMut::from(&b"\0\x15\0\x01\0\0\0\x01\xff\xff"[..]);
        request.encode(&mut frame, 1).expect("encodes");
        let mut request = Request::parse(frame.freeze(), SERVED).expect("a request");
        let (begun, address) = (Instant::now(), SocketAddr::from(([127, 0, 0, 1], 1)));
        let session = Session::new(address, address);
        answer(Call::new(&context, &session, &mut request)).await.expect("well formed");
        assert_eq!(begun.elapsed(), Duration::from_secs(5));
    }
}
