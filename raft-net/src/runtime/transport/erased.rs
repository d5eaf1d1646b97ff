//! The application's connector and listener as trait objects, so that neither the builder nor the node has type parameters.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use raft_core::NodeId;
use tokio::sync::{Mutex, OwnedMutexGuard};

use super::{BoxFuture, Connection, Connector, IncomingConnection, Listener, TransportError};
use crate::address::HostPort;

pub(crate) trait ErasedConnector: Send + Sync {
    fn connect_boxed<'a>(
        &'a self,
        peer: NodeId,
        address: &'a HostPort,
    ) -> BoxFuture<'a, io::Result<Connection>>;

    fn time_limit(&self) -> Duration;
}

impl<C: Connector> ErasedConnector for C {
    fn connect_boxed<'a>(
        &'a self,
        peer: NodeId,
        address: &'a HostPort,
    ) -> BoxFuture<'a, io::Result<Connection>> {
        Box::pin(self.connect(peer, address))
    }

    fn time_limit(&self) -> Duration {
        self.timeout()
    }
}

trait ErasedListener: Send {
    fn accept_boxed(&mut self) -> BoxFuture<'_, io::Result<Option<IncomingConnection>>>;
}

impl<L: Listener> ErasedListener for L {
    fn accept_boxed(&mut self) -> BoxFuture<'_, io::Result<Option<IncomingConnection>>> {
        Box::pin(self.accept())
    }
}

/// A connector and a listener. The clones of a builder share both.
#[derive(Clone)]
pub(crate) struct Transport {
    connector: Arc<dyn ErasedConnector>,
    /// A running node holds the lock.
    listener: Arc<Mutex<dyn ErasedListener>>,
}

impl Transport {
    pub(crate) fn new(connector: impl Connector, listener: impl Listener) -> Self {
        Self { connector: Arc::new(connector), listener: Arc::new(Mutex::new(listener)) }
    }

    pub(crate) fn connector(&self) -> Arc<dyn ErasedConnector> {
        self.connector.clone()
    }

    pub(crate) fn claim_listener(&self) -> Result<ClaimedListener, TransportError> {
        self.listener.clone().try_lock_owned().map(ClaimedListener).map_err(|_| TransportError::ListenerInUse)
    }
}

/// The listener of one node. Dropping this closes the listener, unless a clone of the builder can still start a node with it.
pub(crate) struct ClaimedListener(OwnedMutexGuard<dyn ErasedListener>);

impl ClaimedListener {
    pub(crate) async fn accept(&mut self) -> io::Result<Option<IncomingConnection>> {
        // A listener that is always ready must not keep the node's thread from its other tasks.
        tokio::task::yield_now().await;
        self.0.accept_boxed().await
    }
}
