//! `GET /metrics`, for Prometheus: what every node measures, and what the leading manager knows of the cluster.
//!
//! A page has about 300 lines, however many topics, partitions and clients there are. Its labels are words of ours and
//! name no topic, client or address. So anyone who reaches the port may read it, also by a host name with a dot, which
//! [`crate::guard`] refuses elsewhere. Only requests that a foreign web page sends are refused here, too.
//!
//! The counters are in raft-net and in the broker. The text is written here, because a metrics library wants to own
//! the counters, and the text is simple.

mod cluster;
mod node;
mod page;

use std::time::Duration;

use axum::Router;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use raft_net::{Load, NodeHandle};

pub use node::add_node;
pub use page::Page;

use crate::guard;
use crate::http::FactsSource;

/// How long a page waits for the node. A node that does not answer in time is not healthy.
const NODE_TIME: Duration = Duration::from_secs(1);

/// The load of a node. `None` if it has stopped, or does not answer within a second.
pub async fn load(handle: &NodeHandle) -> Option<Load> {
    tokio::time::timeout(NODE_TIME, handle.load()).await.ok().flatten()
}

/// Lets everyone but foreign web pages read these pages.
pub fn readable(pages: Router) -> Router {
    pages.layer(from_fn(refuse_other_sites))
}

async fn refuse_other_sites(request: Request, next: Next) -> Response {
    match guard::check_site(request.headers()) {
        Ok(()) => next.run(request).await,
        Err(why) => (StatusCode::FORBIDDEN, why + "\n").into_response(),
    }
}

/// The page of a manager.
pub(crate) fn routes(handle: NodeHandle, facts: FactsSource) -> Router {
    let metrics = async move || {
        let facts = facts();
        let load = load(&handle).await;
        let mut page = Page::default();
        page.healthy(facts.health().is_ok());
        add_node(&mut page, &handle, load.as_ref());
        cluster::add_cluster(&mut page, &facts);
        page
    };
    readable(Router::new().route("/metrics", get(metrics)))
}
