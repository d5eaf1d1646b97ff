//! Counts large responses, such as lists and metrics, until their clients have read them.
//!
//! Their size is known only once they are built, so one that does not fit is dropped. Responses with messages wait for their
//! memory instead: see [`super::response`].

use std::net::SocketAddr;

use axum::body::{Body, HttpBody, to_bytes};
use axum::extract::Request;
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};

use crate::error::HttpError;
use crate::failed::unavailable;
use crate::gateway::{Gateway, SMALL_BYTES};
use crate::permits::ClientKey;
use crate::response;

/// Marks a response that has its memory already.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Counted;

/// The client against whose share the response counts. Only a GET is refused, because any other request may have
/// changed something.
pub(crate) fn reader(request: &Request) -> Option<ClientKey> {
    if request.method() != Method::GET {
        return None;
    }

    request.extensions().get::<SocketAddr>().map(|from| ClientKey::of_address(from.ip()))
}

/// Returns the response with a permit for its memory, or a refusal.
pub(crate) async fn count(gateway: &Gateway, reader: Option<ClientKey>, built: Response) -> Response {
    let Some(reader) = reader else { return built };
    let length = usize::try_from(built.body().size_hint().lower()).unwrap_or(usize::MAX);
    if length <= SMALL_BYTES || built.extensions().get::<Counted>().is_some() {
        return built;
    }

    let Some(permit) = gateway.listed.try_acquire(&reader, length) else {
        return unavailable("too many large responses are waiting for their clients to read them")
            .into_response();
    };
    let (head, body) = built.into_parts();
    match to_bytes(body, usize::MAX).await {
        Ok(bytes) => Response::from_parts(head, Body::from(response::holding(bytes.into(), Some(permit)))),
        Err(why) => HttpError::new(StatusCode::INTERNAL_SERVER_ERROR, why).into_response(),
    }
}
