//! Metadata: the brokers, the topics, and who leads each partition, from this broker's own copy.
//!
//! A broker names a leader only after that leader has announced itself, to it or to a witness. Until then the partition has the leader -1 and
//! the error LEADER_NOT_AVAILABLE, and clients ask again.
//!
//! Clients ask the brokers that they are connected to, and librdkafka connects to no more than it needs. If its only
//! broker is cut off from the others, it would never learn the new leaders. So a broker that is cut off answers, and
//! then closes the connection. That makes the client ask another broker.

use std::collections::HashSet;
use std::sync::Arc;

use bytes::Buf;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::metadata_request::{MetadataRequest, MetadataRequestTopic};
use kafka_protocol::messages::metadata_response::{
    MetadataResponse, MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::{ApiKey, BrokerId, TopicName as WireTopicName};
use manager::metadata::access::{Operation, Resource};
use manager::{TopicId, TopicName};
use raft_core::NodeId;
use uuid::Uuid;

use super::call::{Call, CallError};
use crate::kafka::answer_budget::Answer;
use crate::kafka::broker_id::{NO_BROKER, broker_id};
use crate::kafka::error_code;
use crate::kafka::rights::{Need, Rights};
use crate::kafka::wire::{Api, ClosedAfter, Field, Shape, encode, text};
use crate::service::{Catalog, PartitionInfo, TopicAdmin, TopicError, TopicInfo};

pub(super) const API: Api = Api {
    key: ApiKey::Metadata,
    versions: 0..=12,
    needs: &[
        Need::topic(Operation::Describe),
        Need::topic(Operation::Create),
        Need::cluster(Operation::Create),
    ],
    fields: &[
        Field::new("topics", Shape::Structs(TOPIC)),
        Field::new("allow auto topic creation", Shape::Fixed(1)).since(4),
        Field::new("include cluster authorized operations", Shape::Fixed(1)).since(8).until(10),
        Field::new("include topic authorized operations", Shape::Fixed(1)).since(8),
    ],
};
const TOPIC: &[Field] =
    &[Field::new("topic id", Shape::Fixed(16)).since(10), Field::new("name", Shape::Text)];

pub(super) async fn answer<B: Catalog + TopicAdmin>(mut call: Call<'_, B>) -> Result<Answer, CallError> {
    let request: MetadataRequest = call.decode().await?;
    let (backend, rights, budget) = (call.backend(), call.rights(), &call.edge.answers);
    let mut memory;
    let topics: Vec<MetadataResponseTopic> = match request.topics {
        Some(mut topics) if call.request.version > 0 || !topics.is_empty() => {
            // Each topic is described once. Otherwise a small request could cause a huge response.
            let mut seen = HashSet::new();
            // Beside a name, the id means nothing.
            topics.retain(|topic| seen.insert(topic.name.clone().ok_or(topic.topic_id)));
            memory = budget.topics(topics.iter().map(|topic| partition_count(backend, topic)).sum()).await;
            let create = request.allow_auto_topic_creation;
            topics.iter().map(|topic| one_topic(backend, rights, topic, create)).collect()
        }
        // Null means all topics. Version 0 has no null, so there an empty list does.
        _ => {
            memory = budget.topics(backend.partition_count(None)).await;
            let topics = backend.topics();
            let seen =
                topics.values().filter(|it| rights.may(Operation::Describe, Resource::Topic(&it.name)));
            seen.map(|topic| found(topic)).collect()
        }
    };
    let cluster = backend.cluster();
    let brokers = cluster.brokers.iter().map(|broker| {
        let (host, port) = call.session.address_of(broker);
        MetadataResponseBroker::default()
            .with_node_id(broker_id(broker.id))
            .with_host(text(host))
            .with_port(port.into())
            .with_rack(broker.rack.as_ref().map(text))
    });
    // Witnesses may know only some of the leaders, so those do not count.
    let is_reached =
        |it: &MetadataResponsePartition| it.leader_id.0 >= 0 && !it.offline_replicas.contains(&it.leader_id);
    let is_led = |topic: &MetadataResponseTopic| topic.partitions.iter().any(is_reached);
    let is_useless = !topics.is_empty() && !topics.iter().any(is_led) && backend.is_cut_off();
    let response = MetadataResponse::default()
        .with_brokers(brokers.collect())
        .with_cluster_id(Some(text(&cluster.cluster_id)))
        .with_controller_id(broker_id(cluster.controller))
        .with_topics(topics);
    let reply = encode(call.request, &response)?;
    memory.shrink_to(reply.remaining());
    Ok(call.answer_encoded(if is_useless { reply.closing(ClosedAfter::CutOff) } else { reply }, memory))
}

fn partition_count<B: Catalog>(backend: &B, topic: &MetadataRequestTopic) -> usize {
    match &topic.name {
        Some(name) => backend.partition_count(Some(name.as_str())),
        None => backend.topic_by_id(TopicId::new(topic.topic_id)).map_or(0, |topic| topic.partitions.len()),
    }
}

fn one_topic<B: Catalog + TopicAdmin>(
    backend: &B,
    rights: &Rights<'_>,
    requested: &MetadataRequestTopic,
    create: bool,
) -> MetadataResponseTopic {
    let Some(name) = &requested.name else {
        let id = TopicId::new(requested.topic_id);
        // As in Kafka, clients hear whether there is a topic with this id: no one can guess an id.
        let known = backend.topic_by_id(id).ok_or(TopicError::AbsentId { id });
        let known = known.and_then(|topic| {
            rights.topic(Operation::Describe, &topic.name)?;
            Ok(topic)
        });
        return known.map_or_else(|error| failed(None, id.as_uuid(), &error), |topic| found(&topic));
    };
    match by_name(backend, rights, name.as_str(), create) {
        Ok(topic) => found(&topic),
        Err(error) => failed(Some(name.clone()), Uuid::nil(), &error),
    }
}

fn by_name<B: Catalog + TopicAdmin>(
    backend: &B,
    rights: &Rights<'_>,
    name: &str,
    create: bool,
) -> Result<Arc<TopicInfo>, TopicError> {
    let valid = TopicName::new(name)?;
    rights.topic(Operation::Describe, name)?;
    match backend.topic(name) {
        Some(topic) => Ok(topic),
        None if create => {
            if backend.broker_settings().create_on_first_use {
                rights.create_topic(name)?;
            }
            Err(backend.create_on_first_use(valid))
        }
        None => Err(TopicError::Absent { name: name.to_owned() }),
    }
}

fn found(topic: &TopicInfo) -> MetadataResponseTopic {
    let partitions = (0..).zip(&topic.partitions).map(|(index, info)| partition(index, info));
    MetadataResponseTopic::default()
        .with_name(Some(WireTopicName(text(&topic.name))))
        .with_topic_id(topic.id.as_uuid())
        .with_is_internal(topic.is_internal())
        .with_partitions(partitions.collect())
}

fn failed(name: Option<WireTopicName>, id: Uuid, error: &TopicError) -> MetadataResponseTopic {
    // Below version 12 the name must not be null. So a topic that was requested by its id gets an empty name.
    MetadataResponseTopic::default()
        .with_error_code(error_code::of_topic(error).code())
        .with_name(Some(name.unwrap_or_default()))
        .with_topic_id(id)
}

fn partition(index: i32, info: &PartitionInfo) -> MetadataResponsePartition {
    let ids = |brokers: &[NodeId]| brokers.iter().copied().map(broker_id).collect::<Vec<BrokerId>>();
    let error = info.leader.is_none().then_some(ResponseError::LeaderNotAvailable);
    MetadataResponsePartition::default()
        .with_error_code(error.map_or(0, |error| error.code()))
        .with_partition_index(index)
        .with_leader_id(info.leader.map_or(NO_BROKER, |(leader, _)| broker_id(leader)))
        .with_leader_epoch(info.leader.map_or(-1, |(_, epoch)| epoch.as_i32()))
        .with_replica_nodes(ids(&info.replicas))
        .with_isr_nodes(ids(&info.in_sync))
        .with_offline_replicas(ids(&info.offline))
}

#[cfg(any(test, feature = "fuzzing"))]
pub(super) fn full_request(_version: i16) -> MetadataRequest {
    let topic = MetadataRequestTopic::default().with_name(Some(text("lines").into()));
    MetadataRequest::default().with_topics(Some(vec![topic; 3]))
}
