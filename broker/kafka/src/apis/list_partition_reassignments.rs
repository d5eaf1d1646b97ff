//! ListPartitionReassignments: the partitions that users are moving to other brokers (KIP-455).

use std::collections::HashSet;

use broker_core::service::MovingPartition;
use kafka_protocol::messages::ApiKey;
use kafka_protocol::messages::list_partition_reassignments_request::ListPartitionReassignmentsRequest;
use kafka_protocol::messages::list_partition_reassignments_response::{
    ListPartitionReassignmentsResponse, OngoingPartitionReassignment, OngoingTopicReassignment,
};
use manager_metadata::access::Operation;

use super::call::{Call, CallError};
use crate::broker_id::broker_id;
use crate::error_code;
use crate::need::Need;
use crate::response_budget::Response;
use crate::wire::{Api, Field, Shape, text};

pub(super) const API: Api = Api {
    key: ApiKey::ListPartitionReassignments,
    versions: 0..=0,
    needs: &[Need::cluster(Operation::Describe)],
    fields: &[Field::new("timeout", Shape::Fixed(4)), Field::new("topics", Shape::Structs(TOPIC))],
};
const TOPIC: &[Field] =
    &[Field::new("name", Shape::Text), Field::new("partition indexes", Shape::Numbers(4))];

pub(super) async fn answer(mut call: Call<'_>) -> Result<Response, CallError> {
    let request: ListPartitionReassignmentsRequest = call.decode().await?;
    if let Err(denied) = call.authorizer().cluster(Operation::Describe) {
        let response = ListPartitionReassignmentsResponse::default()
            .with_error_code(error_code::of_denied(denied).code())
            .with_error_message(Some(text(denied)));
        return call.answer(&response);
    }

    let asked: Option<HashSet<(&str, i32)>> = request.topics.as_ref().map(|topics| {
        let partitions = topics.iter().flat_map(|topic| {
            topic.partition_indexes.iter().map(|partition| (topic.name.as_str(), *partition))
        });
        partitions.collect()
    });
    let is_asked = |moving: &MovingPartition| {
        asked.as_ref().is_none_or(|asked| asked.contains(&(&*moving.topic, moving.partition)))
    };

    let mut topics: Vec<OngoingTopicReassignment> = Vec::new();
    for moving in call.backend().moving().await.into_iter().filter(is_asked) {
        let removing = call.backend().removing(&moving.topic, moving.partition);
        let partition = OngoingPartitionReassignment::default()
            .with_partition_index(moving.partition)
            .with_replicas(moving.replicas.iter().chain(&removing).copied().map(broker_id).collect())
            .with_removing_replicas(removing.into_iter().map(broker_id).collect())
            .with_adding_replicas(moving.adding.into_iter().map(broker_id).collect());
        match topics.last_mut() {
            Some(topic) if topic.name.as_str() == &*moving.topic => topic.partitions.push(partition),
            _ => {
                let topic = OngoingTopicReassignment::default().with_name(text(&moving.topic).into());
                topics.push(topic.with_partitions(vec![partition]));
            }
        }
    }

    let response = ListPartitionReassignmentsResponse::default().with_error_message(None);
    call.answer_of_any_size(&response.with_topics(topics)).await
}

#[cfg(any(test, feature = "testing"))]
pub(super) fn full_request(_version: i16) -> ListPartitionReassignmentsRequest {
    use kafka_protocol::messages::list_partition_reassignments_request::ListPartitionReassignmentsTopics;
    let topic = ListPartitionReassignmentsTopics::default().with_name(text("lines").into());
    ListPartitionReassignmentsRequest::default().with_topics(Some(vec![
        topic.with_partition_indexes(vec![
            0, 1
        ]);
        2
    ]))
}
