//! Fetching from followers (KIP-392): which replica serves a consumer that names its rack.
//!
//! The leader sends the consumer to a replica in that rack. A follower that cannot serve it sends it back. Each connection
//! remembers its last detours, so that a consumer can neither circle between the two nor get stuck at the follower.

use std::collections::HashMap;
use std::time::Duration;

use broker_core::record::LeaderEpoch;
use broker_core::service::{Backend, RackBrokers};
use raft_core::NodeId;
use tokio::time::Instant;

use super::response::RequestedTopic;
use crate::response_budget::{Reserved, ResponseBudget};

/// How long the leader serves a consumer that has come back without records, before it names a follower again.
const KEEP: Duration = Duration::from_secs(5);
/// How long a follower waits for an offset above its high watermark. After that, the leader must judge the offset.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);
/// How often a follower checks that it may still serve partitions whose bounds do not change.
const REVIEW: Duration = Duration::from_secs(1);
/// How long a note counts, and how often older ones are removed.
const REMEMBERED: Duration = Duration::from_secs(60);
/// The memory of a note, with the longest name of a topic.
const NOTE_BYTES: usize = 512;

pub(super) type PartitionKey<'a> = (&'a RequestedTopic, i32);

/// What has happened to a partition on this connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Event {
    /// The leader has named a follower.
    Sent,
    /// The consumer has come back from there at the same offset.
    Returned,
    /// The follower was first asked for an offset above its high watermark.
    Ahead,
    /// The last answer was NOT_LEADER_OR_FOLLOWER.
    Refused,
}

/// The detours of one connection, between its requests.
#[derive(Debug)]
pub(crate) struct Routes {
    /// The fetch offset at each event, and its time.
    notes: HashMap<(RequestedTopic, i32, Event), (i64, Instant)>,
    memory: Reserved,
    review_at: Instant,
    tidy_at: Instant,
}

/// Decides for one request, whose rack has a broker.
pub(super) struct Router<'a> {
    backend: &'a dyn Backend,
    budget: &'a ResponseBudget,
    rack: &'a str,
    /// Whether this broker is in the client's rack.
    pub(super) is_near: bool,
    pub(super) routes: Box<Routes>,
}

impl<'a> Router<'a> {
    /// `None` if only leaders serve this client. `kept` takes the routes out of the connection.
    pub(super) fn new(
        backend: &'a dyn Backend,
        budget: &'a ResponseBudget,
        rack: &'a str,
        kept: impl FnOnce() -> Option<Box<Routes>>,
    ) -> Option<Self> {
        let is_near = match (!rack.is_empty()).then(|| backend.rack_brokers(rack))? {
            RackBrokers::None => return None,
            brokers => brokers == RackBrokers::This,
        };
        let now = Instant::now();
        let mut routes = kept().unwrap_or_else(|| {
            let (notes, memory) = Default::default();
            Box::new(Routes { notes, memory, review_at: now, tidy_at: now })
        });
        if now >= routes.tidy_at {
            routes.tidy_at = now + REMEMBERED;
            routes.notes.retain(|_, (_, at)| now < *at + REMEMBERED);
            routes.notes.shrink_to_fit();
            routes.memory.shrink_to(routes.notes.len() * NOTE_BYTES);
        }
        Some(Self { backend, budget, rack, is_near, routes })
    }

    /// On the leader, the follower that should serve the consumer from `offset` on.
    pub(super) fn redirect(&mut self, key: PartitionKey<'_>, offset: i64) -> Option<NodeId> {
        if self.is_near {
            return None;
        }
        if self.take(key, Event::Sent) == Some(offset) {
            self.note(key, Event::Returned, offset);
        }
        if self.get(key, Event::Returned).is_some_and(|(_, at)| at.elapsed() < KEEP) {
            return None;
        }
        let follower = self.backend.read_replica(key.0.key(), key.1, self.rack)?;
        self.note(key, Event::Sent, offset).then_some(follower)
    }

    /// On a follower, the epoch under which it serves the consumer. `None` if it does not.
    pub(super) fn follow(&self, (topic, index): PartitionKey<'_>) -> Option<LeaderEpoch> {
        self.is_near.then(|| self.backend.serve_as_follower(topic.key(), index))?
    }

    /// Whether a follower still waits for an offset above its high watermark.
    pub(super) fn waits_for(&mut self, key: PartitionKey<'_>, offset: i64) -> bool {
        match self.get(key, Event::Ahead) {
            Some((noted, since)) if noted == offset => since.elapsed() < CATCH_UP_TIMEOUT,
            _ => self.note(key, Event::Ahead, offset),
        }
    }

    /// Notes whether the answer is NOT_LEADER_OR_FOLLOWER. Each second one in a row names the leader as the preferred replica:
    /// franz-go leaves a follower for nothing else, as long as the leader stays the same.
    pub(super) fn answered(&mut self, key: PartitionKey<'_>, is_refused: bool) -> Option<NodeId> {
        let was_refused = self.take(key, Event::Refused).is_some();
        let stays = is_refused && (was_refused || !self.note(key, Event::Refused, 0));
        stays.then(|| self.backend.last_leader(key.0.key(), key.1))?
    }

    /// When the partitions that this broker serves as a follower must be checked next.
    pub(super) fn review_at(&self) -> Option<Instant> {
        self.is_near.then_some(self.routes.review_at)
    }

    /// Whether that is now.
    pub(super) fn begin_review(&mut self) -> bool {
        let now = Instant::now();
        let is_due = self.review_at().is_some_and(|at| at <= now);
        if is_due {
            self.routes.review_at = now + REVIEW;
        }
        is_due
    }

    fn get(&self, (topic, index): PartitionKey<'_>, event: Event) -> Option<(i64, Instant)> {
        self.routes.notes.get(&(topic.clone(), index, event)).copied()
    }

    fn take(&mut self, (topic, index): PartitionKey<'_>, event: Event) -> Option<i64> {
        let notes = Some(&mut self.routes.notes).filter(|notes| !notes.is_empty())?;
        notes.remove(&(topic.clone(), index, event)).map(|(offset, _)| offset)
    }

    /// `false` if there is no memory for the note. The consumer then reads from the leader.
    fn note(&mut self, (topic, index): PartitionKey<'_>, event: Event, offset: i64) -> bool {
        let Routes { notes, memory, .. } = &mut *self.routes;
        if memory.bytes() <= notes.len() * NOTE_BYTES {
            let Some(more) = self.budget.redirect(NOTE_BYTES) else { return false };
            memory.merge(more);
        }
        notes.insert((topic.clone(), index, event), (offset, Instant::now()));
        true
    }
}
