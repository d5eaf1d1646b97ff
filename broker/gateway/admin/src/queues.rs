//! `POST /queues`, and the unfinished jobs of a share group: `GET /topics/T/jobs` and `POST /topics/T/cancel`.

use axum::Extension;
use axum::extract::{Path, Request, State};
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use broker_client::IfAbsent;
use broker_client::queues::{JobId, NewQueue, QueueError, dead_letter_topic};
use broker_client::topic::Topic;
use broker_core::service::share::JobState;
use broker_gateway::auth::Principal;
use broker_gateway::error::{HttpError, json};
use broker_gateway::offsets::consumer;
use broker_gateway::query::Query;
use manager_metadata::access::{Operation, Resource};
use serde_json::json;

use crate::admin::Admin;
use crate::topics::CHANGE_WITHIN;

/// The most jobs in one list.
const JOBS_MAX: usize = 1_000;

pub(crate) async fn create(
    State(gateway): State<Admin>,
    Extension(principal): Extension<Principal>,
    uri: Uri,
    request: Request,
) -> Result<Response, HttpError> {
    Query::parse(&uri, &[])?;
    let wanted: NewQueue =
        gateway.receive_json(&principal, request, r#"{"name": "jobs", "attempts": 5}"#).await?;
    let name = consumer(Some(&wanted.name))?;
    let letters = dead_letter_topic(name);

    // The same rights as for the single steps over Kafka's protocol.
    if !gateway.may(&principal, Operation::Create, &Resource::Cluster) {
        gateway.check(&principal, Operation::Create, Resource::Topic(name))?;
        gateway.check(&principal, Operation::Create, Resource::Topic(&letters))?;
    }
    gateway.check(&principal, Operation::DescribeConfigs, Resource::Topic(name))?;
    gateway.check(&principal, Operation::Write, Resource::Topic(&letters))?;
    gateway.check(&principal, Operation::AlterConfigs, Resource::Group(name))?;
    gateway.check_reader(&principal, name, name)?;
    gateway.ready().await?;

    let created = gateway.client.with_timeout(CHANGE_WITHIN).create_queue(&wanted).await;
    let (queue, is_new) = created.map_err(|error| match refusal(error) {
        error if error.status == StatusCode::SERVICE_UNAVAILABLE => {
            let why = format!(
                "the queue may have been only partly created, so send the request again: {}",
                error.message
            );
            HttpError::new(StatusCode::GATEWAY_TIMEOUT, why)
        }
        error => error,
    })?;
    Ok(json(if is_new { StatusCode::CREATED } else { StatusCode::OK }, &queue.settings))
}

pub(crate) async fn jobs(
    State(gateway): State<Admin>,
    Extension(principal): Extension<Principal>,
    Path(name): Path<String>,
    uri: Uri,
) -> Result<Response, HttpError> {
    let query = Query::parse(&uri, &["consumer", "state", "max"])?;
    let group = consumer(query.text("consumer"))?;
    let most = query.number("max", 1..=JOBS_MAX)?.unwrap_or(100);
    let state = query.text("state").map(str::parse::<JobState>).transpose();
    let state = state.map_err(|why| HttpError::invalid(format!("invalid state: {why}")))?;

    let topic = gateway.job_topic(&principal, &name, group).await?;
    let _turn = gateway.reading.acquire(&principal.client(), 1).await;
    Ok(json(StatusCode::OK, &topic.jobs(group, state, most).await.map_err(refusal)?))
}

pub(crate) async fn cancel(
    State(gateway): State<Admin>,
    Extension(principal): Extension<Principal>,
    Path(name): Path<String>,
    uri: Uri,
) -> Result<Response, HttpError> {
    let query = Query::parse(&uri, &["consumer", "partition", "offset"])?;
    let group = consumer(query.text("consumer"))?;
    let place = query.number("partition", 0..=i32::MAX)?.zip(query.number("offset", 0..=i64::MAX)?);
    let (partition, offset) =
        place.ok_or_else(|| HttpError::invalid("specify the job's partition and offset"))?;

    let topic = gateway.job_topic(&principal, &name, group).await?;
    topic.cancel_job(group, JobId { partition, offset }).await.map_err(refusal)?;
    Ok(json(StatusCode::OK, &json!({"cancelled": true})))
}

impl Admin {
    async fn job_topic(&self, principal: &Principal, name: &str, group: &str) -> Result<Topic, HttpError> {
        self.check_reader(principal, name, group)?;
        self.topic(name).await?;
        Ok(self.client.topic(name, IfAbsent::Fail).await?)
    }
}

pub(crate) fn refusal(error: QueueError) -> HttpError {
    match error {
        QueueError::Client(error) => error.into(),
        QueueError::Absent(_) => HttpError::new(StatusCode::NOT_FOUND, error),
        QueueError::Invalid(_) => HttpError::invalid(error),
        QueueError::Conflict(_) => HttpError::new(StatusCode::CONFLICT, error),
        QueueError::Unknown(_) => HttpError::new(StatusCode::GATEWAY_TIMEOUT, error),
    }
}
