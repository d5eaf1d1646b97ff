//! Fetch sessions (KIP-227): a request names only the partitions that the client has changed, and the response only those with
//! news.
//!
//! A session belongs to its connection, which has at most one. So there is no shared cache and no eviction, and after a
//! reconnect the client begins a new session. An idle partition costs a request nothing: it watches for a change, and then puts
//! itself on the list of those that are due.

use std::collections::HashMap;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::task::{Context, Wake, Waker};

use broker_core::record::Isolation;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_request::FetchRequest;
use manager_metadata::access::Access;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::response::{RequestedTopic, TOPIC_IDS_FROM};
use super::slot::Slot;
use crate::response_budget::{Reserved, ResponseBudget};

/// The session epoch of a request that begins a session, and of one that wants none. Both name all their partitions.
pub(super) const INITIAL_EPOCH: i32 = 0;
pub(super) const FINAL_EPOCH: i32 = -1;
/// The memory of a partition in a session, without the name of its topic.
const PARTITION_BYTES: usize = 1024;

type Key = (RequestedTopic, i32);

/// The partitions of one consumer, between its requests.
pub(crate) struct FetchSession {
    pub(crate) id: i32,
    /// That of the next request.
    epoch: i32,
    has_topic_ids: bool,
    /// Under these, the partitions were last checked.
    isolation: Isolation,
    access: Arc<Access>,
    /// All partitions but those that the present request has taken out.
    partitions: HashMap<Key, Resting>,
    due: Arc<Due>,
    last_rank: u64,
    /// What all partitions cost, and the reservation for that.
    bytes: usize,
    memory: Reserved,
}

struct Resting {
    slot: Slot,
    /// Puts an idle partition on the list when it changes.
    _watching: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
}

/// The partitions that a request must look at. It may list one twice, or one that is gone.
#[derive(Default)]
struct Due {
    keys: Mutex<Vec<Key>>,
    added: Notify,
}

struct PartitionWaker(Key, Arc<Due>);

impl Wake for PartitionWaker {
    fn wake(self: Arc<Self>) {
        self.1.keys.lock().push(self.0.clone());
        self.1.added.notify_one();
    }
}

impl std::fmt::Debug for FetchSession {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FetchSession")
            .field("id", &self.id)
            .field("epoch", &self.epoch)
            .finish_non_exhaustive()
    }
}

impl FetchSession {
    /// A session without partitions. Its first request has [`INITIAL_EPOCH`].
    pub(super) fn new(version: i16, isolation: Isolation, access: Arc<Access>) -> Box<Self> {
        static SESSIONS: AtomicU32 = AtomicU32::new(0);
        Box::new(Self {
            id: (SESSIONS.fetch_add(1, Ordering::Relaxed) % i32::MAX as u32) as i32 + 1,
            epoch: INITIAL_EPOCH,
            has_topic_ids: version >= TOPIC_IDS_FROM,
            isolation,
            access,
            partitions: HashMap::new(),
            due: Arc::default(),
            last_rank: 0,
            bytes: 0,
            memory: Reserved::default(),
        })
    }

    /// Checks that a request is the next one of this session.
    pub(super) fn check(&self, request: &FetchRequest, version: i16) -> Result<(), ResponseError> {
        if request.session_id != self.id {
            Err(ResponseError::FetchSessionIdNotFound)
        } else if request.session_epoch != self.epoch {
            Err(ResponseError::InvalidFetchSessionEpoch)
        } else if self.has_topic_ids != (version >= TOPIC_IDS_FROM) {
            Err(ResponseError::FetchSessionTopicIdError)
        } else {
            Ok(())
        }
    }

