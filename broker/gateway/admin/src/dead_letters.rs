//! The dead letters that await a redrive: their number, `GET /topics/T/dead-letters` and `POST /topics/T/discard`,
//! which also discards held jobs.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::Extension;
use axum::extract::{Path, State};
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use broker_client::groups::{GroupLag, GroupSummary};
use broker_gateway::auth::Principal;
use broker_gateway::error::{HttpError, json};
use broker_gateway::offsets::consumer;
use broker_gateway::query::Query;
use broker_queues::redrive::{Awaiting, FailedJobs, LetterOwner, position_group};
use broker_queues::{Order, QueueError};
use manager_metadata::access::{Operation, Resource};
use manager_metadata::configs::group_table::DEAD_LETTER_TOPIC;
use serde::Serialize;
use serde_json::json;
use tokio::time::Instant;

use crate::admin::Admin;
use crate::jobs::{SEARCH_WITHIN, all_done, job_ids, paging};
use crate::queues;
use crate::redrive::{letter, refusal};

/// How long one request waits for the leaders to index letters. The next request continues there.
const COUNT_WITHIN: Duration = Duration::from_secs(1);

/// The dead letters that await a redrive, by share group and topic.
#[derive(Default)]
pub(crate) struct AwaitingCounts(BTreeMap<String, BTreeMap<String, Awaiting>>);

impl AwaitingCounts {
    /// Each topic of a group. It has none if the group has no dead-letter topic.
    pub(crate) fn topics(&self, group: &str) -> impl Iterator<Item = (&str, Awaiting)> {
        self.0.get(group).into_iter().flatten().map(|(topic, count)| (topic.as_str(), *count))
    }

    pub(crate) fn of(&self, group: &str, topic: &str) -> Awaiting {
        self.0.get(group).and_then(|topics| topics.get(topic)).copied().unwrap_or(Awaiting::NONE)
    }

    pub(crate) fn total(&self, group: &str) -> Awaiting {
        self.topics(group).map(|(_, count)| count).sum()
    }
}

impl Admin {
    pub(crate) fn dead_letter_topic(&self, group: &str) -> Option<String> {
        let settings = self.backend.group_settings(group);
        settings.get(&DEAD_LETTER_TOPIC).filter(|name| !name.is_empty()).map(str::to_owned)
    }

    /// The share groups that send their failed jobs to a topic. A name that the user may not see is `None`.
    pub(crate) fn dead_letter_sources(&self, principal: &Principal, topic: &str) -> Vec<Option<String>> {
        let may_see = |group: &String| self.may(principal, Operation::Describe, &Resource::Group(group));

        // The configs of a deleted group can still name the topic.
        let mut sources = self.backend.dead_letter_sources(topic);
        sources.retain(|group| self.backend.share_group(group).is_some());
        sources.into_iter().map(|group| Some(group).filter(may_see)).collect()
    }

    /// Checks the right to read a group's dead letters. The error omits the topic's name, which the user may not know.
    pub(crate) fn check_letter_reader(&self, principal: &Principal, group: &str) -> Result<(), HttpError> {
        let Some(letters) = self.dead_letter_topic(group) else { return Ok(()) };
        self.check(principal, Operation::Read, Resource::Topic(&letters))
            .map_err(|error| naming(error, &format!("with the dead letters of '{group}'")))
    }

    /// Checks the right to move the position up to which a group's dead letters are redriven or discarded.
    pub(crate) fn check_position_reader(
        &self,
        principal: &Principal,
        group: &str,
        topic: &str,
    ) -> Result<(), HttpError> {
        let position = position_group(group, topic);
        self.check(principal, Operation::Read, Resource::Group(&position))
            .map_err(|error| naming(error, &format!("'{position}'")))
    }

    /// Checks the right to redrive or discard a group's dead letters, which finishes them in a dead-letter queue.
    pub(crate) async fn check_letter_remover(
        &self,
        principal: &Principal,
        group: &str,
    ) -> Result<(), HttpError> {
        self.check_letter_reader(principal, group)?;

        let Some(letters) = self.dead_letter_topic(group) else { return Ok(()) };
        if self.queues.is_dead_letter_queue(group, &letters).await? {
            self.check(principal, Operation::Read, Resource::Group(&letters))?;
        }
        Ok(())
    }

    /// The counts of the share groups in a list.
    pub(crate) async fn awaiting_in(&self, groups: &[(GroupSummary, GroupLag)]) -> AwaitingCounts {
        let mut pairs = Vec::new();
        for (group, lag) in groups {
            pairs.extend(lag.shared.keys().map(|topic| (group.name.as_str(), topic.as_str())));
        }
        self.awaiting(&pairs).await
    }

