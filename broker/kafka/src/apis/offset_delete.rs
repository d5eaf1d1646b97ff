//! OffsetDelete: deletes committed offsets of topics that the group no longer reads (KIP-496).

use std::collections::HashSet;

use broker_core::service::Backend;
use broker_core::service::group::{GroupTopic, TopicPartitions};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;
use kafka_protocol::messages::offset_delete_request::{OffsetDeleteRequest, OffsetDeleteRequestTopic};
use kafka_protocol::messages::offset_delete_response::{
    OffsetDeleteResponse, OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use manager_metadata::access::Operation;
use manager_metadata::{PartitionId, TopicName};

use super::call::{Call, CallError};
use super::group_names::{check_named, group};
use crate::error_code;
use crate::need::Need;
use crate::response_budget::Response;
use crate::wire::{Api, Field, Shape};

pub(super) const API: Api = Api {
    key: ApiKey::OffsetDelete,
    versions: 0..=0,
    needs: &[Need::group(Operation::Delete), Need::topic(Operation::Read)],
    fields: &[Field::new("group id", Shape::Text), Field::new("topics", Shape::Structs(TOPIC))],
};
const TOPIC: &[Field] =
    &[Field::new("name", Shape::Text), Field::new("partitions", Shape::Structs(PARTITION))];
const PARTITION: &[Field] = &[Field::new("partition index", Shape::Fixed(4))];

pub(super) async fn answer(mut call: Call<'_>) -> Result<Response, CallError> {
    let request: OffsetDeleteRequest = call.decode().await?;
    if let Err(error) = check_named(call.authorizer(), Operation::Delete, &request.group_id) {
        let code = error_code::of_group(&error).code();
        return call.answer(&OffsetDeleteResponse::default().with_error_code(code));
    }

    let known =
        request.topics.iter().map(|topic| match call.authorizer().topic(Operation::Read, &topic.name) {
            Ok(()) => partitions(call.backend(), topic).ok_or(ResponseError::UnknownTopicOrPartition),
            Err(denied) => Err(error_code::of_denied(denied)),
        });
    let known: Vec<Result<TopicPartitions, ResponseError>> = known.collect();

    let deletion = known.iter().flatten().cloned().collect();
    let kept = match call.backend().delete_offsets(group(&request.group_id), deletion).await {
        Ok(kept) => kept,
        Err(error) => {
            let code = error_code::of_group(&error).code();
            return call.answer(&OffsetDeleteResponse::default().with_error_code(code));
        }
    };

    let kept: HashSet<&str> = kept.iter().map(TopicName::as_str).collect();
    let topics = request.topics.iter().zip(&known).map(|(topic, known)| {
        let code = match known {
            Err(error) => error.code(),
            Ok(_) if kept.contains(topic.name.as_str()) => ResponseError::GroupSubscribedToTopic.code(),
            Ok(_) => 0,
        };
        let existing: Option<HashSet<i32>> = known
            .as_ref()
            .ok()
            .map(|known| known.partitions.iter().map(|number| number.to_kafka()).collect());
        let partitions = topic.partitions.iter().map(|partition| {
            let is_unknown = existing.as_ref().is_some_and(|all| !all.contains(&partition.partition_index));
            OffsetDeleteResponsePartition::default()
                .with_partition_index(partition.partition_index)
                .with_error_code(if is_unknown {
                    ResponseError::UnknownTopicOrPartition.code()
                } else {
                    code
                })
        });
        OffsetDeleteResponseTopic::default()
            .with_name(topic.name.clone())
            .with_partitions(partitions.collect())
    });

    call.answer(&OffsetDeleteResponse::default().with_topics(topics.collect()))
}

/// The partitions of the request that exist; `None` if there is no such topic.
fn partitions(catalog: &dyn Backend, topic: &OffsetDeleteRequestTopic) -> Option<TopicPartitions> {
    let name = TopicName::new(topic.name.as_str()).ok()?;
    let (id, count) = catalog.topic_id(name.as_str())?;
    let numbers = topic.partitions.iter().filter_map(|p| PartitionId::from_kafka(p.partition_index));
    let numbers = numbers.filter(|number| number.as_usize() < count);
    Some(TopicPartitions { topic: GroupTopic { id, name }, partitions: numbers.collect() })
}

#[cfg(any(test, feature = "testing"))]
pub(super) fn full_request(_version: i16) -> OffsetDeleteRequest {
    use crate::wire::text;
    let partitions = vec![Default::default(); 2];
    let topic =
        OffsetDeleteRequestTopic::default().with_name(text("lines").into()).with_partitions(partitions);
    OffsetDeleteRequest::default().with_group_id(text("group").into()).with_topics(vec![topic; 2])
}
