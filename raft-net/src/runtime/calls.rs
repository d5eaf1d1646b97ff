//! Calls: a request from one node's program to another's, over the connection that they have already.
//!
//! A call is neither replicated nor retried. It travels as a [control message](crate::control) in each direction.

use std::collections::{BTreeSet, HashMap};
use std::hash::{BuildHasher, RandomState};
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use raft_core::NodeId;
use tokio::sync::{mpsc, oneshot};

pub(super) const MAX_BYTES: usize = 128 << 10;
/// How many calls wait for the program. Further ones are dropped.
const QUEUED_MAX: usize = 1024;

/// Why a [call](crate::NodeHandle::call) has no response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CallError {
    /// The request was not sent.
    #[error("the node is not connected")]
    NotConnected,
    /// The request was not sent.
    #[error("a call may have at most {MAX_BYTES} bytes")]
    TooLarge,
    /// The timeout has passed, or the connection has closed. The other node may have acted on the request.
    #[error("the node did not respond")]
    NoResponse,
}

/// A request of another node. If it is dropped, the caller waits until its timeout.
#[derive(Debug)]
pub struct IncomingCall {
    pub(super) from: NodeId,
    pub(super) number: u64,
    request: Bytes,
}

impl IncomingCall {
    /// The node that calls.
    pub fn caller(&self) -> NodeId {
        self.from
    }

    /// What it has passed to [`NodeHandle::call`](crate::NodeHandle::call).
    pub fn request(&self) -> &Bytes {
        &self.request
    }
}

/// The calls of one node, in both directions.
#[derive(Debug)]
pub(crate) struct Calls(Mutex<State>);

#[derive(Debug)]
struct State {
    last: u64,
    connected: BTreeSet<NodeId>,
    waiting: HashMap<(NodeId, u64), oneshot::Sender<Bytes>>,
    incoming: Option<mpsc::Sender<IncomingCall>>,
}

impl Default for Calls {
    fn default() -> Self {
        // Random, so that a response to an earlier process matches no call of this one.
        let last = RandomState::new().hash_one(());
        Self(Mutex::new(State { last, connected: BTreeSet::new(), waiting: HashMap::new(), incoming: None }))
    }
}

impl Calls {
    /// Passes the request of another node to the program.
    pub(crate) fn on_request(&self, from: NodeId, number: u64, content: &[u8]) {
        if content.len() <= MAX_BYTES
            && let Some(incoming) = &self.lock().incoming
        {
            // The copy releases the connection's read buffer.
            let _ =
                incoming.try_send(IncomingCall { from, number, request: Bytes::copy_from_slice(content) });
        }
    }

    /// Passes a response to the caller that waits for it.
    pub(crate) fn on_response(&self, from: NodeId, number: u64, content: &[u8]) {
        if content.len() <= MAX_BYTES
            && let Some(caller) = self.lock().waiting.remove(&(from, number))
        {
            let _ = caller.send(Bytes::copy_from_slice(content));
        }
    }

    /// The calls from now on.
    pub(super) fn listen(&self) -> mpsc::Receiver<IncomingCall> {
        let (sender, calls) = mpsc::channel(QUEUED_MAX);
        self.lock().incoming = Some(sender);
        calls
    }

    pub(crate) fn connected(&self, node: NodeId) {
        self.lock().connected.insert(node);
    }

    /// Ends the calls to a node, so that their callers can try another one at once.
    pub(crate) fn disconnected(&self, node: NodeId) {
        let mut state = self.lock();
        state.connected.remove(&node);
        state.waiting.retain(|(to, _), _| *to != node);
    }

    pub(super) fn begin(&self, to: NodeId) -> Option<(Waiting<'_>, oneshot::Receiver<Bytes>)> {
        let mut state = self.lock();
        state.connected.get(&to)?;
        state.last = state.last.wrapping_add(1);
        let ((sender, response), number) = (oneshot::channel(), state.last);
        state.waiting.insert((to, number), sender);
        Some((Waiting { calls: self, to, number }, response))
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Forgets a call when its caller stops waiting.
pub(super) struct Waiting<'a> {
    calls: &'a Calls,
    to: NodeId,
    pub(super) number: u64,
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.calls.lock().waiting.remove(&(self.to, self.number));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_called_node_can_answer_and_only_while_it_is_connected() {
        let (calls, one) = (Calls::default(), NodeId::new(1));
        assert!(calls.begin(one).is_none());
        calls.connected(one);
        let (waiting, mut response) = calls.begin(one).unwrap();
        calls.on_response(NodeId::new(2), waiting.number, b"another node");
        calls.on_response(one, waiting.number.wrapping_add(1), b"another call");
        calls.on_response(one, waiting.number, &vec![0; MAX_BYTES + 1]);
        assert_eq!(response.try_recv(), Err(oneshot::error::TryRecvError::Empty));
        calls.on_response(one, waiting.number, b"yes");
        assert_eq!(response.try_recv().unwrap(), "yes");

        let (_waiting, mut response) = calls.begin(one).unwrap();
        calls.disconnected(one);
        assert_eq!(response.try_recv(), Err(oneshot::error::TryRecvError::Closed));
    }
}
