//! The cluster configs that the Kafka port follows while it runs. The [`Limits`] of the broker bound them.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::time::Duration;

use manager_metadata::Metadata;
use manager_metadata::configs::ConfigDef;
use manager_metadata::configs::cluster::network;
use tokio::net::lookup_host;
use tokio::time::timeout;

use crate::limits::Limits;

/// With less, no client could send the request that raises the time again.
const LEAST_IDLE: Duration = Duration::from_millis(100);
/// The default of `socket.request.max.bytes`, and its highest effective value.
const MAX_REQUEST_BYTES: usize = 100 << 20;
const LOOKUP_WITHIN: Duration = Duration::from_secs(5);

/// The values that requests read, without a lock.
#[derive(Debug)]
pub(crate) struct RequestConfigs {
    idle_ms: AtomicU64,
    request_bytes: AtomicUsize,
    fetch_bytes: AtomicUsize,
}

/// The bounds that an operator has set for connections. As in Kafka, a connection beyond them is closed, and replaces no other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ConnectionConfigs {
    pub(crate) total: usize,
    pub(crate) per_ip: usize,
    /// By canonical address.
    pub(crate) overrides: HashMap<IpAddr, usize>,
}

impl RequestConfigs {
    pub(crate) fn new(limits: &Limits) -> Self {
        Self {
            idle_ms: AtomicU64::new(limits.idle.as_millis() as u64),
            request_bytes: AtomicUsize::new(limits.max_request_bytes),
            fetch_bytes: AtomicUsize::new(limits.max_fetch_bytes),
        }
    }

    pub(crate) fn update(&self, metadata: &Metadata, limits: &Limits) {
        let idle_ms = u64::try_from(metadata.cluster_number(&network::CONNECTIONS_MAX_IDLE_MS));
        self.set_idle(Duration::from_millis(idle_ms.unwrap_or(u64::MAX)));
        let request_bytes = count(metadata, &network::SOCKET_REQUEST_MAX_BYTES);
        self.request_bytes.store(request_bytes.min(MAX_REQUEST_BYTES), Relaxed);
        self.fetch_bytes
            .store(count(metadata, &network::FETCH_MAX_BYTES).min(limits.max_fetch_bytes), Relaxed);
    }

    pub(crate) fn set_idle(&self, idle: Duration) {
        self.idle_ms.store(idle.max(LEAST_IDLE).as_millis() as u64, Relaxed);
    }

    /// How long a connection may have no request in flight. It may be too long to add to an instant.
    pub(crate) fn idle(&self) -> Duration {
        Duration::from_millis(self.idle_ms.load(Relaxed))
    }

    /// It may exceed [`Limits::max_request_bytes`], which is the most that the broker keeps of a request.
    pub(crate) fn max_request_bytes(&self) -> usize {
        self.request_bytes.load(Relaxed)
    }

    pub(crate) fn max_fetch_bytes(&self) -> usize {
        self.fetch_bytes.load(Relaxed)
    }
}

impl Default for ConnectionConfigs {
    fn default() -> Self {
        Self { total: usize::MAX, per_ip: usize::MAX, overrides: HashMap::new() }
    }
}

impl ConnectionConfigs {
    /// Resolves the names among the overrides, and leaves out those that have no address.
    pub(crate) async fn of(metadata: &Metadata) -> Self {
        let mut overrides = HashMap::new();
        for (host, limit) in metadata.connection_overrides().collect::<Vec<_>>() {
            match timeout(LOOKUP_WITHIN, lookup_host((host, 0))).await {
                Ok(Ok(found)) => overrides.extend(found.map(|it| (it.ip().to_canonical(), limit as usize))),
                _ => tracing::warn!(host, "cannot resolve a host name in max.connections.per.ip.overrides"),
            }
        }
        let [total, per_ip] =
            [&network::MAX_CONNECTIONS, &network::MAX_CONNECTIONS_PER_IP].map(|it| count(metadata, it));
        Self { total, per_ip, overrides }
    }

    /// What [`ConnectionConfigs::of`] reads, to tell whether it has changed.
    pub(crate) fn texts(metadata: &Metadata) -> [Option<String>; 3] {
        [
            &network::MAX_CONNECTIONS,
            &network::MAX_CONNECTIONS_PER_IP,
            &network::MAX_CONNECTIONS_PER_IP_OVERRIDES,
        ]
        .map(|config| metadata.cluster_config(config).map(str::to_owned))
    }

    /// The most connections from this canonical address.
    pub(crate) fn of_ip(&self, ip: IpAddr) -> usize {
        self.overrides.get(&ip).copied().unwrap_or(self.per_ip)
    }
}

pub(crate) fn count(metadata: &Metadata, config: &ConfigDef) -> usize {
    usize::try_from(metadata.cluster_number(config)).unwrap_or(usize::MAX)
}
