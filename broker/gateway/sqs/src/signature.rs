//! Finds out who sends a request.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::http::request::Parts;
use broker_gateway::Gateway;
use broker_gateway::auth::Principal;
use broker_kafka::session::Session;

use crate::error::{Code, SqsError};

/// The principal whose ACLs and quotas apply to a request. The broker must be ready.
pub(crate) async fn authenticate(
    gateway: &Gateway,
    parts: &Parts,
    _body: &[u8],
) -> Result<Principal, SqsError> {
    if gateway.backend.access().is_on() {
        return Err(SqsError::new(
            Code::AccessDenied,
            "this cluster has access control, and knows no access key",
        ));
    }

    let from = parts.extensions.get::<SocketAddr>().copied();
    let from =
        from.ok_or_else(|| SqsError::new(Code::InternalFailure, "the sender of this request is unknown"))?;
    Ok(Principal::Client(Arc::new(Session::new(from, from))))
}
