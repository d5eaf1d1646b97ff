//! Reads request bodies up to a limit. Large ones count against their client's share of memory.

use std::future::poll_fn;
use std::net::Ipv4Addr;
use std::pin::Pin;

use axum::body::{Body, Bytes, HttpBody};
use axum::extract::Request;
use axum::http::StatusCode;
use broker_core::record::DEFAULT_MAX_BATCH_BYTES;
use broker_kafka::session::Session;
use serde::de::DeserializeOwned;

use crate::auth::Principal;
use crate::error::HttpError;
use crate::gateway::{Gateway, SMALL_BYTES};
use crate::permits::{ClientKey, Permit};

/// A body with its memory, or `None` if the body is too long. Keep the permit while the bytes are in memory.
pub type Received = Option<(Bytes, Option<Permit>)>;

impl Gateway {
    /// Reads a body of at most `limit` bytes.
    pub(crate) async fn receive(
        &self,
        principal: &Principal,
        body: Body,
        limit: usize,
    ) -> Result<Received, HttpError> {
        read(body, limit, |bytes| async move { Ok(self.bodies.acquire(&principal.client(), bytes).await) })
            .await
    }

    /// The same for a body that arrives before its signature can be verified. Only for a large body, `sender` is asked
    /// who the request claims to be from. All strangers have one share together, however many addresses they use.
    pub async fn receive_unverified(
        &self,
        sender: impl FnOnce() -> Option<Session>,
        body: Body,
        limit: usize,
    ) -> Result<Received, HttpError> {
        let reserve = |bytes: usize| async move {
            let Some(session) = sender() else {
                return Ok(self
                    .bodies
                    .acquire(&ClientKey::of_address(Ipv4Addr::UNSPECIFIED.into()), bytes)
                    .await);
            };
            let from = session.peer.ip();
            let user = session.user().cloned();
            let client =
                user.map_or_else(|| ClientKey::of_address(from), |user| ClientKey::claimed(user, from));

            let is_throttled = self.is_encrypted && self.port.would_delay_write(&session, bytes as u64);
            let pool = if is_throttled { &self.throttled_bodies } else { &self.bodies };
            let _open_request = self.admit_client(&client)?;
            Ok(pool.acquire(&client, bytes).await)
        };
        read(body, limit, reserve).await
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
        let invalid = |why: String| {
            HttpError::invalid(format!("invalid body: {why:.500}. Send JSON such as {example}"))
        };
        let text = flotilla_ops::input::decode(&bytes).map_err(|why| invalid(why.to_string()))?;
        serde_json::from_str(&text).map_err(|why| invalid(why.to_string()))
    }
}

/// Reads a body, and calls `reserve` before it holds more than [`SMALL_BYTES`].
async fn read<Reserving>(
    mut body: Body,
    limit: usize,
    reserve: impl FnOnce(usize) -> Reserving,
) -> Result<Received, HttpError>
where
    Reserving: Future<Output = Result<Permit, HttpError>>,
{
    let declared = body.size_hint().exact().map(|length| usize::try_from(length).unwrap_or(usize::MAX));
    let most = declared.unwrap_or(limit);
    if most > limit {
        return Ok(None);
    }

    // Most bodies of an unknown length are small too.
    let mut bytes = Vec::new();
    if declared.is_none_or(|length| length <= SMALL_BYTES) {
        bytes.reserve_exact(declared.unwrap_or(0));
        if append(&mut body, &mut bytes, most.min(SMALL_BYTES)).await? {
            return Ok(Some((bytes.into(), None)));
        }
        if bytes.len() > limit {
            return Ok(None);
        }
    }

    // Bodies that reserved step by step could each wait for the memory of the others.
    let mut permit = reserve(most).await?;
    bytes.reserve_exact(declared.unwrap_or(0));
    if !append(&mut body, &mut bytes, limit).await? {
        return Ok(None);
    }

    bytes.shrink_to_fit();
    permit.shrink_to(bytes.len());
    Ok(Some((bytes.into(), Some(permit))))
}

/// Reads until the body ends or `bytes` is longer than `most`. Returns whether the body has ended.
async fn append(body: &mut Body, bytes: &mut Vec<u8>, most: usize) -> Result<bool, HttpError> {
    while bytes.len() <= most {
        let Some(frame) = poll_fn(|context| Pin::new(&mut *body).poll_frame(context)).await else {
            return Ok(true);
        };
        let frame = frame.map_err(|why| HttpError::invalid(format!("cannot read the body: {why}")))?;
        bytes.extend_from_slice(&frame.into_data().unwrap_or_default());
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use futures_util::stream;

    use super::*;
    use crate::permits::Pool;

    const LIMIT: usize = 1 << 20;

    #[tokio::test]
    async fn a_body_holds_its_own_length_and_a_small_body_holds_nothing() {
        let pool = &Pool::new(2 * LIMIT as u32, LIMIT as u32);
        let reserve = |bytes| async move { Ok(pool.acquire(&ClientKey::Node, bytes).await) };

        for (length, held) in [
            (0, Some(0)),
            (SMALL_BYTES, Some(0)),
            (40_000, Some(40_000)),
            (LIMIT, Some(LIMIT)),
            (LIMIT + 1, None),
        ] {
            let sent: Vec<u8> = (0..length).map(|at| at as u8).collect();
            let chunks: Vec<_> = sent.chunks(1000).map(|chunk| Ok::<_, Infallible>(chunk.to_vec())).collect();

            for body in [Body::from(sent.clone()), Body::from_stream(stream::iter(chunks))] {
                let Ok(received) = read(body, LIMIT, reserve).await else { panic!("{length} bytes") };
                assert_eq!(received.as_ref().map(|_| pool.total_use().0), held, "{length} bytes");
                assert!(received.is_none_or(|(bytes, _)| bytes == sent));
            }
        }
    }
}
