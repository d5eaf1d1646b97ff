//! Recognizes a request of SQS, and takes it through all steps.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::extract::Request;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use broker_gateway::Leases;
use flotilla_ops::http::guard;
use tower_service::Service;

use crate::call::Call;
use crate::error::{Code, SqsError};
use crate::wire::{self, Exchange};
use crate::{actions, signature};

/// Answers the requests of SQS, and leaves all other requests to `others`.
pub fn in_front_of(mut others: Router, leases: Arc<Leases>) -> Router {
    Router::new().fallback(move |request: Request| async move {
        let target = request.headers().get("x-amz-target").and_then(|target| target.to_str().ok());
        match target.and_then(|target| target.strip_prefix("AmazonSQS.")).map(str::to_owned) {
            Some(action) => answer(leases, action, request).await.unwrap_or_else(wire::refusal),
            None => others.call(request).await.into_response(),
        }
    })
}

async fn answer(leases: Arc<Leases>, action: String, request: Request) -> Result<Response, SqsError> {
    guard::check_request(&request).map_err(|why| SqsError::new(Code::AccessDenied, why))?;
    leases.ready().await?;

    let (parts, body) = request.into_parts();
    let from = parts.extensions.get::<SocketAddr>().copied();
    let from =
        from.ok_or_else(|| SqsError::new(Code::InternalFailure, "the sender of this request is unknown"))?;
    let client = broker_kafka::Principal::of_address(from.ip());
    let received = leases.receive_from(&client, body, 7 << 20).await?;
    let (body, _memory) = received.ok_or_else(|| SqsError::invalid("the request is too long"))?;

    let principal = signature::authenticate(&leases, &parts, &body).await?;
    let _open = leases.admit(&principal)?;
    let call = Call::new(leases, principal, &parts);
    let body = actions::dispatch(&call, Exchange { action, body }).await?;
    let body = call.gateway.unsent_body(&call.principal, body).await;
    Ok(([(CONTENT_TYPE, wire::JSON)], body).into_response())
}
