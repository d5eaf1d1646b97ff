//! Persistent connections (RFC 9112, section 9.3): whether one stays open after a response, and until when.

use std::sync::Arc;
use std::time::Duration;

use hyper::header::{CONNECTION, USER_AGENT};
use hyper::{HeaderMap, Request, Version};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep_until};

use crate::transfer::Deadline;

/// How long a connection may be idle. Load balancers commonly close theirs after 60 s, and must be the first to do so.
const IDLE_TIME: Duration = Duration::from_secs(75);
/// An older connection is closed after its next response. Its client then shows its certificate again, and may reach another
/// node.
const MAX_AGE: Duration = Duration::from_secs(300);
/// The most time that a client can save up by sending or reading a body.
const RESERVE: Duration = Duration::from_secs(60);

/// Lets the bodies of a request and its response take as long as they [make progress](crate::transfer). Call this once the client
/// is admitted. Any other client has a fixed deadline.
pub fn allow_slow_transfer<B>(request: &Request<B>) {
    if let Some(deadline) = request.extensions().get::<Deadline>() {
        deadline.set_reserve(RESERVE);
    }
}

/// Whether the client of a request expects its connection to stay open.
///
/// That is the default of HTTP/1.1, and HTTP libraries rely on it. But a hand-written client may read its response until the
/// connection ends. Such a client rarely sends a `User-Agent`, so without one it must ask with `Connection: keep-alive`.
pub(super) fn is_wanted(version: Version, headers: &HeaderMap) -> bool {
    let asks_for = |wanted: &str| {
        let values = headers.get_all(CONNECTION).iter().filter_map(|value| value.to_str().ok());
        values.flat_map(|value| value.split(',')).any(|option| option.trim().eq_ignore_ascii_case(wanted))
    };
    let is_default = version == Version::HTTP_11 && headers.contains_key(USER_AGENT);

    !asks_for("close") && (is_default || asks_for("keep-alive"))
}

/// The deadline of one connection.
pub(super) struct KeepAlive {
    accepted: Instant,
    /// The longest time for a request and its response.
    time: Duration,
    /// One for each connection of the server that may be idle.
    idle: Arc<Semaphore>,
    state: Mutex<State>,
}

struct State {
    deadline: Deadline,
    /// Held between a response and the next request.
    idle: Option<OwnedSemaphorePermit>,
}

impl KeepAlive {
    /// A connection that has `head_time` for the head of its first request.
    pub(super) fn new(head_time: Duration, time: Duration, idle: Arc<Semaphore>) -> Self {
        let state = State { deadline: Deadline::after(head_time, Duration::ZERO), idle: None };
        Self { accepted: Instant::now(), time, idle, state: Mutex::new(state) }
    }

    /// The head of a request has arrived. Returns the deadline of the request and its response.
    pub(super) fn begin(&self) -> Deadline {
        let mut state = self.state.lock();
        let used = if state.idle.take().is_some() { Duration::ZERO } else { self.accepted.elapsed() };

        state.deadline = Deadline::after(self.time.saturating_sub(used), Duration::ZERO);
        state.deadline.clone()
    }

    /// A response is ready. Returns whether the connection stays open after it.
    pub(super) fn end(&self) -> bool {
        let now = Instant::now();
        let is_young = now - self.accepted < MAX_AGE;
        let Some(permit) = self.idle.clone().try_acquire_owned().ok().filter(|_| is_young) else {
            return false;
        };

        let mut state = self.state.lock();
        state.deadline.postpone_to(now + IDLE_TIME);
        state.idle = Some(permit);
        true
    }

    /// Ends at the deadline. Returns whether the connection was between two requests.
    pub(super) async fn expired(&self) -> bool {
        loop {
            let now = Instant::now();
            let deadline = self.state.lock().deadline.at();
            if deadline <= now {
                return self.state.lock().idle.is_some();
            }
            // The next request can bring the deadline of an idle connection forward.
            sleep_until(deadline.min(now + self.time)).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn connection(idle: &Arc<Semaphore>) -> KeepAlive {
        KeepAlive::new(10 * SECOND, 60 * SECOND, idle.clone())
    }

    async fn expires_after(connection: &KeepAlive) -> (u64, bool) {
        let begun = Instant::now();
        let was_idle = connection.expired().await;
        (begun.elapsed().as_secs(), was_idle)
    }

    #[test]
    fn a_library_gets_a_persistent_connection_and_a_hand_written_client_must_ask() {
        let cases = [
            (Version::HTTP_11, Some("curl/8"), None, true),
            (Version::HTTP_11, Some("curl/8"), Some("TE"), true),
            (Version::HTTP_11, Some("curl/8"), Some("TE, Close"), false),
            (Version::HTTP_11, None, None, false),
            (Version::HTTP_11, None, Some("keep-alive"), true),
            (Version::HTTP_11, None, Some("keep-alive, close"), false),
            (Version::HTTP_10, Some("ab/2"), None, false),
            (Version::HTTP_10, Some("ab/2"), Some("Keep-Alive"), true),
        ];

        for (version, agent, connection, expected) in cases {
            let given = [(USER_AGENT, agent), (CONNECTION, connection)].into_iter();
            let headers: HeaderMap =
                given.filter_map(|(name, value)| Some((name, value?.parse().unwrap()))).collect();
            assert_eq!(is_wanted(version, &headers), expected, "{version:?} {headers:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn each_phase_has_its_deadline() {
        let connection = connection(&Arc::new(Semaphore::new(1)));
        assert_eq!(expires_after(&connection).await, (10, false));
        connection.begin();
        assert_eq!(expires_after(&connection).await, (50, false));
        assert!(connection.end());
        assert_eq!(expires_after(&connection).await, (75, true));
        connection.begin();
        assert_eq!(expires_after(&connection).await, (60, false));
    }

    #[tokio::test(start_paused = true)]
    async fn only_an_admitted_client_gains_time_by_moving_bytes() {
        for (is_admitted, left) in [(false, 10), (true, 60)] {
            let connection = connection(&Arc::new(Semaphore::new(1)));
            let deadline = connection.begin();
            if is_admitted {
                allow_slow_transfer(&Request::builder().extension(deadline.clone()).body(()).unwrap());
            }

            advance(50 * SECOND).await;
            deadline.advance(1 << 20);
            assert_eq!(expires_after(&connection).await, (left, false));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_few_young_connections_are_idle() {
        let idle = Arc::new(Semaphore::new(1));
        let (first, second) = (connection(&idle), connection(&idle));
        assert!(first.end() && !second.end());
        first.begin();
        assert!(second.end());
        second.begin();
        advance(MAX_AGE).await;
        assert!(!second.end());
    }
}
