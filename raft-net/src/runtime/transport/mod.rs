//! Connections that the application provides in place of TCP: the public traits, and the rules for using them.
//!
//! [`erased`] stores a connector and a listener without their types. [`stream`] adapts their streams to the handshake.

mod erased;
mod stream;

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::time::Duration;

use raft_core::NodeId;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::mpsc;

use crate::address::HostPort;

pub(crate) use erased::{ClaimedListener, ErasedConnector, Transport};
pub(crate) use stream::CustomStream;

pub(crate) type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Opens connections to other nodes. See [`NodeBuilder::transport`](crate::NodeBuilder::transport).
pub trait Connector: Send + Sync + 'static {
    /// Opens a new stream to the [`Listener`] of `peer`.
    ///
    /// `address` is the address that the peer is listed with or has advertised. The node does not resolve it, so the host can be
    /// any name that your network understands. You may also ignore `address`, and find the peer by its id.
    ///
    /// The node calls several peers at once. It may drop the future at any time, for example after
    /// [`timeout`](Self::timeout) or when the node stops.
    ///
    /// # Errors
    /// After any error, the node logs it and tries again, usually within 500 ms. The kinds [`io::ErrorKind::PermissionDenied`] and
    /// [`io::ErrorKind::InvalidData`] are logged as warnings. Other kinds are logged as information, because a peer may be down.
    fn connect(
        &self,
        peer: NodeId,
        address: &HostPort,
    ) -> impl Future<Output = io::Result<Connection>> + Send;

    /// The time limit for [`connect`](Self::connect) and the node's handshake together. Default 10 seconds.
    fn timeout(&self) -> Duration {
        Duration::from_secs(10)
    }
}

/// Accepts connections from other nodes. See [`NodeBuilder::transport`](crate::NodeBuilder::transport).
///
/// If a server of yours receives the streams, send them into a channel: its receiver is a listener.
pub trait Listener: Send + 'static {
    /// Waits for the next connection. The node drops the future only when it stops.
    ///
    /// Return `None` if the listener is closed for good. The node then logs an error and stops, so that
    /// [`NodeHandle::ended`](crate::NodeHandle::ended) returns.
    ///
    /// Do not wait for a caller in this method, because one slow caller would delay all others. Put a handshake of your own into
    /// [`IncomingConnection::pending`].
    ///
    /// # Errors
    /// After any error, the node logs it and accepts again 100 ms later.
    fn accept(&mut self) -> impl Future<Output = io::Result<Option<IncomingConnection>>> + Send;
}

/// The listener is closed when all senders are dropped.
impl Listener for mpsc::Receiver<IncomingConnection> {
    async fn accept(&mut self) -> io::Result<Option<IncomingConnection>> {
        Ok(self.recv().await)
    }
}

trait ByteStream: AsyncRead + AsyncWrite + Send {}

impl<S: AsyncRead + AsyncWrite + Send> ByteStream for S {}

/// A stream between two nodes, and what you know about the other end.
///
/// The stream must deliver its bytes in order and without gaps, or else fail. It may buffer writes until a flush. The node closes
/// the stream by dropping it. If your stream has two halves, as a QUIC stream does, combine them with [`tokio::io::join`].
pub struct Connection {
    stream: Pin<Box<dyn ByteStream>>,
    authenticated: Option<NodeId>,
}

impl Connection {
    /// A stream whose other end you have authenticated as the node `peer`. The node refuses the stream if the other end claims
    /// another id, or if the node has called another peer.
    pub fn authenticated(stream: impl AsyncRead + AsyncWrite + Send + 'static, peer: NodeId) -> Self {
        Self { stream: Box::pin(stream), authenticated: Some(peer) }
    }

    /// A stream whose other end you cannot tell from other nodes. Unless the nodes use
    /// [certificates](crate::Trust::Certificates), the other end can claim any id, and then read and change everything.
    pub fn anonymous(stream: impl AsyncRead + AsyncWrite + Send + 'static) -> Self {
        Self { stream: Box::pin(stream), authenticated: None }
    }

    pub(crate) fn authenticated_peer(&self) -> Option<NodeId> {
        self.authenticated
    }
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection").field("authenticated", &self.authenticated).finish_non_exhaustive()
    }
}

/// A connection that a [`Listener`] has accepted, and that may still need a handshake of your own.
pub struct IncomingConnection {
    opening: BoxFuture<'static, io::Result<Connection>>,
    source: Option<SocketAddr>,
}

impl IncomingConnection {
    /// A connection that is ready for the node's handshake.
    pub fn ready(connection: Connection) -> Self {
        Self::pending(std::future::ready(Ok(connection)))
    }

    /// A connection that is ready when `opening` has finished, for example by authenticating the caller. Return an error to refuse
    /// the caller.
    ///
    /// The node runs `opening` in a separate task, which counts towards the node's connection limit. `opening` and the node's
    /// handshake must finish within 10 seconds together.
    pub fn pending(opening: impl Future<Output = io::Result<Connection>> + Send + 'static) -> Self {
        Self { opening: Box::pin(opening), source: None }
    }

    /// Sets the caller's address, if your network has IP addresses. The node logs the address, and allows each IP address only 64
    /// unfinished handshakes at a time.
    #[must_use]
    pub fn with_source(mut self, address: SocketAddr) -> Self {
        self.source = Some(address);
        self
    }

    pub(crate) fn source(&self) -> Option<SocketAddr> {
        self.source
    }

    pub(crate) async fn open(self) -> io::Result<Connection> {
        self.opening.await
    }
}

impl fmt::Debug for IncomingConnection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("IncomingConnection").field("source", &self.source).finish_non_exhaustive()
    }
}

/// Why a node's options do not fit its [transport](crate::NodeBuilder::transport).
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TransportError {
    /// The node has [`Trust::Transport`](crate::Trust::Transport), but no transport.
    #[error(
        "`Trust::Transport` leaves authentication to your connector and listener, but the node has none: call \
         `NodeBuilder::transport`, or choose another `Trust`"
    )]
    Missing,
    /// The node has a transport and the default, [`Trust::Machine`](crate::Trust::Machine).
    #[error(
        "the node cannot check that your streams stay on this machine, as `Trust::Machine` requires: set `NodeConfig::trust` \
         to `Trust::Transport` if your connector and listener reject unauthenticated clients, or to `Trust::Certificates` for \
         TLS inside the streams"
    )]
    Untrusted,
    /// A learner with a transport and an address book has no address to advertise.
    #[error(
        "learner {0} opens no TCP port, so it has no address that other nodes could give to their connectors: call \
         `NodeBuilder::advertised_address`"
    )]
    NoAddress(NodeId),
    /// A node that was started from a clone of the builder still runs.
    #[error(
        "a node that was started from a clone of this builder still uses the listener: stop that node first"
    )]
    ListenerInUse,
}
