//! The connections to one broker.
//!
//! A request has a connection to itself, so one that waits at the broker delays no other. A change that is written to a dead
//! connection has an unknown outcome, so the pool checks a connection before it uses it again.

use std::ops::RangeInclusive;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};

use crate::api::{Api, Encode, decode};
use crate::connection::Connection;
use crate::error::{Endpoint, Error, ErrorKind};
use crate::large_requests::broker_silent;

/// A connection that was idle for this long must first answer ApiVersions, in [`PROBE_TIMEOUT`].
const PROBE_AFTER: Duration = Duration::from_secs(2);
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
/// Half of the time after which Kafka closes an idle connection by default.
const MAX_IDLE: Duration = Duration::from_secs(300);

/// Opens connections to one broker.
#[async_trait]
pub(crate) trait Connector: Send + Sync {
    fn endpoint(&self) -> Endpoint;

    async fn connect(&self, within: Duration) -> Result<Connection, Error>;

    /// Whether the requests are those of many clients, which must not wait for each other's quotas.
    fn is_shared(&self) -> bool {
        false
    }

    /// Whether the broker closes connections like ours because they have not logged in.
    async fn needs_login(&self, _within: Duration) -> bool {
        false
    }
}

/// A request, and how to send it.
pub(crate) struct Call<'a> {
    pub(crate) request: &'a dyn Encode,
    pub(crate) versions: RangeInclusive<i16>,
    pub(crate) is_read: bool,
    /// How long it waits for a connection, and how long the broker may then be silent.
    pub(crate) timeout: Duration,
    /// How much longer its connection may be silent, if the broker responds on another connection.
    pub(crate) extra_time: Duration,
    /// Set for a long poll: the size above which its response is skipped. The caller limits the number of these.
    pub(crate) skip_above: Option<usize>,
}

/// What a broker has answered. [`Pool::finish`] reads it.
pub(crate) struct Reply {
    /// `None` if it was skipped.
    frame: Option<Bytes>,
    version: i16,
    used: Idle,
}

struct Idle {
    connection: Connection,
    since: Instant,
    /// Whether the broker has answered more than the handshake on it.
    has_served: bool,
}

pub(crate) struct Pool {
    connector: Box<dyn Connector>,
    /// The one that was used last comes last, so that those which are not needed expire.
    idle: Mutex<Vec<Idle>>,
    /// One for each further request that may be in flight, apart from long polls.
    permits: Semaphore,
}

impl Pool {
    pub(crate) fn new(connector: impl Connector + 'static, max_connections: usize) -> Self {
        Self {
            connector: Box::new(connector),
            idle: Mutex::default(),
            permits: Semaphore::new(max_connections),
        }
    }

    pub(crate) fn endpoint(&self) -> Endpoint {
        self.connector.endpoint()
    }

    /// Makes sure that the broker answers. One that hangs still accepts connections.
    pub(crate) async fn reach(&self, within: Duration) -> Result<(), Error> {
        self.keep(self.take(within).await?);
        Ok(())
    }

