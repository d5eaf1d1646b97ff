//! Creating, listing and deleting topics.

use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::extract::{Path, Request, State};
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use broker_core::service::{Intent, NewTopic, TopicInfo};
use manager_metadata::access::{Operation, Resource};
use manager_metadata::{TopicName, TopicRef, TopicSettings};
use serde::{Deserialize, Serialize};

use super::auth::Asker;
use super::error::{HttpError, json};
use super::gateway::Queue;
use super::query::Query;

/// How long the managers may take for a change.
const CHANGE_WITHIN: Duration = Duration::from_secs(20);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Wanted {
    name: String,
    partitions: Option<u32>,
    replicas: Option<u16>,
}

#[derive(Serialize)]
struct Topic {
    name: String,
    partitions: usize,
    replicas: usize,
}

impl Topic {
    fn of(info: &TopicInfo) -> Self {
        let replicas = info.partitions.first().map_or(0, |partition| partition.replicas.len());
        Self { name: info.name.to_string(), partitions: info.partitions.len(), replicas }
    }
}

pub(super) async fn list(
    State(queue): State<Arc<Queue>>,
    Extension(asker): Extension<Asker>,
    uri: Uri,
) -> Result<Response, HttpError> {
    #[derive(Serialize)]
    struct Topics {
        topics: Vec<Topic>,
    }
    Query::parse(&uri, &[])?;
    queue.ready().await?;
    let topics = queue.backend.topics();
    let is_shown = |topic: &&Arc<TopicInfo>| {
        !topic.is_internal() && queue.may(&asker, Operation::Describe, &Resource::Topic(&topic.name))
    };
    let topics = topics.values().filter(is_shown).map(|topic| Topic::of(topic)).collect();
    Ok(json(StatusCode::OK, &Topics { topics }))
}

pub(super) async fn create(
    State(queue): State<Arc<Queue>>,
    Extension(asker): Extension<Asker>,
    uri: Uri,
    request: Request,
) -> Result<Response, HttpError> {
    Query::parse(&uri, &[])?;
    let Wanted { name, partitions, replicas } =
        queue.receive_json(&asker, request, r#"{"name": "lines", "partitions": 6}"#).await?;
    if !queue.may(&asker, Operation::Create, &Resource::Cluster) {
        queue.check(&asker, Operation::Create, Resource::Topic(&name))?;
    }
    queue.ready().await?;
    let topic = NewTopic {
        name: TopicName::new(name.as_str()).map_err(HttpError::invalid)?,
        partitions,
        replicas,
        settings: TopicSettings::default(),
    };
    let created = queue.backend.create_topic(topic, Intent::Do, CHANGE_WITHIN).await?;
    let created =
        Topic { name, partitions: created.partitions as usize, replicas: usize::from(created.replicas) };
    Ok(json(StatusCode::CREATED, &created))
}

pub(super) async fn delete(
    State(queue): State<Arc<Queue>>,
    Extension(asker): Extension<Asker>,
    Path(name): Path<String>,
    uri: Uri,
) -> Result<Response, HttpError> {
    Query::parse(&uri, &[])?;
    queue.check(&asker, Operation::Delete, Resource::Topic(&name))?;
    queue.topic(&name).await?;
    let name = TopicName::new(name.as_str()).map_err(HttpError::invalid)?;
    let deleted = queue.backend.delete_topic(TopicRef::Name(name), CHANGE_WITHIN).await?;
    Ok(json(StatusCode::OK, &Topic::of(&deleted)))
}
