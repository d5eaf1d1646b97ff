//! Reads request bodies up to a limit. Large ones count against their client's share of memory.

use std::future::poll_fn;
use std::pin::Pin;

use axum::body::{Body, Bytes, HttpBody};
use axum::extract::Request;
use axum::http::StatusCode;
use axum::http::header::EXPECT;
use broker_core::record::DEFAULT_MAX_BATCH_BYTES;
use serde::de::DeserializeOwned;

use super::auth::Principal;
use super::error::HttpError;
use super::gateway::{Gateway, SMALL_BYTES};
use super::shares::Lease;

/// How much of a refused body is read and thrown away.
const DISCARD_BYTES: usize = 64 << 20;

/// The body of a request, not yet read.
pub(super) struct Upload {
    body: Body,
    /// Whether the client sends the body only once the server asks for it.
    awaits_continue: bool,
}

impl Upload {
    pub(super) fn of(request: Request) -> Self {
        Self { awaits_continue: request.headers().contains_key(EXPECT), body: request.into_body() }
    }

    /// Throws the body away. A client that is still sending would otherwise see a reset connection, and not the response.
    pub(super) async fn discard(mut self) {
        let mut left = if self.awaits_continue { 0 } else { DISCARD_BYTES };
        while left > 0
            && let Some(Ok(chunk)) = self.next().await
        {
            left = left.saturating_sub(chunk.len());
        }
    }

    async fn next(&mut self) -> Option<Result<Bytes, axum::Error>> {
        self.awaits_continue = false;
        let frame = poll_fn(|context| Pin::new(&mut self.body).poll_frame(context)).await?;
        Some(frame.map(|frame| frame.into_data().unwrap_or_default()))
    }
}

impl Gateway {
    /// Reads a body, or returns `None` if it has more than `limit` bytes. Keep the lease while the bytes are in memory.
    pub(super) async fn receive(
        &self,
        principal: &Principal,
        mut upload: Upload,
        limit: usize,
    ) -> Result<Option<(Bytes, Option<Lease>)>, HttpError> {
        let declared =
            upload.body.size_hint().exact().map(|length| usize::try_from(length).unwrap_or(usize::MAX));
        let most = declared.unwrap_or(limit);
        if most > limit {
            upload.discard().await;
            return Ok(None);
        }
        let lease = if most > SMALL_BYTES {
            Some(self.bodies.acquire(&principal.client(), most).await)
        } else {
            None
        };
        let mut bytes = Vec::with_capacity(declared.unwrap_or(0));
        while let Some(chunk) = upload.next().await {
            let chunk = chunk.map_err(|why| HttpError::invalid(format!("cannot read the body: {why}")))?;
            if bytes.len() + chunk.len() > limit {
                drop((bytes, lease));
                upload.discard().await;
                return Ok(None);
            }
            bytes.extend_from_slice(&chunk);
        }
        Ok(Some((bytes.into(), lease)))
    }

    /// Reads a JSON body, which may start with a byte order mark. `example` shows a valid one.
    pub(super) async fn receive_json<T: DeserializeOwned>(
        &self,
        principal: &Principal,
        request: Request,
        example: &str,
    ) -> Result<T, HttpError> {
        const LIMIT: usize = DEFAULT_MAX_BATCH_BYTES;
        let Some((bytes, _lease)) = self.receive(principal, Upload::of(request), LIMIT).await? else {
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