    /// Boxed, so that the way of a request is compiled in this crate.
    pub(crate) fn send<'a>(&'a self, call: &'a Call<'a>) -> BoxFuture<'a, Result<Reply, Error>> {
        Box::pin(async move {
            let permit = match call.skip_above {
                Some(_) => None,
                None => Some(timeout(call.timeout, self.permits.acquire()).await),
            };
            if matches!(permit, Some(Err(_))) {
                return Err(ErrorKind::Busy { endpoint: self.endpoint() }.into());
            }
            self.send_permitted(call).await
        })
    }

    /// Decodes a response, and frees its connection. `None` if it was skipped.
    pub(crate) fn finish<R: Api>(
        &self,
        Reply { frame, version, used }: Reply,
    ) -> Result<Option<R::Response>, Error> {
        let invalid = |why| {
            if R::IS_READ {
                self.endpoint().invalid(why).without_effect()
            } else {
                self.endpoint().invalid(why)
            }
        };
        let response = frame.map(|frame| decode::<R>(frame, version)).transpose().map_err(invalid)?;
        if !(response.as_ref().is_some_and(R::is_throttled) && self.connector.is_shared()) {
            self.keep(used);
        }
        Ok(response)
    }

    /// The same for a request whose response is never skipped.
    pub(crate) fn response<R: Api>(&self, reply: Reply) -> Result<R::Response, Error> {
        self.finish::<R>(reply)?.ok_or_else(|| self.endpoint().invalid("the response was skipped"))
    }

    async fn send_permitted(&self, call: &Call<'_>) -> Result<Reply, Error> {
        loop {
            let Idle { mut connection, has_served, .. } = self.take(call.timeout).await?;
            let key = call.request.key();
            if connection.version(key, &call.versions).is_none() {
                connection.renegotiate(call.timeout).await.map_err(Error::without_effect)?;
            }
            let Some(version) = connection.version(key, &call.versions) else {
                self.keep(Idle { connection, since: Instant::now(), has_served });
                return Err(ErrorKind::Unsupported { endpoint: self.endpoint(), key }.into());
            };
            let error = match self.exchange(&mut connection, call, version).await {
                Ok(frame) => {
                    let used = Idle { connection, since: Instant::now(), has_served: true };
                    return Ok(Reply { frame, version, used });
                }
                Err(error) => error,
            };
            // The others are most likely dead too.
            self.idle.lock().clear();
            if error.is_closed() && !has_served && self.connector.needs_login(call.timeout).await {
                return Err(ErrorKind::LoginRequired { endpoint: self.endpoint() }.into());
            }
            // A broker may close a connection just after a response.
            if !(error.is_closed() && has_served && call.is_read) {
                return Err(if call.is_read { error.without_effect() } else { error });
            }
        }
    }

    async fn exchange(
        &self,
        connection: &mut Connection,
        call: &Call<'_>,
        version: i16,
    ) -> Result<Option<Bytes>, Error> {
        let within = call.timeout + call.extra_time;

        tokio::select! {
            biased;
            response = connection.exchange(call.request, version, within, call.skip_above) => response,
            error = broker_silent(&*self.connector, call.timeout), if !call.extra_time.is_zero() => Err(error),
        }
    }

    async fn take(&self, within: Duration) -> Result<Idle, Error> {
        while let Some(mut idle) = self.pop() {
            if idle.since.elapsed() < PROBE_AFTER
                || idle.connection.renegotiate(within.min(PROBE_TIMEOUT)).await.is_ok()
            {
                return Ok(idle);
            }
            self.idle.lock().clear();
        }
        let connection = self.connector.connect(within).await.map_err(|error| match error.kind {
            // With TLS 1.3, a client learns only from its first read that the server refuses its certificate.
            ErrorKind::Broken { endpoint, why, is_closed: true } => endpoint.failed_handshake(why),
            ErrorKind::Broken { endpoint, why, .. } => endpoint.unreachable(why),
            _ => error.without_effect(),
        })?;
        Ok(Idle { connection, since: Instant::now(), has_served: false })
    }

    fn pop(&self) -> Option<Idle> {
        let mut all = self.idle.lock();
        std::iter::from_fn(|| all.pop()).find_map(|mut idle| idle.is_usable().then_some(idle))
    }

    /// Idle connections and requests in flight together stay within the limit.
    fn keep(&self, idle: Idle) {
        let mut all = self.idle.lock();
        if all.len() <= self.permits.available_permits() {
            all.push(idle);
        }
    }

    /// Closes the connections that are of no more use.
    pub(crate) fn close_idle(&self) {
        self.idle.lock().retain_mut(Idle::is_usable);
    }
}

impl Idle {
    fn is_usable(&mut self) -> bool {
        let is_expired = self.connection.expires.is_some_and(|expires| expires <= Instant::now());
        self.since.elapsed() < MAX_IDLE && !is_expired && !self.connection.is_closed()
    }
}
