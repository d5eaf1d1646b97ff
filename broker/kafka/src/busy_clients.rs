//! Finds the clients that have caused the most load in the last minute.
//!
//! Each connection counts its own traffic in a [`Meter`]. The shared table is locked only when a connection identifies
//! itself or closes, and when the broker collects the counts, once a second.

use std::cmp::Reverse;
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use manager_metadata::access::UserName;
use manager_metadata::client_load::{ClientIdentity, ClientLoad, ClientTraffic};
use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

use crate::session::Session;

const WINDOW: Duration = Duration::from_secs(60);
/// Traffic leaves the window in steps of this length.
const PERIOD: Duration = Duration::from_secs(10);
/// A period with this many clients forgets the quieter half.
const MAX_CLIENTS: usize = 1024;
const MAX_CLIENT_ID_BYTES: usize = 256;
const LISTED: usize = 10;

type Totals = HashMap<Arc<ClientIdentity>, ClientTraffic>;

/// The recent traffic of the clients of one broker.
#[derive(Default)]
pub(crate) struct BusyClients(Mutex<Table>);

#[derive(Default)]
struct Table {
    /// The open connections that have sent a request, by the id of their slot.
    connections: HashMap<u64, (Arc<ClientIdentity>, Arc<Counters>)>,
    window: Window,
}

/// The start and the totals of each period, the oldest first.
#[derive(Default)]
struct Window(VecDeque<(Instant, Totals)>);

/// The traffic of a connection since the last collection.
#[derive(Default)]
struct Counters {
    requests: AtomicU64,
    bytes_in: AtomicU64,
    bytes_out: AtomicU64,
}

/// Counts the traffic of one connection.
pub(crate) struct Meter {
    clients: Arc<BusyClients>,
    /// `None` for a connection of the broker to itself, which is not listed.
    connection: Option<u64>,
    counters: Arc<Counters>,
}

/// The part of a [`Meter`] that the reader of the connection owns.
pub(crate) struct RequestMeter {
    meter: Arc<Meter>,
    identity: Option<Arc<ClientIdentity>>,
}

impl BusyClients {
    /// Collects the counts of all connections, and returns the busiest clients in descending order.
    pub(crate) fn collect(&self) -> Vec<ClientLoad> {
        let mut table = self.table();
        let Table { connections, window } = &mut *table;
        for (client, counters) in connections.values() {
            window.add(client, counters.take());
        }

        let totals = window.totals();
        drop(table);

        busiest(totals, LISTED)
            .map(|(client, traffic)| ClientLoad { client: Arc::unwrap_or_clone(client), traffic })
            .collect()
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        self.0.lock()
    }
}

fn busiest(totals: Totals, count: usize) -> impl Iterator<Item = (Arc<ClientIdentity>, ClientTraffic)> {
    let mut clients = Vec::from_iter(totals);
    clients.sort_by_cached_key(|(client, traffic)| (Reverse(traffic.weight()), client.clone()));
    clients.into_iter().take(count)
}

impl Window {
    fn add(&mut self, client: &Arc<ClientIdentity>, traffic: ClientTraffic) {
        if traffic == ClientTraffic::default() {
            return;
        }

        if self.0.back().is_none_or(|(start, _)| start.elapsed() >= PERIOD) {
            self.expire();
            self.0.push_back((Instant::now(), Totals::new()));
        }
        let Some((_, totals)) = self.0.back_mut() else { return };

        *totals.entry(client.clone()).or_default() += traffic;
        if totals.len() >= MAX_CLIENTS {
            *totals = busiest(std::mem::take(totals), MAX_CLIENTS / 2).collect();
        }
    }

    fn totals(&mut self) -> Totals {
        self.expire();

        let mut sums = Totals::new();
        for (client, traffic) in self.0.iter().flat_map(|(_, totals)| totals) {
            *sums.entry(client.clone()).or_default() += *traffic;
        }
        sums
    }

    fn expire(&mut self) {
        self.0.retain(|(start, _)| start.elapsed() < WINDOW);
    }
}

impl Counters {
    fn take(&self) -> ClientTraffic {
        ClientTraffic {
            requests: self.requests.swap(0, Relaxed),
            bytes_in: self.bytes_in.swap(0, Relaxed),
            bytes_out: self.bytes_out.swap(0, Relaxed),
        }
    }
}

