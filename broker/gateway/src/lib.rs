//! The queue over HTTP, for curl and for programs without a Kafka client. `docs/http.md` describes the endpoints.
//!
//! Any broker answers for any partition. It sends Kafka requests to the partition's leader and to the consumer's
//! coordinator through [`broker_client`], on connections that it keeps. It reaches its own Kafka port without a socket. So
//! there is one way to each partition, and messages, offsets and errors are the same as for Kafka clients.
//!
//! A consumer is a consumer group without members. Its position in the topic is the group's committed offset. A GET does
//! not move it. The consumer confirms messages with the `ack` of their answer, so a lost answer loses no message.
//!
//! - `producing`, `batch`, `consuming`, `search`: the endpoints for records. `openapi.yaml` describes all endpoints.
//! - `leases`: the same topics as a job queue, through share groups. Its idle workers queue in `waiters`.
//! - The crate in `admin/` has the endpoints that no record passes.
//! - The crate in `sqs/` serves the same queues to clients of Amazon SQS. `admission` applies the limits to them.
//! - `appending`, `named_appending`, `coalescing`: let requests share a batch.
//! - `auth`: who sends a request, and what it may do. `verified_logins` spares repeated checks of a password.
//! - `gateway` finds topics and leaders, `failed` gives each failure its status, and `long_polls` waits at the leaders.
//! - `limits`, `permits`, `body`, `response`, `unsent_lists`: keep one client from taking the memory of all.
#![forbid(unsafe_code)]

mod ack;
mod admission;
mod appending;
pub mod auth;
mod batch;
mod body;
mod coalescing;
mod consuming;
pub mod error;
pub mod failed;
mod filter;
mod gateway;
mod json_text;
pub mod leases;
mod limits;
mod lock_owners;
mod long_polls;
mod message;
mod named_appending;
mod naming;
pub mod offsets;
mod permits;
mod producing;
pub mod query;
mod response;
mod scheduling;
mod search;
mod shown;
mod unsent_lists;
mod verified_logins;
mod waiters;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::middleware::{Next, from_fn, from_fn_with_state};
use axum::response::Response;
use axum::routing::{get, post};
use flotilla_ops::http::guard::{self, AllowedHost};
use flotilla_ops::http::{HttpServer, openapi};
use futures_util::future::BoxFuture;
use raft_net::Certificates;

pub use self::batch::{NewMessage, Sent};
pub use self::body::Received;
use self::error::HttpError;
pub use self::gateway::{Gateway, REQUEST_TIMEOUT};
pub use self::leases::coalescing::Leases;
pub use self::limits::HttpLimits;
pub use self::message::Message;
pub use self::naming::{Naming, Stored};
pub use self::permits::Permit;
pub use self::scheduling::Time;

const INDEX: &str = "\
The queue over HTTP. The body of a message is the message itself; all other bodies are JSON.

