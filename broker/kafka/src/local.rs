//! Serves the gateway of this broker without a connection.
//!
//! A pipe to the port costs a task, two wake-ups, four copies and several timers for each request. Here the caller's
//! task runs the same handlers, which check permissions, quotas and leadership as they do for any client.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::{Buf, Bytes};
use flotilla_ops::task;
use futures_util::future::BoxFuture;
use kafka_protocol::messages::ApiKey;
use tokio::time::Instant;

use crate::apis::{self, Call, CallError, produce};
use crate::connection::must_log_in;
use crate::context::ServerContext;
use crate::response_budget::Response;
use crate::session::Session;
use crate::wire::Request;

/// The bytes of a response's length.
const LENGTH_BYTES: usize = 4;

/// The port, for requests that may run side by side because they keep nothing in their session.
pub struct LocalPort {
    context: Arc<ServerContext>,
    session: Arc<Session>,
}

/// A response without its length, or why a connection would have been closed. If this future is dropped, the request
/// continues in a task, as it would after its connection has closed.
pub struct LocalResponse(Option<BoxFuture<'static, Result<Bytes, String>>>);

impl LocalPort {
    pub(crate) fn new(context: Arc<ServerContext>, session: Session) -> Self {
        Self { context, session: Arc::new(session) }
    }

    /// Whether it serves a request with this API and this many bytes of records. Only a connection can wait for a
    /// quota, demand a login, or skip a batch that exceeds the limit on requests.
    pub fn serves(&self, key: i16, record_bytes: usize) -> bool {
        let is_stateless =
            [ApiKey::Produce, ApiKey::ShareFetch, ApiKey::ShareAcknowledge].map(|it| it as i16);
        let is_unlimited = || self.session.is_node() || !self.context.backend.access().has_quotas();

        is_stateless.contains(&key)
            && record_bytes <= self.context.configs.max_request_bytes() / 2
            && is_unlimited()
            && !must_log_in(&self.context, &self.session)
    }

    /// Answers a request that it [serves](Self::serves). The frame has no length.
    pub fn answer(&self, frame: Bytes) -> LocalResponse {
        let context = self.context.clone();
        let session = self.session.clone();

        LocalResponse(Some(Box::pin(async move {
            let begun = Instant::now();
            let mut request = Request::parse(frame, context.served).map_err(|why| why.to_string())?;
            let api = request.api.key;

            let answered = answer(&context, &session, &mut request).await;
            let has_failed = answered.as_ref().map_or(true, |response| response.reply.has_error());
            context.request_metrics.answered(api, begun.elapsed(), has_failed);

            let Response { mut reply, .. } = answered.map_err(|why| why.to_string())?;
            reply.advance(LENGTH_BYTES);
            Ok(reply.copy_to_bytes(reply.remaining()))
        })))
    }
}

async fn answer(
    context: &ServerContext,
    session: &Session,
    request: &mut Request,
) -> Result<Response, CallError> {
    if request.api.key != ApiKey::Produce {
        return apis::answer(Call::new(context, session, request)).await;
    }

    let started = produce::start(Call::new(context, session, request), Vec::new()).await?;
    let finished = produce::finish(started, &context.request_metrics.traffic).await;
    Ok(finished.answer(request, &*context.backend, session))
}

impl Future for LocalResponse {
    type Output = Result<Bytes, String>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        // Work that panics is not put back, so no task resumes it.
        let mut work = self.0.take().expect("the future has not ended");
        let polled = work.as_mut().poll(context);

        self.0 = polled.is_pending().then_some(work);
        polled
    }
}

impl Drop for LocalResponse {
    fn drop(&mut self) {
        if let Some(work) = self.0.take()
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            runtime.spawn(task::isolated(async { drop(work.await) }));
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn a_request_continues_after_its_caller_has_gone() {
        let (commit, committed) = oneshot::channel();
        let (end, ended) = oneshot::channel();
        let response = LocalResponse(Some(Box::pin(async move {
            end.send(committed.await).expect("the test waits");
            Ok(Bytes::new())
        })));

        assert_eq!(response.now_or_never(), None);
        commit.send(7).expect("the request still waits");
        assert_eq!(ended.await, Ok(Ok(7)));
    }
}
