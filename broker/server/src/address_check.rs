//! Checks that the addresses that brokers advertise to Kafka clients accept connections, and lead to the right port.
//!
//! Each broker checks all listeners of the connected broker with the next id, so the status reports a wrong address
//! once. A broker without peers checks itself. A failure is only a notice: behind NAT, clients can reach an address
//! that brokers cannot.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use broker_kafka::Port;
use flotilla_ops::rounds;
use futures_util::future::join_all;
use manager_metadata::finding::Finding;
use manager_metadata::{Broker, Metadata};
use raft_core::NodeId;
use raft_net::HostPort;
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};

use crate::backend::ClusterBackend;
use crate::findings::Findings;
use crate::listeners::{KAFKA_LISTENER, Listeners};

/// The time between attempts, and the time limit of an attempt.
const INTERVAL: Duration = Duration::from_secs(5);
/// How long an address that has accepted a connection is left alone.
const RECHECK_AFTER: Duration = Duration::from_secs(60);
/// A stopping broker closes its Kafka port up to 14 seconds before it disconnects from its peers.
const REPORTED_FAILURES: u32 = 4;

#[derive(Clone, Debug, PartialEq, Eq)]
struct Target {
    broker: NodeId,
    listener: String,
    address: HostPort,
}

/// The attempts to connect to one target.
struct Attempts {
    target: Target,
    last_success: Option<Instant>,
    consecutive_failures: u32,
}

/// Checks addresses as long as it is polled.
pub(crate) async fn run(backend: Arc<ClusterBackend>, port: Port) {
    let me = backend.handle().id();
    let mut ticks = rounds::every(INTERVAL);
    let mut all: Vec<Attempts> = Vec::new();

    // A container often cannot reach its own published port. But clients produce and fetch only at the advertised
    // address.
    let is_proven = |target: &Target| {
        let bound = backend.listeners.bound(&target.listener).filter(|_| target.broker == me);
        bound.is_some_and(|bound| {
            HostPort::try_from(bound).is_ok_and(|bound| bound == target.address)
                || port.has_record_clients(bound.port())
        })
    };

    loop {
        ticks.tick().await;
        let mut targets = targets(&backend.listeners, &backend.metadata(), me, &backend.handle().live());
        targets.retain(|target| !is_proven(target));

        all.retain(|attempts| targets.contains(&attempts.target));
        targets.retain(|target| all.iter().all(|attempts| attempts.target != *target));
        all.extend(targets.into_iter().map(|target| Attempts {
            target,
            last_success: None,
            consecutive_failures: 0,
        }));

        let notices = join_all(all.iter_mut().map(|attempts| attempts.check(&backend.listeners, me))).await;
        backend.address_notices.send_replace(notices.into_iter().flatten().collect());
    }
}

/// A problem for each address of this broker that a connected broker with a lower id also advertises, on any listener.
/// A connection to such an address succeeds. Each text continues "broker 1 ".
pub(crate) fn duplicates(
    listeners: &Listeners,
    metadata: &Metadata,
    me: NodeId,
    live: &[NodeId],
) -> Vec<String> {
    let Some(own) = metadata.broker(me) else { return Vec::new() };

    let problem = |(listener, address): (&str, &HostPort)| {
        let mut others = metadata.brokers().filter(|other| other.id() < me && live.contains(&other.id()));
        let other =
            others.find(|other| listeners.advertised_for(metadata, other).any(|(_, its)| its == address))?;

        Some(format!(
            "advertises the same address as broker {} ({address}){}, so clients reach only one of the two brokers: \
             give each broker its own address in the {} setting",
            other.id(),
            for_listener(listener),
            setting(listeners, listener)
        ))
    };
    listeners.advertised_for(metadata, own).filter_map(problem).collect()
}

