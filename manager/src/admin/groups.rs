//! `GET /v1/groups`: the consumer groups. Managers hold no records and know no groups, so a broker answers.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use axum::extract::State;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use raft_net::{Certificates, HostPort};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout, timeout_at};

/// How long one broker may take. It asks others itself.
const ONE_WITHIN: Duration = Duration::from_secs(4);
/// How long all brokers may take. The answer must be on its way before the connection is closed.
const ALL_WITHIN: Duration = Duration::from_secs(8);
/// The longest answer that is passed on.
const MAX_ANSWER_BYTES: u64 = 1 << 20;

/// The HTTP addresses of brokers.
#[derive(Clone)]
pub(crate) struct Brokers {
    addresses: Arc<[HostPort]>,
    certificates: Option<Arc<Certificates>>,
    /// The one that has answered last.
    first: Arc<AtomicUsize>,
}

impl Brokers {
    pub(crate) fn new(addresses: Vec<HostPort>, certificates: Option<Arc<Certificates>>) -> Self {
        Self { addresses: addresses.into(), certificates, first: Arc::default() }
    }

    /// What the first broker that answers says.
    async fn get(&self, page: &str) -> Option<String> {
        let deadline = Instant::now() + ALL_WITHIN;
        let (count, first) = (self.addresses.len(), self.first.load(Ordering::Relaxed));
        for place in (first..first + count).map(|place| place % count) {
            let asked = timeout(ONE_WITHIN, get(&self.addresses[place], page, self.certificates.as_deref()));
            if let Ok(Ok(Ok(body))) = timeout_at(deadline, asked).await {
                self.first.store(place, Ordering::Relaxed);
                return Some(body);
            }
        }
        None
    }
}

async fn get(broker: &HostPort, page: &str, certificates: Option<&Certificates>) -> io::Result<String> {
    let stream = TcpStream::connect(broker.to_string()).await?;
    // Brokers may refuse a name with a dot, but never an IP address.
    let host = stream.peer_addr()?;
    match certificates {
        None => exchange(stream, host, page).await,
        Some(certificates) => {
            exchange(certificates.call_host(broker.host(), stream).await?, host, page).await
        }
    }
}

async fn exchange(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    host: SocketAddr,
    page: &str,
) -> io::Result<String> {
    stream.write_all(format!("GET {page} HTTP/1.1\r\nHost: {host}\r\n\r\n").as_bytes()).await?;
    let mut answer = String::new();
    stream.take(MAX_ANSWER_BYTES).read_to_string(&mut answer).await?;
    let body = answer.strip_prefix("HTTP/1.1 200 ").and_then(|rest| rest.split_once("\r\n\r\n"));
    body.map(|(_, body)| body.to_owned()).ok_or_else(|| io::ErrorKind::InvalidData.into())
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
