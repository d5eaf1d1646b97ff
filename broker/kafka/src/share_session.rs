//! Share sessions: the partitions from which a member of a share group fetches on this broker, and the owner of its locks.
//!
//! A session ends with the connection that has opened it, and its locks are released then, except in ordered groups.
//! Other connections may use it meanwhile: franz-go acknowledges on a second one.

use std::collections::{BTreeSet, HashMap};
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use broker_core::service::Backend;
use broker_core::service::share::{LockOwner, SessionEnd};
use kafka_protocol::ResponseError;
use manager_metadata::TopicId;
use manager_metadata::placement::MAX_REPLICAS_PER_BROKER;
use manager_metadata::usage::Usage;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use crate::response_budget::{Reserved, ResponseBudget};

/// The epoch of a request that opens a session, and of one that closes it.
pub(crate) const INITIAL_EPOCH: i32 = 0;
pub(crate) const FINAL_EPOCH: i32 = -1;
/// How many sessions one connection can have open. A client needs one.
const PER_CONNECTION_MAX: usize = 100;
/// How many partitions a session can have. Each request looks at all of them, also at those that do not exist.
const PARTITIONS_MAX: usize = 2 * MAX_REPLICAS_PER_BROKER as usize;
/// The memory of a session without its names and partitions, and that of a partition.
const SESSION_BYTES: usize = 512;
const PARTITION_BYTES: usize = 48;

/// A topic and the number of a partition.
pub(crate) type PartitionKey = (TopicId, i32);
/// A group id and a member id.
type Member = (String, String);

/// The sessions of all connections.
pub(crate) struct ShareSessions {
    members: Mutex<HashMap<Member, Weak<ShareSession>>>,
    /// `group.share.max.share.sessions`
    max: AtomicUsize,
}

/// The sessions that one connection has opened.
#[derive(Debug, Default)]
pub(crate) struct OpenedSessions {
    sessions: Mutex<Vec<Arc<ShareSession>>>,
    has_ended: CancellationToken,
}

/// One share session.
pub(crate) struct ShareSession {
    pub(crate) owner: LockOwner,
    /// Cancelled when it acquires nothing any more.
    pub(crate) closing: CancellationToken,
    member: Member,
    all: Arc<ShareSessions>,
    backend: Arc<dyn Backend>,
    has_acquired: AtomicBool,
    /// Whether the member has asked to close the session.
    has_left: AtomicBool,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// That of its last request.
    epoch: i32,
    partitions: BTreeSet<PartitionKey>,
    /// The partition that has returned records last. The next request begins after it.
    served: Option<PartitionKey>,
    memory: Reserved,
}

impl Default for ShareSessions {
    fn default() -> Self {
        Self { members: Mutex::default(), max: AtomicUsize::new(usize::MAX) }
    }
}

impl ShareSessions {
    /// Bounds the number of sessions. Those that are open stay.
    pub(crate) fn set_max(&self, max: usize) {
        self.max.store(max, Ordering::Relaxed);
    }

    pub(crate) fn usage(&self) -> Usage {
        Usage {
            name: "share_sessions",
            what: "share sessions",
            remedy: "raise group.share.max.share.sessions",
            used: self.members.lock().len() as u64,
            max: self.max.load(Ordering::Relaxed) as u64,
        }
    }

    /// Opens a session without partitions. It replaces the member's earlier one, whose locks it keeps if that has the same
    /// connection.
    pub(crate) fn open(
        self: &Arc<Self>,
        (group, member): (&str, &str),
        connection: &OpenedSessions,
        backend: &Arc<dyn Backend>,
    ) -> Result<Arc<ShareSession>, ResponseError> {
        let member = (group.to_owned(), member.to_owned());
        let mut opened = connection.sessions.lock();
        opened.retain(|session| !session.closing.is_cancelled());
        if let Some(session) = opened.iter().find(|session| session.member == member) {
            *session.state.lock() = State::default();
            return Ok(session.clone());
        }

        let mut members = self.members.lock();
        let is_full = members.len() >= self.max.load(Ordering::Relaxed) && !members.contains_key(&member);
        if is_full || opened.len() >= PER_CONNECTION_MAX {
            return Err(ResponseError::ShareSessionLimitReached);
        }

        let session = Arc::new(ShareSession {
            owner: LockOwner::session(uuid::Uuid::new_v4().as_u128()),
            closing: connection.has_ended.child_token(),
            member: member.clone(),
            all: self.clone(),
            backend: backend.clone(),
            has_acquired: AtomicBool::new(false),
            has_left: AtomicBool::new(false),
            state: Mutex::default(),
        });

        opened.push(session.clone());
        let earlier = members.insert(member, Arc::downgrade(&session));
        drop(members);
        earlier.and_then(|earlier| earlier.upgrade()).inspect(|earlier| earlier.close());
        Ok(session)
    }

