//! CreateTopics: creates topics, or only checks that they could be created. Any broker can do it.
//!
//! A successful result has a message, too, if there is something to warn of. Clients look only at the error code.

use broker_core::service::{
    AssignmentError, Backend, CreatedTopic, Intent, NewTopic, TopicConfigs, TopicError,
};
use bytes::Buf;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use kafka_protocol::messages::create_topics_response::{
    CreatableTopicConfigs, CreatableTopicResult, CreateTopicsResponse,
};
use manager_metadata::access::{Operation, Resource};
use manager_metadata::{TopicId, TopicName, TopicSettings};
use raft_core::NodeId;
use uuid::Uuid;

use super::call::{CHANGED_AT_ONCE, Call, CallError, RequestDeadline};
use super::repeated::distinct;
use super::{config_entries, configs};
use crate::broker_id::assigned_brokers;
use crate::need::Need;
use crate::response_budget::Response;
use crate::wire::{Api, Field, Shape, encode, text};
use crate::{error_code, gather};

pub(super) const API: Api = Api {
    key: ApiKey::CreateTopics,
    versions: 2..=7,
    needs: &[Need::cluster(Operation::Create), Need::topic(Operation::Create)],
    fields: &[
        Field::new("topics", Shape::Structs(TOPIC)),
        Field::new("timeout", Shape::Fixed(4)),
        Field::new("validate only", Shape::Fixed(1)),
    ],
};
const TOPIC: &[Field] = &[
    Field::new("name", Shape::Text),
    Field::new("num partitions", Shape::Fixed(4)),
    Field::new("replication factor", Shape::Fixed(2)),
    Field::new("assignments", Shape::Structs(ASSIGNMENT)),
    Field::new("configs", Shape::Structs(CONFIG)),
];
const ASSIGNMENT: &[Field] =
    &[Field::new("partition", Shape::Fixed(4)), Field::new("broker ids", Shape::Numbers(4))];
const CONFIG: &[Field] = &[Field::new("name", Shape::Text), Field::new("value", Shape::Text)];

/// How many topics of one response come with their configs. Each adds a kilobyte, and validating a topic costs a client
/// almost nothing.
const DESCRIBED_MAX: usize = 1_000;

const KAFKA_METADATA_TOPIC: &str = "__cluster_metadata";

/// Why a topic was not created.
struct Refused {
    code: ResponseError,
    message: String,
}

impl From<TopicError> for Refused {
    fn from(error: TopicError) -> Self {
        Self { code: error_code::of_topic(&error), message: error.to_string() }
    }
}

pub(super) async fn answer(mut call: Call<'_>) -> Result<Response, CallError> {
    let request: CreateTopicsRequest = call.decode().await?;
    let topics = distinct(&request.topics, |topic| topic.name.as_str());
    let (backend, authorizer, request) = (call.backend(), call.authorizer(), &request);
    let deadline = RequestDeadline::new(request.timeout_ms);
    let results = gather::each(&topics, CHANGED_AT_ONCE, |&(topic, is_repeated)| async move {
        let created = match authorizer.create_topic(&topic.name) {
            Ok(()) => create(backend, request, topic, is_repeated, deadline).await,
            Err(denied) => Err(TopicError::from(denied).into()),
        };
        result(topic, created)
    });
    let mut results = results.await;
    let created = results
        .iter_mut()
        .zip(topics.iter().map(|(topic, _)| *topic))
        .filter(|(result, _)| result.error_code == 0);
    let described: Vec<_> = created.take(if call.request.version >= 5 { DESCRIBED_MAX } else { 0 }).collect();
    let mut memory = call.context.responses.topics(described.len() * config_entries::ENTRIES_MAX).await;
    for (result, topic) in described {
        if authorizer.may(Operation::DescribeConfigs, Resource::Topic(&topic.name)) {
            result.configs = configs_in_force(backend, topic, result.replication_factor);
        } else {
            result.topic_config_error_code = ResponseError::TopicAuthorizationFailed.code();
        }
    }
    let reply = encode(call.request, &CreateTopicsResponse::default().with_topics(results))?;
    memory.shrink_to(reply.remaining());
    Ok(call.answer_encoded(reply, memory))
}

fn requested_configs(topic: &CreatableTopic) -> Result<TopicSettings, TopicError> {
    configs::of_new_topic(topic.configs.iter().map(|config| (config.name.as_str(), config.value.as_deref())))
}

/// All configs of a topic that was created or validated (KIP-525).
fn configs_in_force(
    backend: &dyn Backend,
    topic: &CreatableTopic,
    replicas: i16,
) -> Option<Vec<CreatableTopicConfigs>> {
    let set = requested_configs(topic).ok()?;
    let configs = TopicConfigs { set, replicas: replicas.unsigned_abs().into(), is_internal: false };
    let described =
        config_entries::of_topic(&configs, &backend.cluster_configs(), |_| true).into_iter().map(|entry| {
            CreatableTopicConfigs::default()
                .with_name(text(entry.name))
                .with_value(Some(text(entry.value)))
                .with_config_source(entry.source as i8)
        });
    Some(described.collect())
}

