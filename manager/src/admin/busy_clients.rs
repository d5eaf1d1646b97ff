//! `GET /v1/clients`: the busiest Kafka clients, as the brokers have reported them to this manager.

use std::cmp::Reverse;
use std::fmt;

use axum::extract::State;
use axum::response::Response;
use flotilla_ops::input::units::show_size;
use flotilla_ops::table::Table;
use manager_metadata::ManagerClient;
use manager_metadata::alerts::Alerts;
use manager_metadata::client_load::ClientLoad;
use serde::{Deserialize, Serialize};

/// The busiest clients of each broker, in descending order of their load.
#[derive(Serialize, Deserialize)]
pub(crate) struct BusyClients {
    clients: Vec<BusyClient>,
}

#[derive(Serialize, Deserialize)]
struct BusyClient {
    broker: u64,
    #[serde(flatten)]
    load: ClientLoad,
}

pub(super) async fn list(State(manager): State<ManagerClient>) -> Response {
    let mut clients = Vec::new();
    for (broker, alerts) in Alerts::received(manager.handle()) {
        clients.extend(
            alerts.busiest_clients.into_iter().map(|load| BusyClient { broker: broker.as_u64(), load }),
        );
    }

    clients.sort_by_key(|client| Reverse(client.load.traffic.weight()));
    super::json(&BusyClients { clients })
}

impl fmt::Display for BusyClients {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.clients.is_empty() {
            return writeln!(f, "No broker reports a Kafka client in the last minute.");
        }

        let mut table =
            Table::new(["BROKER", "USER", "CLIENT ID", "ADDRESS", "REQUESTS", "BYTES IN", "BYTES OUT"]);
        for BusyClient { broker, load: ClientLoad { client, traffic } } in &self.clients {
            table.row([
                broker.to_string(),
                client.user.as_deref().unwrap_or("-").to_owned(),
                if client.client_id.is_empty() { "-".to_owned() } else { client.client_id.clone() },
                client.address.to_string(),
                traffic.requests.to_string(),
                show_size(traffic.bytes_in),
                show_size(traffic.bytes_out),
            ]);
        }

        write!(f, "The busiest clients of each broker in the last minute:\n\n{table}")
    }
}
