//! The partitions that one Fetch request looks at: waits until they have enough records, and reads those.

use std::sync::Arc;

use broker_core::record::{DEFAULT_MAX_BATCH_BYTES, Isolation};
use broker_core::service::{Backend, PartitionError, ReadLimit, Sending, TopicKey};
use manager_metadata::CONSUMER_OFFSETS;
use manager_metadata::access::Operation;
use tokio::time::{Instant, sleep_until};

use super::response::FetchedTopic;
use super::routes::{Router, Routes};
use super::session::FetchSession;
use super::slot::Slot;
use crate::apis::list_offsets::confirm_leaders;
use crate::authorizer::Authorizer;
use crate::gather;

pub(super) struct Fetching<'a> {
    /// In the order in which they are read. In a session, only those that are due.
    pub(super) slots: Vec<Slot>,
    pub(super) session: Option<Box<FetchSession>>,
    pub(super) isolation: Isolation,
    /// `None` if only leaders serve this client.
    pub(super) router: Option<Router<'a>>,
    /// Whether the client has asked for the records of `__consumer_offsets`.
    pub(super) reads_offsets_topic: bool,
}

impl Fetching<'_> {
    /// Looks up the partitions that are not open, once for each topic.
    pub(super) fn open(&mut self, backend: &dyn Backend, authorizer: &Authorizer<'_>) {
        for of_topic in self.slots.chunk_by_mut(|one, next| one.topic == next.topic) {
            let mut closed: Vec<&mut Slot> = of_topic.iter_mut().filter(|slot| !slot.is_open()).collect();
            let Some(topic) = closed.first().map(|slot| slot.topic.clone()) else { continue };
            if let Err(refused) = check(backend, authorizer, topic.key()) {
                self.reads_offsets_topic |= refused == PartitionError::Internal
                    && name_of(backend, topic.key()).is_some_and(|name| &*name == CONSUMER_OFFSETS);
                closed.iter_mut().for_each(|slot| slot.open(Err(refused.clone())));
                continue;
            }
            let indexes: Vec<i32> = closed.iter().map(|slot| slot.index).collect();
            let found = backend.partitions(topic.key(), &indexes);
            closed.into_iter().zip(found).for_each(|(slot, found)| slot.open(found));
        }
    }

    /// Waits until there are `min_bytes`, but no longer than until `deadline`. An error or a redirect ends the wait, since the
    /// client should learn of it at once.
    pub(super) async fn wait_for(&mut self, min_bytes: usize, deadline: Instant) {
        loop {
            if self.router.as_mut().is_some_and(Router::begin_review) {
                self.review_followed();
            }
            self.slots.iter_mut().for_each(|slot| slot.look(self.isolation, self.router.as_mut()));
            let is_empty =
                self.slots.is_empty() && self.session.as_ref().is_none_or(|session| session.is_empty());
            let is_done = is_empty || self.slots.iter().any(Slot::is_urgent) || self.bytes() >= min_bytes;
            if is_done || Instant::now() >= deadline {
                return;
            }
            let due = self.session.as_ref().map(|session| session.next_due());
            let review = self.router.as_ref().and_then(Router::review_at).filter(|at| *at < deadline);
            tokio::select! {
                biased;
                () = gather::any(self.slots.iter().filter_map(Slot::changed)) => {}
                () = gather::any(due) => {}
                () = sleep_until(review.unwrap_or(deadline)) => if review.is_none() { return },
            }
            if let Some(session) = &mut self.session {
                session.take_due(&mut self.slots);
            }
        }
    }

    /// Makes the next look check the partitions that this broker serves as a follower. Their bounds do not show all its faults.
    fn review_followed(&mut self) {
        if let Some(session) = &mut self.session {
            session.review_followed();
            session.take_due(&mut self.slots);
        }
        self.slots.iter_mut().filter(|slot| slot.is_followed()).for_each(Slot::look_again);
    }

    /// Checks again the partitions whose offsets lie beyond their ends, once their leaders are confirmed. A leader that
    /// was replaced has an old end, and its error would make a consumer give up its position.
    pub(super) async fn confirm_ends(&mut self, backend: &dyn Backend) {
        let slots: Vec<&mut Slot> = self.slots.iter_mut().filter(|slot| slot.is_beyond_end()).collect();
        let partitions: Vec<_> = slots.iter().map(|slot| (slot.topic.key(), slot.index)).collect();
        let confirmed = confirm_leaders(backend, &partitions).await;
        for (slot, confirmed) in slots.into_iter().zip(confirmed) {
            slot.open(confirmed.and_then(|()| backend.partition(slot.topic.key(), slot.index)));
            slot.look(self.isolation, self.router.as_mut());
        }
    }

    /// Bytes that the response could return.
    pub(super) fn bytes(&self) -> usize {
        let slots = self.slots.iter().map(|slot| slot.available.min(slot.max_bytes().max(1)));
        slots.fold(0, usize::saturating_add)
    }

    /// Bytes that the first batch can have. `None` if there is no batch.
    pub(super) fn least_bytes(&self, backend: &dyn Backend) -> Option<usize> {
        let first = self.slots.iter().find(|slot| slot.available > 0)?;
        // Older batches can be larger than the topic accepts now.
        Some(
            first
                .available
                .min(backend.batch_rules(first.topic.key()).max_bytes.max(DEFAULT_MAX_BATCH_BYTES)),
        )
    }

    /// Reads up to `most` bytes from the partitions that have any, and returns how many it has read. Ends at the first
    /// batch that does not fit: to find that out takes a read of the log, and there may be thousands of partitions.
    pub(super) async fn read(&mut self, most: usize, sending: Sending) -> usize {
        let mut bytes = 0;
        for (position, slot) in self.slots.iter_mut().filter(|slot| slot.available > 0).enumerate() {
            let room = most.saturating_sub(bytes);
            let limit = slot.max_bytes().min(room);
            let limit = match position {
                0 => ReadLimit::AtLeastOneBatch(limit),
                _ if room == 0 => break,
                _ => ReadLimit::AtMost(limit),
            };
            bytes += slot.read(limit, self.isolation, sending, self.router.as_mut()).await;
            if position > 0 {
                slot.detach_few_records();
            }
            if limit == ReadLimit::AtMost(room) && !slot.has_failed() && !slot.has_records() {
                break;
            }
        }
        bytes
    }

    /// The partitions with news, and the session and the routes for the next request.
    pub(super) fn finish(mut self) -> (Vec<FetchedTopic>, Option<Box<FetchSession>>, Option<Box<Routes>>) {
        if let Some(session) = &mut self.session {
            session.rotate(&mut self.slots);
        }
        let topics = self.slots.chunk_by_mut(|one, next| one.topic == next.topic).filter_map(|of_topic| {
            let partitions: Vec<_> =
                of_topic.iter_mut().filter_map(|slot| slot.take_response(self.router.as_mut())).collect();
            (!partitions.is_empty()).then(|| FetchedTopic { topic: of_topic[0].topic.clone(), partitions })
        });
        let topics = topics.collect();
        if let Some(session) = &mut self.session {
            session.put_back(self.slots);
        }
        (topics, self.session, self.router.map(|router| router.routes))
    }
}

/// Checks whether the client may read a topic. As in Kafka, it hears whether there is a topic with this id: no one can guess
/// an id. One that this broker does not know yet is refused here, because it may know it a moment later.
///
/// An internal topic has no records. Without an error, a monitor would take that for a cluster without groups.
fn check(
    backend: &dyn Backend,
    authorizer: &Authorizer<'_>,
    topic: TopicKey<'_>,
) -> Result<(), PartitionError> {
    let name = name_of(backend, topic).ok_or(PartitionError::AbsentId)?;
    authorizer.topic(Operation::Read, &name)?;

    if backend.is_internal(&name) { Err(PartitionError::Internal) } else { Ok(()) }
}

fn name_of(backend: &dyn Backend, topic: TopicKey<'_>) -> Option<Arc<str>> {
    match topic {
        TopicKey::Name(name) => Some(name.into()),
        TopicKey::Id(id) => backend.topic_name(id),
    }
}
