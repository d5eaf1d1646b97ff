//! AlterPartitionReassignments: moves partitions to brokers of the operator's choice (KIP-455). Any broker can do it.
//!
//! A move cannot be cancelled. To end it, name the brokers that the partition should have.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;
use kafka_protocol::messages::alter_partition_reassignments_request::{
    AlterPartitionReassignmentsRequest, ReassignablePartition,
};
use kafka_protocol::messages::alter_partition_reassignments_response::{
    AlterPartitionReassignmentsResponse, ReassignablePartitionResponse, ReassignableTopicResponse,
};
use manager::metadata::access::Operation;
use raft_core::NodeId;

use super::call::{CHANGED_AT_ONCE, Call, CallError, Patience};
use crate::kafka::answer_budget::Answer;
use crate::kafka::rights::Need;
use crate::kafka::wire::{Api, Field, Shape, text};
use crate::kafka::{error_code, gather};
use crate::service::{Placement, TopicError};

pub(super) const API: Api = Api {
    key: ApiKey::AlterPartitionReassignments,
    versions: 0..=0,
    needs: &[Need::cluster(Operation::Alter)],
    fields: &[Field::new("timeout", Shape::Fixed(4)), Field::new("topics", Shape::Structs(TOPIC))],
};
const TOPIC: &[Field] =
    &[Field::new("name", Shape::Text), Field::new("partitions", Shape::Structs(PARTITION))];
const PARTITION: &[Field] =
    &[Field::new("partition index", Shape::Fixed(4)), Field::new("replicas", Shape::Numbers(4))];

/// More than the longest name of a topic.
const NAME_BYTES: usize = 256;

pub(super) async fn answer<B: Placement>(mut call: Call<'_, B>) -> Result<Answer, CallError> {
    let request: AlterPartitionReassignmentsRequest = call.decode().await?;
    if let Err(denied) = call.rights().cluster(Operation::Alter) {
        let response = AlterPartitionReassignmentsResponse::default()
            .with_error_code(error_code::of_denied(denied).code())
            .with_error_message(Some(text(denied)));
        return call.answer(&response);
    }
    let (backend, patience) = (call.backend(), Patience::new(request.timeout_ms));
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        // The error of each partition repeats the name.
        let end = topic.name.char_indices().map(|(at, _)| at).find(|at| *at >= NAME_BYTES);
        let name = &topic.name[..end.unwrap_or(topic.name.len())];
        let results = gather::each(&topic.partitions, CHANGED_AT_ONCE, |partition| async move {
            let moved = async {
                let brokers =
                    brokers(partition).ok_or(TopicError::Unsupported { feature: "cancelling a move" })?;
                backend.move_partition(name, partition.partition_index, brokers, patience.for_next()?).await
            };
            result(partition, moved.await)
        });
        let results = results.await;
        topics.push(ReassignableTopicResponse::default().with_name(topic.name).with_partitions(results));
    }
    let response = AlterPartitionReassignmentsResponse::default().with_error_message(None);
    call.answer(&response.with_responses(topics))
}

/// The brokers that a partition should have. `None` cancels its move. A negative id becomes one that no broker has.
fn brokers(partition: &ReassignablePartition) -> Option<Vec<NodeId>> {
    let brokers = partition.replicas.as_ref()?.iter();
    Some(brokers.map(|id| NodeId::new(u64::try_from(id.0).unwrap_or(u64::MAX))).collect())
}

fn result(
    partition: &ReassignablePartition,
    outcome: Result<(), TopicError>,
) -> ReassignablePartitionResponse {
    let result = ReassignablePartitionResponse::default().with_partition_index(partition.partition_index);
    let Err(error) = outcome else { return result.with_error_message(None) };
    let code = match error {
        TopicError::Placement(_) | TopicError::InvalidReplicas { .. } | TopicError::RepeatedBroker { .. } => {
            ResponseError::InvalidReplicaAssignment
        }
        _ => error_code::of_topic(&error),
    };
    result.with_error_code(code.code()).with_error_message(Some(text(&error)))
}

#[cfg(any(test, feature = "fuzzing"))]
pub(super) fn full_request(_version: i16) -> AlterPartitionReassignmentsRequest {
    use kafka_protocol::messages::alter_partition_reassignments_request::ReassignableTopic;
    let moved = ReassignablePartition::default().with_replicas(Some(vec![1.into(), 2.into()]));
    let cancelled = ReassignablePartition::default().with_partition_index(1).with_replicas(None);
    let topic = ReassignableTopic::default().with_name(text("lines").into());
    AlterPartitionReassignmentsRequest::default().with_topics(vec![
        topic.with_partitions(vec![
            moved, cancelled
        ]);
        2
    ])
}
