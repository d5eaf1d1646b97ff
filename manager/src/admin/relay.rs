//! Relays requests to a broker's HTTP API. Managers hold no records and know no groups, but they serve the console.
//!
//! `/v1/data/PATH` is a broker's `/PATH`. The manager authenticates the user, and the broker checks that user's ACLs.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use axum::Extension;
use axum::extract::State;
use axum::extract::rejection::BytesRejection;
use axum::http::header::{AUTHORIZATION, CACHE_CONTROL, CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS};
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use flotilla_ops::http::client::{self, HttpClient, SendError, Tls};
use flotilla_ops::http::relay::Caller;
use manager_metadata::auth::PlainLogin;
use raft_net::{Certificates, HostPort};
use tokio::time::{Instant, timeout_at};

use super::auth::Principal;

/// How long one broker may take for a request that another one could answer, too. It asks others itself.
const ONE_WITHIN: Duration = Duration::from_secs(5);
/// How long all brokers may take. The response must be on its way before the connection is closed.
const ALL_WITHIN: Duration = Duration::from_secs(9);
/// The largest request that is passed on: a message of the default size, or the ranges of a search.
pub(super) const MAX_REQUEST_BYTES: usize = 2 << 20;
/// The longest response that is passed on.
const MAX_RESPONSE_BYTES: usize = 16 << 20;

/// The HTTP addresses of brokers.
#[derive(Clone)]
pub(crate) struct Brokers {
    addresses: Arc<[HostPort]>,
    /// Opens a connection for each change, so that a refused connection proves that nothing has changed.
    client: HttpClient,
    reader: HttpClient,
    /// Whether brokers take this manager for a node, which may do everything.
    is_node: bool,
    /// Whether clients that have not logged in reach the data.
    is_open: bool,
    /// The one that has answered last.
    first: Arc<AtomicUsize>,
}

impl Brokers {
    pub(crate) fn new(
        addresses: Vec<HostPort>,
        certificates: Option<Arc<Certificates>>,
        is_open: bool,
    ) -> Self {
        let is_node = certificates.is_some();
        let tls = certificates.map_or(Tls::Off, Tls::Node);
        let client = HttpClient::new(tls.clone(), MAX_RESPONSE_BYTES);
        let reader = HttpClient::new(tls, MAX_RESPONSE_BYTES).keeping_alive();
        Self { addresses: addresses.into(), client, reader, is_node, is_open, first: Arc::default() }
    }

    /// The brokers and the target for a request, with the client whose ACLs the broker applies.
    fn on_behalf_of(
        self,
        principal: Principal,
        from: SocketAddr,
        headers: &HeaderMap,
        target: &str,
    ) -> (Self, String) {
        let from = from.ip();
        let user = match principal {
            Principal::Admin => return (self, target.to_owned()),
            // Also without a user: this manager may not know yet that clients must log in.
            Principal::Anyone => None,
            Principal::User(user) => Some(user.as_str().to_owned()),
        };
        if self.is_node {
            return (self, Caller { user, from }.add_to(target));
        }

        // No one checks this password, because the user's name only adds that user's deny ACLs.
        let login = headers.get(AUTHORIZATION).and_then(|value| PlainLogin::of_header(value.to_str().ok()?));
        let user = login.map(|login| login.user().as_str().to_owned());
        let caller = Caller { user, from };
        let client = self.client.relaying(caller.clone());
        (Self { client, reader: self.reader.relaying(caller), ..self }, target.to_owned())
    }

    /// The response of the first broker that answers. A change goes to a second broker only if the first has not got it.
    async fn send(
        &self,
        method: &Method,
        target: &str,
        body: Bytes,
    ) -> Result<client::Response, (StatusCode, &'static str)> {
        if self.addresses.is_empty() {
            return Err((
                StatusCode::NOT_FOUND,
                "this manager does not know the HTTP address of any broker: start the manager with --broker-http\n",
            ));
        }
        let path = target.split('?').next().unwrap_or_default();
        let only_reads = method.is_safe() || method == Method::POST && path.ends_with("/search");
        let client = if only_reads { &self.reader } else { &self.client };
        let deadline = Instant::now() + ALL_WITHIN;
        let mut is_slow = false;
        let (count, first) = (self.addresses.len(), self.first.load(Ordering::Relaxed));
        for place in
            (first..first + count).map(|place| place % count).take_while(|_| Instant::now() < deadline)
        {
            let deadline = if only_reads { deadline.min(Instant::now() + ONE_WITHIN) } else { deadline };
            let sending =
                client.send_body(&self.addresses[place], method.as_str(), target, None, body.clone());
            let sent = timeout_at(deadline, sending).await;
            if !sent
                .as_ref()
                .is_ok_and(|sent| sent.as_ref().is_ok_and(|it| it.status != StatusCode::SERVICE_UNAVAILABLE))
            {
                self.first.store((place + 1) % count, Ordering::Relaxed);
            }
            match sent {
                Ok(Ok(response)) if response.body.len() >= MAX_RESPONSE_BYTES => {
                    return Err((
                        StatusCode::BAD_GATEWAY,
                        "the response is too large to relay: ask a broker directly\n",
                    ));
                }
                Ok(Ok(response)) => return Ok(response),
                Ok(Err(SendError::Io(why))) if why.kind() == ErrorKind::ConnectionRefused => {}
                sent if only_reads => is_slow |= sent.is_err(),
                _ => {
                    return Err((
                        StatusCode::GATEWAY_TIMEOUT,
                        "the broker did not respond, so the change may or may not have been applied\n",
                    ));
                }
            }
        }

        let why = if is_slow {
            "no broker responded in time. A partition may have no leader, or the brokers may be overloaded: see \
             flotilla cluster status\n"
        } else {
            "no broker in --broker-http is reachable: check that a broker is running\n"
        };
        Err((StatusCode::BAD_GATEWAY, why))
    }
}

