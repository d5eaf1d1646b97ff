//! OffsetCommit: a consumer keeps how far it has read.

use broker_core::service::group::*;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;
use kafka_protocol::messages::offset_commit_request::OffsetCommitRequest;
use kafka_protocol::messages::offset_commit_response::{
    OffsetCommitResponse, OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use manager_metadata::access::Operation;

use super::call::{Call, CallError};
use super::group_names::{duration, group, instance, member};
use super::sent_offsets::{self, SentOffset};
use crate::error_code;
use crate::need::Need;
use crate::response_budget::Response;
use crate::wire::{Api, Field, Shape, TopicIds, TopicIdsRequest, WithTopicIds};

pub(super) const API: Api = Api {
    key: ApiKey::OffsetCommit,
    versions: 2..=IDS_SINCE,
    needs: &[Need::group(Operation::Read), Need::topic(Operation::Read)],
    fields: &[
        Field::new("group id", Shape::Text),
        Field::new("generation id", Shape::Fixed(4)),
        Field::new("member id", Shape::Text),
        Field::new("group instance id", Shape::Text).since(7),
        Field::new("retention time", Shape::Fixed(8)).until(4),
        Field::new("topics", Shape::Structs(TOPIC)),
    ],
};
const TOPIC: &[Field] =
    &[Field::new("topic", Shape::Topic(IDS_SINCE)), Field::new("partitions", Shape::Structs(PARTITION))];
const PARTITION: &[Field] = &[
    Field::new("partition index", Shape::Fixed(4)),
    Field::new("committed offset", Shape::Fixed(8)),
    Field::new("committed leader epoch", Shape::Fixed(4)).since(6),
    Field::new("committed metadata", Shape::Text),
];

/// From this version on, clients know the member epochs of the consumer protocol.
const EPOCHS_SINCE: i16 = 9;
/// The first version with the ids of topics instead of their names.
const IDS_SINCE: i16 = 10;

impl TopicIds for OffsetCommitRequest {
    const SINCE: i16 = IDS_SINCE;
    const FIELDS: &[Field] = API.fields;
}

impl TopicIdsRequest for OffsetCommitRequest {
    type AnyResponse = OffsetCommitResponse;
}

pub(super) async fn answer(mut call: Call<'_>) -> Result<Response, CallError> {
    let WithTopicIds::<OffsetCommitRequest> { base: request, ids } = call.decode().await?;
    let refused =
        call.authorizer().group(Operation::Read, &request.group_id).err().map(error_code::of_denied);

    let mut topics = Vec::with_capacity(request.topics.len());
    let mut errors = Vec::new();
    for (at, topic) in request.topics.iter().enumerate() {
        let sent = topic.partitions.iter().map(|partition| SentOffset {
            partition: partition.partition_index,
            offset: partition.committed_offset,
            leader_epoch: partition.committed_leader_epoch,
            metadata: partition.committed_metadata.as_deref(),
        });
        topics.extend(sent_offsets::check(&call, refused, (&topic.name, ids.get(at)), sent, &mut errors));
    }

    let mut of_others = None;
    if refused.is_none() {
        let commit = CommitOffsets {
            group: group(&request.group_id),
            generation: Generation::from_wire(request.generation_id_or_member_epoch),
            member: member(&request.member_id),
            instance: instance(request.group_instance_id.as_ref()),
            retention: (request.retention_time_ms >= 0).then(|| duration(request.retention_time_ms)),
            topics,
        };
        of_others = call.backend().commit_offsets(commit).await.err().map(|error| match error {
            GroupError::TooLarge => ResponseError::InvalidCommitOffsetSize,
            GroupError::StaleMemberEpoch if call.request.version < EPOCHS_SINCE => {
                ResponseError::IllegalGeneration
            }
            other => error_code::of_group(&other),
        });
    }

    let mut errors = errors.into_iter();
    let responses = request.topics.iter().enumerate().map(|(at, topic)| {
        let partitions = topic.partitions.iter().zip(&mut errors).map(|(partition, error)| {
            let code = error.or(of_others).map_or(0, |error| error.code());
            OffsetCommitResponsePartition::default()
                .with_partition_index(partition.partition_index)
                .with_error_code(code)
        });
        OffsetCommitResponseTopic::default()
            .with_name(topic.name.clone())
            .with_topic_id(ids.get(at).copied().unwrap_or_default())
            .with_partitions(partitions.collect())
    });

    let response = OffsetCommitResponse::default().with_topics(responses.collect());
    call.answer(&response)
}

#[cfg(any(test, feature = "testing"))]
pub(super) fn full_request(version: i16) -> WithTopicIds<OffsetCommitRequest> {
    use kafka_protocol::messages::offset_commit_request::{
        OffsetCommitRequestPartition, OffsetCommitRequestTopic,
    };

    use crate::wire::text;
    let partition = OffsetCommitRequestPartition::default().with_committed_metadata(Some(text("note")));
    let topic = OffsetCommitRequestTopic::default()
        .with_name(text("lines").into())
        .with_partitions(vec![partition, Default::default()]);
    let base = OffsetCommitRequest::default()
        .with_group_id(text("group").into())
        .with_member_id(text("member"))
        .with_group_instance_id((version >= 7).then(|| text("instance")))
        .with_topics(vec![topic; 2]);
    WithTopicIds { base, ids: vec![uuid::Uuid::from_u128(7); 2] }
}