    /// The counts of these pairs of a share group and a topic.
    pub(crate) async fn awaiting(&self, pairs: &[(&str, &str)]) -> AwaitingCounts {
        let letter_topics: Vec<_> = pairs.iter().map(|(group, _)| self.dead_letter_topic(group)).collect();
        let mut owners = Vec::new();
        for ((group, topic), letters) in pairs.iter().zip(&letter_topics) {
            owners.extend(letters.as_deref().map(|dead_letter_topic| LetterOwner {
                group,
                topic,
                dead_letter_topic,
            }));
        }

        let found = self.displayed().count_awaiting(&owners, Instant::now() + COUNT_WITHIN).await;
        let mut counts = AwaitingCounts::default();
        for (owner, count) in owners.iter().zip(found) {
            let topics = counts.0.entry(owner.group.to_owned()).or_default();
            topics.insert(owner.topic.to_owned(), count.unwrap_or(Awaiting::UNKNOWN));
        }
        counts
    }
}

/// Completes a refusal whose resource is not named in the request.
fn naming(error: HttpError, resource: &str) -> HttpError {
    HttpError::new(error.status, format!("{} {resource}", error.message))
}

pub(crate) async fn list(
    State(gateway): State<Admin>,
    Extension(principal): Extension<Principal>,
    Path(topic): Path<String>,
    uri: Uri,
) -> Result<Response, HttpError> {
    #[derive(Serialize)]
    struct Listed<'a> {
        dead_letter_topic: &'a str,
        #[serde(flatten)]
        jobs: FailedJobs,
        generation: String,
    }

    let query = Query::parse(
        &uri,
        &["consumer", "key", "key_base64", "max", "order", "cursor", "partition", "offset"],
    )?;
    let group = consumer(query.text("consumer"))?;
    let paging = paging(&query)?;
    let key = query.key()?;
    let first = letter(&query)?;
    if first.is_some() && (paging.cursor.is_some() || paging.order != Order::Id) {
        return Err(HttpError::invalid(
            "partition and offset cannot be combined with a cursor or another order",
        ));
    }

    gateway.check_reader(&principal, &topic, group)?;
    gateway.topic(&topic).await?;
    gateway.check_letter_reader(&principal, group)?;
    let generation = gateway.generation(group, &topic);

    let _turn = gateway.reading.acquire(&principal.client(), 1).await;
    let mailbox = gateway.for_lists().mailbox(group, &topic).await.map_err(refusal)?;
    let dead_letter_topic = mailbox.dead_letter_topic();
    gateway.check(&principal, Operation::Read, Resource::Topic(dead_letter_topic))?;

    let jobs = mailbox.page(key.as_deref(), first, &paging).await.map_err(queues::refusal)?;
    Ok(json(StatusCode::OK, &Listed { dead_letter_topic, jobs, generation }))
}

pub(crate) async fn discard(
    State(gateway): State<Admin>,
    Extension(principal): Extension<Principal>,
    Path(topic): Path<String>,
    uri: Uri,
) -> Result<Response, HttpError> {
    let query = Query::parse(&uri, &["consumer", "job", "partition", "offset", "generation"])?;
    let group = consumer(query.text("consumer"))?;
    let ids = job_ids(&query)?;
    let letter = letter(&query)?;
    if ids.is_empty() && letter.is_none() {
        return Err(HttpError::invalid(
            "specify the job's id, as in job=0:17, or the dead letter's partition and offset",
        ));
    }

    gateway.check_reader(&principal, &topic, group)?;
    gateway.check_position_reader(&principal, group, &topic)?;
    gateway.check_letter_remover(&principal, group).await?;
    gateway.topic(&topic).await?;
    gateway.check_generation(&query, group, &topic)?;

    let _turn = gateway.reading.acquire(&principal.client(), 1).await;
    let jobs = gateway.queues.jobs(group, &topic).await?;
    let planned = jobs.plan_discard(&ids, letter, Some(Instant::now() + SEARCH_WITHIN)).await;
    let planned = planned.map_err(|error| match error {
        QueueError::Client(error) => refusal(error.into()),
        error => queues::refusal(error),
    })?;
    if let Some(letters) = planned.dead_letter_topic() {
        gateway.check(&principal, Operation::Read, Resource::Topic(letters))?;
    }

    let (discarded, held) = planned.commit().await.map_err(|error| match queues::refusal(error) {
        error if error.status == StatusCode::SERVICE_UNAVAILABLE => {
            let why = format!("the job may or may not have been discarded: {}", error.message);
            HttpError::new(StatusCode::GATEWAY_TIMEOUT, why)
        }
        error => error,
    })?;
    all_done(held, "discarded")?;
    Ok(json(StatusCode::OK, &json!({"discarded": discarded.letters})))
}
