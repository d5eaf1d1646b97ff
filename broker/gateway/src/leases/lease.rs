//! `POST /topics/T/leases` and `POST /leases`: locks messages for a worker, and returns them.

use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::extract::{Path, State};
use axum::http::header::CONTENT_TYPE;
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use broker_core::record::named::identity;
use broker_core::service::TopicInfo;
use broker_core::service::share::Remarks;
use serde::Serialize;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

use super::acknowledgements::{AcknowledgeType, Outcomes};
use super::acquired::{Acquired, Job};
use super::acquiring::{Queue, Round};
use super::coalescing::Leases;
use crate::auth::Principal;
use crate::consuming::{FETCH_BYTES, LONGEST_WAIT, MESSAGES_MAX};
use crate::error::{HttpError, json};
use crate::failed::{Failed, RETRY_BACKOFF, RETRY_TIMEOUT, unavailable};
use crate::gateway::{DISPLAY_TIMEOUT, SMALL_BYTES};
use crate::offsets::consumer;
use crate::query::Query;
use crate::response;

/// A worker that waits looks at all partitions this often, because the topic may have got more.
const WATCH: Duration = Duration::from_secs(5);
/// The same while a partition has no leader that answers.
const WATCH_FAILED: Duration = Duration::from_millis(100);
/// The shortest time between two visits of a waiting worker that find nothing, because other brokers' workers were faster.
const BETWEEN_ROUNDS: Duration = Duration::from_millis(10);

#[derive(Serialize)]
struct Leased<'a> {
    /// Only if the worker has named several queues.
    #[serde(skip_serializing_if = "Option::is_none")]
    queue: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    results: Option<&'a Outcomes>,
    messages: &'a [Job],
    #[serde(skip_serializing_if = "Option::is_none")]
    lock_ms: Option<i32>,
}

/// The most queues of one request, and the pause of a request that has found no job in any.
const QUEUES_MAX: usize = 16;
const BETWEEN_SWEEPS: Duration = Duration::from_millis(100);

/// What a worker asks for.
#[derive(Clone, Copy)]
pub(super) struct LeaseRequest<'a> {
    pub(super) topic: &'a str,
    pub(super) consumer: &'a str,
    pub(super) most: usize,
    pub(super) wait: Duration,
    /// The outcomes of the acknowledgements in the same request, for the response.
    pub(super) results: Option<&'a Outcomes>,
}

/// How long a request may wait for its first message.
pub(super) fn wait(query: &Query) -> Result<Duration, HttpError> {
    let millis = query.number("wait_ms", 0..=LONGEST_WAIT.as_millis() as u64)?;
    Ok(Duration::from_millis(millis.unwrap_or(0)))
}

pub(crate) async fn lease(
    State(gateway): State<Arc<Leases>>,
    Extension(principal): Extension<Principal>,
    Path(name): Path<String>,
    uri: Uri,
) -> Result<Response, HttpError> {
    let query = Query::parse(&uri, &["consumer", "max", "wait_ms"])?;
    let wanted = LeaseRequest {
        topic: &name,
        consumer: consumer(query.text("consumer"))?,
        most: query.number("max", 1..=MESSAGES_MAX)?.unwrap_or(1),
        wait: wait(&query)?,
        results: None,
    };
    take(&gateway, &principal, wanted).await
}

/// Leases from the first of several queues that has a job.
pub(crate) async fn lease_by_priority(
    State(gateway): State<Arc<Leases>>,
    Extension(principal): Extension<Principal>,
    uri: Uri,
) -> Result<Response, HttpError> {
    let query = Query::parse(&uri, &["queues", "max", "wait_ms"])?;
    let most = query.number("max", 1..=MESSAGES_MAX)?.unwrap_or(1);
    let deadline = Instant::now() + wait(&query)?;
    let names: Vec<_> = query.text("queues").unwrap_or_default().split(',').map(str::trim).collect();
    if names.contains(&"") || names.len() > QUEUES_MAX {
        return Err(HttpError::invalid(format!("name 1 to {QUEUES_MAX} queues, as in queues=urgent,normal")));
    }

    // A mistake in a later name must not stay hidden while an earlier queue has jobs.
    for name in &names {
        gateway.check_reader(&principal, name, consumer(Some(name))?)?;
        gateway.check_registered(&*gateway.topic(name).await?, name).await?;
    }

    let mut permit = None;
    loop {
        for name in &names {
            let wanted =
                LeaseRequest { topic: name, consumer: name, most, wait: Duration::ZERO, results: None };
            if let Some(response) = try_take(&gateway, &principal, wanted, Some(name)).await? {
                return Ok(response);
            }
        }
        if Instant::now() >= deadline {
            return Ok(without_messages(None));
        }

        if permit.is_none() {
            permit = Some(gateway.permit_to_wait(&principal.client())?);
        }
        sleep_until(deadline.min(Instant::now() + BETWEEN_SWEEPS)).await;
    }
}

fn without_messages(results: Option<&Outcomes>) -> Response {
    json(StatusCode::OK, &Leased { queue: None, results, messages: &[], lock_ms: None })
}

