//! Keeps the locks of leases through a planned stop of any brokers, in any order.
//!
//! A leader can store a lock only while its partition has a majority. So a stopping broker ends its own deliveries, and
//! first lets the other brokers store their locks, because it may be the replica that completes their majority.

use std::sync::atomic::Ordering;
use std::time::Duration;

use broker_coordinators::calls::{Call, Network, ask};
use futures_util::future::join_all;
use manager_metadata::{FeatureLevel, Metadata};
use parking_lot::Mutex;
use raft_net::NodeHandle;
use tokio::time::{Instant, timeout};

use super::state::{STORE_WITHIN, Shares};

/// A broker has exited this long after it has announced its stop.
const STOP_TAKES: Duration = Duration::from_secs(30);
/// How long a stopping broker waits for the other brokers.
const ANNOUNCE_WITHIN: Duration = Duration::from_millis(1_500);

/// Until when another broker may be stopping. Meanwhile, each lock of a lease is stored before the delivery.
#[derive(Default)]
pub(super) struct PeerStops(Mutex<Option<Instant>>);

impl PeerStops {
    pub(super) fn is_under_way(&self) -> bool {
        self.0.lock().is_some_and(|end| Instant::now() < end)
    }
}

impl Shares {
    /// Ends all deliveries until the exit, also in the partitions that this broker leads only later, and stores the
    /// locks.
    pub(crate) async fn stop_deliveries(&self) {
        // A new runtime reads the flag under the lock of the runtimes, so it either sees the flag or is listed.
        self.is_stopping.store(true, Ordering::SeqCst);
        self.running().iter().for_each(|runtime| runtime.stop_deliveries());
        self.store_locks().await;
    }

    /// Another broker is about to stop.
    pub(crate) async fn expect_peer_stop(&self) {
        *self.peer_stops.0.lock() = Some(Instant::now() + STOP_TAKES);
        self.store_locks().await;
    }

    async fn store_locks(&self) {
        let runtimes = self.running();

        // A partition that cannot commit must not hold up the stop.
        let _ = timeout(STORE_WITHIN, join_all(runtimes.iter().map(|runtime| runtime.store_locks()))).await;
    }
}

/// Tells the other brokers that this broker is about to stop, and waits until they have stored their locks.
pub(crate) async fn announce_stop(handle: &NodeHandle, metadata: &Metadata, network: &dyn Network) {
    if metadata.level() < FeatureLevel::SAFE_QUEUES {
        return;
    }

    let mut peers = handle.read_status(|status| status.live.to_vec());
    peers.retain(|peer| *peer != handle.id() && metadata.broker(*peer).is_some());

    let call = Call::Stopping;
    join_all(peers.into_iter().map(|peer| ask(network, peer, &call, ANNOUNCE_WITHIN))).await;
}
