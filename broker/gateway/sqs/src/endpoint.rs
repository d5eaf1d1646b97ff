//! Takes a request of SQS through all steps, from its head to its response.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::Request;
use axum::http::Uri;
use axum::http::header::CONTENT_TYPE;
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use broker_gateway::auth::Principal;
use broker_gateway::{Leases, Received};
use flotilla_ops::http::{allow_slow_transfer, guard};
use flotilla_ops::metrics::MetricsText;
use futures_util::future::BoxFuture;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout};
use tower_service::Service;
use uuid::Uuid;

use crate::call::Call;
use crate::error::{Code, SqsError};
use crate::metrics::Metrics;
use crate::queues::initial::InitialQueues;
use crate::recognition::Head;
use crate::wire::{Exchange, MAX_BODY_BYTES, Protocol, Reply, form};
use crate::{actions, signature};

/// A receive that this broker cannot serve takes at least this long, so that its worker does not spin.
const UNSERVED_RECEIVE: Duration = Duration::from_secs(1);
/// Celery's workers end if a receive takes 30 seconds.
const LONGEST_RECEIVE: Duration = Duration::from_secs(28);
/// How long a request to an emulator waits for the queues of the node's settings.
const PREPARED_WITHIN: Duration = Duration::from_secs(20);

/// An emulator also accepts the names of Kubernetes's services, and LocalStack's names for the loopback address.
pub const EMULATOR_HOSTS: [&str; 4] =
    ["*.svc", "*.cluster.local", "localhost.localstack.cloud", "*.localhost.localstack.cloud"];
/// Where scripts wait for ElasticMQ and for LocalStack.
const EMULATOR_PROBES: [&str; 2] = ["/health", "/_localstack/health"];

/// The SQS endpoint of one broker.
pub struct Endpoint {
    leases: Arc<Leases>,
    /// Holds true while the node creates the topics and queues of its settings.
    is_preparing: watch::Receiver<bool>,
    metrics: Metrics,
    /// The id of each request is this one, changed by the request's number. That spares a system call.
    first_id: Uuid,
    requests: AtomicU64,
}

impl Endpoint {
    /// An endpoint that shares `leases` with the HTTP API.
    pub fn new(leases: Arc<Leases>, is_preparing: watch::Receiver<bool>) -> Self {
        Self {
            leases,
            is_preparing,
            metrics: Metrics::default(),
            first_id: Uuid::new_v4(),
            requests: AtomicU64::default(),
        }
    }

    /// Routes that answer the requests of SQS, and leave all other requests to `others`.
    pub fn in_front_of(self: Arc<Self>, others: Router) -> Router {
        Router::new().fallback(move |request: Request| self.route(others, request))
    }

