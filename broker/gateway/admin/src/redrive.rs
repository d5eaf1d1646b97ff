//! `POST /topics/T/redrive`: sends the jobs of dead letters again, with the rights of the caller.

use std::time::Duration;

use axum::Extension;
use axum::extract::{Path, State};
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use broker_client::ErrorKind;
use broker_client::redrive::{RedriveError, RedriveRequest};
use broker_gateway::auth::Principal;
use broker_gateway::error::{HttpError, json};
use broker_gateway::offsets::consumer;
use broker_gateway::query::Query;
use manager_metadata::access::{Operation, Resource};
use tokio::time::Instant;

use crate::admin::Admin;

/// The most dead letters that one call reads.
const LETTERS_MAX: u64 = 1_000;
/// After this time a call begins no further step.
const STEPS_WITHIN: Duration = Duration::from_secs(10);

pub(crate) async fn redrive(
    State(gateway): State<Admin>,
    Extension(principal): Extension<Principal>,
    Path(topic): Path<String>,
    uri: Uri,
) -> Result<Response, HttpError> {
    let query = Query::parse(&uri, &["consumer", "max", "to", "force"])?;
    let most = query.number("max", 1..=LETTERS_MAX)?.unwrap_or(LETTERS_MAX);
    let force = match query.text("force").map(str::to_ascii_lowercase).as_deref() {
        None | Some("false" | "0") => false,
        Some("" | "true" | "1") => true,
        Some(_) => return Err(HttpError::invalid("invalid force: use true or false")),
    };
    let (group, target) = (consumer(query.text("consumer"))?, query.text("to").unwrap_or(&topic));
    let wanted = RedriveRequest { group, topic: &topic, target, force };
    gateway.check_reader(&principal, &topic, group)?;
    gateway.check(&principal, Operation::Read, Resource::Group(&wanted.position_group()))?;
    gateway.check(&principal, Operation::Write, Resource::Topic(target))?;
    gateway.topic(&topic).await?;
    gateway.topic(target).await?;

    let _turn = gateway.reading.acquire(&principal.client(), 1).await;
    let mut redrive = gateway.client.plan_redrive(wanted).await.map_err(refusal)?;
    gateway.check(&principal, Operation::Read, Resource::Topic(redrive.dead_letter_topic()))?;
    let deadline = Instant::now() + STEPS_WITHIN;
    while Instant::now() < deadline {
        match redrive.step(most).await {
            Ok(true) => {}
            Ok(false) => break,
            Err(error) if redrive.may_have_sent() => {
                let why = format!("some jobs may have been sent, and the next call goes on: {error}");
                return Err(HttpError::new(StatusCode::GATEWAY_TIMEOUT, why));
            }
            Err(error) => return Err(refusal(error)),
        }
    }
    Ok(json(StatusCode::OK, &redrive.counts()))
}

fn refusal(error: RedriveError) -> HttpError {
    match error {
        RedriveError::Client(error) if matches!(error.kind, ErrorKind::UnknownTopic { .. }) => {
            HttpError::new(StatusCode::NOT_FOUND, error)
        }
        RedriveError::Client(error) => error.into(),
        RedriveError::UnknownReaders { .. } => HttpError::new(StatusCode::SERVICE_UNAVAILABLE, error),
        RedriveError::OtherReaders { .. } => {
            HttpError::new(StatusCode::CONFLICT, format!("{error}: add to=TOPIC, or force=true"))
        }
        _ => HttpError::new(StatusCode::CONFLICT, error),
    }
}
