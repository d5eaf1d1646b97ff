//! Creates, lists, describes, pauses, resumes and deletes queues.

use axum::Extension;
use axum::extract::{Path, Request, State};
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use broker_gateway::auth::Principal;
use broker_gateway::error::{HttpError, json};
use broker_gateway::offsets::consumer;
use broker_gateway::query::Query;
use broker_queues::redrive::position_group;
use broker_queues::{JobCounts, NewQueue, QueueError, dead_letter_topic};
use manager_metadata::access::{Operation, Resource};
use manager_metadata::configs::group_table::{
    DEAD_LETTER_COPY_ENABLE, DEAD_LETTER_TOPIC, SHARE_DELIVERY_PAUSED,
};
use serde::Serialize;
use serde_json::json;

use crate::admin::Admin;
use crate::groups::Listing;
use crate::redrive;
use crate::topics::CHANGE_WITHIN;

#[derive(Serialize)]
struct Listed {
    name: String,
    workers: Option<usize>,
    /// `None` if a leader has not answered.
    #[serde(flatten)]
    jobs: Option<JobCounts>,
}

pub(crate) async fn create(
    State(gateway): State<Admin>,
    Extension(principal): Extension<Principal>,
    uri: Uri,
    request: Request,
) -> Result<Response, HttpError> {
    Query::parse(&uri, &[])?;
    let mut wanted: NewQueue =
        gateway.receive_json(&principal, request, r#"{"name": "jobs", "attempts": 5}"#).await?;
    wanted.keeps_topic_configs =
        !gateway.may(&principal, Operation::AlterConfigs, &Resource::Topic(&wanted.name));
    let name = consumer(Some(&wanted.name))?;
    let letters = dead_letter_topic(name);

    gateway.check_topic_creator(&principal, &letters)?;
    gateway.check_queue_creator(&principal, name, Some(&letters))?;
    gateway.ready().await?;

    let created =
        gateway.queues.with_client(&gateway.client.with_timeout(CHANGE_WITHIN)).create(&wanted).await;
    let (queue, is_new) = created.map_err(|error| unfinished("created", error))?;
    Ok(json(if is_new { StatusCode::CREATED } else { StatusCode::OK }, &queue.settings))
}

pub(crate) async fn list(
    State(gateway): State<Admin>,
    Extension(principal): Extension<Principal>,
    uri: Uri,
) -> Result<Response, HttpError> {
    Query::parse(&uri, &[])?;
    let Listing { groups, awaiting, gap } = gateway.listing(&principal, None).await?;

    let mut queues = Vec::new();
    for (group, lag) in groups {
        if !gateway.is_queue(&principal, &group.name) {
            continue;
        }

        let progress = lag.shared.get(&group.name).copied().flatten();
        let letters = awaiting.of(&group.name, &group.name).exact();
        let jobs = progress.map(|progress| JobCounts::of(&progress, letters));
        queues.push(Listed { name: group.name, workers: group.members, jobs });
    }

    queues.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(json(StatusCode::OK, &json!({"queues": queues, "complete": gap.is_none(), "cause": gap})))
}

pub(crate) async fn describe(
    State(gateway): State<Admin>,
    Extension(principal): Extension<Principal>,
    Path(name): Path<String>,
    uri: Uri,
) -> Result<Response, HttpError> {
    Query::parse(&uri, &[])?;
    gateway.check(&principal, Operation::DescribeConfigs, Resource::Topic(&name))?;
    gateway.check(&principal, Operation::DescribeConfigs, Resource::Group(&name))?;
    gateway.ready().await?;

    let queue = gateway.for_lists().describe(&name).await.map_err(refusal)?;
    Ok(json(StatusCode::OK, &queue.settings))
}

pub(crate) async fn delete(
    State(gateway): State<Admin>,
    Extension(principal): Extension<Principal>,
    Path(name): Path<String>,
    uri: Uri,
) -> Result<Response, HttpError> {
    let is_dry_run = Query::parse(&uri, &["dry_run"])?.flag("dry_run")?;
    gateway.check_queue_deleter(&principal, &name)?;
    gateway.ready().await?;

    let queues = gateway.queues.with_client(&gateway.client.with_timeout(CHANGE_WITHIN));
    let topics = queues.plan_deletion(&name).await.map_err(refusal)?;
    gateway.check_deleted_parts(&principal, &name, &topics).await?;

    if !is_dry_run {
        queues.delete(&name, &topics).await.map_err(|error| unfinished("deleted", error))?;
    }
    Ok(json(StatusCode::OK, &json!({"queue": name, "topics": topics, "dry_run": is_dry_run})))
}

pub(crate) async fn pause(
    State(gateway): State<Admin>,
    Extension(principal): Extension<Principal>,
    Path(name): Path<String>,
    uri: Uri,
) -> Result<Response, HttpError> {
    Query::parse(&uri, &[])?;
    gateway.set_paused(&principal, &name, true).await
}

pub(crate) async fn resume(
    State(gateway): State<Admin>,
    Extension(principal): Extension<Principal>,
    Path(name): Path<String>,
    uri: Uri,
) -> Result<Response, HttpError> {
    Query::parse(&uri, &[])?;
    gateway.set_paused(&principal, &name, false).await
}

impl Admin {
    /// Checks the rights to create a queue with this dead-letter topic, which are those for the single steps over
    /// Kafka's protocol.
    pub fn check_queue_creator(
        &self,
        principal: &Principal,
        name: &str,
        letters: Option<&str>,
    ) -> Result<(), HttpError> {
        self.check_topic_creator(principal, name)?;
        self.check(principal, Operation::DescribeConfigs, Resource::Topic(name))?;
        self.check(principal, Operation::AlterConfigs, Resource::Group(name))?;
        self.check_reader(principal, name, name)?;

        let Some(letters) = letters else { return Ok(()) };
        self.check(principal, Operation::Write, Resource::Topic(letters))?;
        // A group of this name may already read other topics.
        let configs = [(DEAD_LETTER_TOPIC.name, letters), (DEAD_LETTER_COPY_ENABLE.name, "true")];
        self.check_dead_letter_configs(principal, name, configs)
    }

    /// Checks the rights that every deletion of a queue needs.
    pub fn check_queue_deleter(&self, principal: &Principal, name: &str) -> Result<(), HttpError> {
        self.check_part(principal, Operation::Delete, Resource::Topic(name))?;
        self.check_part(principal, Operation::Delete, Resource::Group(name))?;
        self.check_part(principal, Operation::AlterConfigs, Resource::Group(name))
    }

    /// Checks the rights to delete these topics of a queue, and the position of its redrives.
    pub async fn check_deleted_parts(
        &self,
        principal: &Principal,
        name: &str,
        topics: &[String],
    ) -> Result<(), HttpError> {
        for topic in topics {
            self.check_part(principal, Operation::Delete, Resource::Topic(topic))?;
        }

        let redrives = position_group(name, name);
        if self.client.describe_group(&redrives).await?.is_some() {
            self.check_part(principal, Operation::Delete, Resource::Group(&redrives))?;
        }
        Ok(())
    }

    /// A queue has several topics and groups, so the refusal names the part.
    fn check_part(
        &self,
        principal: &Principal,
        operation: Operation,
        part: Resource<&str>,
    ) -> Result<(), HttpError> {
        let (Resource::Topic(name) | Resource::Group(name)) = part else {
            return self.check(principal, operation, part);
        };

        let checked = self.check(principal, operation, part);
        checked.map_err(|error| HttpError::new(error.status, format!("{} '{name:.300}'", error.message)))
    }

    /// Whether a share group reads the topic of its own name, and the user may see both.
    pub(crate) fn is_queue(&self, principal: &Principal, name: &str) -> bool {
        let may_see = |resource| self.may(principal, Operation::Describe, &resource);
        let parts = self.backend.share_group(name).zip(self.backend.topic_id(name));

        parts.is_some_and(|(group, (topic, _))| group.reads(topic))
            && may_see(Resource::Topic(name))
            && may_see(Resource::Group(name))
    }

    fn check_topic_creator(&self, principal: &Principal, topic: &str) -> Result<(), HttpError> {
        if self.may(principal, Operation::Create, &Resource::Cluster) {
            return Ok(());
        }
        self.check(principal, Operation::Create, Resource::Topic(topic))
    }

    async fn set_paused(
        &self,
        principal: &Principal,
        name: &str,
        is_paused: bool,
    ) -> Result<Response, HttpError> {
        self.check(principal, Operation::AlterConfigs, Resource::Group(name))?;
        self.check(principal, Operation::Describe, Resource::Topic(name))?;
        self.ready().await?;
        self.queues.group(name).await.map_err(refusal)?;

        let change = (SHARE_DELIVERY_PAUSED.name, is_paused.then(|| "true".to_owned()));
        self.alter_group_configs(principal, name, &[change]).await?;
        self.queues.confirm_pause(name, is_paused).await.map_err(refusal)?;
        Ok(json(StatusCode::OK, &json!({"queue": name, "paused": is_paused})))
    }
}

/// The error of a creation or a deletion, some of whose steps may be done.
fn unfinished(verb: &str, error: QueueError) -> HttpError {
    let error = refusal(error);
    if error.status != StatusCode::SERVICE_UNAVAILABLE {
        return error;
    }

    let why =
        format!("the queue may have been only partly {verb}, so send the request again: {}", error.message);
    HttpError::new(StatusCode::GATEWAY_TIMEOUT, why)
}

/// The status and the message for a failed operation on a queue.
pub fn refusal(error: QueueError) -> HttpError {
    match error {
        QueueError::Client(error) => error.into(),
        QueueError::Refused(error) => error.into(),
        QueueError::Redrive(error) => redrive::refusal(error),
        QueueError::Absent(_) | QueueError::NoSuchJob(_) => HttpError::new(StatusCode::NOT_FOUND, error),
        QueueError::Invalid(_) | QueueError::InvalidSetting { .. } => HttpError::invalid(error),
        QueueError::WouldRepeat(_) => {
            let remedy = r#"To run the jobs again, add "repeat_finished": true"#;
            HttpError::new(StatusCode::CONFLICT, format!("{error}. {remedy}"))
        }
        QueueError::Conflict(_) => HttpError::new(StatusCode::CONFLICT, error),
        QueueError::Unknown(_) => HttpError::new(StatusCode::GATEWAY_TIMEOUT, error),
    }
}
