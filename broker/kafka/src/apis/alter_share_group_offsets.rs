//! AlterShareGroupOffsets: makes a share group without members begin anew at other offsets (KIP-932).

use broker_core::service::group::GroupError;
use broker_core::service::{Denied, PartitionError};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;
use kafka_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use kafka_protocol::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponse, AlterShareGroupOffsetsResponsePartition,
    AlterShareGroupOffsetsResponseTopic,
};
use manager_metadata::access::Operation;
use manager_metadata::groups::{GroupRefused, OffsetReset};
use manager_metadata::{PartitionId, TopicId};

use super::call::{ADMIN_TIMEOUT, Call, CallError};
use super::group_names::{check_named, group};
use crate::error_code;
use crate::need::Need;
use crate::response_budget::Response;
use crate::wire::{Api, Field, Shape, text};

pub(super) const API: Api = Api {
    key: ApiKey::AlterShareGroupOffsets,
    versions: 0..=0,
    needs: &[Need::group(Operation::Read), Need::topic(Operation::Read)],
    fields: &[Field::new("group id", Shape::Text), Field::new("topics", Shape::Structs(TOPIC))],
};
const TOPIC: &[Field] =
    &[Field::new("topic name", Shape::Text), Field::new("partitions", Shape::Structs(PARTITION))];
const PARTITION: &[Field] =
    &[Field::new("partition index", Shape::Fixed(4)), Field::new("start offset", Shape::Fixed(8))];

pub(super) async fn answer(mut call: Call<'_>) -> Result<Response, CallError> {
    let request: AlterShareGroupOffsetsRequest = call.decode().await?;
    let response = AlterShareGroupOffsetsResponse::default();
    let response = match alter(&call, &request).await {
        Ok(topics) => response.with_responses(topics),
        Err(error) => response
            .with_error_code(error_code::of_group(&error).code())
            .with_error_message(Some(text(error))),
    };
    call.answer(&response)
}

async fn alter(
    call: &Call<'_>,
    request: &AlterShareGroupOffsetsRequest,
) -> Result<Vec<AlterShareGroupOffsetsResponseTopic>, GroupError> {
    check_named(call.authorizer(), Operation::Read, &request.group_id)?;
    // Another broker may just have created a topic.
    call.backend().catch_up(ADMIN_TIMEOUT).await.map_err(|_| GroupError::Unavailable)?;
    let mut resets = Vec::new();
    let topics = request.topics.iter().map(|topic| check_topic(call, topic, &mut resets)).collect();
    call.backend().reset_share_offsets(group(&request.group_id), resets).await?;
    Ok(topics)
}

/// Adds the valid partitions to `resets`. Returns the response for the case that these succeed.
fn check_topic(
    call: &Call<'_>,
    topic: &AlterShareGroupOffsetsRequestTopic,
    resets: &mut Vec<OffsetReset>,
) -> AlterShareGroupOffsetsResponseTopic {
    let (backend, name) = (call.backend(), topic.topic_name.as_str());
    let found = call.authorizer().topic(Operation::Read, name).map(|()| backend.topic_id(name));
    let is_internal = backend.is_internal(name);
    let partitions = topic.partitions.iter().map(|partition| {
        let response = AlterShareGroupOffsetsResponsePartition::default()
            .with_partition_index(partition.partition_index);
        match reset(found, is_internal, partition) {
            Ok(reset) => {
                resets.push(reset);
                response
            }
            Err((code, why)) => response.with_error_code(code.code()).with_error_message(Some(text(why))),
        }
    });
    AlterShareGroupOffsetsResponseTopic::default()
        .with_topic_name(topic.topic_name.clone())
        .with_topic_id(found.ok().flatten().map(|(id, _)| id.as_uuid()).unwrap_or_default())
        .with_partitions(partitions.collect())
}

/// `topic` has the id of the topic and the number of its partitions, if it exists.
fn reset(
    topic: Result<Option<(TopicId, usize)>, Denied>,
    is_internal: bool,
    wanted: &AlterShareGroupOffsetsRequestPartition,
) -> Result<OffsetReset, (ResponseError, String)> {
    let failed = |error: PartitionError| (error_code::of_partition(&error), error.to_string());
    let found =
        topic.map_err(|denied| failed(denied.into()))?.zip(PartitionId::from_kafka(wanted.partition_index));
    let found = found.filter(|((_, count), partition)| partition.as_usize() < *count);
    let ((topic, _), partition) = found.ok_or_else(|| failed(PartitionError::Absent))?;
    match wanted.start_offset {
        _ if is_internal => Err(failed(PartitionError::Internal)),
        offset @ OffsetReset::CONFIGURED.. => Ok(OffsetReset { topic, partition, offset }),
        offset => Err((ResponseError::InvalidRequest, GroupRefused::BadOffset { offset }.to_string())),
    }
}

#[cfg(any(test, feature = "testing"))]
pub(super) fn full_request(_version: i16) -> AlterShareGroupOffsetsRequest {
    let topic = AlterShareGroupOffsetsRequestTopic::default()
        .with_topic_name(text("lines").into())
        .with_partitions(vec![AlterShareGroupOffsetsRequestPartition::default(); 2]);
    AlterShareGroupOffsetsRequest::default().with_group_id(text("jobs").into()).with_topics(vec![topic; 2])
}
