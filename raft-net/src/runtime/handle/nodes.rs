//! Reaching other nodes: addresses, calls, and faults for tests.

use std::time::Duration;

use bytes::Bytes;
use raft_core::NodeId;
use tokio::sync::{mpsc, oneshot};

use crate::address::HostPort;
use crate::control::ControlMessage;
use crate::node::Node;
use crate::outcome::{Refusal, RequestError, UnknownReason};
use crate::runtime::calls::{CallError, IncomingCall, MAX_BYTES};
use crate::runtime::cuts::Cut;
use crate::runtime::handle::NodeHandle;
use crate::runtime::inbox::Request;

/// # Addresses
///
/// Nodes learn each other's addresses automatically. Use these methods when you move or retire a node.
///
/// ```
#[doc = include_str!("example_setup.txt")]
/// # let (node_2, counter_2) = start_node_2().await?;
/// // Node 2 tells the cluster at which address other nodes reach it.
/// node_2.advertise(node_2.address().to_string().parse()?, timeout).await?;
///
/// // Node 2 has no vote to remove, so two calls retire the node.
/// node_2.stop().await;
/// node.forget_peer(node_2.id()).await;
/// assert_eq!(counter.submit(1).await?, 1);
/// # node_2.stop().await;
/// # node.stop().await;
/// # Ok(()) }
/// ```
impl NodeHandle {
    /// Tells the cluster where this node is reached from now on. Returns when a majority of the root group's voters has stored
    /// that.
    ///
    /// To move a node, start it at its new address with its data directory. It calls the others, and they learn the address
    /// that it [advertises by default](crate::NodeBuilder::advertised_address). Call this if that is the wrong one, for example
    /// on a founder whose list still has its old address. It holds after a restart, until the configured address changes.
    ///
    /// # Errors
    /// *Refused* if the node has no address book, or is stopping. *Unknown* after `timeout`: the node goes on advertising it.
    pub async fn advertise(&self, address: HostPort, timeout: Duration) -> Result<(), RequestError> {
        let (answer, stored) = oneshot::channel();
        self.inbox.send(Request::Advertise { address, answer }).await.map_err(|_| Refusal::Stopping)?;
        let stored =
            tokio::time::timeout(timeout, stored).await.map_err(|_| UnknownReason::TimedOut(timeout))?;
        Ok(stored.map_err(|_| UnknownReason::Stopped)??)
    }

    /// Takes a node that is gone for good out of the address books of all nodes, so that they stop calling it. If it still runs
    /// or returns, it enters itself again. An address in [`NodeConfig::founders`](crate::NodeConfig::founders) stays in use.
    pub async fn forget_peer(&self, node: NodeId) {
        let _ = self.inbox.send(Request::ForgetPeer { node }).await;
    }

    /// Tells the node where another one listens, until it stops. The two then stay connected. If you pass another
    /// address for the same peer, the node connects to the process at the new address, even if the old process still runs.
    ///
    /// Nodes find each other by themselves, unless you turn their [address book](crate::NodeBuilder::address_book) off. Then,
    /// for two nodes that are no founders and share a group, call this on both, after each start. Only the one with the lower
    /// id connects.
    pub async fn add_peer(&self, node: NodeId, address: HostPort) {
        let _ = self.inbox.send(Request::AddPeer { node, address }).await;
    }
}

/// # Calls between nodes
///
/// Your program can send its own requests over the nodes' connections. These requests are neither stored nor replicated.
///
/// ```
#[doc = include_str!("example_setup.txt")]
/// # let (node_2, counter_2) = start_node_2().await?;
/// let mut calls = node_2.incoming_calls();
/// let server = node_2.clone();
/// tokio::spawn(async move {
///     while let Some(call) = calls.recv().await {
///         let greeting = format!("hello, node {}", call.caller().as_u64());
///         server.respond(call, greeting.into()).await;
///     }
/// });
///
/// assert_eq!(node.call(node_2.id(), "hello".into(), timeout).await?, "hello, node 1");
/// # node_2.stop().await;
/// # node.stop().await;
/// # Ok(()) }
/// ```
impl NodeHandle {
    /// Sends a request to the program on another node, and waits for its response. That program takes it from
    /// [`incoming_calls`](Self::incoming_calls). The request is delivered at most once. Each direction takes up to 128 KiB.
    ///
    /// To send a command or a query to a group that has no replica on this node, use [`remote`](Self::remote) instead.
    ///
    /// # Errors
    /// See [`CallError`].
    pub async fn call(&self, to: NodeId, request: Bytes, timeout: Duration) -> Result<Bytes, CallError> {
        if request.len() > MAX_BYTES {
            return Err(CallError::TooLarge);
        }
        let (waiting, response) = self.calls.begin(to).ok_or(CallError::NotConnected)?;
        let calling = async {
            self.send_control(to, ControlMessage::CallRequest { number: waiting.number, content: request })
                .await?;
            response.await.ok()
        };
        tokio::time::timeout(timeout, calling).await.ok().flatten().ok_or(CallError::NoResponse)
    }

    /// The [calls](Self::call) of other nodes from now on. Answer each with [`respond`](Self::respond). Calls are dropped
    /// while 1,024 wait here. Only the newest receiver gets any.
    pub fn incoming_calls(&self) -> mpsc::Receiver<IncomingCall> {
        self.calls.listen()
    }

    /// Answers a call. Delivery is not confirmed.
    pub async fn respond(&self, call: IncomingCall, response: Bytes) {
        self.send_control(call.from, ControlMessage::CallResponse { number: call.number, content: response })
            .await;
    }

    /// `None` if the node has stopped.
    async fn send_control(&self, to: NodeId, message: ControlMessage) -> Option<()> {
        let send = Box::new(move |node: &mut Node, _| node.send_control(to, message));
        self.inbox.send(Request::Look(send)).await.ok()
    }
}

/// # Faults for tests
///
/// These methods disturb real nodes. For repeatable faults in a simulated cluster, use the module `testing`.
///
/// ```
#[doc = include_str!("example_setup.txt")]
/// # let (node_2, counter_2) = start_node_2().await?;
/// node.cut(node_2.id(), Some(raft_net::Cut::Both)).await;
/// counter.submit(5).await?;
/// assert_eq!(counter_2.read_local(|counter| counter.0)?, 0, "node 2 has missed the command");
///
/// node.cut(node_2.id(), None).await;
/// assert_eq!(counter_2.read(|counter| counter.0).await?, 5);
/// # node_2.stop().await;
/// # node.stop().await;
/// # Ok(()) }
/// ```
impl NodeHandle {
    /// Loses messages between this node and another one from now on, or none if `cut` is `None`: for tests, and for people
    /// who want to see what a partition does. The cut ends with the process.
    pub async fn cut(&self, node: NodeId, cut: Option<Cut>) {
        let _ = self.inbox.send(Request::Cut { node, cut }).await;
    }

    /// Lets the node do nothing for a while, like a process that is stopped or a machine that swaps: for tests, and for
    /// people who want to see what that does. Requests wait, also [`NodeHandle::stop`].
    pub async fn pause(&self, time: Duration) {
        let _ = self.inbox.send(Request::Pause { time }).await;
    }
}