    /// Finds the session of a request with a later epoch, or with the final one.
    pub(crate) fn resume(
        &self,
        (group, member): (&str, &str),
        epoch: i32,
    ) -> Result<Arc<ShareSession>, ResponseError> {
        if epoch < FINAL_EPOCH || epoch == INITIAL_EPOCH {
            return Err(ResponseError::InvalidShareSessionEpoch);
        }
        let found = self.members.lock().get(&(group.to_owned(), member.to_owned())).cloned();
        let session = found.and_then(|it| it.upgrade()).ok_or(ResponseError::ShareSessionNotFound)?;
        let mut state = session.state.lock();
        if epoch != FINAL_EPOCH && epoch != state.epoch.checked_add(1).unwrap_or(1) {
            return Err(ResponseError::InvalidShareSessionEpoch);
        }
        state.epoch = epoch;
        drop(state);
        Ok(session)
    }
}

impl OpenedSessions {
    /// The client has gone. Its acknowledgements in flight still count, but its fetches stop waiting.
    pub(crate) fn end(&self) {
        self.has_ended.cancel();
    }
}

impl ShareSession {
    /// Adds and removes partitions. Returns all of them in the order in which to serve them, each with whether it is new. Closes
    /// the session if they are too many, or if there is no memory for them.
    pub(crate) fn update(
        &self,
        added: impl Iterator<Item = PartitionKey>,
        forgotten: impl Iterator<Item = PartitionKey>,
        budget: &ResponseBudget,
    ) -> Result<Vec<(PartitionKey, bool)>, ResponseError> {
        let mut state = self.state.lock();
        let new: BTreeSet<_> = added.filter(|key| state.partitions.insert(*key)).collect();
        for key in forgotten {
            state.partitions.remove(&key);
        }
        let names = 2 * (self.member.0.len() + self.member.1.len());
        let bytes = SESSION_BYTES + names + PARTITION_BYTES * state.partitions.len();
        if bytes > state.memory.bytes() {
            let is_allowed = state.partitions.len() <= PARTITIONS_MAX;
            let held = state.memory.bytes();
            let Some(more) = is_allowed.then(|| budget.share_session(bytes - held, held > 0)).flatten()
            else {
                drop(state);
                self.close();
                return Err(ResponseError::ShareSessionLimitReached);
            };
            state.memory.merge(more);
        }
        state.memory.shrink_to(bytes);
        let mut all: Vec<_> = state.partitions.iter().map(|key| (*key, new.contains(key))).collect();
        let before = all.partition_point(|(key, _)| Some(*key) <= state.served);
        all.rotate_left(before);
        Ok(all)
    }

    /// Notes that a request is about to acquire records.
    pub(crate) fn will_acquire(&self) {
        self.has_acquired.store(true, Ordering::SeqCst);
    }

    /// Records the first partition in which a request has acquired records. If the session was closed during the
    /// request, releases the new locks.
    pub(crate) fn record_acquisition(&self, partition: PartitionKey) {
        self.state.lock().served = Some(partition);
        if self.closing.is_cancelled() {
            self.release_locks();
        }
    }

    /// Ends the session at the request of its member, who has stopped working on its records.
    pub(crate) fn leave(&self) {
        self.has_left.store(true, Ordering::SeqCst);
        self.close();
    }

    fn release_locks(&self) {
        let end = if self.has_left.load(Ordering::SeqCst) { SessionEnd::Closed } else { SessionEnd::Lost };
        self.backend.release_locks(self.owner, end);
    }

    /// Ends the session, and releases its locks.
    fn close(&self) {
        self.closing.cancel();
        *self.state.lock() = State::default();
        let mut all = self.all.members.lock();
        if all.get(&self.member).is_some_and(|listed| std::ptr::eq(listed.as_ptr(), self)) {
            all.remove(&self.member);
        }
        drop(all);
        if self.has_acquired.load(Ordering::SeqCst) {
            self.release_locks();
        }
    }
}

impl Drop for ShareSession {
    fn drop(&mut self) {
        self.close();
    }
}

impl fmt::Debug for ShareSession {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ShareSession").field(&self.member).finish()
    }
}
