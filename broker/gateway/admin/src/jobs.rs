//! The jobs of a share group: lists, shows, cancels, retries and purges them.

use std::time::Duration;

use axum::Extension;
use axum::extract::{Path, State};
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use broker_core::record::named::DeduplicationId;
use broker_gateway::auth::Principal;
use broker_gateway::error::{HttpError, json};
use broker_gateway::offsets::consumer;
use broker_gateway::query::Query;
use broker_queues::{Changed, IfRunning, JobId, JobSearch, Jobs, Order, Paging};
use serde_json::json;
use tokio::time::Instant;

use crate::admin::Admin;
use crate::generation::WithGeneration;
use crate::queues::refusal;

/// The most jobs in one list.
const JOBS_MAX: usize = 1_000;
/// After this time a list begins no further read. A manager waits 5 s for the response.
const LIST_WITHIN: Duration = Duration::from_secs(3);
/// The most ids in one request.
const IDS_MAX: usize = 100;
/// How long a request searches the dead letters for a job, or cancels the jobs of a key.
/// A manager waits 5 s for the response.
pub(crate) const SEARCH_WITHIN: Duration = Duration::from_secs(4);

pub(crate) async fn list(
    State(gateway): State<Admin>,
    Extension(principal): Extension<Principal>,
    Path(name): Path<String>,
    uri: Uri,
) -> Result<Response, HttpError> {
    let query = Query::parse(&uri, &["consumer", "state", "key", "key_base64", "max", "order", "cursor"])?;
    let group = consumer(query.text("consumer"))?;
    let paging = paging(&query)?;
    let key = query.key()?;
    let wanted = match query.text("state") {
        None => JobSearch::default(),
        Some("delayed") => JobSearch::delayed(),
        Some(state) => JobSearch::in_state(
            state.parse().map_err(|why| HttpError::invalid(format!("invalid state: {why}")))?,
        ),
    };
    let wanted = JobSearch { key: key.as_deref(), ..wanted };

    gateway.check_reader(&principal, &name, group)?;
    gateway.topic(&name).await?;
    let generation = gateway.generation(group, &name);
    let jobs = gateway.for_lists().jobs(group, &name).await?;

    let _turn = gateway.reading.acquire(&principal.client(), 1).await;
    let jobs = jobs.list(&wanted, &paging).await.map_err(refusal)?;
    Ok(json(StatusCode::OK, &WithGeneration { jobs, generation }))
}

/// The page that the parameters `max`, `order` and `cursor` select.
pub(crate) fn paging(query: &Query) -> Result<Paging<'_>, HttpError> {
    let order = query.text("order").map(str::parse::<Order>).transpose();
    Ok(Paging {
        order: order.map_err(|why| HttpError::invalid(format!("invalid order: {why}")))?.unwrap_or_default(),
        cursor: query.text("cursor"),
        most: query.number("max", 1..=JOBS_MAX)?.unwrap_or(100),
        deadline: Some(Instant::now() + LIST_WITHIN),
    })
}

pub(crate) async fn show(
    State(gateway): State<Admin>,
    Extension(principal): Extension<Principal>,
    Path((name, id)): Path<(String, String)>,
    uri: Uri,
) -> Result<Response, HttpError> {
    Query::parse(&uri, &[])?;
    let id = job_id(&id).map_err(|error| {
        HttpError::invalid(format!("{}. For a deduplication id, use /queues/QUEUE/jobs?id=ID", error.message))
    })?;
    let generation = gateway.generation(&name, &name);
    let jobs = gateway.shown_jobs(&principal, &name).await?;

    let _turn = gateway.reading.acquire(&principal.client(), 1).await;
    let job = jobs.show(id, Some(Instant::now() + SEARCH_WITHIN)).await.map_err(refusal)?;
    Ok(json(StatusCode::OK, &WithGeneration { jobs: job, generation }))
}

