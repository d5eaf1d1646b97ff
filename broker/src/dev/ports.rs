//! The ports of a cluster on this machine.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicU16, Ordering};

use tokio::net::TcpListener;

use super::{FIRST_BROKER, FIRST_MANAGER, MANAGERS};

/// The ports of all nodes, on 127.0.0.1. There is one broker for each element of `brokers`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DevPorts {
    /// Ports of the brokers: 1 to [`MAX_BROKERS`](super::MAX_BROKERS) elements.
    pub brokers: Vec<BrokerPorts>,
    /// Ports of the managers.
    pub managers: [ManagerPorts; MANAGERS],
}

/// The ports of one broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BrokerPorts {
    /// For Kafka clients.
    pub kafka: u16,
    /// For other nodes.
    pub peer: u16,
    /// For HTTP clients of the queue.
    pub http: u16,
}

/// The ports of one manager.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ManagerPorts {
    /// For other nodes.
    pub peer: u16,
    /// For HTTP.
    pub http: u16,
}

/// A port that this process cannot listen on.
#[derive(Debug, thiserror::Error)]
#[error("cannot listen on 127.0.0.1:{port} ({purpose}): {why}")]
pub struct PortTaken {
    /// The port.
    pub port: u16,
    /// The node that needs it, and for what.
    pub purpose: String,
    /// The flag of `flotilla dev` that chooses another port.
    pub flag: &'static str,
    /// The system's reason.
    pub why: std::io::Error,
}

impl DevPorts {
    /// Consecutive ports from `base` on, `3 * brokers + 6` of them: the brokers' for Kafka clients, the brokers' for
    /// peers, the managers' for peers, the managers' for HTTP, the brokers' for HTTP.
    pub fn from_base(base: u16, brokers: u16) -> Self {
        let after = |ports| base.saturating_add(ports);
        let managers = 2 * brokers;
        Self::from_firsts(
            brokers,
            base,
            after(brokers),
            after(managers),
            after(managers + 3),
            after(managers + 6),
        )
    }

    /// Consecutive ports of each kind, from the given first one on.
    pub(crate) fn from_firsts(
        brokers: u16,
        kafka: u16,
        peer: u16,
        manager: u16,
        http: u16,
        queue: u16,
    ) -> Self {
        let broker = |n| BrokerPorts {
            kafka: kafka.saturating_add(n),
            peer: peer.saturating_add(n),
            http: queue.saturating_add(n),
        };
        let manager = |n| ManagerPorts { peer: manager.saturating_add(n), http: http.saturating_add(n) };
        Self { brokers: (0..brokers).map(broker).collect(), managers: [0, 1, 2].map(manager) }
    }

    /// The ports of [`DevPorts::to_list`]. `None` if the list is too short.
    pub(crate) fn from_list(ports: &[u16]) -> Option<Self> {
        let (managers, brokers) = ports.split_at_checked(2 * MANAGERS)?;
        let managers =
            std::array::from_fn(|at| ManagerPorts { peer: managers[2 * at], http: managers[2 * at + 1] });
        let brokers =
            brokers.as_chunks().0.iter().map(|&[kafka, peer, http]| BrokerPorts { kafka, peer, http });

        Some(Self { brokers: brokers.collect(), managers })
    }

    /// The Kafka addresses of all brokers.
    pub(crate) fn bootstrap(&self) -> String {
        let addresses = self.brokers.iter().map(|ports| local(ports.kafka).to_string());
        addresses.collect::<Vec<_>>().join(",")
    }

    /// All ports, first those of the managers.
    pub(crate) fn to_list(&self) -> Vec<u16> {
        let managers = self.managers.iter().flat_map(|ports| [ports.peer, ports.http]);
        managers.chain(self.brokers.iter().flat_map(|ports| [ports.kafka, ports.peer, ports.http])).collect()
    }

    /// Ports that are free now. They lie below the range from which systems number outgoing connections, so no
    /// connection takes one of them before the nodes do.
    ///
    /// # Errors
    /// If there are too few free ports.
    pub async fn free(brokers: u16) -> std::io::Result<Self> {
        let mut ports = Self::from_base(0, brokers);
        for broker in &mut ports.brokers {
            *broker =
                BrokerPorts { kafka: free_port().await?, peer: free_port().await?, http: free_port().await? };
        }
        for manager in &mut ports.managers {
            *manager = ManagerPorts { peer: free_port().await?, http: free_port().await? };
        }
        Ok(ports)
    }

    /// Checks that every port is free, before any node starts.
    pub(super) async fn check(&self) -> Result<(), PortTaken> {
        let brokers = (FIRST_BROKER..).zip(&self.brokers).flat_map(|(id, ports)| {
            [
                (ports.kafka, format!("Kafka, broker {id}"), "--kafka-port"),
                (ports.peer, format!("peers, broker {id}"), "--peer-port"),
                (ports.http, format!("HTTP, broker {id}"), "--queue-port"),
            ]
        });
        let managers = (FIRST_MANAGER..).zip(&self.managers).flat_map(|(id, ports)| {
            [
                (ports.peer, format!("peers, manager {id}"), "--manager-port"),
                (ports.http, format!("HTTP, manager {id}"), "--http-port"),
            ]
        });
        for (port, purpose, flag) in brokers.chain(managers) {
            TcpListener::bind(local(port)).await.map_err(|why| PortTaken { port, purpose, flag, why })?;
        }
        Ok(())
    }
}

/// The address of a port of this machine.
pub(crate) fn local(port: u16) -> SocketAddr {
    SocketAddr::from((Ipv4Addr::LOCALHOST, port))
}

/// A port that is free now. Each call returns another one.
async fn free_port() -> std::io::Result<u16> {
    const RANGE: u16 = 10_000;
    static NEXT: AtomicU16 = AtomicU16::new(0);
    let own = (std::process::id() % u32::from(RANGE)) as u16;
    let mut tried = 0;
    loop {
        let candidate = 20_000 + (own + NEXT.fetch_add(1, Ordering::Relaxed) % RANGE) % RANGE;
        match TcpListener::bind(local(candidate)).await {
            Ok(_) => return Ok(candidate),
            Err(error) if tried == RANGE => return Err(error),
            Err(_) => tried += 1,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dev::MAX_BROKERS;

    #[test]
    fn consecutive_ports_do_not_overlap() {
        for brokers in [1, 3, MAX_BROKERS] {
            let ports = DevPorts::from_base(20_000, brokers);
            let kafka = ports.brokers.iter().map(|ports| ports.kafka);
            let peers = ports.brokers.iter().map(|ports| ports.peer);
            let managers = ports.managers.iter().map(|ports| ports.peer);
            let http = ports.managers.iter().map(|ports| ports.http);
            let queue = ports.brokers.iter().map(|ports| ports.http);
            let all: Vec<u16> = kafka.chain(peers).chain(managers).chain(http).chain(queue).collect();
            assert_eq!(all, (20_000..20_006 + 3 * brokers).collect::<Vec<_>>());
            assert_eq!(DevPorts::from_list(&ports.to_list()), Some(ports));
        }
    }

    #[tokio::test]
    async fn a_taken_port_is_reported_with_the_flag_that_changes_it() {
        let ports = DevPorts::free(3).await.expect("free ports");
        let _taken =
            TcpListener::bind(local(ports.managers[1].http)).await.expect("the port was free a moment ago");
        let taken = ports.check().await.expect_err("one port is taken");
        assert_eq!(
            (taken.port, taken.purpose.as_str(), taken.flag),
            (ports.managers[1].http, "HTTP, manager 102", "--http-port")
        );
    }
}