/// Reports each address of the broker `own` that leads to another port of that broker. A connection to such an address
/// succeeds. `is_proven` says whether clients have produced or fetched through the listener on a bound port.
pub(crate) fn add_wrong_ports(
    listeners: &Listeners,
    metadata: &Metadata,
    own: &Broker,
    is_proven: impl Fn(u16) -> bool,
    findings: &mut Findings,
) {
    let advertised: Vec<_> = listeners.advertised_for(metadata, own).collect();

    for &(listener, address) in &advertised {
        let Some(bound) = listeners.bound(listener).filter(|bound| bound.port() != address.port()) else {
            continue;
        };
        let text = |verb: &str, port: &str| {
            Finding::general(format!(
                "advertises {address} for the listener {listener}, but that address {verb} to the broker's {port}: \
                 correct the {} setting",
                setting(listeners, listener)
            ))
        };

        if let Some((other, _)) = advertised.iter().find(|(other, its)| *other != listener && *its == address)
        {
            findings.problems.push(text("also belongs", &format!("listener {other}")));
            continue;
        }
        if is_proven(bound.port()) {
            continue;
        }

        // A container's ports can be published under other numbers, so a port on every interface is only a hint.
        let is_own_host = [own.kafka.host(), own.peer.host()].contains(&address.host());
        for (port, bound) in
            listeners.ports_except(listener).filter(|(_, bound)| bound.port() == address.port())
        {
            if is_host_of(address, bound) {
                findings.problems.push(text("leads", &port));
            } else if is_own_host && bound.ip().is_unspecified() {
                findings.notices.push(text("seems to lead", &port));
            }
        }
    }
}

fn is_host_of(address: &HostPort, bound: SocketAddr) -> bool {
    let host = address.host();
    host.parse() == Ok(bound.ip()) || host.eq_ignore_ascii_case("localhost") && bound.ip().is_loopback()
}

/// The addresses that this broker checks.
fn targets(listeners: &Listeners, metadata: &Metadata, me: NodeId, live: &[NodeId]) -> Vec<Target> {
    let Some(next) = next_broker(metadata, me, live) else { return Vec::new() };

    // Brokers in containers advertise a loopback address to the clients on the containers' host.
    let is_meant_for_brokers = |address: &HostPort| !is_loopback(address) || is_loopback(&next.kafka);
    let addresses =
        listeners.advertised_for(metadata, next).filter(|(_, address)| is_meant_for_brokers(address));

    let target = |(listener, address): (&str, &HostPort)| Target {
        broker: next.id(),
        listener: listener.to_owned(),
        address: address.clone(),
    };
    addresses.map(target).collect()
}

fn next_broker<'a>(metadata: &'a Metadata, me: NodeId, live: &[NodeId]) -> Option<&'a Broker> {
    let connected = metadata.brokers().filter(|broker| broker.id() == me || live.contains(&broker.id()));
    connected.min_by_key(|broker| (broker.id() <= me, broker.id())).map(Arc::as_ref)
}