    /// Creates these queues as the node itself, or gives them their attributes if they exist.
    ///
    /// # Errors
    /// A message that contains the queue's name.
    pub fn create_queues<'a>(&self, queues: &'a InitialQueues) -> BoxFuture<'a, Result<(), String>> {
        let call = Call::new(self.leases.clone(), Principal::Node, &Request::new(()).into_parts().0, None);
        Box::pin(async move { queues.create(&call).await })
    }

    /// Adds the counts of requests to a page.
    pub fn add_metrics(&self, page: &mut MetricsText) {
        self.metrics.add_to(page);
    }

    async fn route(self: Arc<Self>, mut others: Router, request: Request) -> Response {
        let (parts, body) = request.into_parts();
        let (parts, body) = match Head::of(&parts) {
            Head::Other if self.leases.is_emulator && EMULATOR_PROBES.contains(&parts.uri.path()) => {
                return Box::pin(probe(others, parts)).await;
            }
            Head::Other => (parts, body),
            // Without the box, each request for the HTTP API would need the memory of this future.
            head => match Box::pin(self.serve(head, parts, body)).await {
                Ok(response) => return response,
                Err(other) => other,
            },
        };

        let Ok(response) = others.call(Request::from_parts(parts, body)).await;
        response
    }

    /// Answers a request, or returns it if its body shows that it is not one of SQS.
    async fn serve(&self, head: Head, parts: Parts, body: Body) -> Result<Response, (Parts, Body)> {
        // Even a refusal needs the body, because only the body may show the protocol and the action.
        let request = Request::from_parts(parts, Body::empty());
        let guarded = guard::check_request(&request).map_err(|why| SqsError::new(Code::AccessDenied, why));
        let is_admitted = guarded.is_ok() && self.leases.is_ready() && !self.leases.requires_login();
        if is_admitted {
            allow_slow_transfer(&request);
        }
        let (parts, _) = request.into_parts();
        let received = self.receive(&parts, body, is_admitted).await;

        let body = received.as_ref().ok().and_then(Option::as_ref).map(|(body, _)| body.clone());
        let (protocol, action) = match head {
            Head::Json(action) => (Protocol::Json, action),
            _ => match form::action(&parts.uri, body.as_deref().unwrap_or_default()) {
                // A body that was not read may have named an action, and the HTTP API has no use for it.
                None if head == Head::PerhapsForm && body.is_some() => {
                    return Err((parts, body.unwrap_or_default().into()));
                }
                action => (Protocol::Query, action.unwrap_or_default()),
            },
        };
        drop(body);

        let reply = Reply { protocol, id: self.next_id() };
        Ok(self.answer(reply, action, parts, guarded.and(received)).await)
    }

    /// Reads the body, whose signature cannot be verified before.
    async fn receive(&self, parts: &Parts, body: Body, is_admitted: bool) -> Result<Received, SqsError> {
        let sender =
            || signature::claimed_sender(&self.leases, parts).filter(|it| is_admitted || it.user().is_some());

        Ok(self.leases.receive_unverified(sender, body, MAX_BODY_BYTES).await?)
    }

    fn next_id(&self) -> Uuid {
        let number = self.requests.fetch_add(1, Ordering::Relaxed);
        Uuid::from_u128(self.first_id.as_u128() ^ u128::from(number))
    }

    async fn answer(
        &self,
        reply: Reply,
        action: String,
        parts: Parts,
        received: Result<Received, SqsError>,
    ) -> Response {
        let begun = Instant::now();
        let counts = self.metrics.count(&action);
        let is_receive = action == "ReceiveMessage";

        let running = async { self.run(reply, action, parts, received?).await };
        let outcome = if is_receive {
            let late = |_| Err(SqsError::new(Code::ServiceUnavailable, "the receive took too long"));
            timeout(LONGEST_RECEIVE, running).await.unwrap_or_else(late)
        } else {
            running.await
        };

        let failure = match outcome {
            Ok(body) => return reply.success(body),
            Err(failure) => failure,
        };
        counts.count_failure();
        match failure {
            // An error would end some workers for good.
            SqsError { code: Code::ServiceUnavailable | Code::RequestThrottled, .. } if is_receive => {
                self.leases.stopping.run_until_cancelled(sleep_until(begun + UNSERVED_RECEIVE)).await;
                reply.no_messages()
            }
            error => reply.refusal(error),
        }
    }

    /// Checks the request and its sender, runs the action, and returns the body of the response.
    async fn run(
        &self,
        reply: Reply,
        action: String,
        parts: Parts,
        received: Received,
    ) -> Result<Bytes, SqsError> {
        let (body, memory) = received.ok_or_else(|| too_long(&action))?;
        if action.is_empty() {
            return Err(SqsError::new(Code::MissingAction, "The request must name an action."));
        }

        // Before that, this broker does not know whether clients must authenticate.
        self.leases.ready().await?;
        // Compose starts an application beside its emulator, unless the file asks for a health check.
        if self.leases.is_emulator && *self.is_preparing.borrow() {
            let mut is_preparing = self.is_preparing.clone();
            let _ =
                Box::pin(timeout(PREPARED_WITHIN, is_preparing.wait_for(|is_preparing| !is_preparing))).await;
        }

        let principal = signature::authenticate(&self.leases, &parts, &body).await?;
        let _open_request = self.leases.admit(&principal)?;
        let call = Call::new(self.leases.clone(), principal, &parts, memory);
        let exchange = Exchange::new(reply, action, parts.uri.clone(), body);
        allow_slow_transfer(&Request::from_parts(parts, ()));

        let result = actions::dispatch(&call, exchange).await?;
        call.release_body();
        Ok(call.gateway.unsent_body(&call.principal, result).await)
    }
}

