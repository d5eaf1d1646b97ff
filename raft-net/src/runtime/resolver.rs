//! Turns the host name of a peer into addresses, without making connections depend on a fast name server.
//!
//! Each call asks the name server, because a name may move. If the answer is late or an error, the caller gets the
//! addresses of the last successful lookup. The lookup goes on meanwhile, and a later call uses its result. At most one
//! lookup per peer is in flight.

use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::address::HostPort;

/// How long a call waits for a lookup while no address is known. glibc waits 5 s for each name server that is down.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a call waits for a lookup if it can fall back to known addresses.
const REFRESH_TIMEOUT: Duration = Duration::from_millis(200);

/// A blocking lookup.
type Lookup = Arc<dyn Fn() -> io::Result<Vec<SocketAddr>> + Send + Sync>;

/// Why a host name has no address.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ResolveError {
    /// The lookup of this name has taken 10 seconds, and goes on.
    #[error("the DNS lookup of {0} is slow: the name server has not answered yet")]
    Slow(String),
    /// The lookup of this name has failed.
    #[error("the DNS lookup of {0} failed: {1}")]
    Failed(String, io::Error),
}

/// Resolves the name of one peer, and falls back to its last addresses while the name server is slow or down.
///
/// A node uses one for each peer. It is public for programs that also connect to their peers on a port of their own.
pub struct Resolver {
    address: HostPort,
    lookup: Lookup,
    in_flight: Option<JoinHandle<io::Result<Vec<SocketAddr>>>>,
    /// The result of the last successful lookup. The address at which the peer last answered comes first.
    known: Vec<SocketAddr>,
    /// Whether the fallback to `known` was logged since the last timely lookup.
    has_warned: bool,
}

impl Resolver {
    /// Asks the system's resolver.
    pub fn new(address: HostPort) -> Self {
        let name = (address.host().to_owned(), address.port());
        Self::with_lookup(address, move || Ok(name.to_socket_addrs()?.collect()))
    }

    /// Asks `lookup`, which may block.
    pub fn with_lookup(
        address: HostPort,
        lookup: impl Fn() -> io::Result<Vec<SocketAddr>> + Send + Sync + 'static,
    ) -> Self {
        Self { address, lookup: Arc::new(lookup), in_flight: None, known: Vec::new(), has_warned: false }
    }

    pub(crate) fn address(&self) -> &HostPort {
        &self.address
    }

    /// The addresses to try, in order. Never empty. Cancel safe.
    ///
    /// # Errors
    /// Only until the first lookup has succeeded. After that, a call takes 200 ms at most.
    pub async fn resolve(&mut self) -> Result<Vec<SocketAddr>, ResolveError> {
        if let Ok(ip) = self.address.host().parse::<IpAddr>() {
            return Ok(vec![SocketAddr::new(ip, self.address.port())]);
        }
        let is_new = self.in_flight.is_none();
        match self.refresh().await {
            Ok(()) => self.has_warned &= !is_new,
            Err(error) if self.known.is_empty() => return Err(error),
            Err(error) => {
                if !std::mem::replace(&mut self.has_warned, true) {
                    tracing::warn!(%error, address = %self.known[0], "using the last known address");
                }
            }
        }
        Ok(self.known.clone())
    }

    /// The peer has answered at this address, so the next call tries it first.
    pub(crate) fn prefer(&mut self, good: SocketAddr) {
        self.known.sort_by_key(|address| *address != good);
    }

    async fn refresh(&mut self) -> Result<(), ResolveError> {
        let host = self.address.host();
        let limit = if self.known.is_empty() { LOOKUP_TIMEOUT } else { REFRESH_TIMEOUT };
        let lookup = self.lookup.clone();
        let in_flight = self.in_flight.get_or_insert_with(|| tokio::task::spawn_blocking(move || lookup()));
        let ended = timeout(limit, in_flight).await.map_err(|_| ResolveError::Slow(host.to_owned()))?;
        self.in_flight = None;
        let failed = |why| ResolveError::Failed(host.to_owned(), why);
        let found = ended.unwrap_or_else(|panic| Err(io::Error::other(panic))).map_err(failed)?;
        if found.is_empty() {
            return Err(failed(io::Error::other("the name has no address")));
        }
        if let Some(&good) = std::mem::replace(&mut self.known, found).first() {
            self.prefer(good);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Mutex, mpsc};

    use super::*;

    type Response = io::Result<Vec<SocketAddr>>;

    /// A resolver whose lookups block until the test sends a response.
    fn resolver(address: &str) -> (Resolver, mpsc::Sender<Response>) {
        let (name_server, responses) = mpsc::channel();
        let responses = Mutex::new(responses);
        let lookup = move || responses.lock().unwrap().recv().map_err(io::Error::other)?;
        (Resolver::with_lookup(address.parse().unwrap(), lookup), name_server)
    }

    fn at(host: u8) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, host], 7))
    }

    /// Resolves until no lookup is in flight.
    async fn settled(resolver: &mut Resolver) -> Vec<SocketAddr> {
        loop {
            let found = resolver.resolve().await.unwrap();
            if resolver.in_flight.is_none() {
                return found;
            }
        }
    }

    #[tokio::test]
    async fn known_addresses_serve_while_the_name_server_hangs_or_fails() {
        let (mut resolver, name_server) = resolver("peer.test:7");
        name_server.send(Ok(vec![at(1)])).unwrap();
        assert_eq!(settled(&mut resolver).await, [at(1)]);
        assert_eq!(resolver.resolve().await.unwrap(), [at(1)], "the lookup hangs");
        name_server.send(Err(io::ErrorKind::TimedOut.into())).unwrap();
        assert_eq!(settled(&mut resolver).await, [at(1)]);
    }

    #[tokio::test]
    async fn a_late_response_moves_the_name() {
        let (mut resolver, name_server) = resolver("peer.test:7");
        name_server.send(Ok(vec![at(1)])).unwrap();
        settled(&mut resolver).await;
        assert_eq!(resolver.resolve().await.unwrap(), [at(1)]);
        name_server.send(Ok(vec![at(2)])).unwrap();
        assert_eq!(settled(&mut resolver).await, [at(2)]);
    }

    #[tokio::test]
    async fn the_address_that_answered_stays_first() {
        let (mut resolver, name_server) = resolver("peer.test:7");
        name_server.send(Ok(vec![at(1), at(2)])).unwrap();
        settled(&mut resolver).await;
        resolver.prefer(at(2));
        name_server.send(Ok(vec![at(1), at(3), at(2)])).unwrap();
        assert_eq!(settled(&mut resolver).await, [at(2), at(1), at(3)]);
    }

    #[tokio::test]
    async fn a_failed_first_lookup_names_the_host() {
        let (mut resolver, name_server) = resolver("peer.test:7");
        name_server.send(Ok(Vec::new())).unwrap();
        let error = resolver.resolve().await.unwrap_err().to_string();
        assert_eq!(error, "the DNS lookup of peer.test failed: the name has no address");
    }

    #[tokio::test]
    async fn an_ip_address_needs_no_name_server() {
        let (mut resolver, _) = resolver("127.0.0.9:7");
        assert_eq!(resolver.resolve().await.unwrap(), [at(9)]);
    }
}
