//! `flotilla dev --ephemeral`: a cluster for one test, which the test can break.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use flotilla_ops::http::{ConnectionLimits, HttpServer};
use manager::admin::dev::DevControl;
use serde_json::{Value, json};

use crate::cli::failure::Failure;
use crate::cli::fixture::{Directory, ReservedPort};
use crate::dev::{DevPorts, FIRST_BROKER, FIRST_MANAGER, local};

/// How long a request to the address `control` may wait until its action has taken effect.
const ACTION_TIME: Duration = Duration::from_secs(120);

/// What the cluster holds on this machine.
pub(super) struct Ephemeral {
    pub(super) directory: Directory,
    pub(super) ports: DevPorts,
    /// The ports stay reserved while their node is down, so that the node can start again.
    _reserved: Vec<ReservedPort>,
    control: HttpServer,
}

impl Ephemeral {
    pub(super) async fn acquire(brokers: u16, control: DevControl) -> Result<Self, Failure> {
        let needed = DevPorts::from_base(1, brokers).to_list();
        let reserved = needed.iter().map(|_| ReservedPort::new(Ipv4Addr::LOCALHOST.into()));
        let reserved: Vec<ReservedPort> = reserved.collect::<Result<_, _>>()?;
        let numbers: Vec<u16> = reserved.iter().map(|port| port.number).collect();
        let ports = DevPorts::from_list(&numbers).expect("the list is as long as that of other ports");

        // The connection outlasts the wait, so that a client is told about a timeout.
        let limits = ConnectionLimits { time: 2 * ACTION_TIME, ..ConnectionLimits::default() };
        let control = HttpServer::serve(local(0), control.into_routes(ACTION_TIME), limits, None).await;
        let control = control.map_err(|why| Failure::new(format!("cannot listen on a free port: {why}")))?;

        Ok(Self { directory: Directory::create()?, ports, _reserved: reserved, control })
    }

    /// The line of JSON that a test reads.
    pub(super) fn addresses(&self) -> String {
        let brokers = (FIRST_BROKER..).zip(&self.ports.brokers).map(|(id, ports)| {
            json!({"id": id, "role": "broker", "kafka": local(ports.kafka), "gateway": url(local(ports.http))})
        });
        let managers = (FIRST_MANAGER..).zip(&self.ports.managers);
        let managers =
            managers.map(|(id, ports)| json!({"id": id, "role": "manager", "admin": url(local(ports.http))}));

        let addresses = json!({
            "kafka": self.ports.bootstrap(),
            "gateway": url(local(self.ports.brokers[0].http)),
            "admin": url(local(self.ports.managers[0].http)),
            "control": url(self.control.address()),
            "data": self.directory.path().to_string_lossy(),
            "nodes": brokers.chain(managers).collect::<Vec<Value>>(),
        });
        format!("{addresses}\n")
    }
}

fn url(address: SocketAddr) -> String {
    format!("http://{address}")
}