/// Serves `GET /v1/groups`, also where the console shows no data.
pub(super) async fn groups(
    State(brokers): State<Brokers>,
    Extension(principal): Extension<Principal>,
    Extension(from): Extension<SocketAddr>,
    headers: HeaderMap,
) -> Response {
    let (brokers, target) = brokers.on_behalf_of(principal, from, &headers, "/groups");
    match brokers.send(&Method::GET, &target, Bytes::new()).await {
        Ok(response) if response.status != StatusCode::OK => {
            (StatusCode::BAD_GATEWAY, response.body).into_response()
        }
        sent => sent.map(passed_on).into_response(),
    }
}

/// Serves `/v1/data/PATH`.
pub(super) async fn data(
    State(brokers): State<Brokers>,
    Extension(principal): Extension<Principal>,
    Extension(from): Extension<SocketAddr>,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    body: Result<Bytes, BytesRejection>,
) -> Response {
    let body = match body {
        Ok(body) => body,
        Err(why) if why.status() == StatusCode::PAYLOAD_TOO_LARGE => {
            let limit = MAX_REQUEST_BYTES >> 20;
            let text = format!(
                "the body exceeds the {limit} MiB that a manager relays: send it to a broker's HTTP API\n"
            );
            return (why.status(), text).into_response();
        }
        Err(why) => return why.into_response(),
    };
    let target =
        uri.path_and_query().and_then(|target| target.as_str().strip_prefix("/v1/data")).unwrap_or("/");
    if principal == Principal::Anyone && !brokers.is_open {
        let why = "this console shows data only to authenticated users: run `flotilla cluster access on`, or start the \
            manager with --console-data\n";
        return (StatusCode::FORBIDDEN, why).into_response();
    }
    let (brokers, target) = brokers.on_behalf_of(principal, from, &headers, target);
    brokers.send(&method, &target, body).await.map(passed_on).into_response()
}

fn passed_on(response: client::Response) -> Response {
    let is_json = response.headers.get(CONTENT_TYPE).is_some_and(|kind| kind == "application/json");
    let kind = if is_json { "application/json" } else { "text/plain; charset=utf-8" };
    let headers = [(CONTENT_TYPE, kind), (X_CONTENT_TYPE_OPTIONS, "nosniff"), (CACHE_CONTROL, "no-store")];
    (response.status, headers, response.body).into_response()
}

#[cfg(test)]
mod tests {
    use axum::Router;
    use axum::routing::get;
    use flotilla_ops::http::{ConnectionLimits, HttpServer};

    use super::*;

    #[tokio::test]
    async fn another_broker_is_asked_unless_the_first_may_have_made_a_change() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let closing = HostPort::try_from(listener.local_addr().unwrap()).unwrap();
        tokio::spawn(async move { while listener.accept().await.is_ok() {} });
        let routes = Router::new().route("/topics", get(async || "{}").post(async |body: String| body));
        let limits = ConnectionLimits::default();
        let answering = HttpServer::serve(([127, 0, 0, 1], 0).into(), routes, limits, None).await.unwrap();
        let new = || {
            Brokers::new(vec![closing.clone(), HostPort::try_from(answering.address()).unwrap()], None, true)
        };
        let send = async |brokers: &Brokers, method| {
            brokers
                .send(&method, "/topics", "sent".into())
                .await
                .map(|it| it.body)
                .map_err(|(status, _)| status)
        };
        assert_eq!(send(&new(), Method::GET).await.as_deref(), Ok("{}"));
        let brokers = new();
        assert_eq!(send(&brokers, Method::POST).await, Err(StatusCode::GATEWAY_TIMEOUT));
        assert_eq!(
            send(&brokers, Method::POST).await.as_deref(),
            Ok("sent"),
            "the other one is asked first now"
        );
        answering.stop().await;
        assert_eq!(send(&brokers, Method::GET).await, Err(StatusCode::BAD_GATEWAY));
    }
}
