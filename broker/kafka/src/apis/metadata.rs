//! Metadata: the brokers, the topics, and who leads each partition, from this broker's own copy.
//!
//! A broker names a leader only after that leader has announced itself, to it or to a witness. Until then the partition has the leader -1 and
//! the error LEADER_NOT_AVAILABLE, and clients ask again. A new topic has that error itself, and is not listed, until all its
//! partitions have had a leader. Brokers that have been down for some seconds are left out.
//!
//! Clients ask the brokers that they are connected to, and librdkafka connects to no more than it needs. If its only
//! broker is cut off from the others, it would never learn the new leaders. So a broker that is cut off answers, and
//! then closes the connection. That makes the client ask another broker.

use std::collections::HashSet;
use std::sync::Arc;

use broker_core::protocol::extensions::{ANONYMOUS, COMPACTION, INTERNAL_TOPICS, PINNED};
use broker_core::record::LeaderEpoch;
use broker_core::service::{Backend, TopicError, TopicInfo};
use bytes::Buf;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::metadata_request::{MetadataRequest, MetadataRequestTopic};
use kafka_protocol::messages::metadata_response::{
    MetadataResponse, MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::{ApiKey, BrokerId, TopicName as WireTopicName};
use manager_metadata::InternalTopic;
use manager_metadata::access::{Operation, Resource};
use manager_metadata::{TopicId, TopicName};
use raft_core::NodeId;

use super::call::{Call, CallError};
use crate::authorizer::Authorizer;
use crate::broker_id::{NO_BROKER, broker_id};
use crate::error_code;
use crate::need::Need;
use crate::response_budget::Response;
use crate::wire::{Api, ClosedAfter, Field, Shape, encode, text};

pub(super) const API: Api = Api {
    key: ApiKey::Metadata,
    versions: 0..=13,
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

pub(super) async fn answer(mut call: Call<'_>) -> Result<Response, CallError> {
    let request: MetadataRequest = call.decode().await?;
    let backend = call.backend();
    let authorizer = call.authorizer();
    let budget = &call.context.responses;

    let mut memory;
    let mut topics: Vec<MetadataResponseTopic> = match &request.topics {
        Some(topics) if call.request.version > 0 || !topics.is_empty() => {
            let (topics, set) = requested(topics);
            let is_wanted =
                |name: &str, id| set.contains(&Requested::Name(name)) || set.contains(&Requested::Id(id));
            backend.wait_for_new_partitions(&is_wanted).await;
            memory = budget.topics(topics.iter().map(|topic| partition_count(backend, *topic)).sum()).await;
            let describe = |topic: &Requested<'_>| {
                let known = lookup(backend, authorizer, *topic, request.allow_auto_topic_creation);
                known.map_or_else(
                    |error| failed(*topic, &error, call.request.version),
                    |it| found(backend, &it),
                )
            };
            topics.iter().map(describe).collect()
        }
        // Null means all topics. Version 0 has no null, so there an empty list does.
        _ => {
            let topics: Vec<_> = if INTERNAL_TOPICS.is_in(&request.unknown_tagged_fields) {
                let names = || InternalTopic::ALL.into_iter().flat_map(InternalTopic::names).copied();
                backend.wait_for_new_partitions(&|name, _| names().any(|internal| internal == name)).await;
                memory = budget.topics(names().map(|name| backend.partition_count(Some(name))).sum()).await;
                names().filter_map(|name| backend.topic(name)).collect()
            } else {
                backend.wait_for_new_partitions(&|_, _| true).await;
                memory = budget.topics(backend.partition_count(None)).await;
                backend.topics().into_values().collect()
            };
            let seen = topics
                .into_iter()
                .filter(|it| authorizer.may(Operation::Describe, Resource::Topic(&it.name)));
            seen.filter_map(|topic| backend.published(topic)).map(|topic| found(backend, &topic)).collect()
        }
    };

    if request.include_topic_authorized_operations {
        let denied = ResponseError::TopicAuthorizationFailed.code();
        for topic in topics.iter_mut().filter(|topic| topic.error_code != denied) {
            if let Some(name) = topic.name.as_ref().filter(|name| !name.is_empty()) {
                topic.topic_authorized_operations = authorizer.authorized_on_topic(name);
            }
        }
    }
    let asks_for_anonymous = ANONYMOUS.is_in(&request.unknown_tagged_fields);
    if asks_for_anonymous {
        let reads = call.access().anonymous_reads();
        for topic in &mut topics {
            let is_readable = topic.name.as_ref().is_none_or(|name| reads(name.as_str()));
            topic.unknown_tagged_fields.extend([ANONYMOUS.response(&is_readable)]);
        }
    }
    if COMPACTION.is_in(&request.unknown_tagged_fields) {
        // Only for one topic, because the budget does not count these bytes.
        topics.iter_mut().take(1).for_each(|topic| add_compaction(backend, topic));
    }
    if PINNED.is_in(&request.unknown_tagged_fields) {
        topics.iter_mut().take(1).for_each(|topic| add_pins(backend, topic));
    }

    let cluster = backend.cluster();
    let brokers = cluster.brokers.iter().filter(|broker| !backend.is_fenced(broker.id)).map(|broker| {
        let (host, port) = call.session.address_of(broker);
        MetadataResponseBroker::default()
            .with_node_id(broker_id(broker.id))
            .with_host(text(host))
            .with_port(port.into())
            .with_rack(broker.rack.as_ref().map(text))
    });

    // Witnesses may know only some of the leaders, so those do not count.
    let is_reached = |partition: &MetadataResponsePartition| {
        partition.leader_id.0 >= 0 && !partition.offline_replicas.contains(&partition.leader_id)
    };
    let is_led = |topic: &MetadataResponseTopic| topic.partitions.iter().any(is_reached);
    let is_useless = !topics.is_empty() && !topics.iter().any(is_led) && backend.is_cut_off();

    let mut response = MetadataResponse::default()
        .with_brokers(brokers.collect())
        .with_cluster_id(Some(text(&cluster.cluster_id)))
        .with_controller_id(broker_id(cluster.controller))
        .with_topics(topics);
    if request.include_cluster_authorized_operations {
        response.cluster_authorized_operations = authorizer.authorized_on_cluster();
    }
    if asks_for_anonymous {
        let is_admitted = call.context.authenticator.laxest_login.admits_anonymous(call.access().is_on());
        response.unknown_tagged_fields.extend([ANONYMOUS.response(&is_admitted)]);
    }

    let reply = encode(call.request, &response)?;
    memory.shrink_to(reply.remaining());
    Ok(call.answer_encoded(if is_useless { reply.closing(ClosedAfter::CutOff) } else { reply }, memory))
}

/// A topic as a request names it.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Requested<'a> {
    Name(&'a str),
    Id(TopicId),
}

/// The topics of a request, in their order and as a set. Each is there once: otherwise a small request could cause a huge
/// response.
///
/// An id wins over a name, because Java's client sends an empty name with it. As in Kafka, a request with ids asks only for
/// those.
fn requested(topics: &[MetadataRequestTopic]) -> (Vec<Requested<'_>>, HashSet<Requested<'_>>) {
    let has_ids = topics.iter().any(|topic| !topic.topic_id.is_nil());
    let topics = topics.iter().filter(|topic| !has_ids || !topic.topic_id.is_nil());
    let topics = topics.map(|topic| match &topic.name {
        Some(name) if !has_ids => Requested::Name(name.as_str()),
        _ => Requested::Id(TopicId::new(topic.topic_id)),
    });
    let mut set = HashSet::new();
    (topics.filter(|topic| set.insert(*topic)).collect(), set)
}

fn partition_count(backend: &dyn Backend, topic: Requested<'_>) -> usize {
    match topic {
        Requested::Name(name) => backend.partition_count(Some(name)),
        Requested::Id(id) => backend.topic_name(id).map_or(0, |name| backend.partition_count(Some(&name))),
    }
}

fn lookup(
    backend: &dyn Backend,
    authorizer: &Authorizer<'_>,
    requested: Requested<'_>,
    create: bool,
) -> Result<Arc<TopicInfo>, TopicError> {
    let topic = match requested {
        Requested::Name(name) => by_name(backend, authorizer, name, create)?,
        Requested::Id(id) => {
            // As in Kafka, clients hear whether there is a topic with this id: no one can guess an id.
            let topic = backend.topic_by_id(id).ok_or(TopicError::AbsentId { id })?;
            authorizer.topic(Operation::Describe, &topic.name)?;
            topic
        }
    };
    let name = topic.name.clone();
    backend.published(topic).ok_or_else(|| TopicError::BeingCreated { name: name.to_string() })
}

fn by_name(
    backend: &dyn Backend,
    authorizer: &Authorizer<'_>,
    name: &str,
    create: bool,
) -> Result<Arc<TopicInfo>, TopicError> {
    let valid = TopicName::new(name)?;
    authorizer.topic(Operation::Describe, name)?;
    match backend.topic(name) {
        Some(topic) => Ok(topic),
        None if create => {
            if backend.creates_on_first_use() {
                authorizer.create_topic(name)?;
            }
            Err(backend.create_on_first_use(valid))
        }
        None => Err(TopicError::Absent { name: name.to_owned() }),
    }
}

fn found(backend: &dyn Backend, topic: &TopicInfo) -> MetadataResponseTopic {
    let partitions = (0..topic.partitions.len()).map(|index| partition(backend, topic, index));
    MetadataResponseTopic::default()
        .with_name(Some(WireTopicName(text(&topic.name))))
        .with_topic_id(topic.id.as_uuid())
        .with_is_internal(topic.is_internal)
        .with_partitions(partitions.collect())
}

/// Adds how far compaction has come in the partitions that this broker leads, for `flotilla topic describe`.
fn add_compaction(backend: &dyn Backend, topic: &mut MetadataResponseTopic) {
    let Some(name) = topic.name.as_ref().map(|name| name.as_str().into()) else { return };
    if !backend.record_rules(name).needs_key {
        return;
    }
    for partition in &mut topic.partitions {
        let led = backend
            .partition(name, partition.partition_index)
            .ok()
            .filter(|it| it.watch().borrow().serving().is_ok());
        let status = led.and_then(|led| led.compaction());
        partition.unknown_tagged_fields.extend(status.map(|status| COMPACTION.response(&status)));
    }
}

/// Marks the pinned partitions, for `flotilla topic describe`.
fn add_pins(backend: &dyn Backend, topic: &mut MetadataResponseTopic) {
    let pinned = topic.name.as_ref().map(|name| backend.pinned(name)).unwrap_or_default();

    for partition in
        topic.partitions.iter_mut().filter(|it| pinned.binary_search(&it.partition_index).is_ok())
    {
        partition.unknown_tagged_fields.extend([PINNED.flag()]);
    }
}

fn failed(requested: Requested<'_>, error: &TopicError, version: i16) -> MetadataResponseTopic {
    let topic = MetadataResponseTopic::default().with_error_code(error_code::of_topic(error).code());
    match requested {
        Requested::Name(name) => topic.with_name(Some(WireTopicName(text(name)))),
        // Below version 12 the name must not be null.
        Requested::Id(id) => {
            topic.with_topic_id(id.as_uuid()).with_name((version < 12).then(WireTopicName::default))
        }
    }
}

pub(super) fn partition(backend: &dyn Backend, topic: &TopicInfo, index: usize) -> MetadataResponsePartition {
    let (info, index) = (&topic.partitions[index], index as i32);
    let epoch = info.leader.map(|(_, epoch)| epoch).or_else(|| backend.last_leader_epoch(topic.id, index));
    let ids = |brokers: &[NodeId]| brokers.iter().copied().map(broker_id).collect::<Vec<BrokerId>>();
    let error = info.leader.is_none().then_some(ResponseError::LeaderNotAvailable);
    MetadataResponsePartition::default()
        .with_error_code(error.map_or(0, |error| error.code()))
        .with_partition_index(index)
        .with_leader_id(info.leader.map_or(NO_BROKER, |(leader, _)| broker_id(leader)))
        .with_leader_epoch(epoch.map_or(0, LeaderEpoch::as_i32))
        .with_replica_nodes(ids(&info.replicas))
        .with_isr_nodes(ids(&info.in_sync))
        .with_offline_replicas(ids(&info.offline))
}

#[cfg(any(test, feature = "testing"))]
pub(super) fn full_request(_version: i16) -> MetadataRequest {
    let topic = MetadataRequestTopic::default().with_name(Some(text("lines").into()));
    MetadataRequest::default().with_topics(Some(vec![topic; 3]))
}
