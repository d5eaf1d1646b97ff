//! TxnOffsetCommit: offsets of a group that count once the producer's transaction is committed. The group's coordinator answers.

use broker_core::service::group::{CommitOffsets, Generation, GroupError};
use broker_core::service::transaction::TransactionError;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;
use kafka_protocol::messages::txn_offset_commit_request::TxnOffsetCommitRequest;
use kafka_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponse, TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use manager_metadata::access::Operation;

use super::call::{Call, CallError};
use super::group_names::{group, instance, member};
use super::sent_offsets::{self, SentOffset};
use super::transaction_names::{producer, unless_late};
use crate::error_code;
use crate::late::Step;
use crate::need::Need;
use crate::response_budget::Response;
use crate::wire::{Api, Field, Shape, TopicIds, TopicIdsRequest, WithTopicIds};

pub(super) const API: Api = Api {
    key: ApiKey::TxnOffsetCommit,
    versions: 0..=IDS_SINCE,
    needs: &[
        Need::transactional_id(Operation::Write),
        Need::group(Operation::Read),
        Need::topic(Operation::Read),
    ],
    fields: &[
        Field::new("transactional id", Shape::Text),
        Field::new("group id", Shape::Text),
        Field::new("producer id", Shape::Fixed(8)),
        Field::new("producer epoch", Shape::Fixed(2)),
        Field::new("generation id", Shape::Fixed(4)).since(3),
        Field::new("member id", Shape::Text).since(3),
        Field::new("group instance id", Shape::Text).since(3),
        Field::new("topics", Shape::Structs(TOPIC)),
    ],
};
const TOPIC: &[Field] =
    &[Field::new("topic", Shape::Topic(IDS_SINCE)), Field::new("partitions", Shape::Structs(PARTITION))];
const PARTITION: &[Field] = &[
    Field::new("partition index", Shape::Fixed(4)),
    Field::new("committed offset", Shape::Fixed(8)),
    Field::new("committed leader epoch", Shape::Fixed(4)).since(2),
    Field::new("committed metadata", Shape::Text),
];

/// Earlier clients fail after COORDINATOR_LOAD_IN_PROGRESS (KAFKA-7296).
const LOADING_FROM: i16 = 2;
/// The first version that knows TRANSACTION_ABORTABLE.
const ABORTABLE_FROM: i16 = 4;
/// The first version that adds the group to the transaction itself (KIP-890).
const V2_FROM: i16 = 5;
/// The first version with the ids of topics instead of their names. Its clients also know STALE_MEMBER_EPOCH (KIP-1319).
const IDS_SINCE: i16 = 6;

impl TopicIds for TxnOffsetCommitRequest {
    const SINCE: i16 = IDS_SINCE;
    const FIELDS: &[Field] = API.fields;
}

impl TopicIds for TxnOffsetCommitResponse {
    const SINCE: i16 = IDS_SINCE;
    const FIELDS: &[Field] = &[
        Field::new("throttle time", Shape::Fixed(4)),
        Field::new(
            "topics",
            Shape::Structs(&[
                Field::new("topic", Shape::Topic(IDS_SINCE)),
                Field::new(
                    "partitions",
                    Shape::Structs(&[Field::new("partition index and error code", Shape::Fixed(6))]),
                ),
            ]),
        ),
    ];
}

impl TopicIdsRequest for TxnOffsetCommitRequest {
    type AnyResponse = WithTopicIds<TxnOffsetCommitResponse>;
}

pub(super) async fn answer(mut call: Call<'_>) -> Result<Response, CallError> {
    let WithTopicIds::<TxnOffsetCommitRequest> { base: request, ids } = call.decode().await?;
    let version = call.request.version;
    let identity = (request.producer_id.0, request.producer_epoch);
    let sender = producer(call.authorizer(), &request.transactional_id, identity, version >= V2_FROM)
        .and_then(|sender| {
            Ok(call.authorizer().group(Operation::Read, &request.group_id).map(|()| sender)?)
        });
    let refused = sender.as_ref().err().map(|error| error_code::of_joining(*error, false));

    let mut topics = Vec::new();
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
    if let (Ok(sender), true) = (sender, errors.contains(&None)) {
        let commit = CommitOffsets {
            group: group(&request.group_id),
            generation: Generation::from_wire(request.generation_id),
            member: member(&request.member_id),
            instance: instance(request.group_instance_id.as_ref()),
            retention: None,
            topics,
        };
        let write = |sender| call.backend().commit_txn_offsets(sender, commit);
        let written = unless_late(&call, sender, Step::CommitOffsets, write).await?;
        of_others = written.err().map(|error| code(&error, version));
    }

    let mut errors = errors.into_iter();
    let responses = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().zip(&mut errors).map(|(partition, error)| {
            let code = error.or(of_others).map_or(0, |error| error.code());
            TxnOffsetCommitResponsePartition::default()
                .with_partition_index(partition.partition_index)
                .with_error_code(code)
        });
        TxnOffsetCommitResponseTopic::default()
            .with_name(topic.name.clone())
            .with_partitions(partitions.collect())
    });

    let response = TxnOffsetCommitResponse::default().with_topics(responses.collect());
    call.answer(&WithTopicIds { base: response, ids })
}

fn code(error: &GroupError, version: i16) -> ResponseError {
    match (error, error_code::of_group(error)) {
        (GroupError::TooLarge, _) => ResponseError::InvalidCommitOffsetSize,
        (GroupError::Transaction(TransactionError::InvalidState), _) if version >= ABORTABLE_FROM => {
            ResponseError::TransactionAbortable
        }
        (_, ResponseError::CoordinatorLoadInProgress) if version < LOADING_FROM => {
            ResponseError::CoordinatorNotAvailable
        }
        (GroupError::StaleMemberEpoch, _) if version < IDS_SINCE => ResponseError::IllegalGeneration,
        (_, code) => code,
    }
}

#[cfg(any(test, feature = "testing"))]
pub(super) fn full_request(version: i16) -> WithTopicIds<TxnOffsetCommitRequest> {
    use kafka_protocol::messages::txn_offset_commit_request::{
        TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
    };

    use crate::wire::text;
    let partition = TxnOffsetCommitRequestPartition::default().with_committed_metadata(Some(text("note")));
    let topic = TxnOffsetCommitRequestTopic::default()
        .with_name(text("lines").into())
        .with_partitions(vec![partition, Default::default()]);
    let base = TxnOffsetCommitRequest::default()
        .with_transactional_id(text("tx").into())
        .with_group_id(text("group").into())
        .with_group_instance_id((version >= 3).then(|| text("instance")))
        .with_topics(vec![topic; 2]);
    WithTopicIds { base, ids: vec![uuid::Uuid::from_u128(7); 2] }
}
