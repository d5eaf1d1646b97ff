//! DescribeQuorum: the managers' Raft group, presented as Kafka's metadata quorum (KIP-595, KIP-836).
//!
//! Kafka counts offsets from 0 and we count entries from 1, so the index of the last entry is the log end offset.

use broker_core::service::{QuorumReplica, QuorumState};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;
use kafka_protocol::messages::describe_quorum_request::DescribeQuorumRequest;
use kafka_protocol::messages::describe_quorum_response::{
    DescribeQuorumResponse, Listener, Node, PartitionData, ReplicaState, TopicData,
};
use manager_metadata::access::Operation;
use raft_core::LogIndex;
use uuid::Uuid;

use super::call::{Call, CallError};
use crate::broker_id::broker_id;
use crate::error_code;
use crate::need::Need;
use crate::response_budget::Response;
use crate::wire::{Api, Field, Shape, text};

pub(super) const API: Api = Api {
    key: ApiKey::DescribeQuorum,
    versions: 0..=2,
    needs: &[Need::cluster(Operation::Describe)],
    fields: &[Field::new("topics", Shape::Structs(TOPIC))],
};
const TOPIC: &[Field] = &[
    Field::new("topic name", Shape::Text),
    Field::new("partitions", Shape::Structs(&[Field::new("partition index", Shape::Fixed(4))])),
];

/// Kafka's name for the log of its controllers, which has one partition.
const METADATA_TOPIC: &str = "__cluster_metadata";

pub(super) async fn answer(mut call: Call<'_>) -> Result<Response, CallError> {
    let request: DescribeQuorumRequest = call.decode().await?;
    let response = DescribeQuorumResponse::default();
    if let Err(denied) = call.authorizer().cluster(Operation::Describe) {
        return call.answer(&response.with_error_code(error_code::of_denied(denied).code()));
    }
    let is_for_metadata = matches!(&request.topics[..], [topic]
        if topic.topic_name.as_str() == METADATA_TOPIC
            && matches!(&topic.partitions[..], [partition] if partition.partition_index == 0));
    if !is_for_metadata {
        return call.answer(&refused(&request, ResponseError::UnknownTopicOrPartition));
    }
    let response = match call.backend().quorum().await {
        Some(quorum) => described(&quorum, call.request.version),
        None => refused(&request, ResponseError::NotLeaderOrFollower),
    };
    call.answer(&response)
}

/// The same error for each partition of the request.
fn refused(request: &DescribeQuorumRequest, error: ResponseError) -> DescribeQuorumResponse {
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| {
            PartitionData::default()
                .with_partition_index(partition.partition_index)
                .with_error_code(error.code())
        });
        TopicData::default().with_topic_name(topic.topic_name.clone()).with_partitions(partitions.collect())
    });
    DescribeQuorumResponse::default().with_topics(topics.collect())
}

fn described(quorum: &QuorumState, version: i16) -> DescribeQuorumResponse {
    let offset = |index: LogIndex| i64::try_from(index.as_u64()).unwrap_or(i64::MAX);
    // A replica has just responded or it has not: there is no older time to report.
    let now_if = |holds: bool| if holds { quorum.time_ms } else { -1 };
    let state = |member: &QuorumReplica| {
        let directory =
            if version >= 2 { Uuid::from_u128(member.replica.disk.as_u128()) } else { Uuid::nil() };
        ReplicaState::default()
            .with_replica_id(broker_id(member.replica.node))
            .with_replica_directory_id(directory)
            .with_log_end_offset(member.last.map_or(-1, offset))
            .with_last_fetch_timestamp(now_if(member.last.is_some()))
            .with_last_caught_up_timestamp(now_if(member.last >= Some(quorum.commit)))
    };

    let partition = PartitionData::default()
        .with_leader_id(broker_id(quorum.leader))
        .with_leader_epoch(i32::try_from(quorum.term.as_u64()).unwrap_or(i32::MAX))
        .with_high_watermark(offset(quorum.commit))
        .with_current_voters(quorum.voters.iter().map(state).collect())
        .with_observers(quorum.observers.iter().map(state).collect());
    let nodes = quorum.addresses.iter().filter(|_| version >= 2).map(|(id, address)| {
        let listener = Listener::default()
            .with_name(text("CONTROLLER"))
            .with_host(text(address.host()))
            .with_port(address.port());
        Node::default().with_node_id(broker_id(*id)).with_listeners(vec![listener])
    });

    let topic =
        TopicData::default().with_topic_name(text(METADATA_TOPIC).into()).with_partitions(vec![partition]);
    DescribeQuorumResponse::default().with_topics(vec![topic]).with_nodes(nodes.collect())
}

#[cfg(any(test, feature = "testing"))]
pub(super) fn full_request(_version: i16) -> DescribeQuorumRequest {
    use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
    let topic = TopicData::default()
        .with_topic_name(text(METADATA_TOPIC).into())
        .with_partitions(vec![PartitionData::default()]);
    DescribeQuorumRequest::default().with_topics(vec![topic])
}
