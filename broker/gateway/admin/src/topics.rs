//! Creating, listing and deleting topics.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::extract::{Path, Request, State};
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use broker_client::offsets::partitions;
use broker_core::record::Isolation;
use broker_core::service::{Intent, NewTopic, TopicConfigs, TopicInfo};
use broker_gateway::auth::Principal;
use broker_gateway::error::{HttpError, json};
use broker_gateway::query::Query;
use broker_kafka::of_new_topic;
use flotilla_ops::input::units;
use manager_metadata::access::{Operation, Resource};
use manager_metadata::configs::table::CLEANUP_POLICY;
use manager_metadata::{TopicName, TopicRef};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::admin::Admin;

/// How long the managers may take for a change.
pub const CHANGE_WITHIN: Duration = Duration::from_secs(20);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct CreateTopicBody {
    name: String,
    partitions: Option<u32>,
    replicas: Option<u16>,
    #[serde(default)]
    configs: Configs,
}

/// Configs by name. A value is text, a number or a boolean; null stands for the default.
///
/// The values are not parsed, because nested JSON takes up to 100 times its length.
#[derive(Default, Deserialize)]
pub(crate) struct Configs(BTreeMap<String, Box<RawValue>>);

impl Configs {
    /// The values as Kafka wants them, with durations and sizes as numbers.
    pub(crate) fn values(&self) -> Result<Vec<(&str, Option<String>)>, HttpError> {
        let convert = |name: &str, text: &str| {
            units::config_value(name, text)
                .map(Some)
                .map_err(|why| HttpError::invalid(format!("invalid {name}: {why}")))
        };
        let values =
            self.0.iter().map(|(name, value)| match serde_json::from_str::<Option<String>>(value.get()) {
                Ok(None) => Ok((name.as_str(), None)),
                Ok(Some(text)) => Ok((name.as_str(), convert(name, &text)?)),
                Err(_) => Ok((name.as_str(), Some(value.get().to_owned()))),
            });
        values.collect()
    }
}

/// The durations and sizes among these configs in words, so that a client can check what it has asked for.
pub(crate) fn understood<'a>(configs: &[(&'a str, Option<String>)]) -> BTreeMap<&'a str, String> {
    let in_words = |(name, value): &(&'a str, Option<String>)| {
        Some((*name, units::config_in_words(name, value.as_deref()?)?))
    };
    configs.iter().filter_map(in_words).collect()
}

#[derive(Serialize)]
struct Topic {
    name: String,
    partitions: usize,
    replicas: usize,
}

#[derive(Serialize)]
struct Listed {
    #[serde(flatten)]
    topic: Topic,
    #[serde(flatten)]
    details: Option<Details>,
}

/// A number is `None` if a leader does not answer.
#[derive(Serialize)]
struct Details {
    records: Option<i64>,
    /// The sum of the end offsets.
    written: Option<i64>,
    cleanup_policy: Option<String>,
}

#[derive(Serialize)]
struct Created<'a> {
    #[serde(flatten)]
    topic: Topic,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    understood: BTreeMap<&'a str, String>,
}

impl Topic {
    fn of(info: &TopicInfo) -> Self {
        // A partition that is moving lists both its old and its new replica.
        let replicas = info.partitions.iter().map(|partition| partition.replicas.len()).min().unwrap_or(0);
        Self { name: info.name.to_string(), partitions: info.partitions.len(), replicas }
    }
}

pub(crate) async fn list(
    State(gateway): State<Admin>,
    Extension(principal): Extension<Principal>,
    uri: Uri,
) -> Result<Response, HttpError> {
    #[derive(Serialize)]
    struct Topics {
        topics: Vec<Listed>,
    }
    let has_details = match Query::parse(&uri, &["details"])?.text("details") {
        None | Some("false") => false,
        Some("true") => true,
        Some(_) => return Err(HttpError::invalid("invalid details: use true or false")),
    };
    gateway.ready().await?;
    let all = gateway.backend.topics();
    let is_shown = |topic: &&Arc<TopicInfo>| {
        !topic.is_internal && gateway.may(&principal, Operation::Describe, &Resource::Topic(&topic.name))
    };
    let listed = |topic: &Arc<TopicInfo>| Listed { topic: Topic::of(topic), details: None };
    let mut topics: Vec<_> = all.values().filter(is_shown).map(listed).collect();
    if has_details {
        gateway.add_details(&principal, &mut topics).await;
    }
    Ok(json(StatusCode::OK, &Topics { topics }))
}

impl Admin {
    async fn add_details(&self, principal: &Principal, topics: &mut [Listed]) {
        let of = |topic: &Topic| partitions(&topic.name, 0..topic.partitions as i32);
        let all: Vec<_> = topics.iter().flat_map(|listed| of(&listed.topic)).collect();
        let _turn = self.reading.acquire(&principal.client(), 1).await;
        let known = self.display.bounds(&all, Isolation::ReadUncommitted).await.known;
        for Listed { topic, details } in topics {
            let bounds: Option<Vec<_>> = of(topic).iter().map(|partition| known.get(partition)).collect();
            let may_see = self.may(principal, Operation::DescribeConfigs, &Resource::Topic(&topic.name));
            let policy = |configs: TopicConfigs| {
                configs
                    .set
                    .get(&CLEANUP_POLICY)
                    .map_or_else(|| configs.default_value(&CLEANUP_POLICY), str::to_owned)
            };
            *details = Some(Details {
                records: bounds.as_ref().map(|all| all.iter().map(|bounds| bounds.records()).sum()),
                written: bounds.map(|all| all.iter().map(|bounds| bounds.end).sum()),
                cleanup_policy: self.backend.topic_configs(&topic.name).filter(|_| may_see).map(policy),
            });
        }
    }
}

pub(crate) async fn create(
    State(gateway): State<Admin>,
    Extension(principal): Extension<Principal>,
    uri: Uri,
    request: Request,
) -> Result<Response, HttpError> {
    Query::parse(&uri, &[])?;
    let CreateTopicBody { name, partitions, replicas, configs } =
        gateway.receive_json(&principal, request, r#"{"name": "lines", "partitions": 6}"#).await?;
    if !gateway.may(&principal, Operation::Create, &Resource::Cluster) {
        gateway.check(&principal, Operation::Create, Resource::Topic(&name))?;
    }
    gateway.ready().await?;
    let configs = configs.values()?;
    let topic = NewTopic {
        name: TopicName::new(name.as_str()).map_err(HttpError::invalid)?,
        partitions,
        replicas,
        settings: of_new_topic(
            configs.iter().filter_map(|(name, value)| Some((*name, Some(value.as_deref()?)))),
        )?,
    };
    let created = gateway.backend.create_topic(topic, Intent::Do, CHANGE_WITHIN).await?;
    let created =
        Topic { name, partitions: created.partitions as usize, replicas: usize::from(created.replicas) };
    Ok(json(StatusCode::CREATED, &Created { topic: created, understood: understood(&configs) }))
}

pub(crate) async fn delete(
    State(gateway): State<Admin>,
    Extension(principal): Extension<Principal>,
    Path(name): Path<String>,
    uri: Uri,
) -> Result<Response, HttpError> {
    Query::parse(&uri, &[])?;
    gateway.check(&principal, Operation::Delete, Resource::Topic(&name))?;
    gateway.topic(&name).await?;
    let name = TopicName::new(name.as_str()).map_err(HttpError::invalid)?;
    let deleted = gateway.backend.delete_topic(TopicRef::Name(name), CHANGE_WITHIN).await?;
    Ok(json(StatusCode::OK, &Topic::of(&deleted)))
}
