//! DeleteShareGroupOffsets: makes a share group without members forget how far it has come in some topics (KIP-932).

use broker_core::service::PartitionError;
use broker_core::service::group::GroupError;
use kafka_protocol::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic;
use kafka_protocol::messages::{ApiKey, DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse};
use manager_metadata::TopicId;
use manager_metadata::access::Operation;

use super::call::{ADMIN_TIMEOUT, Call, CallError};
use super::group_names::{check_named, group};
use crate::error_code;
use crate::need::Need;
use crate::response_budget::Response;
use crate::wire::{Api, Field, Shape, text};

pub(super) const API: Api = Api {
    key: ApiKey::DeleteShareGroupOffsets,
    versions: 0..=0,
    needs: &[Need::group(Operation::Delete), Need::topic(Operation::Read)],
    fields: &[
        Field::new("group id", Shape::Text),
        Field::new("topics", Shape::Structs(&[Field::new("topic name", Shape::Text)])),
    ],
};

pub(super) async fn answer(mut call: Call<'_>) -> Result<Response, CallError> {
    let request: DeleteShareGroupOffsetsRequest = call.decode().await?;
    let response = DeleteShareGroupOffsetsResponse::default();
    let response = match delete(&call, &request).await {
        Ok(topics) => response.with_responses(topics),
        Err(error) => response
            .with_error_code(error_code::of_group(&error).code())
            .with_error_message(Some(text(error))),
    };
    call.answer(&response)
}

async fn delete(
    call: &Call<'_>,
    request: &DeleteShareGroupOffsetsRequest,
) -> Result<Vec<DeleteShareGroupOffsetsResponseTopic>, GroupError> {
    let backend = call.backend();
    check_named(call.authorizer(), Operation::Delete, &request.group_id)?;

    // The last coordinator may just have subscribed the group.
    backend.catch_up(ADMIN_TIMEOUT).await.map_err(|_| GroupError::Unavailable)?;
    let stored = backend.share_group(&request.group_id);
    let find = |name: &str| -> Result<TopicId, PartitionError> {
        call.authorizer().topic(Operation::Read, name)?;
        let id = backend.topic_id(name).map(|(id, _)| id);
        id.filter(|id| stored.as_ref().is_some_and(|stored| stored.reads(*id))).ok_or(PartitionError::Absent)
    };
    let found: Vec<_> = request.topics.iter().map(|topic| find(&topic.topic_name)).collect();
    backend.delete_share_offsets(group(&request.group_id), found.iter().flatten().copied().collect()).await?;

    let topics = request.topics.iter().zip(found).map(|(topic, found)| {
        let response =
            DeleteShareGroupOffsetsResponseTopic::default().with_topic_name(topic.topic_name.clone());
        let error = match found {
            Ok(id) => return response.with_topic_id(id.as_uuid()),
            Err(error) => error,
        };
        let message = match &error {
            PartitionError::Absent => text("the topic does not exist, or the group has no offsets in it"),
            other => text(other),
        };
        response.with_error_code(error_code::of_partition(&error).code()).with_error_message(Some(message))
    });
    Ok(topics.collect())
}

#[cfg(any(test, feature = "testing"))]
pub(super) fn full_request(_version: i16) -> DeleteShareGroupOffsetsRequest {
    use kafka_protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;

    let topic = DeleteShareGroupOffsetsRequestTopic::default().with_topic_name(text("lines").into());
    DeleteShareGroupOffsetsRequest::default().with_group_id(text("jobs").into()).with_topics(vec![topic; 2])
}
