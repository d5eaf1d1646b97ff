//! Checks that the addresses that brokers advertise to Kafka clients accept connections.
//!
//! Each broker checks the connected broker with the next id, so the status reports a wrong address once. A broker
//! without peers checks itself. A failure is only a notice: behind NAT, clients can reach an address that brokers
//! cannot.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use broker_kafka::Port;
use flotilla_ops::rounds;
use manager_metadata::Metadata;
use raft_core::NodeId;
use raft_net::HostPort;
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};

use crate::backend::ClusterBackend;

/// The time between attempts, and the time limit of an attempt.
const INTERVAL: Duration = Duration::from_secs(5);
/// How long an address that has accepted a connection is left alone.
const RECHECK_AFTER: Duration = Duration::from_secs(60);
/// A stopping broker closes its Kafka port up to 14 seconds before it disconnects from its peers.
const REPORTED_FAILURES: u32 = 4;

#[derive(Clone, Debug, PartialEq, Eq)]
struct Target {
    broker: NodeId,
    address: HostPort,
}

/// The attempts to connect to one target.
#[derive(Default)]
struct Attempts {
    target: Option<Target>,
    last_success: Option<Instant>,
    consecutive_failures: u32,
}

/// Checks addresses as long as it is polled. This broker listens for Kafka clients on `listener`.
pub(crate) async fn run(backend: Arc<ClusterBackend>, port: Port, listener: SocketAddr) {
    let me = backend.handle().id();
    let listener = HostPort::try_from(listener).ok();
    let mut ticks = rounds::every(INTERVAL);
    let mut attempts = Attempts::default();

    // A container often cannot reach its own published port. But clients produce and fetch only at the advertised
    // address.
    let is_proven = |target: &Target| {
        target.broker == me && (Some(&target.address) == listener.as_ref() || port.has_record_clients())
    };

    loop {
        ticks.tick().await;
        let target = next_broker(&backend.metadata(), me, &backend.handle().live())
            .filter(|target| !is_proven(target));
        if target != attempts.target {
            attempts = Attempts { target, ..Attempts::default() };
        }

        let notice = attempts.check(me).await;
        backend.address_notice.send_replace(notice);
    }
}

/// The problem of a broker that advertises the same address as a connected broker with a lower id. A connection to such
/// an address succeeds. The text continues "broker 1 ".
pub(crate) fn duplicate(metadata: &Metadata, me: NodeId, live: &[NodeId]) -> Option<String> {
    let address = &metadata.broker(me)?.kafka;
    let other = metadata
        .brokers()
        .find(|other| other.id() < me && other.kafka == *address && live.contains(&other.id()))?;

    Some(format!(
        "advertises the same address as broker {} ({address}), so clients reach only one of the two brokers: give each \
         broker its own `advertise` setting",
        other.id()
    ))
}

fn next_broker(metadata: &Metadata, me: NodeId, live: &[NodeId]) -> Option<Target> {
    let connected = metadata.brokers().filter(|broker| broker.id() == me || live.contains(&broker.id()));
    let next = connected.min_by_key(|broker| (broker.id() <= me, broker.id()))?;

    Some(Target { broker: next.id(), address: next.kafka.clone() })
}

impl Attempts {
    /// Connects if an attempt is due. Returns a notice once enough attempts have failed.
    async fn check(&mut self, me: NodeId) -> Option<String> {
        let Target { broker, address } = self.target.as_ref()?;
        if self.last_success.is_some_and(|success| success.elapsed() < RECHECK_AFTER) {
            return None;
        }

        let Err(why) = connect(address).await else {
            self.last_success = Some(Instant::now());
            self.consecutive_failures = 0;
            return None;
        };
        self.consecutive_failures = self.consecutive_failures.saturating_add(1);

        let whom = if *broker == me { "itself".to_owned() } else { format!("broker {broker}") };
        (self.consecutive_failures >= REPORTED_FAILURES).then(|| {
            format!(
                "cannot connect to {whom} at the advertised address {address}: {why}. If clients cannot connect \
                 either, correct the `advertise` or `host` setting of broker {broker}, or check the firewall"
            )
        })
    }
}

/// Sends no bytes, so the other broker neither logs the connection nor lists it as a client.
async fn connect(address: &HostPort) -> io::Result<()> {
    let connected = timeout(INTERVAL, TcpStream::connect((address.host(), address.port()))).await;
    connected.map_err(|_| io::ErrorKind::TimedOut)?.map(drop)
}

#[cfg(test)]
mod tests {
    use manager_metadata::testing::{apply_all, registration};
    use manager_metadata::{BrokerRegistration, Command};

    use super::*;

    #[test]
    fn each_connected_broker_is_checked_by_one_broker() {
        let metadata = apply_all(&[1, 2, 3, 4].map(|id| Command::RegisterBroker(registration(id))));
        let next =
            |me, live: &[NodeId]| next_broker(&metadata, NodeId::new(me), live).unwrap().broker.as_u64();
        let live = [1, 2, 4, 101].map(NodeId::new);

        assert_eq!([1, 2, 4].map(|me| next(me, &live)), [2, 4, 1]);
        assert_eq!(next(3, &[]), 3);
    }

    #[test]
    fn an_address_of_two_connected_brokers_is_reported_once() {
        let second = BrokerRegistration { kafka: registration(1).kafka, ..registration(2) };
        let metadata = apply_all(&[registration(1), second].map(Command::RegisterBroker));
        let both = [1, 2].map(NodeId::new);

        assert_eq!(both.map(|me| duplicate(&metadata, me, &both).is_some()), [false, true]);
        assert_eq!(duplicate(&metadata, both[1], &[]), None);
    }
}
