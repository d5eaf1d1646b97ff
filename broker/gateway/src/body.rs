//! Reads request bodies up to a limit. Large ones count against their client's share of memory.

use std::future::poll_fn;
use std::pin::Pin;

use axum::body::{Body, Bytes, HttpBody};
use axum::extract::Request;
use axum::http::StatusCode;
use broker_core::record::DEFAULT_MAX_BATCH_BYTES;
use serde::de::DeserializeOwned;

use crate::auth::Principal;
use crate::error::HttpError;
use crate::gateway::{Gateway, SMALL_BYTES};
use crate::permits::{ClientKey, Permit};

impl Gateway {
    /// Reads a body, or returns `None` if it has more than `limit` bytes. Keep the permit while the bytes are in memory.
    pub(crate) async fn receive(
        &self,
        principal: &Principal,
        body: Body,
        limit: usize,
    ) -> Result<Option<(Bytes, Option<Permit>)>, HttpError> {
        self.receive_from(&principal.client(), body, limit).await
    }

    /// The same within the share of `client`, for a body that arrives before its principal is known.
    pub async fn receive_from(
        &self,
        client: &ClientKey,
        mut body: Body,
        limit: usize,
    ) -> Result<Option<(Bytes, Option<Permit>)>, HttpError> {
        let declared = body.size_hint().exact().map(|length| usize::try_from(length).unwrap_or(usize::MAX));
        let most = declared.unwrap_or(limit);
        if most > limit {
            return Ok(None);
        }
        let permit = if most > SMALL_BYTES { Some(self.bodies.acquire(client, most).await) } else { None };
        let mut bytes = Vec::with_capacity(declared.unwrap_or(0));
        while let Some(frame) = poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await {
            let frame = frame.map_err(|why| HttpError::invalid(format!("cannot read the body: {why}")))?;
            let chunk = frame.into_data().unwrap_or_default();
            if bytes.len() + chunk.len() > limit {
                return Ok(None);
            }
            bytes.extend_from_slice(&chunk);
        }
        Ok(Some((bytes.into(), permit)))
    }

    /// Reads a JSON body, which may start with a byte order mark. `example` shows a valid one.
    pub async fn receive_json<T: DeserializeOwned>(
        &self,
        principal: &Principal,
        request: Request,
        example: &str,
    ) -> Result<T, HttpError> {
        const LIMIT: usize = DEFAULT_MAX_BATCH_BYTES;
        let Some((bytes, _permit)) = self.receive(principal, request.into_body(), LIMIT).await? else {
            let message =
                format!("the body exceeds the length limit of {LIMIT} bytes. Send JSON such as {example}");
            return Err(HttpError::new(StatusCode::PAYLOAD_TOO_LARGE, message));
        };
        let invalid =
            |why: String| HttpError::invalid(format!("invalid body: {why}. Send JSON such as {example}"));
        let text = flotilla_ops::input::decode(&bytes).map_err(|why| invalid(why.to_string()))?;
        serde_json::from_str(&text).map_err(|why| invalid(why.to_string()))
    }
}