impl Meter {
    pub(crate) fn new(clients: Arc<BusyClients>, connection: Option<u64>) -> Arc<Self> {
        Arc::new(Self { clients, connection, counters: Arc::default() })
    }

    pub(crate) fn count_response(&self, bytes: usize) {
        self.counters.bytes_out.fetch_add(bytes as u64, Relaxed);
    }

    fn identify(&self, client: &Arc<ClientIdentity>) {
        let Some(connection) = self.connection else { return };
        let mut table = self.clients.table();
        let previous = table.connections.insert(connection, (client.clone(), self.counters.clone()));

        // If only the user is new, the requests of the login count for that user.
        if let Some((previous, _)) = previous.filter(|(previous, _)| previous.client_id != client.client_id) {
            table.window.add(&previous, self.counters.take());
        }
    }
}

impl Drop for Meter {
    fn drop(&mut self) {
        let Some(connection) = self.connection else { return };
        let mut table = self.clients.table();

        if let Some((client, counters)) = table.connections.remove(&connection) {
            table.window.add(&client, counters.take());
        }
    }
}

impl RequestMeter {
    pub(crate) fn new(meter: Arc<Meter>) -> Self {
        Self { meter, identity: None }
    }

    pub(crate) fn count(&mut self, session: &Session, client_id: &str, bytes: usize) {
        let user = session.user().map(UserName::as_str);
        let client_id = shortened(client_id);

        if self
            .identity
            .as_ref()
            .is_none_or(|known| known.client_id != client_id || known.user.as_deref() != user)
        {
            let identity = Arc::new(ClientIdentity {
                user: user.map(str::to_owned),
                client_id: client_id.to_owned(),
                address: session.peer.ip().to_canonical(),
            });
            self.meter.identify(&identity);
            self.identity = Some(identity);
        }

        self.meter.counters.requests.fetch_add(1, Relaxed);
        self.meter.counters.bytes_in.fetch_add(bytes as u64, Relaxed);
    }
}

fn shortened(client_id: &str) -> &str {
    (0..=client_id.len().min(MAX_CLIENT_ID_BYTES))
        .rev()
        .find_map(|end| client_id.get(..end))
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn session() -> Session {
        let address = "127.0.0.1:9092".parse().unwrap();
        Session::new(address, address)
    }

    fn connect(clients: &Arc<BusyClients>, id: u64) -> RequestMeter {
        RequestMeter::new(Meter::new(clients.clone(), Some(id)))
    }

    #[tokio::test(start_paused = true)]
    async fn open_and_closed_connections_of_a_client_add_up_for_a_minute() {
        let clients = Arc::new(BusyClients::default());
        let mut open = connect(&clients, 1);
        open.count(&session(), "billing", 100);
        open.meter.count_response(7);
        connect(&clients, 2).count(&session(), "billing", 20);

        for _ in 0..2 {
            assert_eq!(
                clients.collect()[0].traffic,
                ClientTraffic { requests: 2, bytes_in: 120, bytes_out: 7 }
            );
            tokio::time::advance(WINDOW / 2).await;
        }
        assert!(clients.collect().is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn a_login_counts_for_its_user() {
        let clients = Arc::new(BusyClients::default());
        let session = session();
        let mut meter = connect(&clients, 1);

        meter.count(&session, "billing", 1);
        session.log_in(UserName::new("ann").unwrap());
        meter.count(&session, "billing", 1);

        let found = clients.collect();
        assert_eq!(found[0].client.user.as_deref(), Some("ann"));
        assert_eq!(found[0].traffic.requests, 2);
    }

    #[tokio::test(start_paused = true)]
    async fn many_long_client_ids_neither_fill_the_memory_nor_hide_a_busy_client() {
        let clients = Arc::new(BusyClients::default());
        let session = session();
        let mut meter = connect(&clients, 1);

        meter.count(&session, "busy", 1 << 20);
        for number in 0..3 * MAX_CLIENTS {
            meter.count(&session, &format!("{number}{}", "\u{20ac}".repeat(200)), 1);
        }
        drop(meter);

        let found = clients.collect();
        assert_eq!(found.len(), LISTED);
        assert_eq!(found[0].client.client_id, "busy");
        assert!(found.iter().all(|load| load.client.client_id.len() <= MAX_CLIENT_ID_BYTES));
        assert!(clients.table().window.totals().len() < MAX_CLIENTS);
        assert!(clients.table().connections.is_empty());
    }
}