fn is_loopback(address: &HostPort) -> bool {
    let host = address.host();
    host.eq_ignore_ascii_case("localhost") || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

/// Names a listener in a message, unless it is the listener `kafka`.
fn for_listener(listener: &str) -> String {
    if listener == KAFKA_LISTENER { String::new() } else { format!(" for the listener {listener}") }
}

/// The setting that contains a listener's advertised address.
fn setting(listeners: &Listeners, listener: &str) -> String {
    if listener == KAFKA_LISTENER {
        "`advertise` or `host`".to_owned()
    } else if listeners.is_listed(listener) {
        "`outside-brokers`".to_owned()
    } else {
        format!("`listener.{listener}.advertise`")
    }
}

impl Attempts {
    /// Connects if an attempt is due. Returns a notice once enough attempts have failed.
    async fn check(&mut self, listeners: &Listeners, me: NodeId) -> Option<String> {
        let Target { broker, listener, address } = &self.target;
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
                "cannot connect to {whom} at the advertised address {address}{}: {why}. If clients cannot connect \
                 either, correct the {} setting of broker {broker}, or check the firewall",
                for_listener(listener),
                setting(listeners, listener)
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
    use crate::listeners::ListenerConfig;

    /// The listener `outside` with this list of addresses.
    fn outside(list: &str) -> Listeners {
        let config = ListenerConfig {
            name: "outside".to_owned(),
            brokers: Some(list.parse().unwrap()),
            ..ListenerConfig::kafka(([127, 0, 0, 1], 0).into(), None)
        };
        Listeners::new(&[config], NodeId::new(1), &registration(1).kafka)
    }

    #[test]
    fn each_connected_broker_is_checked_by_one_broker() {
        let metadata = apply_all(&[1, 2, 3, 4].map(|id| Command::RegisterBroker(registration(id))));
        let next = |me, live: &[NodeId]| next_broker(&metadata, NodeId::new(me), live).unwrap().id().as_u64();
        let live = [1, 2, 4, 101].map(NodeId::new);

        assert_eq!([1, 2, 4].map(|me| next(me, &live)), [2, 4, 1]);
        assert_eq!(next(3, &[]), 3);
    }

    #[test]
    fn an_address_of_two_connected_brokers_is_reported_once() {
        let second = BrokerRegistration { kafka: registration(1).kafka, ..registration(2) };
        let metadata = apply_all(&[registration(1), second].map(Command::RegisterBroker));
        let both = [1, 2].map(NodeId::new);
        let listeners = outside("1=a:1,2=a:2");

        assert_eq!(both.map(|me| duplicates(&listeners, &metadata, me, &both).len()), [0, 1]);
        assert!(duplicates(&listeners, &metadata, both[1], &[]).is_empty());
    }

    #[test]
    fn the_address_of_any_listener_can_be_a_duplicate() {
        let metadata = apply_all(&[1, 2].map(|id| Command::RegisterBroker(registration(id))));
        let both = [1, 2].map(NodeId::new);

        for list in ["1=a:1,2=a:1".to_owned(), format!("1=a:1,2={}", registration(1).kafka)] {
            let found = duplicates(&outside(&list), &metadata, both[1], &both);
            assert!(found.len() == 1 && found[0].contains("for the listener outside"), "{found:?}");
        }
    }

    #[test]
    fn every_listener_is_checked_unless_its_address_is_for_the_host_of_a_container() {
        let checked = |kafka: &str, list: &str| -> Vec<String> {
            let broker = BrokerRegistration { kafka: kafka.parse().unwrap(), ..registration(1) };
            let metadata = apply_all(&[Command::RegisterBroker(broker)]);
            targets(&outside(list), &metadata, NodeId::new(1), &[])
                .into_iter()
                .map(|it| it.listener)
                .collect()
        };

        assert_eq!(checked("inside:1", "1=public:2"), ["kafka", "outside"]);
        assert_eq!(checked("127.0.0.1:1", "1=localhost:2"), ["kafka", "outside"]);
        assert_eq!(checked("inside:1", "1=localhost:2"), ["kafka"]);
    }

    #[test]
    fn an_address_that_leads_to_another_port_of_the_same_broker_is_reported() {
        let found = |interface: &str, advertised: &str, is_proven: bool| {
            let bound = |port| SocketAddr::new(interface.parse().unwrap(), port);
            let broker = BrokerRegistration { kafka: "one:9092".parse().unwrap(), ..registration(1) };
            let outside = ListenerConfig {
                name: "outside".to_owned(),
                brokers: Some(format!("1={advertised}").parse().unwrap()),
                ..ListenerConfig::kafka(bound(9094), None)
            };
            let configs = [ListenerConfig::kafka(bound(9092), None), outside];
            let listeners = Listeners::new(&configs, NodeId::new(1), &broker.kafka)
                .beside(bound(7001), Some(bound(8001)));

            let metadata = apply_all(&[Command::RegisterBroker(broker)]);
            let own = metadata.broker(NodeId::new(1)).unwrap();
            let mut findings = Findings::default();
            add_wrong_ports(&listeners, &metadata, own, |_| is_proven, &mut findings);
            findings
        };

        for (interface, advertised, problems, notices, port) in [
            ("10.0.0.1", "10.0.0.1:8001", 1, 0, "HTTP port"),
            ("127.0.0.1", "localhost:7001", 1, 0, "peer port"),
            ("10.0.0.1", "10.0.0.1:9092", 1, 0, "listener kafka"),
            ("0.0.0.0", "one:9092", 1, 0, "listener kafka"),
            ("0.0.0.0", "one:8001", 0, 1, "HTTP port"),
            ("0.0.0.0", "one:9094", 0, 0, ""),
            ("0.0.0.0", "localhost:9092", 0, 0, ""),
            ("0.0.0.0", "balancer:9092", 0, 0, ""),
        ] {
            let findings = found(interface, advertised, false);
            assert_eq!(
                (findings.problems.len(), findings.notices.len()),
                (problems, notices),
                "{advertised}"
            );
            assert!(
                findings.problems.iter().chain(&findings.notices).all(|text| text.contains(port)),
                "{findings:?}"
            );
        }
        assert!(found("0.0.0.0", "one:8001", true).notices.is_empty());
    }
}
