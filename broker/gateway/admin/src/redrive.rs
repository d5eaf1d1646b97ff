//! `POST /topics/T/redrive`: sends the jobs of dead letters again, with the rights of the caller.

use std::time::Duration;

use axum::Extension;
use axum::extract::{Path, State};
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use broker_client::ErrorKind;
use broker_gateway::auth::Principal;
use broker_gateway::error::{HttpError, json};
use broker_gateway::offsets::consumer;
use broker_gateway::query::Query;
use broker_queues::redrive::{LetterId, RedriveCounts, RedriveError, RedriveRequest};
use manager_metadata::access::{Operation, Resource};
use tokio::time::Instant;

use crate::admin::Admin;
use crate::jobs::{SEARCH_WITHIN, job_ids};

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
    let query = Query::parse(
        &uri,
        &["consumer", "max", "to", "force", "job", "partition", "offset", "include_uncertain", "generation"],
    )?;
    let most = query.number("max", 1..=LETTERS_MAX)?.unwrap_or(LETTERS_MAX);
    let group = consumer(query.text("consumer"))?;
    let ids = job_ids(&query)?;
    let target = query.text("to").unwrap_or(&topic);
    let wanted = RedriveRequest {
        group,
        topic: &topic,
        target,
        force: query.flag("force")?,
        letter: letter(&query)?,
        includes_uncertain: query.flag("include_uncertain")?,
    };

    gateway.check_reader(&principal, &topic, group)?;
    let sources = if group == topic { gateway.queues.redrive_sources(group).await } else { Vec::new() };
    if !sources.is_empty() && !ids.is_empty() {
        return Err(HttpError::invalid(format!(
            "queue '{topic}' is a dead-letter queue, and a failed job has the id of its source: redrive that queue"
        )));
    }

    let mut requests: Vec<_> = sources
        .iter()
        .map(|name| RedriveRequest {
            group: name,
            topic: name,
            target: query.text("to").unwrap_or(name),
            ..wanted
        })
        .collect();
    if requests.is_empty() {
        requests.push(wanted);
    }
    for &wanted in &requests {
        check(&gateway, &principal, wanted).await?;
    }
    gateway.check_generation(&query, group, &topic)?;

    let _turn = gateway.reading.acquire(&principal.client(), 1).await;
    let may_see = |group: &str| gateway.may(&principal, Operation::Describe, &Resource::Group(group));
    let refused = |mut error| {
        if let RedriveError::OtherReaders { groups, .. } = &mut error {
            groups.retain(|group| may_see(group));
        }
        refusal(error)
    };

    let (most, remedy) = match ids.is_empty() {
        true => (most, "and the next request continues the redrive"),
        false => (u64::MAX, "so list the failed jobs again"),
    };
    let interrupted = |why: String| {
        HttpError::new(StatusCode::GATEWAY_TIMEOUT, format!("some jobs may have been sent, {remedy}: {why}"))
    };

    let mut deadline = None;
    let mut counts = RedriveCounts::default();
    for (place, &wanted) in requests.iter().enumerate() {
        let planned = match ids.is_empty() {
            true => gateway.queues.plan_redrive(wanted).await,
            false => gateway.queues.plan_redrive_of(wanted, &ids, Some(Instant::now() + SEARCH_WITHIN)).await,
        };
        let mut redrive = match planned {
            // A single letter belongs to only one of the sources.
            Err(RedriveError::NoSuchLetter { .. }) if place + 1 < requests.len() => continue,
            Err(error) if counts.redriven > 0 => return Err(interrupted(refused(error).message)),
            planned => planned.map_err(refused)?,
        };
        gateway.check(&principal, Operation::Read, Resource::Topic(redrive.dead_letter_topic()))?;

        let deadline = *deadline.get_or_insert_with(|| Instant::now() + STEPS_WITHIN);
        while Instant::now() < deadline {
            match redrive.step(most.saturating_sub(counts.redriven)).await {
                Ok(true) => {}
                Ok(false) => break,
                Err(error) if redrive.may_have_sent() || counts.redriven > 0 => {
                    return Err(interrupted(error.to_string()));
                }
                Err(error) => return Err(refusal(error)),
            }
        }

        counts += redrive.counts();
        if wanted.letter.is_some() {
            break;
        }
    }
    Ok(json(StatusCode::OK, &counts))
}

/// Checks the caller's rights, and then that the topics exist.
async fn check(gateway: &Admin, principal: &Principal, wanted: RedriveRequest<'_>) -> Result<(), HttpError> {
    let RedriveRequest { group, topic, target, .. } = wanted;

    gateway.check_reader(principal, topic, group)?;
    gateway.check_position_reader(principal, group, topic)?;
    gateway.check(principal, Operation::Write, Resource::Topic(target))?;
    gateway.check_letter_remover(principal, group).await?;

    gateway.topic(topic).await?;
    gateway.topic(target).await.map(drop)
}

/// The dead letter that the parameters `partition` and `offset` name.
pub(crate) fn letter(query: &Query) -> Result<Option<LetterId>, HttpError> {
    match (query.number("partition", 0..=i32::MAX)?, query.number("offset", 0..=i64::MAX)?) {
        (Some(partition), Some(offset)) => Ok(Some(LetterId { partition, offset })),
        (None, None) => Ok(None),
        _ => Err(HttpError::invalid("specify both partition and offset to select a dead letter")),
    }
}

pub(crate) fn refusal(error: RedriveError) -> HttpError {
    match error {
        RedriveError::Client(error) if matches!(error.kind, ErrorKind::UnknownTopic { .. }) => {
            HttpError::new(StatusCode::NOT_FOUND, error)
        }
        RedriveError::Client(error) => error.into(),
        RedriveError::LongName { .. } => HttpError::invalid(error),
        RedriveError::NoSuchLetter { .. }
        | RedriveError::NoSuchJob { .. }
        | RedriveError::DeadLettersDeleted { .. } => HttpError::new(StatusCode::NOT_FOUND, error),
        RedriveError::JobUncertain { .. } => HttpError::new(
            StatusCode::CONFLICT,
            format!("{error}: add include_uncertain=true to send that record"),
        ),
        RedriveError::UnknownReaders { .. } => HttpError::new(StatusCode::SERVICE_UNAVAILABLE, error),
        RedriveError::OtherReaders { .. } => {
            HttpError::new(StatusCode::CONFLICT, format!("{error}: add to=TOPIC, or force=true"))
        }
        _ => HttpError::new(StatusCode::CONFLICT, error),
    }
}