/// Shows the job that has the deduplication id in the parameter `id`.
pub(crate) async fn show_identified(
    State(gateway): State<Admin>,
    Extension(principal): Extension<Principal>,
    Path(name): Path<String>,
    uri: Uri,
) -> Result<Response, HttpError> {
    let id = deduplication_id(&Query::parse(&uri, &["id"])?)?;
    let id =
        id.ok_or_else(|| HttpError::invalid("specify the job's deduplication id, as in id=invoice-17"))?;
    let generation = gateway.generation(&name, &name);
    let jobs = gateway.shown_jobs(&principal, &name).await?;

    let _turn = gateway.reading.acquire(&principal.client(), 1).await;
    let found = jobs.find(&id).await.map_err(refusal)?;
    let job = jobs.show(found.id, Some(Instant::now() + SEARCH_WITHIN)).await.map_err(refusal)?;
    Ok(json(StatusCode::OK, &WithGeneration { jobs: job.with_cancellation(found.state), generation }))
}

pub(crate) async fn cancel(
    State(gateway): State<Admin>,
    Extension(principal): Extension<Principal>,
    Path(name): Path<String>,
    uri: Uri,
) -> Result<Response, HttpError> {
    let query = Query::parse(
        &uri,
        &[
            "consumer",
            "job",
            "id",
            "partition",
            "offset",
            "key",
            "key_base64",
            "running",
            "held",
            "generation",
        ],
    )?;
    let running = IfRunning::from_flag(query.flag("running")?);
    let group = consumer(query.text("consumer"))?;
    let mut ids = job_ids(&query)?;
    let place = query.number("partition", 0..=i32::MAX)?.zip(query.number("offset", 0..=i64::MAX)?);
    ids.extend(place.map(|(partition, offset)| JobId { partition, offset }));
    let key = query.key()?;
    let id = deduplication_id(&query)?;
    if [!ids.is_empty(), key.is_some(), id.is_some()].iter().filter(|is_given| **is_given).count() != 1 {
        return Err(HttpError::invalid(
            "specify the job's id, as in job=0:17, or its partition and offset, or its deduplication id, or a key",
        ));
    }

    let jobs = gateway.group_jobs(&principal, &name, group).await?;
    gateway.check_generation(&query, group, &name)?;
    if let Some(id) = id {
        let found = jobs.find(&id).await.map_err(refusal)?;
        ids.push(if group == name { found.to_cancel().map_err(refusal)? } else { found.id });
    }

    if query.flag("held")? {
        check_held(&jobs, &ids).await?;
    }

    let (changed, more) = match key {
        Some(key) => {
            let _turn = gateway.reading.acquire(&principal.client(), 1).await;
            jobs.cancel_key(&key, running, Some(Instant::now() + SEARCH_WITHIN)).await.map_err(refusal)?
        }
        None => (jobs.cancel(&ids, running).await.map_err(refusal)?, false),
    };

    let jobs = all_done(changed, "cancelled")?;
    Ok(json(StatusCode::OK, &json!({"cancelled": !jobs.is_empty(), "jobs": jobs, "more": more})))
}

async fn check_held(jobs: &Jobs, ids: &[JobId]) -> Result<(), HttpError> {
    if ids.is_empty() {
        return Err(HttpError::invalid("held cannot be combined with a key"));
    }

    for &id in ids {
        if !jobs.is_held(id).await.map_err(refusal)? {
            return Err(HttpError::new(
                StatusCode::CONFLICT,
                format!("job {id} is not held, so nothing was changed"),
            ));
        }
    }
    Ok(())
}

pub(crate) async fn retry(
    State(gateway): State<Admin>,
    Extension(principal): Extension<Principal>,
    Path(name): Path<String>,
    uri: Uri,
) -> Result<Response, HttpError> {
    let query = Query::parse(&uri, &["job", "all", "running", "generation"])?;
    let running = IfRunning::from_flag(query.flag("running")?);
    let ids = job_ids(&query)?;
    let includes_scheduled = query.flag("all")?;
    if includes_scheduled && !ids.is_empty() {
        return Err(HttpError::invalid("specify either job or all"));
    }

    let jobs = gateway.queue_jobs(&principal, &name).await?;
    gateway.check_generation(&query, &name, &name)?;
    let (retried, not_ready) = if ids.is_empty() {
        (jobs.retry_all(includes_scheduled, running).await.map_err(refusal)?, Vec::new())
    } else {
        let (changed, not_ready) = jobs.retry(&ids, running).await.map_err(refusal)?;
        (all_done(changed, "made due")?.len() as u64, not_ready)
    };
    Ok(json(StatusCode::OK, &json!({"queue": name, "retried": retried, "not_ready": not_ready})))
}