    /// Adds, changes and forgets partitions as a request says. `false` if there is no memory for them: drop the session then.
    pub(super) fn update(&mut self, request: &FetchRequest, version: i16, budget: &ResponseBudget) -> bool {
        let mut named = Vec::new();
        for topic in &request.topics {
            let name = RequestedTopic::new(&topic.topic, topic.topic_id, version);
            for partition in &topic.partitions {
                let key = (name.clone(), partition.partition);
                if let Some(resting) = self.partitions.get_mut(&key) {
                    resting.slot.update(partition);
                } else {
                    self.bytes += cost(&name);
                    if !self.reserve(budget) {
                        return false;
                    }
                    self.last_rank += 1;
                    let slot = Slot::new(name.clone(), partition, self.last_rank);
                    self.partitions.insert(key.clone(), Resting { slot, _watching: None });
                }
                named.push(key);
            }
        }
        self.due.keys.lock().append(&mut named);

        for topic in request.forgotten_topics_data.iter().filter(|_| self.epoch != INITIAL_EPOCH) {
            let name = RequestedTopic::new(&topic.topic, topic.topic_id, version);
            for index in &topic.partitions {
                self.bytes -= self.partitions.remove(&(name.clone(), *index)).map_or(0, |_| cost(&name));
            }
        }

        if self.memory.bytes() > self.bytes {
            self.memory.shrink_to(self.bytes);
            self.partitions.shrink_to_fit();
        }

        self.epoch = self.epoch.checked_add(1).unwrap_or(1);
        true
    }

    fn reserve(&mut self, budget: &ResponseBudget) -> bool {
        if let Some(more) = budget.fetch_session(self.bytes - self.memory.bytes()) {
            self.memory.merge(more);
        }
        self.memory.bytes() >= self.bytes
    }

    pub(super) fn is_empty(&self) -> bool {
        self.bytes == 0
    }

    /// Makes the request check all partitions again if the ACLs or its isolation level have changed.
    pub(super) fn recheck(&mut self, isolation: Isolation, access: &Arc<Access>) {
        if self.isolation != isolation || !Arc::ptr_eq(&self.access, access) {
            (self.isolation, self.access) = (isolation, access.clone());
            self.partitions.values_mut().for_each(|resting| resting.slot.close());
            self.due.keys.lock().extend(self.partitions.keys().cloned());
        }
    }

    /// Makes the partitions due that this broker serves as a follower.
    pub(super) fn review_followed(&mut self) {
        let followed = self.partitions.iter().filter(|(_, resting)| resting.slot.is_followed());
        self.due.keys.lock().extend(followed.map(|(key, _)| key.clone()));
    }

    /// Moves the partitions that are due to `slots`, which stay in the order of their ranks.
    pub(super) fn take_due(&mut self, slots: &mut Vec<Slot>) {
        let due = std::mem::take(&mut *self.due.keys.lock());
        slots.extend(due.iter().filter_map(|key| self.partitions.remove(key)).map(|resting| resting.slot));
        slots.sort_unstable_by_key(|slot| slot.rank);
    }

    /// Ends when another partition may be due.
    pub(super) fn next_due(&self) -> impl Future<Output = ()> + Send + '_ {
        self.due.added.notified()
    }

    /// Sends the partitions that return records to the back, so that a busy one cannot starve the others.
    pub(super) fn rotate(&mut self, slots: &mut [Slot]) {
        for slot in slots.iter_mut().filter(|slot| slot.has_records()) {
            self.last_rank += 1;
            slot.rank = self.last_rank;
        }
    }

    /// Takes back the partitions of a request. Those with records or an error stay due.
    pub(super) fn put_back(&mut self, slots: Vec<Slot>) {
        for slot in slots {
            let key = (slot.topic.clone(), slot.index);
            let watching = slot.changed().filter(|_| slot.available == 0).and_then(|changed| {
                // If tokio's budget for this task ran out, the partition would be due for no reason.
                let mut changed = Box::pin(tokio::task::unconstrained(changed));
                let waker = Waker::from(Arc::new(PartitionWaker(key.clone(), self.due.clone())));
                changed.as_mut().poll(&mut Context::from_waker(&waker)).is_pending().then_some(changed as _)
            });
            if watching.is_none() {
                self.due.keys.lock().push(key.clone());
            }
            self.partitions.insert(key, Resting { slot, _watching: watching });
        }
    }
}

fn cost(topic: &RequestedTopic) -> usize {
    match topic {
        RequestedTopic::Name(name) => PARTITION_BYTES + name.len(),
        RequestedTopic::Id(_) => PARTITION_BYTES,
    }
}
