//! `POST /topics/T/leases` and `POST /leases`: locks messages for a worker, and returns them.

use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::extract::{Path, State};
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use broker_core::service::TopicInfo;
use broker_core::service::share::LONGEST_LOCK;
use tokio::time::{Instant, sleep_until, timeout};

use super::acknowledgements::Outcomes;
use super::acquiring::Round;
use super::coalescing::Leases;
use super::leased::Leased;
use super::taking::{LeaseRequest, Taken};
use crate::auth::Principal;
use crate::consuming::{LONGEST_WAIT, MESSAGES_MAX};
use crate::error::{HttpError, with_json};
use crate::failed::unavailable;
use crate::gateway::{DISPLAY_TIMEOUT, SMALL_BYTES};
use crate::offsets::consumer;
use crate::query::Query;
use crate::response;

/// The most queues of one request, and the pause of a request that has found no job in any.
const QUEUES_MAX: usize = 16;
const BETWEEN_SWEEPS: Duration = Duration::from_millis(100);

/// How long a request may wait for its first message.
pub(super) fn wait(query: &Query) -> Result<Duration, HttpError> {
    let millis = query.number("wait_ms", 0..=LONGEST_WAIT.as_millis() as u64)?;
    Ok(Duration::from_millis(millis.unwrap_or(0)))
}

/// How long the locks of a request last, unless the group decides.
pub(super) fn lock(query: &Query) -> Result<Option<Duration>, HttpError> {
    Ok(query.number("lock_ms", 0..=LONGEST_LOCK.as_millis() as u64)?.map(Duration::from_millis))
}

pub(crate) async fn lease(
    State(gateway): State<Arc<Leases>>,
    Extension(principal): Extension<Principal>,
    Path(name): Path<String>,
    uri: Uri,
) -> Result<Response, HttpError> {
    let query = Query::parse(&uri, &["consumer", "max", "wait_ms", "lock_ms"])?;
    let wanted = LeaseRequest {
        topic: &name,
        consumer: consumer(query.text("consumer"))?,
        most: query.number("max", 1..=MESSAGES_MAX)?.unwrap_or(1),
        wait: wait(&query)?,
        lock: lock(&query)?,
        with_followers: false,
    };
    take(&gateway, &principal, wanted, None, None).await
}

/// Leases from the first of several queues that has a job.
pub(crate) async fn lease_by_priority(
    State(gateway): State<Arc<Leases>>,
    Extension(principal): Extension<Principal>,
    uri: Uri,
) -> Result<Response, HttpError> {
    let query = Query::parse(&uri, &["queues", "max", "wait_ms", "lock_ms"])?;
    let most = query.number("max", 1..=MESSAGES_MAX)?.unwrap_or(1);
    let deadline = Instant::now() + wait(&query)?;
    let lock = lock(&query)?;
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
            let wanted = LeaseRequest {
                topic: name,
                consumer: name,
                most,
                wait: Duration::ZERO,
                lock,
                with_followers: false,
            };
            if let Some(taken) = gateway.take(&principal, wanted).await? {
                return respond(&gateway, &principal, wanted, taken, None, true).await;
            }
        }
        if Instant::now() >= deadline || gateway.stopping.is_cancelled() {
            return Ok(without_messages(None));
        }

        if permit.is_none() {
            permit = Some(gateway.permit_to_wait(&principal.client())?);
        }
        sleep_until(deadline.min(Instant::now() + BETWEEN_SWEEPS)).await;
    }
}

fn without_messages(results: Option<&Outcomes>) -> Response {
    let leased = Leased { topic: "", names_queue: false, results, jobs: &[], lock_ms: None };
    with_json(StatusCode::OK, leased.complete(leased.within(leased.usual_length())).into())
}

/// Waits for messages, and returns the response. `results` are those of the acknowledgements in the same request,
/// and `visited` is the lease that has travelled with them.
pub(super) async fn take(
    gateway: &Leases,
    principal: &Principal,
    wanted: LeaseRequest<'_>,
    results: Option<&Outcomes>,
    visited: Option<(Arc<TopicInfo>, Round)>,
) -> Result<Response, HttpError> {
    match gateway.take_after(principal, wanted, visited).await? {
        Some(taken) => respond(gateway, principal, wanted, taken, results, false).await,
        None => Ok(without_messages(results)),
    }
}

/// The response with the messages. They go back to the queue if the response finds no memory.
async fn respond(
    gateway: &Leases,
    principal: &Principal,
    wanted: LeaseRequest<'_>,
    taken: Taken,
    results: Option<&Outcomes>,
    names_queue: bool,
) -> Result<Response, HttpError> {
    let leased =
        Leased { topic: &taken.topic.name, names_queue, results, jobs: &taken.jobs, lock_ms: taken.lock_ms };
    let undelivered = gateway.undelivered(wanted, &taken);

    let draft = leased.within(leased.usual_length());
    let body = if draft.length() <= SMALL_BYTES {
        leased.complete(draft).into()
    } else {
        let client = principal.client();
        let memory = timeout(DISPLAY_TIMEOUT, gateway.unsent.acquire(&client, draft.memory())).await;
        let memory = memory
            .map_err(|_| unavailable("too many responses are waiting for their clients to read them"))?;
        response::holding(leased.complete(draft), Some(memory))
    };
    undelivered.keep();

    gateway.hand_out(principal, wanted, &taken).await;
    Ok(with_json(StatusCode::OK, body))
}
