//! OffsetForLeaderEpoch: where the records of a leader epoch end (KIP-320).
//!
//! After a change of leader, a consumer asks whether the last record that it has read is still in the log. Here it always
//! is, because consumers see only committed records. But kafka-python reads nothing from a new leader before it has an
//! answer.

use broker_core::record::{LeaderEpoch, Offset};
use broker_core::service::{Backend, PartitionError, TopicKey};
use kafka_protocol::messages::ApiKey;
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderEpochRequest, OffsetForLeaderPartition,
};
use kafka_protocol::messages::offset_for_leader_epoch_response::{
    EpochEndOffset, OffsetForLeaderEpochResponse, OffsetForLeaderTopicResult,
};
use manager_metadata::access::Operation;

use super::call::{Call, CallError};
use super::leader_epoch::{UNSET_EPOCH, check_leader_epoch};
use super::list_offsets::confirm_leaders;
use crate::error_code;
use crate::need::Need;
use crate::response_budget::Response;
use crate::wire::{Api, Field, Shape};

pub(super) const API: Api = Api {
    key: ApiKey::OffsetForLeaderEpoch,
    versions: 2..=4,
    needs: &[Need::topic(Operation::Describe)],
    fields: &[
        Field::new("replica id", Shape::Fixed(4)).since(3),
        Field::new("topics", Shape::Structs(TOPIC)),
    ],
};
const TOPIC: &[Field] =
    &[Field::new("topic", Shape::Text), Field::new("partitions", Shape::Structs(PARTITION))];
const PARTITION: &[Field] = &[
    Field::new("partition", Shape::Fixed(4)),
    Field::new("current leader epoch", Shape::Fixed(4)),
    Field::new("leader epoch", Shape::Fixed(4)),
];

pub(super) async fn answer(mut call: Call<'_>) -> Result<Response, CallError> {
    let request: OffsetForLeaderEpochRequest = call.decode().await?;
    let backend = call.backend();
    let allowed: Vec<_> = request
        .topics
        .iter()
        .map(|topic| call.authorizer().topic(Operation::Describe, &topic.topic))
        .collect();

    let mut wanted = Vec::new();
    for (topic, _) in request.topics.iter().zip(&allowed).filter(|(_, allowed)| allowed.is_ok()) {
        wanted.extend(topic.partitions.iter().map(|it| (TopicKey::Name(&topic.topic), it.partition)));
    }
    // From a leader that was replaced, a consumer would hear that records are gone which it has read from the new one.
    let mut confirmed = confirm_leaders(backend, &wanted).await.into_iter();

    let topics = request.topics.into_iter().zip(allowed).map(|(topic, allowed)| {
        let partitions = topic.partitions.iter().map(|partition| {
            let response = EpochEndOffset::default().with_partition(partition.partition);
            let leads =
                allowed.map_err(PartitionError::from).and_then(|()| confirmed.next().unwrap_or(Ok(())));
            match leads.and_then(|()| end(backend, &topic.topic, partition)) {
                Ok(Some((epoch, end))) => {
                    response.with_leader_epoch(epoch.as_i32()).with_end_offset(end.as_i64())
                }
                Ok(None) => response.with_leader_epoch(-1).with_end_offset(-1),
                Err(error) => response
                    .with_leader_epoch(-1)
                    .with_end_offset(-1)
                    .with_error_code(error_code::of_partition(&error).code()),
            }
        });
        let partitions = partitions.collect();
        OffsetForLeaderTopicResult::default().with_topic(topic.topic).with_partitions(partitions)
    });

    let response = OffsetForLeaderEpochResponse::default().with_topics(topics.collect());
    call.answer(&response)
}

/// The end of the requested epoch. `None` if the client names no epoch, or one that has not begun.
fn end(
    backend: &dyn Backend,
    topic: &str,
    requested: &OffsetForLeaderPartition,
) -> Result<Option<(LeaderEpoch, Offset)>, PartitionError> {
    let partition = backend.partition(topic.into(), requested.partition)?;
    let current = partition.watch().borrow().serving()?;
    check_leader_epoch(current, requested.current_leader_epoch)?;

    let Some(epoch) = LeaderEpoch::from_wire(requested.leader_epoch) else { return Ok(None) };
    if requested.leader_epoch == UNSET_EPOCH {
        // A committed offset with this epoch can be anywhere in the log. If the epoch ended before that offset, the
        // consumer would conclude that the log was truncated, and read the records again.
        return Ok(partition.end_of_epoch(current).map(|(_, end)| (epoch, end)));
    }
    Ok(partition.end_of_epoch(epoch))
}

#[cfg(any(test, feature = "testing"))]
pub(super) fn full_request(_version: i16) -> OffsetForLeaderEpochRequest {
    use kafka_protocol::messages::offset_for_leader_epoch_request::OffsetForLeaderTopic;

    use crate::wire::text;
    let partitions = vec![OffsetForLeaderPartition::default(); 3];
    let topic = OffsetForLeaderTopic::default().with_topic(text("lines").into()).with_partitions(partitions);
    OffsetForLeaderEpochRequest::default().with_topics(vec![topic; 2])
}