pub(crate) async fn purge(
    State(gateway): State<Admin>,
    Extension(principal): Extension<Principal>,
    Path(name): Path<String>,
    uri: Uri,
) -> Result<Response, HttpError> {
    let running = IfRunning::from_flag(Query::parse(&uri, &["running"])?.flag("running")?);
    let jobs = gateway.queue_jobs(&principal, &name).await?;
    let purged = jobs.purge(running.into()).await.map_err(refusal)?;
    Ok(json(StatusCode::OK, &json!({"queue": name, "purged": purged})))
}

/// The ids in the parameter `job`, which commas separate.
pub(crate) fn job_ids(query: &Query) -> Result<Vec<JobId>, HttpError> {
    let Some(list) = query.text("job") else { return Ok(Vec::new()) };
    if query.text("partition").or(query.text("offset")).is_some() {
        return Err(HttpError::invalid("specify either job, or partition and offset"));
    }
    if list.split(',').count() > IDS_MAX {
        return Err(HttpError::invalid(format!("a request can name at most {IDS_MAX} jobs")));
    }
    list.split(',').map(job_id).collect()
}

fn deduplication_id(query: &Query) -> Result<Option<DeduplicationId>, HttpError> {
    let id = query.text("id").map(str::parse).transpose();
    id.map_err(|why| HttpError::invalid(format!("invalid id: {why}")))
}

fn job_id(text: &str) -> Result<JobId, HttpError> {
    text.parse().map_err(|why| HttpError::invalid(format!("invalid job '{text:.40}': {why}")))
}

/// The changed jobs. If any job was refused, the error has the status of the first, and names the others.
pub(crate) fn all_done(Changed { done, refused }: Changed, verb: &str) -> Result<Vec<JobId>, HttpError> {
    let mut errors = refused.into_iter().take(IDS_MAX).map(|(_, error)| refusal(error));
    let Some(first) = errors.next() else { return Ok(done) };

    let mut parts: Vec<_> = [first.message].into_iter().chain(errors.map(|error| error.message)).collect();
    if done.len() > IDS_MAX {
        parts.push(format!("{} other jobs were {verb}", done.len()));
    } else if !done.is_empty() {
        let ids: Vec<_> = done.iter().map(JobId::to_string).collect();
        parts.push(format!("these jobs were {verb}: {}", ids.join(", ")));
    }
    Err(HttpError::new(first.status, parts.join("; ")))
}

impl Admin {
    async fn group_jobs(&self, principal: &Principal, name: &str, group: &str) -> Result<Jobs, HttpError> {
        self.check_reader(principal, name, group)?;
        self.topic(name).await?;
        Ok(self.queues.jobs(group, name).await?)
    }

    /// The jobs of a queue for a look-up, which can also return a failed job.
    async fn shown_jobs(&self, principal: &Principal, name: &str) -> Result<Jobs, HttpError> {
        self.check_reader(principal, name, consumer(Some(name))?)?;
        self.topic(name).await?;

        let queues = self.for_lists();
        queues.group(name).await.map_err(refusal)?;
        self.check_letter_reader(principal, name)?;
        Ok(queues.jobs(name, name).await?)
    }

    /// The jobs of a queue, for a user with the rights of a worker.
    pub async fn queue_jobs(&self, principal: &Principal, name: &str) -> Result<Jobs, HttpError> {
        let jobs = self.group_jobs(principal, name, consumer(Some(name))?).await?;
        self.queues.group(name).await.map_err(refusal)?;
        Ok(jobs)
    }
}
