//! `GET /v1/groups`: the consumer groups. Managers hold no records and know no groups, so a broker answers.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use axum::extract::State;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use flotilla_ops::http::client::{HttpClient, Tls};
use raft_net::{Certificates, HostPort};
use tokio::time::{Instant, timeout, timeout_at};

/// How long one broker may take. It asks others itself.
const ONE_WITHIN: Duration = Duration::from_secs(4);
/// How long all brokers may take. The answer must be on its way before the connection is closed.
const ALL_WITHIN: Duration = Duration::from_secs(8);
/// The longest answer that is passed on.
const MAX_ANSWER_BYTES: usize = 1 << 20;

/// The HTTP addresses of brokers.
#[derive(Clone)]
pub(crate) struct Brokers {
    addresses: Arc<[HostPort]>,
    client: HttpClient,
    /// The one that has answered last.
    first: Arc<AtomicUsize>,
}

impl Brokers {
    pub(crate) fn new(addresses: Vec<HostPort>, certificates: Option<Arc<Certificates>>) -> Self {
        let client = HttpClient::new(certificates.map_or(Tls::Off, Tls::Node), MAX_ANSWER_BYTES);
        Self { addresses: addresses.into(), client, first: Arc::default() }
    }

    /// What the first broker that answers says.
    async fn get(&self, page: &str) -> Option<String> {
        let deadline = Instant::now() + ALL_WITHIN;
        let (count, first) = (self.addresses.len(), self.first.load(Ordering::Relaxed));
        for place in (first..first + count).map(|place| place % count) {
            let asked = timeout(ONE_WITHIN, self.client.send(&self.addresses[place], "GET", page, None));
            if let Ok(Ok(Ok(response))) = timeout_at(deadline, asked).await
                && response.status == StatusCode::OK
            {
                self.first.store(place, Ordering::Relaxed);
                return Some(response.body);
            }
        }
        None
    }
}

pub(super) async fn list(State(brokers): State<Brokers>) -> Response {
    if brokers.addresses.is_empty() {
        let why = "this manager knows no HTTP address of a broker: start it with --broker-http\n";
        return (StatusCode::NOT_FOUND, why).into_response();
    }
    match brokers.get("/groups").await {
        Some(groups) => ([(CONTENT_TYPE, "application/json")], groups).into_response(),
        None => (StatusCode::BAD_GATEWAY, "no broker in --broker-http answers: start one\n").into_response(),
    }
}

#[cfg(test)]
mod tests {
    use axum::Router;
    use axum::routing::get;
    use flotilla_ops::http::{ConnectionLimits, HttpServer};

    use super::*;

    #[tokio::test]
    async fn another_broker_is_asked_if_one_does_not_answer() {
        let routes = Router::new().route("/groups", get(async || "{}"));
        let start = async |routes| {
            HttpServer::serve(([127, 0, 0, 1], 0).into(), routes, ConnectionLimits::default(), None)
                .await
                .unwrap()
        };
        let (refusing, answering) = (start(Router::new()).await, start(routes).await);
        let address = |server: &HttpServer| HostPort::try_from(server.address()).unwrap();
        let brokers = Brokers::new(vec![address(&refusing), address(&answering)], None);
        assert_eq!(brokers.get("/groups").await.as_deref(), Some("{}"));
        assert_eq!(brokers.first.load(Ordering::Relaxed), 1, "it is asked first from now on");
        answering.stop().await;
        assert_eq!(brokers.get("/groups").await, None);
    }
}
