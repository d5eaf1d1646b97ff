//! What an operator asks of a manager, over HTTP and with the `manager` command.
//!
//! | request | command |
//! |---|---|
//! | `GET /v1/status` | `manager status`, `manager partitions --problems` |
//! | `GET /v1/brokers` | `manager brokers` |
//! | `GET /v1/topics`, `GET /v1/partitions`: `?prefix=`, `?limit=`, `?after=` | |
//! | `GET /v1/topics/TOPIC/partitions/N` | |
//! | `GET /v1/events?after=TIME_US` | `manager events` |
//! | `GET /v1/groups` | |
//! | `GET /v1/rebalance` | `manager rebalance --dry-run` |
//! | `PUT /v1/nodes/ID/disk` | `manager replace ID` |
//! | `PUT /v1/brokers/ID/draining`, then `GET`; `DELETE` | `manager drain ID`; `manager drain ID --undo` |
//! | `DELETE /v1/brokers/ID` | `manager decommission ID` |
//! | `PUT /v1/access`, `DELETE` | `manager access on`, `off` |
//! | `PUT /v1/superusers/NAME`, `DELETE` | `manager superuser NAME`, `manager superuser NAME --undo` |
//! | `GET /v1/dev`, `POST /v1/dev/nodes/ID/ACTION` | `broker dev kill ID` and others, for its own nodes ([`dev`]) |
//!
//! Any manager takes them. `auth` decides who may ask. Foreign web pages in an operator's browser are refused
//! ([`flotilla_ops::http::guard`]).

mod access;
pub(crate) mod auth;
mod brokers;
pub mod client;
pub mod dev;
pub(crate) mod groups;
mod lists;
pub mod partition;
pub mod replace;
pub(crate) mod routes;
pub mod token;

use std::time::Duration;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::middleware::{Next, from_fn, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::{delete, get, put};
use flotilla_ops::http::guard;
use manager_metadata::ManagerClient;
use manager_metadata::alerts::Alerts;

use crate::events::History;
use crate::status::Status;
use crate::status::view::ViewSource;

/// The time for a manager to decide. The answer must be on its way before the connection is closed.
const TIMEOUT: Duration = Duration::from_secs(4);

/// What the pages show, besides the metadata.
pub(crate) struct Shown {
    pub(crate) view: ViewSource,
    pub(crate) history: History,
    /// The brokers that know the consumer groups.
    pub(crate) brokers: groups::Brokers,
    pub(crate) auth: auth::AdminAuth,
    /// Only in `broker dev`.
    pub(crate) control: Option<dev::DevControl>,
}

pub(crate) fn routes(client: ManagerClient, shown: Shown) -> Router {
    let Shown { view, history, brokers, auth, control } = shown;
    let client = client.with_timeout(TIMEOUT);
    let pages = Router::new()
        .route("/v1/status", get(status).with_state((view.clone(), client.handle().clone())))
        .route("/v1/brokers", get(lists::brokers))
        .route("/v1/topics", get(lists::topics))
        .route("/v1/partitions", get(lists::partitions))
        .route("/v1/rebalance", get(lists::rebalance))
        .with_state(view);
    let events = Router::new().route("/v1/events", get(lists::events)).with_state(history.clone());
    let groups = Router::new().route("/v1/groups", get(groups::list)).with_state(brokers);
    let partition = Router::new()
        .route("/v1/topics/{topic}/partitions/{partition}", get(partition::show))
        .with_state((client.clone(), history));
    let rights = Router::new()
        .route("/v1/access", put(access::require).delete(access::open))
        .route("/v1/superusers/{name}", put(access::promote).delete(access::demote))
        .with_state(client.clone())
        .layer(from_fn_with_state(auth.for_rules(), auth::check));
    let draining = get(brokers::left).put(brokers::drain).delete(brokers::undrain);
    Router::new()
        .route("/v1/nodes/{id}/disk", put(replace::put_disk))
        .route("/v1/brokers/{id}", delete(brokers::decommission))
        .route("/v1/brokers/{id}/draining", draining)
        .with_state(client)
        .merge(pages)
        .merge(events)
        .merge(groups)
        .merge(partition)
        .layer(from_fn_with_state(auth, auth::check))
        .merge(rights)
        .merge(dev::routes(control))
        .layer(from_fn(refuse_foreign))
}

/// Refuses requests that [`guard::check_request`] refuses.
pub(crate) async fn refuse_foreign(request: Request, next: Next) -> Response {
    match guard::check_request(&request) {
        Ok(()) => next.run(request).await,
        Err(why) => (StatusCode::FORBIDDEN, why + "\n").into_response(),
    }
}

async fn status(State((view, handle)): State<(ViewSource, raft_net::NodeHandle)>) -> Response {
    json(&Status::with_alerts(&view(), &Alerts::received(&handle)))
}

fn json(page: &impl serde::Serialize) -> Response {
    match serde_json::to_vec(page) {
        Ok(body) => ([(CONTENT_TYPE, "application/json")], body).into_response(),
        Err(why) => (StatusCode::INTERNAL_SERVER_ERROR, format!("{why}\n")).into_response(),
    }
}
