//! Connectors, listeners and callers that fail, hang or end.

use std::future::pending;
use std::io;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use futures_util::FutureExt;
use raft_core::NodeId;
use raft_net::{Connector, HostPort, Listener};
use tokio::sync::{mpsc, oneshot};

use super::*;

type Reply = oneshot::Sender<io::Result<Connection>>;

/// A connector that lets the test answer each call. It panics if the test drops a reply.
pub(super) struct Scripted {
    calls: mpsc::UnboundedSender<Reply>,
    timeout: Duration,
}

impl Scripted {
    pub(super) fn new(timeout: Duration) -> (Self, mpsc::UnboundedReceiver<Reply>) {
        let (calls, receiver) = mpsc::unbounded_channel();
        (Self { calls, timeout }, receiver)
    }
}

impl Connector for Scripted {
    async fn connect(&self, _: NodeId, _: &HostPort) -> io::Result<Connection> {
        let (reply, result) = oneshot::channel();
        self.calls.send(reply).unwrap();
        result.await.expect("the test wants a panic")
    }

    fn timeout(&self) -> Duration {
        self.timeout
    }
}

/// Starts node 1 of two founders with a scripted connector.
async fn scripted_node(
    cluster: &PipeCluster,
    timeout: Duration,
) -> (NodeHandle, mpsc::UnboundedReceiver<Reply>) {
    let (connector, calls) = Scripted::new(timeout);
    let (_, listener) = cluster.network.host(&host(1), None);
    (start(NodeBuilder::new(cluster.config(1)).transport(connector, listener)).await.unwrap(), calls)
}

async fn soon<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(DEADLINE, future).await.expect("it happens before the deadline")
}

#[tokio::test]
async fn a_node_calls_again_after_its_connector_fails_or_hangs_or_the_peer_is_silent() {
    let cluster = PipeCluster::new(2);
    let (node, mut calls) = scripted_node(&cluster, Duration::from_millis(100)).await;

    // On a slow machine, the node may give up on a call before the test answers it.
    let _ = soon(calls.recv()).await.unwrap().send(Err(io::ErrorKind::PermissionDenied.into()));

    let mut hanging = soon(calls.recv()).await.unwrap();
    soon(hanging.closed()).await;

    let (mut silent, theirs) = tokio::io::duplex(1024);
    let _ = soon(calls.recv()).await.unwrap().send(Ok(Connection::anonymous(theirs)));
    read_to_end(&mut silent).await;

    let _next = soon(calls.recv()).await.unwrap();
    node.stop().await;
}

#[tokio::test]
async fn a_node_stops_while_its_connector_hangs() {
    let cluster = PipeCluster::new(2);
    let (node, mut calls) = scripted_node(&cluster, Duration::MAX).await;
    let hanging = soon(calls.recv()).await.unwrap();

    soon(node.stop()).await;
    assert!(hanging.is_closed());
}

#[tokio::test]
async fn a_panic_of_the_connector_ends_the_node() {
    let cluster = PipeCluster::new(2);
    let (node, mut calls) = scripted_node(&cluster, DEADLINE).await;

    drop(soon(calls.recv()).await.unwrap());
    soon(node.ended()).await;
    assert!(cluster.network.sender(&host(1)).is_closed());
}

#[tokio::test]
async fn a_closed_listener_stops_the_node_and_frees_its_directory() {
    let cluster = PipeCluster::new(1);
    let node = cluster.start(1).await;
    assert_eq!(add(&node, 1).await, 1);

    cluster.network.remove(&host(1));
    soon(node.ended()).await;

    let node = cluster.start(1).await;
    assert_eq!(add(&node, 1).await, 2);
    node.stop().await;
}

/// A listener whose first call fails, and that counts its calls.
struct Flaky {
    streams: mpsc::Receiver<IncomingConnection>,
    calls: Arc<AtomicUsize>,
}

impl Listener for Flaky {
    async fn accept(&mut self) -> io::Result<Option<IncomingConnection>> {
        match self.calls.fetch_add(1, Ordering::SeqCst) {
            0 => Err(io::Error::other("the tunnel is not up yet")),
            _ => self.streams.accept().await,
        }
    }
}

#[tokio::test]
async fn a_node_accepts_again_after_an_error_and_never_cancels_an_accept() {
    let cluster = PipeCluster::new(1);
    let (connector, streams) = cluster.network.host(&host(1), None);
    let calls = Arc::new(AtomicUsize::new(0));
    let listener = Flaky { streams, calls: calls.clone() };
    let node = start(NodeBuilder::new(cluster.config(1)).transport(connector, listener)).await.unwrap();

    // Each of these connections ends while the node waits for the next one.
    for _ in 0..3 {
        let mut stream = cluster.call(1, 2).await;
        stream.write_all(b"no greeting").await.unwrap();
        assert_eq!(read_to_end(&mut stream).await, b"");
    }
    add(&node, 1).await;

    until("waits for a fourth connection", &node, |_| calls.load(Ordering::SeqCst) >= 5).await;
    node.stop().await;
    assert_eq!(calls.load(Ordering::SeqCst), 5);
}

#[tokio::test]
async fn unfinished_handshakes_are_limited_for_each_address_and_delay_no_other_caller() {
    let cluster = PipeCluster::new(1);
    let node = cluster.start(1).await;
    add(&node, 1).await;
    let listener = cluster.network.sender(&host(1));

    let source = SocketAddr::from(([127, 0, 0, 9], 1));
    for _ in 0..65 {
        listener.send(IncomingConnection::pending(pending()).with_source(source)).await.unwrap();
    }
    until("refuses the last one", &node, |node| node.counts().refusals == 1).await;

    let rejected = async { Err(io::ErrorKind::PermissionDenied.into()) };
    listener.send(IncomingConnection::pending(rejected)).await.unwrap();
    until("counts the rejected caller", &node, |node| node.counts().bad_bytes == 1).await;

    let learner = cluster.start(2).await;
    assert_eq!(add(&learner, 1).await, 2);
    stop([&node, &learner]).await;
}

#[tokio::test]
async fn a_node_keeps_a_stream_until_the_caller_has_read_the_last_greeting() {
    let cluster = PipeCluster::new(1);
    let node = cluster.start(1).await;

    // The first caller gets a hello, and the second a refusal.
    for claimed in [2, 3] {
        let mut stream = cluster.call(1, 2).await;
        soon(greet(&mut stream, hello(claimed))).await;
        assert_eq!(read_to_end(&mut stream).await, b"");

        // A write to a pipe fails once the other end is dropped.
        assert!(matches!(stream.write_u8(0).now_or_never(), Some(Ok(()))));
    }
    node.stop().await;
}