async fn create(
    backend: &dyn Backend,
    request: &CreateTopicsRequest,
    topic: &CreatableTopic,
    is_repeated: bool,
    deadline: RequestDeadline,
) -> Result<CreatedTopic, Refused> {
    if is_repeated {
        return Err(TopicError::Unsupported { feature: "the same topic twice in one request" }.into());
    }
    if topic.name.as_str() == KAFKA_METADATA_TOPIC {
        let message = format!(
            "the name '{KAFKA_METADATA_TOPIC}' is reserved: Kafka's tools treat it as the metadata log"
        );
        return Err(Refused { code: ResponseError::InvalidRequest, message });
    }
    // As in Kafka, this error comes before all others: programs that create their topics at each start ignore it.
    if backend.topic_id(&topic.name).is_some() {
        return Err(TopicError::Exists { name: topic.name.to_string() }.into());
    }
    let (new, timeout) = (checked(topic)?, deadline.for_next()?);
    let intent = if request.validate_only { Intent::Validate } else { Intent::Do };
    if topic.assignments.is_empty() {
        Ok(backend.create_topic(new, intent, timeout).await?)
    } else {
        Ok(backend.create_assigned_topic(new, assignment(topic)?, intent, timeout).await?)
    }
}

/// The brokers of each partition. A request may list the partitions in any order.
fn assignment(topic: &CreatableTopic) -> Result<Vec<Vec<NodeId>>, TopicError> {
    let mut sorted: Vec<_> = topic.assignments.iter().collect();
    sorted.sort_by_key(|partition| partition.partition_index);
    if (0..).zip(&sorted).any(|(number, partition)| partition.partition_index != number) {
        return Err(AssignmentError::Numbering.into());
    }
    Ok(sorted
        .into_iter()
        .map(|partition| assigned_brokers(&partition.broker_ids))
        .collect::<Result<_, _>>()?)
}

fn checked(topic: &CreatableTopic) -> Result<NewTopic, Refused> {
    let name = TopicName::new(topic.name.as_str()).map_err(TopicError::from)?;
    let settings = requested_configs(topic)?;
    if !topic.assignments.is_empty() && (topic.num_partitions, topic.replication_factor) != (-1, -1) {
        let message =
            "with a replica assignment, the numbers of partitions and replicas must be -1".to_owned();
        return Err(Refused { code: ResponseError::InvalidRequest, message });
    }
    let replicas = match topic.replication_factor {
        -1 => None,
        count if count >= 1 => Some(count.unsigned_abs()),
        count => return Err(invalid(ResponseError::InvalidReplicationFactor, "replicas", count.into())),
    };
    let partitions = match topic.num_partitions {
        -1 => None,
        count if count >= 1 => Some(count.unsigned_abs()),
        count => return Err(invalid(ResponseError::InvalidPartitions, "partitions", count)),
    };
    Ok(NewTopic { name, partitions, replicas, settings })
}

fn invalid(code: ResponseError, noun: &str, count: i32) -> Refused {
    Refused {
        code,
        message: format!("invalid number of {noun} {count}: use 1 or more, or -1 for the default"),
    }
}

fn result(topic: &CreatableTopic, outcome: Result<CreatedTopic, Refused>) -> CreatableTopicResult {
    let result = CreatableTopicResult::default().with_name(topic.name.clone());
    match outcome {
        Ok(created) => result
            .with_error_message(created.warning().map(text))
            .with_topic_id(created.id.map_or(Uuid::nil(), TopicId::as_uuid))
            .with_num_partitions(created.partitions.try_into().unwrap_or(i32::MAX))
            .with_replication_factor(created.replicas.try_into().unwrap_or(i16::MAX)),
        Err(refused) => {
            result.with_error_code(refused.code.code()).with_error_message(Some(text(refused.message)))
        }
    }
}

#[cfg(any(test, feature = "testing"))]
pub(super) fn full_request(_version: i16) -> CreateTopicsRequest {
    use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopicConfig};
    let assignment = CreatableReplicaAssignment::default().with_broker_ids(vec![1.into(), 2.into()]);
    let config = CreatableTopicConfig::default().with_name(text("key"));
    let configs = vec![config.clone().with_value(None), config.with_value(Some(text("value")))];
    let topic = CreatableTopic::default()
        .with_name(text("lines").into())
        .with_assignments(vec![assignment; 2])
        .with_configs(configs);
    CreateTopicsRequest::default().with_topics(vec![topic; 2])
}
