//! Checks the offsets of OffsetCommit and TxnOffsetCommit.

use broker_core::record::{LeaderEpoch, Offset};
use broker_core::service::group::{CommittedOffset, GroupTopic, TopicOffsets};
use kafka_protocol::ResponseError;
use manager_metadata::access::Operation;
use manager_metadata::{PartitionId, TopicId, TopicName};
use uuid::Uuid;

use super::call::Call;
use crate::error_code;

/// The offset of one partition, as the client has sent it.
pub(super) struct SentOffset<'a> {
    pub(super) partition: i32,
    pub(super) offset: i64,
    pub(super) leader_epoch: i32,
    pub(super) metadata: Option<&'a str>,
}

/// Returns the offsets of a topic that can be committed, and appends each partition's error to `errors`. If the whole request is
/// `refused`, all get that error. `id` is there if the request has ids instead of names.
pub(super) fn check<'a>(
    call: &Call<'_>,
    refused: Option<ResponseError>,
    (topic, id): (&str, Option<&Uuid>),
    sent: impl Iterator<Item = SentOffset<'a>>,
    errors: &mut Vec<Option<ResponseError>>,
) -> Option<TopicOffsets> {
    let id = id.copied().map(TopicId::new);
    let name_of_id = id.and_then(|id| call.backend().topic_name(id));
    let topic = name_of_id.as_deref().unwrap_or(topic);
    let known = TopicName::new(topic).ok().zip(call.backend().topic_id(topic));
    let is_unknown_id = id.is_some() && id != known.as_ref().map(|(_, (id, _))| *id);
    let denied = || call.authorizer().topic(Operation::Read, topic).err().map(error_code::of_denied);
    if let Some(error) = refused.or(is_unknown_id.then_some(ResponseError::UnknownTopicId)).or_else(denied) {
        errors.extend(sent.map(|_| Some(error)));
        return None;
    }
    let count = known.as_ref().map_or(0, |(_, (_, count))| *count);
    let (mut partitions, metadata_max) = (Vec::new(), call.backend().offset_metadata_max());
    errors.extend(
        sent.map(|sent| committed(&sent, count, metadata_max).map(|offset| partitions.push(offset)).err()),
    );
    known.map(|(name, (id, _))| TopicOffsets { topic: GroupTopic { id, name }, partitions })
}

fn committed(
    sent: &SentOffset<'_>,
    count: usize,
    metadata_max: usize,
) -> Result<(PartitionId, CommittedOffset), ResponseError> {
    let number = PartitionId::from_kafka(sent.partition).filter(|number| number.as_usize() < count);
    let number = number.ok_or(ResponseError::UnknownTopicOrPartition)?;
    let metadata = sent.metadata.unwrap_or_default();
    if metadata.encode_utf16().count() > metadata_max {
        return Err(ResponseError::OffsetMetadataTooLarge);
    }
    let (offset, leader_epoch) = (Offset::committed(sent.offset), LeaderEpoch::from_wire(sent.leader_epoch));
    Ok((number, CommittedOffset { offset, leader_epoch, metadata: metadata.to_owned() }))
}
