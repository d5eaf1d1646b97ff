//! The queue of requests from handles to the node's task.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use raft_core::{GroupId, LogId, MembershipChange, NodeId, ReplicaId, Time};
use raft_wal::LogReader;
use tokio::runtime::Handle;
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio_util::task::AbortOnDropHandle;

use crate::address::HostPort;
use crate::metrics::load::{Load, Queue};
use crate::node::{GroupSpec, Node, OpenGroupError, Route};
use crate::outcome::{Consistency, Outcome, Refusal};
use crate::runtime::cuts::Cut;

/// The most requests in the queue. Further callers wait.
const REQUESTS: usize = 1_024;
/// The most shares that commands and batches hold together, from the queue until the node takes them.
pub(crate) const SHARES: usize = 1_024;

/// A request to the node's task.
pub(crate) enum Request {
    Open { spec: GroupSpec, answer: oneshot::Sender<Result<LogReader, OpenGroupError>> },
    Remove { group: GroupId, answer: oneshot::Sender<()> },
    RemoveReplica { group: GroupId, committed: LogId, answer: oneshot::Sender<()> },
    Submit(Write),
    // The first command of a list, with the shares for the whole list, and the other commands.
    SubmitInOrder(Write, Vec<(Bytes, Answer)>),
    Propose(Write),
    Query { group: GroupId, query: Bytes, consistency: Consistency, timeout: Duration, answer: Answer },
    Change { group: GroupId, change: MembershipChange, timeout: Duration, answer: Answer },
    Transfer { group: GroupId, to: Option<NodeId>, timeout: Duration, answer: Answer },
    Look(Look),
    Load { answer: oneshot::Sender<Load> },
    Pause { time: Duration },
    Cut { node: NodeId, cut: Option<Cut> },
    AddPeer { node: NodeId, address: HostPort },
    Advertise { address: HostPort, answer: oneshot::Sender<Result<(), Refusal>> },
    ForgetPeer { node: NodeId },
    Expect { members: BTreeMap<GroupId, Vec<NodeId>> },
    Prefer { replicas: Vec<ReplicaId> },
    Stop { answer: oneshot::Sender<()> },
}

/// Reads something of the node, which waits meanwhile.
pub(crate) type Look = Box<dyn FnOnce(&mut Node, Time) + Send>;

pub(crate) type Answer = oneshot::Sender<Outcome>;

/// A value of the caller that is dropped when its request ends.
pub(crate) type Guard = Box<dyn std::fmt::Debug + Send + Sync>;

/// A command or a record batch.
pub(crate) struct Write {
    pub(crate) group: GroupId,
    pub(crate) payload: Bytes,
    pub(crate) timeout: Duration,
    pub(crate) answer: Answer,
    pub(crate) guard: Option<Guard>,
    /// A batch ignores the route.
    pub(crate) route: Route,
    /// Its shares, which become free when this is dropped.
    pub(crate) _shares: OwnedSemaphorePermit,
}

/// The sending end of the queue.
#[derive(Clone)]
pub(crate) struct Inbox {
    requests: mpsc::Sender<Request>,
    free_shares: Arc<Semaphore>,
    /// A command or batch holds one share for each started piece of this many bytes.
    share_bytes: usize,
    /// That of the node's thread.
    pub(crate) runtime: Handle,
}

/// The node has ended.
#[derive(Debug)]
pub(crate) struct Stopped;

impl Inbox {
    /// A new queue for this many bytes of commands and batches, and its receiving end.
    pub(crate) fn new(bytes: usize) -> (Self, mpsc::Receiver<Request>) {
        let (requests, received) = mpsc::channel(REQUESTS);
        let (free_shares, runtime) = (Arc::new(Semaphore::new(SHARES)), Handle::current());
        (Self { requests, free_shares, share_bytes: bytes / SHARES, runtime }, received)
    }

    /// The most bytes of commands and batches.
    pub(crate) fn bytes(&self) -> usize {
        SHARES * self.share_bytes
    }

    pub(crate) async fn send(&self, request: Request) -> Result<(), Stopped> {
        match self.requests.try_send(request) {
            Ok(()) => Ok(()),
            Err(TrySendError::Closed(_)) => Err(Stopped),
            Err(TrySendError::Full(request)) => {
                let requests = self.requests.clone();
                Box::pin(self.wait(async move { requests.send(request).await.ok() })).await?.ok_or(Stopped)
            }
        }
    }

    /// Waits in a queue on the node's thread. The caller may keep its future and not poll it, and would hold its place.
    pub(crate) async fn wait<T: Send + 'static>(
        &self,
        waiting: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, Stopped> {
        AbortOnDropHandle::new(self.runtime.spawn(waiting)).await.map_err(|_| Stopped)
    }

    /// The shares of a payload, if they are free now.
    pub(crate) fn try_reserve(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        self.free_shares.clone().try_acquire_many_owned(self.shares(bytes)).ok()
    }

    fn shares(&self, bytes: usize) -> u32 {
        (bytes / self.share_bytes + 1).min(SHARES) as u32
    }

    /// The requests that wait, and the size of their payloads.
    pub(crate) fn queues(&self) -> [Queue; 2] {
        let requests = self.requests.max_capacity() - self.requests.capacity();
        let shares = SHARES.saturating_sub(self.free_shares.available_permits());
        [
            Queue::bytes("requests", shares * self.share_bytes, self.bytes()),
            Queue::items("requests", requests, self.requests.max_capacity()),
        ]
    }

    /// Waits until there is room for a payload, in the order of the calls. Returns its shares and what is left of
    /// `timeout`.
    pub(crate) async fn reserve(
        &self,
        bytes: usize,
        timeout: Duration,
    ) -> Result<(OwnedSemaphorePermit, Duration), Refusal> {
        if let Some(shares) = self.try_reserve(bytes) {
            return Ok((shares, timeout));
        }
        let (shares, began) = (self.shares(bytes), Instant::now());
        match tokio::time::timeout(timeout, self.free_shares.clone().acquire_many_owned(shares)).await {
            Ok(Ok(shares)) => Ok((shares, timeout.saturating_sub(began.elapsed()))),
            Ok(Err(_)) => Err(Refusal::Stopping),
            Err(_) => Err(Refusal::Overloaded { limit: SHARES }),
        }
    }
}
