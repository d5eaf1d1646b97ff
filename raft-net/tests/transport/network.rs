//! A network of in-memory pipes, with a connector and a listener for each host.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use raft_core::NodeId;
use raft_net::{Connection, Connector, HostPort, IncomingConnection};
use tokio::io::{AsyncRead, AsyncWrite, BufWriter, DuplexStream, ReadBuf};
use tokio::sync::mpsc;

/// Smaller than large frames, so that writes have to wait.
const PIPE_BYTES: usize = 4096;

/// The listener of a host, and the node that the host is authenticated as.
type Host = (mpsc::Sender<IncomingConnection>, Option<NodeId>);

#[derive(Default)]
pub(super) struct Network {
    hosts: Mutex<BTreeMap<String, Host>>,
    /// What the connectors were asked for.
    pub(super) calls: Mutex<BTreeSet<(NodeId, String)>>,
    /// The ends of pipes that are not dropped yet.
    pub(super) open_ends: AtomicUsize,
    /// Whether a stream was written to outside the runtime on a node's thread.
    pub(super) has_foreign_write: AtomicBool,
}

impl Network {
    /// Adds a host, or replaces it. The other end of each of its streams learns `identity`.
    pub(super) fn host(
        self: &Arc<Self>,
        name: &str,
        identity: Option<NodeId>,
    ) -> (PipeConnector, mpsc::Receiver<IncomingConnection>) {
        let (sender, listener) = mpsc::channel(16);
        self.hosts.lock().unwrap().insert(name.to_owned(), (sender, identity));
        (PipeConnector { network: self.clone(), identity }, listener)
    }

    /// Closes the listener of a host.
    pub(super) fn remove(&self, name: &str) {
        self.hosts.lock().unwrap().remove(name);
    }

    /// The way into the listener of a host.
    pub(super) fn sender(&self, name: &str) -> mpsc::Sender<IncomingConnection> {
        self.hosts.lock().unwrap()[name].0.clone()
    }

    fn end(self: &Arc<Self>, pipe: DuplexStream, peer: Option<NodeId>) -> Connection {
        self.open_ends.fetch_add(1, Ordering::SeqCst);
        let end = PipeEnd { pipe: BufWriter::new(pipe), network: self.clone() };
        match peer {
            Some(peer) => Connection::authenticated(end, peer),
            None => Connection::anonymous(end),
        }
    }
}

pub(super) struct PipeConnector {
    network: Arc<Network>,
    identity: Option<NodeId>,
}

impl Connector for PipeConnector {
    async fn connect(&self, peer: NodeId, address: &HostPort) -> io::Result<Connection> {
        self.network.calls.lock().unwrap().insert((peer, address.to_string()));
        let host = self.network.hosts.lock().unwrap().get(address.host()).cloned();
        let (listener, identity) = host.ok_or(io::ErrorKind::NotFound)?;

        let (ours, theirs) = tokio::io::duplex(PIPE_BYTES);
        let incoming = IncomingConnection::ready(self.network.end(theirs, self.identity));
        listener.send(incoming).await.map_err(|_| io::ErrorKind::ConnectionRefused)?;
        Ok(self.network.end(ours, identity))
    }

    fn timeout(&self) -> Duration {
        Duration::from_secs(2)
    }
}

/// A stream that holds small writes back until a flush, and has no vectored writes.
struct PipeEnd {
    pipe: BufWriter<DuplexStream>,
    network: Arc<Network>,
}

impl Drop for PipeEnd {
    fn drop(&mut self) {
        self.network.open_ends.fetch_sub(1, Ordering::SeqCst);
    }
}

impl AsyncRead for PipeEnd {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.pipe).poll_read(context, buffer)
    }
}

impl AsyncWrite for PipeEnd {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if std::thread::current().name() != Some("node") || tokio::task::try_id().is_none() {
            self.network.has_foreign_write.store(true, Ordering::SeqCst);
        }
        Pin::new(&mut self.pipe).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.pipe).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.pipe).poll_shutdown(context)
    }
}
