//! CreateTopics: creates topics, or only checks that they could be created. Any broker can do it.
//!
//! A request for something that this broker does not support is refused, and never half obeyed. That concerns the
//! choice of brokers for a partition, and unknown settings.

use bytes::Buf;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use kafka_protocol::messages::create_topics_response::{
    CreatableTopicConfigs, CreatableTopicResult, CreateTopicsResponse,
};
use manager::metadata::TopicSettings;
use manager::metadata::access::{Operation, Resource};
use manager::{TopicId, TopicName};
use uuid::Uuid;

use super::call::{CHANGED_AT_ONCE, Call, CallError, Patience};
use super::repeated::repeated;
use super::{config_entries, configs};
use crate::kafka::answer_budget::Answer;
use crate::kafka::rights::Need;
use crate::kafka::wire::{Api, Field, Shape, encode, text};
use crate::kafka::{error_code, gather};
use crate::service::{CreatedTopic, Intent, NewTopic, TopicAdmin, TopicConfigs, TopicError};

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

pub(super) async fn answer<B: TopicAdmin>(mut call: Call<'_, B>) -> Result<Answer, CallError> {
    let request: CreateTopicsRequest = call.decode().await?;
    let repeated = &repeated(request.topics.iter().map(|topic| topic.name.as_str()));
    let (backend, rights, request) = (call.backend(), call.rights(), &request);
    let patience = Patience::new(request.timeout_ms);
    let results = gather::each(&request.topics, CHANGED_AT_ONCE, |topic| async move {
        let is_repeated = repeated.contains(topic.name.as_str());
        let created = match rights.create_topic(&topic.name) {
            Ok(()) => create(backend, request, topic, is_repeated, patience).await,
            Err(denied) => Err(TopicError::from(denied).into()),
        };
        result(topic, created)
    });
    let mut results = results.await;
    let created = results.iter_mut().zip(&request.topics).filter(|(result, _)| result.error_code == 0);
    let described: Vec<_> = created.take(if call.request.version >= 5 { DESCRIBED_MAX } else { 0 }).collect();
    let mut memory = call.edge.answers.topics(described.len() * config_entries::ENTRIES_MAX).await;
    for (result, topic) in described {
        if rights.may(Operation::DescribeConfigs, Resource::Topic(&topic.name)) {
            result.configs = configs_in_force(topic, result.replication_factor);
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
fn configs_in_force(topic: &CreatableTopic, replicas: i16) -> Option<Vec<CreatableTopicConfigs>> {
    let set = requested_configs(topic).ok()?;
    let configs = TopicConfigs { set, replicas: replicas.unsigned_abs().into(), is_internal: false };
    let described = config_entries::of_topic(&configs).into_iter().map(|entry| {
        CreatableTopicConfigs::default()
            .with_name(text(entry.name))
            .with_value(Some(text(entry.value)))
            .with_config_source(entry.source as i8)
    });
    Some(described.collect())
}

async fn create<B: TopicAdmin>(
    backend: &B,
    request: &CreateTopicsRequest,
    topic: &CreatableTopic,
    is_repeated: bool,
    patience: Patience,
) -> Result<CreatedTopic, Refused> {
    if is_repeated {
        return Err(TopicError::Unsupported { feature: "the same topic twice in one request" }.into());
    }
    let topic = checked(topic)?;
    let intent = if request.validate_only { Intent::Validate } else { Intent::Do };
    Ok(backend.create_topic(topic, intent, patience.for_next()?).await?)
}

fn checked(topic: &CreatableTopic) -> Result<NewTopic, Refused> {
    let name = TopicName::new(topic.name.as_str()).map_err(TopicError::from)?;
    if !topic.assignments.is_empty() {
        return Err(TopicError::Unsupported { feature: "choosing the brokers of a partition" }.into());
    }
    let settings = requested_configs(topic)?;
    let partitions = match topic.num_partitions {
        -1 => None,
        count if count >= 1 => Some(count.unsigned_abs()),
        count => return Err(invalid(ResponseError::InvalidPartitions, "partitions", count)),
    };
    let replicas = match topic.replication_factor {
        -1 => None,
        count if count >= 1 => Some(count.unsigned_abs()),
        count => return Err(invalid(ResponseError::InvalidReplicationFactor, "replicas", count.into())),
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
            .with_error_message(None)
            .with_topic_id(created.id.map_or(Uuid::nil(), TopicId::as_uuid))
            .with_num_partitions(created.partitions.try_into().unwrap_or(i32::MAX))
            .with_replication_factor(created.replicas.try_into().unwrap_or(i16::MAX)),
        Err(refused) => {
            result.with_error_code(refused.code.code()).with_error_message(Some(text(refused.message)))
        }
    }
}

#[cfg(any(test, feature = "fuzzing"))]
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
