//! Valid requests that once cost the broker far more than their sender.

use broker_core::service::Catalog;
use kafka_protocol::messages::alter_partition_reassignments_request::*;
use kafka_protocol::messages::describe_client_quotas_request::*;
use kafka_protocol::messages::fetch_request::*;
use kafka_protocol::messages::list_offsets_request::*;
use kafka_protocol::messages::metadata_request::*;
use uuid::Uuid;

use super::Server;
use crate::testing::broker::{Commits, FakeBroker};
use crate::wire::text;

/// A request named one topic 190,000 times, each time in another way. Its response took gigabytes.
#[tokio::test]
async fn a_topic_is_described_once_whatever_names_come_with_its_id() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let id = server.broker.topic("lines").expect("it is there").id.as_uuid();
    let topics =
        [("lines", Uuid::nil()), ("lines", id), ("", id), ("other", id)].into_iter().map(|(name, id)| {
            MetadataRequestTopic::default().with_name(Some(text(name).into())).with_topic_id(id)
        });
    let request = MetadataRequest::default().with_topics(Some(topics.collect()));
    assert_eq!(server.client().await.call(12, &request).await.topics.len(), 1);
}

/// One request made the broker search the same batch of a megabyte 190,000 times.
#[tokio::test]
async fn a_request_searches_a_partition_at_most_twice() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let twice = vec![ListOffsetsPartition::default(); 2];
    let topic = ListOffsetsTopic::default().with_name(text("lines").into()).with_partitions(twice);
    let request = ListOffsetsRequest::default().with_topics(vec![topic; 2]);
    let response = server.client().await.call(5, &request).await;
    let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    assert_eq!(partitions.map(|found| found.error_code).collect::<Vec<_>>(), [0, 0, 42, 42]);
}

/// Ten bytes for a partition got an error with the whole name of its topic.
#[tokio::test]
async fn the_error_of_a_partition_does_not_repeat_a_long_name() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let moved = ReassignablePartition::default().with_replicas(Some(vec![1.into()]));
    let topic =
        ReassignableTopic::default().with_name(text("€".repeat(10_000)).into()).with_partitions(vec![moved]);
    let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
    let response = server.client().await.call(0, &request).await;
    let message = response.responses[0].partitions[0].error_message.as_ref().expect("no such topic");
    assert!(message.len() < 300, "{}", message.len());
}

/// The broker compared each of up to 200,000 parts with each quota.
#[tokio::test]
async fn a_filter_for_quotas_has_at_most_two_parts() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let any = ComponentData::default().with_entity_type(text("user")).with_match_type(2).with_match(None);
    let request = DescribeClientQuotasRequest::default().with_components(vec![any; 3]);
    assert_eq!(server.client().await.call(1, &request).await.error_code, 42);
}

/// Each repetition read the same small batch from disk, and kept the buffer of that read.
#[tokio::test]
async fn a_fetch_reads_a_partition_once() {
    let server = Server::start(FakeBroker::with_lines(Commits::AtOnce)).await;
    let twice = vec![FetchPartition::default(); 2];
    let topic = FetchTopic::default().with_topic(text("lines").into()).with_partitions(twice);
    let response = server.client().await.call(11, &FetchRequest::default().with_topics(vec![topic; 2])).await;
    assert_eq!(response.responses.iter().flat_map(|topic| &topic.partitions).count(), 1);
}
