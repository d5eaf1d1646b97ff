//! Counts large responses, such as lists and metrics, until their clients have read them.
//!
//! Their size is known only once they are built, so one that does not fit is dropped. Responses with messages wait for their
//! memory instead: see [`super::response`].

use std::net::SocketAddr;
use std::sync::Arc;

use axum::Extension;
use axum::body::{Body, HttpBody, to_bytes};
use axum::extract::{Request, State};
use axum::http::{Method, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use crate::error::HttpError;
use crate::failed::unavailable;
use crate::gateway::{Gateway, SMALL_BYTES};
use crate::permits::ClientKey;
use crate::response;

/// Marks a response that has its memory already.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Counted;

/// Only a GET is refused, because any other request may have changed something.
pub(crate) async fn count(
    State(gateway): State<Arc<Gateway>>,
    Extension(from): Extension<SocketAddr>,
    request: Request,
    next: Next,
) -> Response {
    let is_get = request.method() == Method::GET;
    let built = next.run(request).await;
    let length = usize::try_from(built.body().size_hint().lower()).unwrap_or(usize::MAX);
    if !is_get || length <= SMALL_BYTES || built.extensions().get::<Counted>().is_some() {
        return built;
    }
    let Some(permit) = gateway.listed.try_acquire(&ClientKey::of_address(from.ip()), length) else {
        return unavailable("too many large responses are waiting for their clients to read them")
            .into_response();
    };
    let (head, body) = built.into_parts();
    match to_bytes(body, usize::MAX).await {
        Ok(bytes) => Response::from_parts(head, Body::from(response::holding(bytes.into(), Some(permit)))),
        Err(why) => HttpError::new(StatusCode::INTERNAL_SERVER_ERROR, why).into_response(),
    }
}
