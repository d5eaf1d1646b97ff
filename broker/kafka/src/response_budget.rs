//! Memory for responses: one client's shares of the [pools](crate::pool) that all connections use.
//!
//! A client that requests much and reads slowly makes the broker hold its response. So the broker reserves the memory
//! before it builds a response, and releases it as the client reads. When little is left, fetches return less; when
//! nothing is left, they wait.
//!
//! There are three separate budgets: elements of requests, lists of topics and groups in responses, and batches. So a slow
//! consumer delays only the other consumers of its client. Every request reserves in this order, so that no two requests wait for each
//! other.
//!
//! The size of a response about groups is known only once it is built. Until it has its memory, it counts against a fourth
//! budget, for which no request waits. Nor does any wait for the budgets of fetch sessions, share sessions and redirects. These
//! are separate, because a consumer can do without a fetch session, but not without a share session.
//!
//! Not counted are the kernel's socket buffers, and memory that a read of the log needs besides the returned batches.
//! See the table in `docs/reference/limits.md`.

use std::sync::Arc;

use crate::limits::Limits;
use crate::pool::{Pool, Share};
use crate::principal::Principal;
use crate::refusals::Harm;
use crate::wire::{Reply, RequestMemory};

pub(crate) use crate::pool::Reserved;

/// Memory for one partition in a Metadata response, while the response is built.
const PARTITION_BYTES: usize = 300;
/// Memory for one element of a request and the response to it.
const ELEMENT_BYTES: usize = 400;

/// The memory that the responses to one client may take.
#[derive(Clone, Debug)]
pub(crate) struct ResponseBudget {
    batches: Arc<Share>,
    topics: Arc<Share>,
    elements: Arc<Share>,
    waiting: Arc<Share>,
    fetch_sessions: Arc<Share>,
    share_sessions: Arc<Share>,
    redirects: Arc<Share>,
    /// See [`Limits::uncounted_bytes`].
    uncounted_bytes: usize,
}

/// A response, with the memory that is reserved for it.
#[derive(Debug)]
pub(crate) struct Response {
    /// The encoded response.
    pub(crate) reply: Reply,
    /// Memory for the bytes of `reply`.
    pub(crate) memory: Reserved,
    /// Memory for the elements of the request and the response to each.
    pub(crate) _elements: Reserved,
    /// Memory for the request, which the response may repeat in parts.
    pub(crate) _request: Option<RequestMemory>,
}

impl ResponseBudget {
    /// Shares of new pools.
    pub(crate) fn new(limits: &Limits, client: &Principal) -> Self {
        let share = |name, limit| Pool::new(name, limit, 0).share(client);
        Self {
            batches: share("kafka_fetched", limits.all_fetched_bytes),
            topics: share("kafka_lists", limits.all_listed_bytes),
            elements: share("kafka_elements", limits.all_listed_bytes),
            waiting: share("kafka_lists_waiting", limits.all_listed_bytes),
            fetch_sessions: share("kafka_fetch_sessions", limits.all_fetch_session_bytes),
            share_sessions: share("kafka_share_sessions", limits.all_share_session_bytes),
            redirects: share("kafka_redirects", limits.all_redirect_bytes),
            uncounted_bytes: limits.uncounted_bytes,
        }
    }

    /// Empty shares of the same pools.
    pub(crate) fn for_client(&self, client: &Principal) -> Self {
        let [batches, topics, elements, waiting, fetch_sessions, share_sessions, redirects] =
            self.shares().map(|share| share.pool().share(client));
        Self { batches, topics, elements, waiting, fetch_sessions, share_sessions, redirects, ..*self }
    }

    pub(crate) fn shares(&self) -> [&Arc<Share>; 7] {
        let Self { batches, topics, elements, waiting, fetch_sessions, share_sessions, redirects, .. } = self;
        [batches, topics, elements, waiting, fetch_sessions, share_sessions, redirects]
    }

    /// The pools that refuse what does not fit. In the others it waits.
    pub(crate) fn refusing(&self) -> [(&Arc<Pool>, Harm); 4] {
        [
            (self.waiting.pool(), Harm::Stops("large responses, so it closes connections")),
            (
                self.fetch_sessions.pool(),
                Harm::Costs("fetch sessions, so some consumers must list all partitions in each request"),
            ),
            (
                self.share_sessions.pool(),
                Harm::Stops("share sessions, so some share consumers get no records"),
            ),
            (
                self.redirects.pool(),
                Harm::Costs("redirects, so some consumers read from leaders in other racks"),
            ),
        ]
    }

    /// Reserves between `least` and `most` bytes for batches. Waits until `least` bytes fit; the requests of a client are
    /// served in order.
    pub(crate) async fn batches(&self, least: usize, most: usize) -> Reserved {
        // A fetch leaves some of the share to the client's next ones. By default, the first one can still get 50 MiB.
        let wanted = if most > least { most.min(self.batches.available() / 5 * 2).max(least) } else { least };
        match self.batches.try_reserve(wanted) {
            Some(reserved) => reserved,
            None => self.batches.reserve(least).await,
        }
    }

    /// Reserves memory for this many partitions in a Metadata response.
    pub(crate) async fn topics(&self, partitions: usize) -> Reserved {
        self.reserve_large(&self.topics, partitions.saturating_mul(PARTITION_BYTES)).await
    }

    /// Reserves memory for a response about groups or producers, which is built already. `None` if too many wait.
    pub(crate) async fn groups(&self, bytes: usize) -> Option<Reserved> {
        let _waiting = if bytes <= self.uncounted_bytes { Reserved::default() } else { self.hold(bytes)? };
        Some(self.reserve_large(&self.topics, bytes).await)
    }

    /// Counts a part of a response that is built already, and has to wait. `None` if there is no room: drop it then.
    pub(crate) fn hold(&self, bytes: usize) -> Option<Reserved> {
        let held = self.waiting.reserve_or_refuse(bytes);
        if held.is_none() {
            self.waiting.blame();
        }
        held
    }

    /// Reserves memory for partitions of a fetch session. `None` if there is no room: the client must do without one.
    pub(crate) fn fetch_session(&self, bytes: usize) -> Option<Reserved> {
        self.fetch_sessions.reserve_or_refuse(bytes)
    }

    /// Reserves memory for a share session. One that `is_running` may exceed the client's share, because it would lose its locks.
    pub(crate) fn share_session(&self, bytes: usize, is_running: bool) -> Option<Reserved> {
        let overdrawn = is_running.then(|| self.share_sessions.try_overdraw(bytes)).flatten();
        overdrawn.or_else(|| self.share_sessions.reserve_or_refuse(bytes))
    }

    /// Reserves memory to remember a redirect to a follower. `None` if there is no room: the leader must serve the client.
    pub(crate) fn redirect(&self, bytes: usize) -> Option<Reserved> {
        self.redirects.reserve_or_refuse(bytes)
    }

    /// Reserves memory for this many elements of a request, and the response to each.
    pub(crate) async fn elements(&self, elements: usize) -> Reserved {
        self.reserve_large(&self.elements, elements.saturating_mul(ELEMENT_BYTES)).await
    }

    async fn reserve_large(&self, share: &Arc<Share>, bytes: usize) -> Reserved {
        if bytes <= self.uncounted_bytes { Reserved::default() } else { share.reserve(bytes).await }
    }
}
