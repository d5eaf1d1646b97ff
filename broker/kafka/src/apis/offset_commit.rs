//! OffsetCommit: a consumer keeps how far it has read.

use broker_core::record::{LeaderEpoch, Offset};
use broker_core::service::Backend;
use broker_core::service::group::*;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_commit_response::{
    OffsetCommitResponse, OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use manager_metadata::access::Operation;
use manager_metadata::{PartitionId, TopicName};

use super::call::{Call, CallError};
use super::group_names::{duration, group, instance, member};
use crate::error_code;
use crate::need::Need;
use crate::response_budget::Response;
use crate::wire::{Api, Field, Shape};

pub(super) const API: Api = Api {
    key: ApiKey::OffsetCommit,
    versions: 2..=9,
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
    &[Field::new("name", Shape::Text), Field::new("partitions", Shape::Structs(PARTITION))];
const PARTITION: &[Field] = &[
    Field::new("partition index", Shape::Fixed(4)),
    Field::new("committed offset", Shape::Fixed(8)),
    Field::new("committed leader epoch", Shape::Fixed(4)).since(6),
    Field::new("committed metadata", Shape::Text),
];

pub(super) async fn answer(mut call: Call<'_>) -> Result<Response, CallError> {
    let request: OffsetCommitRequest = call.decode().await?;
    let mut topics = Vec::with_capacity(request.topics.len());
    let mut responses = Vec::with_capacity(request.topics.len());
    let may_commit = call.authorizer().group(Operation::Read, &request.group_id);
    for topic in &request.topics {
        match may_commit.and_then(|()| call.authorizer().topic(Operation::Read, &topic.name)) {
            Ok(()) => {
                let (valid, response) = checked(call.backend(), topic);
                topics.extend(valid);
                responses.push(response);
            }
            Err(denied) => responses.push(refused(topic, error_code::of_denied(denied))),
        }
    }
    if may_commit.is_err() {
        return call.answer(&OffsetCommitResponse::default().with_topics(responses));
    }
    let commit = CommitOffsets {
        group: group(&request.group_id),
        generation: Generation::from_wire(request.generation_id_or_member_epoch),
        member: member(&request.member_id),
        instance: instance(request.group_instance_id.as_ref()),
        retention: (request.retention_time_ms >= 0).then(|| duration(request.retention_time_ms)),
        topics,
    };
    if let Err(error) = call.backend().commit_offsets(commit).await {
        let code = match error {
            GroupError::TooLarge => ResponseError::InvalidCommitOffsetSize,
            other => error_code::of_group(&other),
        };
        let partitions = responses.iter_mut().flat_map(|topic| &mut topic.partitions);
        partitions.filter(|partition| partition.error_code == 0).for_each(|p| p.error_code = code.code());
    }
    call.answer(&OffsetCommitResponse::default().with_topics(responses))
}

/// The same error for all partitions of a topic.
fn refused(topic: &OffsetCommitRequestTopic, error: ResponseError) -> OffsetCommitResponseTopic {
    let partitions = topic.partitions.iter().map(|partition| {
        OffsetCommitResponsePartition::default()
            .with_partition_index(partition.partition_index)
            .with_error_code(error.code())
    });
    OffsetCommitResponseTopic::default().with_name(topic.name.clone()).with_partitions(partitions.collect())
}

/// The offsets of a topic that can be committed, and the response with the errors of all others.
fn checked(
    catalog: &dyn Backend,
    topic: &OffsetCommitRequestTopic,
) -> (Option<TopicOffsets>, OffsetCommitResponseTopic) {
    let known = TopicName::new(topic.name.as_str()).ok().zip(catalog.topic_id(topic.name.as_str()));
    let mut valid = Vec::with_capacity(topic.partitions.len());
    let responses = topic.partitions.iter().map(|partition| {
        let count = known.as_ref().map_or(0, |(_, (_, count))| *count);
        let code = match committed(partition, count) {
            Ok(offset) => {
                valid.push(offset);
                0
            }
            Err(error) => error.code(),
        };
        OffsetCommitResponsePartition::default()
            .with_partition_index(partition.partition_index)
            .with_error_code(code)
    });
    let response = OffsetCommitResponseTopic::default()
        .with_name(topic.name.clone())
        .with_partitions(responses.collect());
    let offsets =
        known.map(|(name, (id, _))| TopicOffsets { topic: GroupTopic { id, name }, partitions: valid });
    (offsets, response)
}

fn committed(
    partition: &OffsetCommitRequestPartition,
    count: usize,
) -> Result<(PartitionId, CommittedOffset), ResponseError> {
    let number =
        PartitionId::from_kafka(partition.partition_index).filter(|number| number.as_usize() < count);
    let number = number.ok_or(ResponseError::UnknownTopicOrPartition)?;
    let metadata = partition.committed_metadata.as_deref().unwrap_or_default();
    if metadata.encode_utf16().count() > OFFSET_METADATA_BYTES_MAX {
        return Err(ResponseError::OffsetMetadataTooLarge);
    }
    let offset = CommittedOffset {
        offset: Offset::committed(partition.committed_offset),
        leader_epoch: LeaderEpoch::from_wire(partition.committed_leader_epoch),
        metadata: metadata.to_owned(),
    };
    Ok((number, offset))
}

#[cfg(any(test, feature = "testing"))]
pub(super) fn full_request(version: i16) -> OffsetCommitRequest {
    use crate::wire::text;
    let partition = OffsetCommitRequestPartition::default().with_committed_metadata(Some(text("note")));
    let topic = OffsetCommitRequestTopic::default()
        .with_name(text("lines").into())
        .with_partitions(vec![partition, Default::default()]);
    OffsetCommitRequest::default()
        .with_group_id(text("group").into())
        .with_member_id(text("member"))
        .with_group_instance_id((version >= 7).then(|| text("instance")))
        .with_topics(vec![topic; 2])
}
