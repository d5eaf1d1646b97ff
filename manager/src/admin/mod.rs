//! The admin API: what an operator asks of a manager over HTTP. `openapi.yaml` describes the requests.
//!
//! Any manager takes them. `auth` decides who may ask. Foreign web pages in an operator's browser are refused
//! ([`flotilla_ops::http::guard`]).

mod access;
pub mod accounts;
pub(crate) mod auth;
mod brokers;
pub(crate) mod busy_clients;
pub mod client;
pub mod configs;
pub(crate) mod confirm;
mod current;
pub(crate) mod demotion;
pub mod dev;
mod lists;
mod majority;
pub(crate) mod managers;
pub mod partition;
pub(crate) mod relay;
pub mod replace;
pub(crate) mod routes;
pub mod token;
mod upgrade;

use std::time::Duration;

use axum::extract::{DefaultBodyLimit, Request, State};
use axum::http::header::CONTENT_TYPE;
use axum::http::{StatusCode, Uri};
use axum::middleware::{Next, from_fn, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::{delete, get, post, put};
use axum::{Extension, Router};
use flotilla_ops::http::{guard, query};
use manager_metadata::ManagerClient;
use manager_metadata::finding::Reader;

use self::current::Currency;
use crate::events::History;
use crate::status::view::{ClusterView, ViewSource};
use crate::status::{Status, reports, settling};

/// The time for a manager to decide. The answer must be on its way before the connection is closed.
const TIMEOUT: Duration = Duration::from_secs(4);

/// What the pages show, besides the metadata.
pub(crate) struct Shown {
    pub(crate) view: ViewSource,
    pub(crate) history: History,
    /// The brokers that know the records and the consumer groups.
    pub(crate) brokers: relay::Brokers,
    pub(crate) auth: auth::AdminAuth,
    /// Only in `flotilla dev`.
    pub(crate) control: Option<dev::DevControl>,
}

pub(crate) fn routes(client: ManagerClient, shown: Shown) -> Router {
    let Shown { view, history, brokers, auth, control } = shown;
    let client = client.with_timeout(TIMEOUT);
    let currency = Currency::new(&client);
    let pages = Router::new()
        .route("/v1/brokers", get(lists::brokers))
        .route("/v1/topics", get(lists::topics))
        .route("/v1/partitions", get(lists::partitions))
        .route("/v1/rebalance", get(lists::rebalance))
        .route_layer(from_fn_with_state(currency.clone(), current::check))
        .with_state(view.clone())
        .route("/v1/status", get(status).with_state((view, client.handle().clone(), currency.clone())));
    let events = Router::new().route("/v1/events", get(lists::events)).with_state(history.clone());
    let groups = Router::new().route("/v1/groups", get(relay::groups)).with_state(brokers.clone());
    let relayed = get(relay::data).post(relay::data).put(relay::data).patch(relay::data).delete(relay::data);
    let data = Router::new()
        .route("/v1/data/{*path}", relayed)
        .with_state(brokers)
        .layer(DefaultBodyLimit::max(relay::MAX_REQUEST_BYTES))
        .route("/v1/me", get(auth::me).with_state(auth.clone()))
        .layer(from_fn_with_state(auth.for_users(), auth::check));
    let partition = Router::new()
        .route("/v1/topics/{topic}/partitions/{partition}", get(partition::show))
        .route_layer(from_fn_with_state(currency, current::check))
        .with_state((client.clone(), history));
    let accounts = get(accounts::list).post(accounts::change);
    let rights = Router::new()
        .route("/v1/access", put(access::require).delete(access::open))
        .route("/v1/accounts", accounts.layer(DefaultBodyLimit::max(accounts::MAX_CHANGE_BYTES)))
        .route("/v1/superusers/{name}", put(access::promote).delete(access::demote))
        .with_state(client.clone())
        .layer(from_fn_with_state(auth.for_rules(), auth::check));
    let configs = Router::new()
        .route("/v1/configs", get(configs::list).patch(configs::alter).layer(Extension(auth.audit())))
        .route("/v1/configs/confirm", post(confirm::confirm))
        .with_state(client.clone())
        .layer(from_fn_with_state(auth.for_configs(), auth::check));
    let draining = get(brokers::left).put(brokers::drain).delete(brokers::undrain);
    Router::new()
        .route("/v1/clients", get(busy_clients::list))
        .route("/v1/nodes/{id}/disk", put(replace::put_disk))
        .route("/v1/nodes/{id}/feature-level", put(upgrade::without))
        .route("/v1/managers/{id}", put(managers::add).delete(managers::remove))
        .route("/v1/brokers/{id}", delete(brokers::decommission))
        .route("/v1/brokers/{id}/draining", draining)
        .route("/v1/brokers/{id}/demotion", put(demotion::begin).delete(demotion::end))
        .with_state(client)
        .merge(pages)
        .merge(events)
        .merge(groups)
        .merge(partition)
        .layer(from_fn_with_state(auth, auth::check))
        .merge(rights)
        .merge(configs)
        .merge(data)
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

async fn status(
    State((view, handle, currency)): State<(ViewSource, raft_net::NodeHandle, Currency)>,
    Extension(reader): Extension<Reader>,
    uri: Uri,
) -> Response {
    // Other parameters are ignored, because monitoring tools add their own.
    match query::pairs(&uri).find(|(name, _)| *name == "settled") {
        Some((_, "true")) => settling::wait(&view, handle.changes()).await,
        Some((_, "false")) | None => {}
        Some(_) => return (StatusCode::BAD_REQUEST, "invalid settled: use true or false\n").into_response(),
    }

    let is_current = currency.follows_a_leader() && currency.is_current().await;
    let mut view = ClusterView { reader, ..view() };
    // A leader counts once this manager has its metadata. Before that, a cluster would look empty and healthy.
    if let Some(root) = view.root.as_mut().filter(|_| !is_current) {
        root.leader = None;
    }
    json(&Status::with_alerts(&view, &reports::all(&handle)))
}

fn json(page: &impl serde::Serialize) -> Response {
    match serde_json::to_vec(page) {
        Ok(body) => ([(CONTENT_TYPE, "application/json")], body).into_response(),
        Err(why) => (StatusCode::INTERNAL_SERVER_ERROR, format!("{why}\n")).into_response(),
    }
}
