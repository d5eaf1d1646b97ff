//! Limits for clients, so that none can take all memory, time or connections of a broker.

use std::time::Duration;

/// The time that a client has for this many bytes: one second for each 64 KiB.
pub(crate) fn time_earned(bytes: usize) -> Duration {
    Duration::from_secs(1).mul_f64(bytes as f64 / (64.0 * 1024.0))
}

/// Limits on connections, requests and responses. All are inclusive. The defaults are those of a large machine, and cluster
/// configs can lower some of them.
///
/// A client is a principal or, without one, an address. Of each limit whose name begins with `all_`, a client may use half of
/// what the other clients leave, and of `connections` seven eighths.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Open connections. A further one replaces one that has sent no request except for authentication, or is closed.
    pub connections: usize,
    /// Size of a request, in bytes. A larger one closes its connection before the broker allocates memory for it.
    pub max_request_bytes: usize,
    /// Array elements of a request that is not a Produce request. More close its connection.
    pub max_elements: usize,
    /// Requests in flight on one connection. The broker does not read the next request until one is answered.
    pub in_flight_requests: usize,
    /// Size of the requests in flight on one connection, in bytes. A larger request is accepted if it is the only one.
    pub in_flight_bytes: usize,
    /// Size of the requests in flight on all connections, in bytes. Raised to `max_request_bytes` if it is smaller, as is each share.
    /// At this limit requests wait, and close their connections if none of their client's gets memory for `unfinished`.
    /// Each connection has 16 KiB more, so that logins and other small requests go on.
    pub all_in_flight_bytes: usize,
    /// Time for a request from its first to its last byte, plus one second for each 64 KiB that have arrived.
    /// A request of more than 64 KiB may take longer, as long as it arrives at 4 KiB per second and never pauses for this time.
    pub unfinished: Duration,
    /// Time for a TLS handshake from its first byte, and the interval at which a connection checks that its login still holds.
    pub login: Duration,
    /// Size of a request before the login, if the cluster asks for one, and of a raw SASL token, in bytes.
    pub max_login_bytes: usize,
    /// Time from a wrong login to its answer, so that guessing takes long.
    pub failed_login: Duration,
    /// How long a connection may have no request in flight, until the port follows the cluster configs.
    pub idle: Duration,
    /// How long a client may read nothing of a response. For the whole response it has this time, plus one second for
    /// each 4 KiB that it has read.
    pub write_stall: Duration,
    /// Size of the records in one fetch response, in bytes, unless the first batch alone is larger.
    pub max_fetch_bytes: usize,
    /// Size of the records in all fetch responses that are not sent yet, in bytes. When little is left, fetches return
    /// less. When there is no room for one batch, they wait.
    pub all_fetched_bytes: usize,
    /// Size of all Metadata responses that are not sent yet, in bytes. There is a second budget of the same size for
    /// the lists in all other requests and responses. Further requests wait.
    pub all_listed_bytes: usize,
    /// Lists that take at most this many bytes are not counted, and never wait.
    pub uncounted_bytes: usize,
    /// Memory for fetch sessions, in bytes. Further ones are declined.
    pub all_fetch_session_bytes: usize,
    /// Memory for share sessions, in bytes. Further ones are refused.
    pub all_share_session_bytes: usize,
    /// Memory for what connections remember of redirects to followers, in bytes. Without it, leaders serve the consumers.
    pub all_redirect_bytes: usize,
    /// Batches that are decompressed at the same time. There are never more than cores.
    pub decompressions: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            connections: 65_536,
            max_request_bytes: 100 << 20,
            max_elements: 200_000,
            in_flight_requests: 64,
            in_flight_bytes: 32 << 20,
            all_in_flight_bytes: 1 << 30,
            unfinished: Duration::from_secs(10),
            login: Duration::from_secs(10),
            max_login_bytes: 64 << 10,
            failed_login: manager_metadata::auth::FAILED_LOGIN,
            idle: Duration::from_secs(600),
            write_stall: Duration::from_secs(60),
            max_fetch_bytes: 50 << 20,
            all_fetched_bytes: 256 << 20,
            all_listed_bytes: 256 << 20,
            uncounted_bytes: 64 << 10,
            all_fetch_session_bytes: 256 << 20,
            all_share_session_bytes: 128 << 20,
            all_redirect_bytes: 128 << 20,
            decompressions: usize::MAX,
        }
    }
}
