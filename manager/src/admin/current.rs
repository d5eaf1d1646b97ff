//! Keeps a manager from answering with metadata that is empty or out of date.
//!
//! A manager that has just started has applied nothing yet, and one without a majority hears of no change. Their lists would
//! look like those of a cluster without topics, or without problems.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use manager_metadata::ManagerClient;
use raft_core::GroupId;

/// Long enough for an election.
const WITHIN: Duration = Duration::from_secs(2);

/// Knows whether this manager's metadata is current.
#[derive(Clone)]
pub(super) struct Currency {
    client: ManagerClient,
    /// Whether a leader has confirmed the metadata since this manager was last seen without one.
    is_confirmed: Arc<AtomicBool>,
}

impl Currency {
    pub(super) fn new(client: &ManagerClient) -> Self {
        Self { client: client.with_timeout(WITHIN), is_confirmed: Arc::default() }
    }

    pub(super) fn follows_a_leader(&self) -> bool {
        let root = self.client.handle().status(GroupId::ROOT);
        root.is_some_and(|root| root.leader.is_some() && root.fenced.is_none())
            && self.client.view().unreadable().is_none()
    }

    /// Asks the leader only if there is a doubt.
    pub(super) async fn is_current(&self) -> bool {
        if self.follows_a_leader() && self.is_confirmed.load(Ordering::Relaxed) {
            return true;
        }
        let is_confirmed = self.client.read_current().await.is_ok();
        self.is_confirmed.store(is_confirmed, Ordering::Relaxed);
        is_confirmed
    }
}

/// Lets a request pass if the metadata is current.
pub(super) async fn check(State(currency): State<Currency>, request: Request, next: Next) -> Response {
    if currency.is_current().await {
        return next.run(request).await;
    }
    let why = format!(
        "manager {} does not know the current state of the cluster, because no leading manager has confirmed its metadata: \
         see flotilla cluster status\n",
        currency.client.handle().id()
    );
    (StatusCode::SERVICE_UNAVAILABLE, why).into_response()
}