/// Waits for messages, and returns the response.
pub(super) async fn take(
    gateway: &Leases,
    principal: &Principal,
    wanted: LeaseRequest<'_>,
) -> Result<Response, HttpError> {
    Ok(try_take(gateway, principal, wanted, None).await?.unwrap_or_else(|| without_messages(wanted.results)))
}

/// `None` if no message has become available in time. `shown_queue` goes into the response.
async fn try_take(
    gateway: &Leases,
    principal: &Principal,
    wanted: LeaseRequest<'_>,
    shown_queue: Option<&str>,
) -> Result<Option<Response>, HttpError> {
    let LeaseRequest { topic: name, consumer, results, .. } = wanted;
    let group_limit = gateway.backend.max_fetch_records(consumer);
    let most = group_limit.map_or(wanted.most, |limit| wanted.most.min(limit as usize));

    let (client, deadline) = (principal.client(), Instant::now() + wanted.wait);
    let (mut retry_until, mut place) = (None, None);
    loop {
        // Whatever can make a request wait comes before its locks, and outside of the line.
        let debt = gateway.count_read(principal, 0);
        if !debt.is_zero() || gateway.unsent.try_acquire(&client, FETCH_BYTES).is_none() {
            place = None;
            sleep(debt).await;
            drop(gateway.unsent.acquire(&client, FETCH_BYTES).await);
        }
        // The rules, the topic or the group may have changed during a wait.
        gateway.check_reader(principal, name, consumer)?;
        let topic = gateway.topic(name).await?;
        gateway.check_registered(&topic, consumer).await?;
        let (queue, begun) = (Queue { topic: &topic, consumer }, Instant::now());
        let mut round = gateway.acquire_shared(&client, (&topic, consumer), most).await;
        if !round.acquired.jobs.is_empty() {
            drop(place);
            return gateway
                .hand_out(principal, (&topic, consumer), round, results, shown_queue)
                .await
                .map(Some);
        }
        round.turn = None;
        let Acquired { unused, unreadable, .. } = round.acquired;
        gateway.settle(&topic, consumer, unused, &Remarks::default()).await;
        if let Some((partition, offset)) = unreadable {
            return Err(too_large(partition, offset));
        }
        let retry_until = *retry_until.get_or_insert(begun + RETRY_TIMEOUT);
        let watch = match round.failed {
            Some(Failed::Refused(error)) => return Err(error),
            Some(Failed::Again(why) | Failed::Unknown(why)) if round.lock_ms.is_none() => {
                if Instant::now() >= retry_until.max(deadline) {
                    return Err(unavailable(&why));
                }
                sleep(RETRY_BACKOFF).await;
                continue;
            }
            _ if Instant::now() >= deadline => break,
            Some(_) => WATCH_FAILED,
            None => WATCH,
        };
        if place.is_none() {
            let waiting = gateway.permit_to_wait(&client)?;
            let Ok(front) = timeout_at(deadline, gateway.waiters.front(topic.id, consumer)).await else {
                break;
            };
            place = Some((waiting, front));
            // After a time in the line, the leaders may be others.
            if begun.elapsed() > WATCH_FAILED {
                continue;
            }
        } else {
            sleep_until(begun + if watch == WATCH { BETWEEN_ROUNDS } else { RETRY_BACKOFF }).await;
        }
        gateway.watch(queue, deadline.min(Instant::now() + watch)).await;
    }
    Ok(None)
}

impl Leases {
    /// The response with the messages of a round.
    async fn hand_out(
        &self,
        principal: &Principal,
        (topic, consumer): (&Arc<TopicInfo>, &str),
        round: Round,
        results: Option<&Outcomes>,
        queue: Option<&str>,
    ) -> Result<Response, HttpError> {
        let Round { acquired: Acquired { mut jobs, bytes, mut unused, .. }, lock_ms, turn, .. } = round;
        for job in &mut jobs {
            job.id = format!("{}:{}", job.message.partition, job.message.content.offset);
            job.identity = identity(&topic.name, job.message.partition, &job.message.content);
        }

        let leased = Leased { queue, results, messages: &jobs, lock_ms };
        let length = response::length(&leased)?;
        let memory = match length {
            ..=SMALL_BYTES => Ok(None),
            _ => timeout(DISPLAY_TIMEOUT, self.unsent.acquire(&principal.client(), length)).await.map(Some),
        };
        let body = match memory {
            Ok(memory) => {
                self.count_read(principal, bytes as u64);
                response::body(&leased, length, memory)
            }
            Err(_) => {
                unused.extend(jobs.iter().map(|job| (job.receipt, AcknowledgeType::Return)));
                Err(unavailable("too many responses are waiting for their clients to read them"))
            }
        };
        drop((jobs, turn));
        if !unused.is_empty() {
            // If this fails or takes long, the locks expire.
            let _ =
                timeout(DISPLAY_TIMEOUT, Box::pin(self.settle(topic, consumer, unused, &Remarks::default())))
                    .await;
        }
        Ok(([(CONTENT_TYPE, "application/json")], body?).into_response())
    }
}

fn too_large(partition: i32, offset: i64) -> HttpError {
    let message = format!(
        "message {offset} of partition {partition} is in a batch that is too large for HTTP. It was released, which counts as \
         a failed delivery: lease again, or use a Kafka client"
    );
    HttpError::new(StatusCode::PAYLOAD_TOO_LARGE, message)
}