GET    /topics
POST   /topics                       {\"name\": \"lines\", \"partitions\": 6, \"replicas\": 3}
DELETE /topics/TOPIC
POST   /topics/TOPIC/messages        ?key=  ?header=NAME=VALUE  ?partition=  ?partition=&producer=&sequence=
POST   /topics/TOPIC/batch           {\"messages\": [{\"value\": \"a\"}, {\"key\": \"k\", \"value\": \"b\"}]}
POST   /consumers                    {\"topic\": \"lines\", \"consumer\": \"reader\"}
GET    /topics/TOPIC/messages        ?consumer=  &ack=  &wait_ms=  &partition=  &max=
GET    /topics/TOPIC/size            ?consumer=
POST   /producers
GET    /groups                       ?contains=

As a job queue, with any number of workers:

POST   /consumers                    {\"topic\": \"jobs\", \"consumer\": \"workers\", \"shared\": true}
POST   /topics/TOPIC/leases          ?consumer=  &max=  &wait_ms=  &lock_ms=
POST   /topics/TOPIC/acks            ?consumer=  &lease=  &wait_ms=  {\"accept\": [\"RECEIPT\"]}, or release, postpone, reject, renew
GET    /topics/TOPIC/jobs            ?consumer=  &state=  &max=
POST   /topics/TOPIC/cancel          ?consumer=  &job=0:17,0:18
POST   /queues                       {\"name\": \"jobs\"}. GET lists the queues
POST   /leases                       ?queues=urgent,normal  &max=  &wait_ms=  &lock_ms=
GET    /queues/QUEUE/jobs/JOB        one job, whole, with its state
POST   /queues/QUEUE/retry           ?job=  or  ?all=true  makes delayed jobs due now
POST   /queues/QUEUE/pause           or resume, or purge
POST   /topics/TOPIC/messages        ?delay_ms=  or  ?timestamp_ms=
GET    /topics/TOPIC/dead-letters    ?consumer=  &max=  the failed jobs that await a redrive
POST   /topics/TOPIC/redrive         ?consumer=  sends them again, or only some: &job=
POST   /topics/TOPIC/discard         ?consumer=  &job=  discards failed jobs

For operators:

GET    /topics/TOPIC                 its partitions, offsets and configs. PATCH changes it
POST   /topics/TOPIC/search          {\"from\": \"1h\", \"filter\": \"ann\"}
GET    /groups/GROUP                 its members, lag and configs. PATCH changes it, DELETE deletes it
POST   /groups/GROUP/offsets         {\"to\": \"earliest\", \"dry_run\": true}
GET    /brokers, /brokers/ID, /transactions, /users, /access-keys, /acls
DELETE /transactions/ID              aborts its open transaction
GET    /openapi.yaml                 all endpoints, with their parameters and responses
GET    /healthz                      whether this broker can serve clients, and if not, why
GET    /readyz                       whether it has also caught up in all its partitions
GET    /metrics                      for Prometheus
";

/// Serves `routes` on `address`, within the gateway's limits, until the server is stopped.
///
/// # Errors
/// If it cannot listen on the address.
pub fn serve(
    address: SocketAddr,
    gateway: &Gateway,
    routes: Router,
    certificates: Option<Arc<Certificates>>,
    hosts: Vec<AllowedHost>,
) -> BoxFuture<'static, io::Result<HttpServer>> {
    let limits = gateway.limits.server();
    let routes = guard::with_hosts(routes, hosts, certificates.clone());
    Box::pin(HttpServer::serve(address, routes, limits, certificates))
}

/// Refuses a request that a foreign web page sends through a user's browser.
fn check_site(request: &Request) -> Result<(), HttpError> {
    guard::check_request(request).map_err(|why| HttpError::new(StatusCode::FORBIDDEN, why))
}

async fn refuse_foreign(request: Request, next: Next) -> Result<Response, HttpError> {
    check_site(&request)?;
    Ok(next.run(request).await)
}

async fn count_unsent(State(gateway): State<Arc<Gateway>>, request: Request, next: Next) -> Response {
    unsent_lists::count(&gateway, unsent_lists::reader(&request), next.run(request).await).await
}

/// Runs every check around an authenticated endpoint. The checks form one layer, because each layer copies all layers
/// beneath it for every request.
async fn guard_endpoint(
    State(gateway): State<Arc<Gateway>>,
    request: Request,
    next: Next,
) -> Result<Response, HttpError> {
    check_site(&request)?;

    let reader = unsent_lists::reader(&request);
    let response = auth::identify(&gateway, request, next).await;
    Ok(unsent_lists::count(&gateway, reader, response).await)
}

async fn refuse_method(request: Request) -> HttpError {
    let why = "this endpoint does not support this method: GET / lists the endpoints and their methods";
    check_site(&request).err().unwrap_or_else(|| HttpError::new(StatusCode::METHOD_NOT_ALLOWED, why))
}

/// The endpoints of the queue. Requests for `admin` are authenticated like its own, and `probes` are harmless to read.
pub fn routes(shared: Arc<Leases>, admin: Router, probes: Router) -> Router {
    let gateway = Arc::<Gateway>::clone(&shared);
    let public = Router::new()
        .route("/", get(async || INDEX))
        .route("/openapi.yaml", get(async || openapi(include_str!("openapi.yaml"))))
        .method_not_allowed_fallback(refuse_method)
        .fallback(async || HttpError::new(StatusCode::NOT_FOUND, "no such endpoint: GET / lists them all"))
        .layer(from_fn(refuse_foreign))
        .merge(probes)
        .layer(from_fn_with_state(gateway.clone(), count_unsent));

    Router::new()
        .route("/topics/{topic}/search", post(search::search))
        .route("/topics/{topic}/messages", get(consuming::messages).post(producing::produce))
        .route("/topics/{topic}/batch", post(batch::produce))
        .route("/topics/{topic}/size", get(consuming::size))
        .route("/topics/{topic}/leases", post(leases::lease::lease).with_state(shared.clone()))
        .route("/leases", post(leases::lease::lease_by_priority).with_state(shared.clone()))
        .route("/topics/{topic}/acks", post(leases::acks::acknowledge).with_state(shared))
        .route("/producers", post(producing::register))
        .with_state(gateway.clone())
        .merge(admin)
        .layer(from_fn_with_state(gateway, guard_endpoint))
        .method_not_allowed_fallback(refuse_method)
        .merge(public)
}
