//! DescribeTopicPartitions: what Metadata says about topics, in pages (KIP-966).
//!
//! Topics are sorted by name. A cursor names the topic and the partition at which the next page begins. No replica is ever an
//! *eligible leader replica*, because a majority always has all committed records.

use std::collections::BTreeSet;
use std::sync::Arc;

use broker_core::service::{Backend, TopicInfo};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;
use kafka_protocol::messages::describe_topic_partitions_request::DescribeTopicPartitionsRequest;
use kafka_protocol::messages::describe_topic_partitions_response::{
    Cursor, DescribeTopicPartitionsResponse, DescribeTopicPartitionsResponsePartition as ResponsePartition,
    DescribeTopicPartitionsResponseTopic as ResponseTopic,
};
use manager_metadata::TopicName;
use manager_metadata::access::{Operation, Resource};

use super::call::{Call, CallError};
use super::metadata;
use crate::error_code;
use crate::need::Need;
use crate::response_budget::Response;
use crate::wire::{Api, Field, Shape, text};

pub(super) const API: Api = Api {
    key: ApiKey::DescribeTopicPartitions,
    versions: 0..=0,
    needs: &[Need::topic(Operation::Describe)],
    fields: &[
        Field::new("topics", Shape::Structs(&[Field::new("name", Shape::Text)])),
        Field::new("response partition limit", Shape::Fixed(4)),
        Field::new("cursor", Shape::Optional(CURSOR)),
    ],
};
const CURSOR: &[Field] =
    &[Field::new("topic name", Shape::Text), Field::new("partition index", Shape::Fixed(4))];

/// The most partitions of a page: the default of Kafka's `max.request.partition.size.limit`.
const PAGE_MAX: i32 = 2_000;

pub(super) async fn answer(mut call: Call<'_>) -> Result<Response, CallError> {
    let request: DescribeTopicPartitionsRequest = call.decode().await?;
    let backend = call.backend();
    let authorizer = call.authorizer();

    let named: BTreeSet<&str> = request.topics.iter().map(|topic| topic.name.as_str()).collect();
    let (from, first) =
        request.cursor.as_ref().map_or(("", 0), |it| (it.topic_name.as_str(), it.partition_index));
    if first < 0 || (request.cursor.is_some() && !named.is_empty() && !named.contains(from)) {
        let topics = request.topics.iter().map(|topic| failed(&topic.name, ResponseError::InvalidRequest));
        return call.answer(&DescribeTopicPartitionsResponse::default().with_topics(topics.collect()));
    }

    backend.wait_for_new_partitions(&|name, _| named.is_empty() || named.contains(name)).await;
    let mut page = Page::new(request.response_partition_limit, (from, first));
    let mut denied = Vec::new();
    if named.is_empty() {
        let topics = backend.topics().split_off(from).into_values();
        let seen = topics.filter(|it| authorizer.may(Operation::Describe, Resource::Topic(&it.name)));
        for topic in seen.filter_map(|topic| backend.published(topic)) {
            page.add(backend, &topic.name.clone(), || Some(topic));
        }
    }
    for name in named.range(from..) {
        match authorizer.topic(Operation::Describe, name) {
            // Java's client does not ask again after an error, so a new topic is shown even without leaders.
            Ok(()) => page.add(backend, name, || {
                backend.topic(name).map(|it| backend.published(it.clone()).unwrap_or(it))
            }),
            Err(why) => denied.push(failed(name, error_code::of_denied(why))),
        }
    }

    let mut response = page.response;
    for topic in &mut response.topics {
        let name = topic.name.as_ref().map_or("", |name| name.as_str());
        topic.topic_authorized_operations = authorizer.authorized_on_topic(name);
    }
    response.topics.extend(denied);
    call.answer_of_any_size(&response).await
}

/// A response while it is being filled.
struct Page<'a> {
    response: DescribeTopicPartitionsResponse,
    /// How many more partitions it takes.
    room: usize,
    cursor: (&'a str, usize),
}

impl<'a> Page<'a> {
    fn new(limit: i32, (topic, partition): (&'a str, i32)) -> Self {
        let (room, partition) = (limit.clamp(1, PAGE_MAX) as usize, partition as usize);
        Self { response: DescribeTopicPartitionsResponse::default(), room, cursor: (topic, partition) }
    }

    /// Adds as much of a topic as fits. The first partition that does not becomes the next cursor.
    fn add(&mut self, backend: &dyn Backend, name: &str, find: impl FnOnce() -> Option<Arc<TopicInfo>>) {
        if self.room == 0 {
            return self.end_at(name, 0);
        }
        let Some(topic) = find() else {
            let error = match TopicName::new(name) {
                Ok(_) => ResponseError::UnknownTopicOrPartition,
                Err(_) => ResponseError::InvalidTopicException,
            };
            return self.response.topics.push(failed(name, error));
        };
        let first = if name == self.cursor.0 { self.cursor.1 } else { 0 };
        let end = topic.partitions.len().min(first + self.room);
        let partitions: Vec<_> = (first..end).map(|index| partition(backend, &topic, index)).collect();
        self.room -= partitions.len();
        self.response.topics.push(
            ResponseTopic::default()
                .with_name(Some(text(name).into()))
                .with_topic_id(topic.id.as_uuid())
                .with_is_internal(topic.is_internal)
                .with_partitions(partitions),
        );
        if end < topic.partitions.len() {
            self.end_at(name, end);
        }
    }

    fn end_at(&mut self, topic: &str, partition: usize) {
        let cursor =
            || Cursor::default().with_topic_name(text(topic).into()).with_partition_index(partition as i32);
        self.response.next_cursor.get_or_insert_with(cursor);
    }
}

/// As in Kafka, a partition without a leader has no error here.
fn partition(backend: &dyn Backend, topic: &TopicInfo, index: usize) -> ResponsePartition {
    let known = metadata::partition(backend, topic, index);
    ResponsePartition::default()
        .with_partition_index(known.partition_index)
        .with_leader_id(known.leader_id)
        .with_leader_epoch(known.leader_epoch)
        .with_replica_nodes(known.replica_nodes)
        .with_isr_nodes(known.isr_nodes)
        .with_offline_replicas(known.offline_replicas)
        .with_eligible_leader_replicas(Some(Vec::new()))
        .with_last_known_elr(Some(Vec::new()))
}

fn failed(name: &str, error: ResponseError) -> ResponseTopic {
    ResponseTopic::default().with_name(Some(text(name).into())).with_error_code(error.code())
}

#[cfg(any(test, feature = "testing"))]
pub(super) fn full_request(_version: i16) -> DescribeTopicPartitionsRequest {
    use kafka_protocol::messages::describe_topic_partitions_request::{Cursor, TopicRequest};
    DescribeTopicPartitionsRequest::default()
        .with_topics(vec![TopicRequest::default().with_name(text("lines").into()); 2])
        .with_cursor(Some(Cursor::default().with_topic_name(text("lines").into())))
}