/// Answers as `/healthz` does, but with the text for which LocalStack's users search.
async fn probe(mut others: Router, mut parts: Parts) -> Response {
    parts.uri = Uri::from_static("/healthz");
    let Ok(health) = others.call(Request::from_parts(parts, Body::empty())).await;

    let running = ([(CONTENT_TYPE, "application/json")], r#"{"services": {"sqs": "running"}}"#);
    if health.status().is_success() { running.into_response() } else { health }
}

fn too_long(action: &str) -> SqsError {
    let code =
        if action == "SendMessageBatch" { Code::BatchRequestTooLong } else { Code::InvalidParameterValue };
    let why = format!(
        "the request has more than {MAX_BODY_BYTES} bytes: send at most 1,048,576 bytes of messages in one request"
    );
    SqsError::new(code, why)
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use axum::body::to_bytes;
    use broker_gateway::{Gateway, HttpLimits};
    use broker_kafka::testing::{Commits, FakeBroker, broker};
    use broker_kafka::{Limits, Port};

    use super::*;

    /// An endpoint whose broker never joins its cluster.
    fn not_ready() -> Arc<Endpoint> {
        let backend = FakeBroker::with_lines(Commits::AtOnce);
        let port = Port::new(Limits::default(), backend.clone(), None);
        let kafka = (Ipv4Addr::LOCALHOST, 0).into();
        let (_, is_serving) = watch::channel(false);
        let limits = HttpLimits {
            connections: 16,
            watches: 1,
            calls: 1,
            readers: 2,
            body_bytes: 1 << 20,
            listed_bytes: 1 << 20,
            unsent_bytes: 1 << 20,
        };

        let gateway = Gateway::new(backend, broker(1), kafka, None, port, is_serving, limits);
        Arc::new(Endpoint::new(Arc::new(Leases::new(Arc::new(gateway))), watch::channel(false).1))
    }

    /// The status and the body of the response, and how long it took on the paused clock.
    async fn send(endpoint: &Arc<Endpoint>, protocol: Protocol, action: &str) -> (u16, String, Duration) {
        let request = Request::post("/000000000000/jobs").header("host", "localhost");
        let request = match protocol {
            Protocol::Json => request.header("x-amz-target", format!("AmazonSQS.{action}")).body("{}".into()),
            Protocol::Query => request.body(format!("Action={action}").into()),
        };

        let begun = Instant::now();
        let (head, body) = endpoint.clone().route(Router::new(), request.unwrap()).await.into_parts();
        let body = to_bytes(body, usize::MAX).await.unwrap();
        (head.status.as_u16(), String::from_utf8(body.into()).unwrap(), begun.elapsed())
    }

    #[tokio::test(start_paused = true)]
    async fn a_broker_that_is_not_ready_refuses_a_send_and_answers_a_receive_after_a_pause() {
        let endpoint = not_ready();

        for (protocol, code, no_messages) in [
            (Protocol::Json, "#ServiceUnavailable", "{}"),
            (Protocol::Query, "<Code>ServiceUnavailable<", "<ReceiveMessageResult/>"),
        ] {
            let (status, body, _) = send(&endpoint, protocol, "SendMessage").await;
            assert!(status == 503 && body.contains(code) && body.contains("has not joined"), "{body}");

            let (status, body, time) = send(&endpoint, protocol, "ReceiveMessage").await;
            assert!(status == 200 && body.contains(no_messages), "{body}");
            assert_eq!(time, UNSERVED_RECEIVE);
        }

        let mut page = MetricsText::default();
        endpoint.add_metrics(&mut page);
        assert!(page.as_str().contains("flotilla_sqs_request_errors_total{action=\"ReceiveMessage\"} 2\n"));
    }

    #[tokio::test]
    async fn an_oversized_form_without_a_signature_gets_an_error_of_sqs() {
        let form = format!("Action=SendMessage&MessageBody={}", "x".repeat(MAX_BODY_BYTES));
        let request = Request::post("/000000000000/jobs").header("host", "localhost").body(form.into());

        let (head, body) = not_ready().route(Router::new(), request.unwrap()).await.into_parts();
        let body = String::from_utf8(to_bytes(body, usize::MAX).await.unwrap().into()).unwrap();
        assert!(head.status == 400 && body.contains("<Code>InvalidParameterValue<"), "{body}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_broker_that_stops_answers_a_receive_at_once() {
        let endpoint = not_ready();
        endpoint.leases.stopping.cancel();

        let response = send(&endpoint, Protocol::Json, "ReceiveMessage").await;
        assert_eq!(response, (200, "{}".to_owned(), Duration::ZERO));
    }
}
