//! The clients of the Kafka port, with their connections and their shares of memory.
//!
//! A client is a [`Principal`]. Of the connections that the broker can hold, its share is seven eighths of what the established
//! connections of other clients leave. That is more than its share of a [pool](crate::pool), because a connection cannot wait for
//! its turn. The [`ConnectionConfigs`] apply on top.
//!
//! A connection is *pending*, and counts for its address, until it has authenticated or has sent a request that is not part of
//! authentication. A pending connection takes nothing from another client's share, and the oldest one makes way when a new
//! connection does not fit. An *established* connection is never closed for another one.
//!
//! The table is locked when a connection opens, is established or closes, and not for each request.

use std::collections::hash_map::Entry;
use std::collections::{BTreeSet, HashMap};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use manager_metadata::access::UserName;
use manager_metadata::alerts::Offender;
use manager_metadata::usage::Usage;
use parking_lot::Mutex;
use tokio::task::AbortHandle;

use crate::limits::Limits;
use crate::network_configs::ConnectionConfigs;
use crate::pool::{OFFENDER_PART, Pool, Share};
use crate::principal::Principal;
use crate::response_budget::ResponseBudget;

/// One client's shares of all memory pools.
#[derive(Clone, Debug)]
pub(crate) struct Shares {
    pub(crate) requests: Arc<Share>,
    pub(crate) responses: ResponseBudget,
}

/// The connection limit that was reached.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ConnectionLimit {
    #[error("too many connections: {client} has used up its share, limit={limit}")]
    Share { client: Principal, limit: usize },
    #[error("too many connections in total, limit={0}")]
    Total(usize),
    #[error("too many connections in total, max.connections={0}")]
    Configured(usize),
    #[error("too many connections from {ip}, max.connections.per.ip={limit}")]
    PerIp { ip: IpAddr, limit: usize },
}

/// All clients that have a connection.
#[derive(Debug)]
pub(crate) struct Clients {
    limit: usize,
    /// Shares that belong to no client. Those of clients come from the same pools.
    template: Shares,
    table: Mutex<Table>,
}

#[derive(Debug, Default)]
struct Table {
    configs: ConnectionConfigs,
    last_id: u64,
    connections: HashMap<u64, Connection>,
    clients: HashMap<Principal, Client>,
    /// The connections from each canonical address, of all users.
    addresses: HashMap<IpAddr, usize>,
    /// The established connections of all clients.
    established: usize,
}

#[derive(Debug)]
struct Connection {
    client: Principal,
    peer: SocketAddr,
    task: Option<AbortHandle>,
    /// Whether its user has been without a password since the connection was established.
    is_revoked: bool,
}

#[derive(Debug)]
struct Client {
    shares: Shares,
    /// By age, the oldest first.
    pending: BTreeSet<u64>,
    established: usize,
    has_reached_share: bool,
}

/// The entry of one connection, which is removed when this is dropped.
#[derive(Debug)]
pub(crate) struct Slot {
    clients: Arc<Clients>,
    id: u64,
}

/// A pending connection that has lost its slot to a new one. The caller closes it.
#[derive(Debug)]
pub(crate) struct Evicted {
    pub(crate) peer: SocketAddr,
    pub(crate) task: Option<AbortHandle>,
    pub(crate) reason: ConnectionLimit,
}

impl Shares {
    /// Shares of new pools.
    pub(crate) fn new(limits: &Limits) -> Self {
        let requests = Pool::new("kafka_requests", limits.all_in_flight_bytes, limits.max_request_bytes);
        Self {
            requests: requests.share(&Principal::Node),
            responses: ResponseBudget::new(limits, &Principal::Node),
        }
    }

    /// Empty shares of the same pools.
    pub(crate) fn for_client(&self, client: &Principal) -> Self {
        Self { requests: self.requests.pool().share(client), responses: self.responses.for_client(client) }
    }
}

impl Clients {
    /// Admits up to `limit` connections, whose clients get shares of the same pools as `template`.
    pub(crate) fn new(limit: usize, template: Shares) -> Arc<Self> {
        Arc::new(Self { limit, template, table: Mutex::default() })
    }

    /// How many connections are open.
    pub(crate) fn connections(&self) -> usize {
        self.table.lock().connections.len()
    }

    /// How many may be open.
    pub(crate) fn limit(&self) -> usize {
        self.limit.min(self.table.lock().configs.total)
    }

    /// Applies other configs to new connections. Those that are open stay.
    pub(crate) fn configure(&self, configs: ConnectionConfigs) {
        self.table.lock().configs = configs;
    }

    /// The use of the connections: in total, by the largest client, and by the address that is nearest to its limit.
    pub(crate) fn usage(&self) -> Vec<Usage> {
        const MORE: &str =
            "look for a client that leaks connections, or raise `ulimit -Hn` and the `memory` setting";
        let table = self.table.lock();
        let usage = |name, what, remedy, used: usize, max: usize| Usage {
            name,
            what,
            remedy,
            used: used as u64,
            max: max as u64,
        };

        let (remedy, total) = match table.configs.total {
            total if total < self.limit => ("raise max.connections", total),
            _ => (MORE, self.limit),
        };
        let largest = table.clients.values().max_by_key(|client| client.connections());
        let (used, own) = largest.map_or((0, 0), |client| (client.connections(), client.established));
        let share = share(self.limit, table.established - own);
        let mut all = vec![
            usage("kafka_connections", "Kafka connections", remedy, table.connections.len(), total),
            usage("kafka_connections_per_client", "Kafka connections of one client", MORE, used, share),
        ];

        // A limit of 0 blocks an address on purpose.
        let limited = table.addresses.iter().map(|(ip, count)| (*count, table.configs.of_ip(*ip)));
        let limited = limited.filter(|(_, limit)| (1..self.limit).contains(limit));
        all.extend(limited.max_by_key(|(count, limit)| count * 1000 / limit).map(|(count, limit)| {
            let remedy =
                "raise max.connections.per.ip or its overrides; the log lists the addresses that are refused";
            usage("kafka_connections_per_ip", "Kafka connections from one address", remedy, count, limit)
        }));
        all
    }

    /// Adds a pending connection, if necessary in place of another one.
    ///
    /// # Errors
    /// If it does not fit, and no pending connection can make way.
    pub(crate) fn admit(
        self: &Arc<Self>,
        peer: SocketAddr,
    ) -> Result<(Slot, Option<Evicted>), ConnectionLimit> {
        let mut table = self.table.lock();
        let principal = Principal::of_address(peer.ip());
        let ip = peer.ip().to_canonical();
        table.check_configs(ip)?;

        let limit = table.share(&principal, self.limit);
        let evicted = match table.clients.get_mut(&principal) {
            Some(client) if client.connections() >= limit => {
                client.has_reached_share = true;
                let oldest = client.pending.first().copied();
                Some(table.evict(oldest, ConnectionLimit::Share { client: principal.clone(), limit })?)
            }
            _ => None,
        };

        let evicted = if table.connections.len() < self.limit {
            evicted
        } else {
            // Among addresses with as many pending connections, the oldest connection goes.
            let pending = table.clients.values().map(|client| &client.pending);
            let most = pending.max_by_key(|ids| (ids.len(), std::cmp::Reverse(ids.first())));
            let oldest = most.and_then(BTreeSet::first).copied();
            Some(table.evict(oldest, ConnectionLimit::Total(self.limit))?)
        };

        *table.addresses.entry(ip).or_default() += 1;
        table.last_id += 1;
        let id = table.last_id;
        table.client(&principal, &self.template).pending.insert(id);
        table.connections.insert(id, Connection { client: principal, peer, task: None, is_revoked: false });
        Ok((Slot { clients: self.clone(), id }, evicted))
    }

    /// Remembers the task that serves the connection with this [id](Slot::id), for [`Evicted::task`].
    pub(crate) fn set_task(&self, id: u64, task: AbortHandle) {
        if let Some(connection) = self.table.lock().connections.get_mut(&id) {
            connection.task = Some(task);
        }
    }

    /// Marks the connections of the users that are deleted, so that they close even if the user is created again.
    pub(crate) fn revoke(&self, is_deleted: impl Fn(&UserName) -> bool) {
        for connection in self.table.lock().connections.values_mut() {
            connection.is_revoked |= matches!(&connection.client, Principal::User(user) if is_deleted(user));
        }
    }

    /// The clients that have used up a share and still hold most of it, sorted.
    pub(crate) fn offenders(&self) -> Vec<Offender> {
        let mut table = self.table.lock();
        let mut offenders = Vec::new();
        let established = table.established;
        for (principal, client) in &mut table.clients {
            let Shares { requests, responses } = &client.shares;
            offenders.extend(responses.shares().into_iter().chain([requests]).filter_map(|it| it.offender()));
            let (open, share) = (client.connections(), share(self.limit, established - client.established));
            client.has_reached_share &= open >= share - share / 8 && open >= self.limit / OFFENDER_PART;
            if client.has_reached_share {
                offenders.push(Offender::new(principal.to_string(), Offender::CONNECTIONS, open as u64));
            }
        }
        offenders.sort_unstable();
        offenders
    }
}

/// The connections that a client may have, if `others` established ones belong to other clients.
fn share(limit: usize, others: usize) -> usize {
    let left = limit.saturating_sub(others);
    left - left.div_ceil(8).min(left / 2)
}

impl Table {
    fn check_configs(&self, ip: IpAddr) -> Result<(), ConnectionLimit> {
        let limit = self.configs.of_ip(ip);
        if self.addresses.get(&ip).copied().unwrap_or(0) >= limit {
            Err(ConnectionLimit::PerIp { ip, limit })
        } else if self.connections.len() >= self.configs.total {
            Err(ConnectionLimit::Configured(self.configs.total))
        } else {
            Ok(())
        }
    }

    fn share(&self, principal: &Principal, limit: usize) -> usize {
        share(limit, self.established - self.clients.get(principal).map_or(0, |client| client.established))
    }

    fn client(&mut self, principal: &Principal, template: &Shares) -> &mut Client {
        self.clients.entry(principal.clone()).or_insert_with(|| Client {
            shares: template.for_client(principal),
            pending: BTreeSet::new(),
            established: 0,
            has_reached_share: false,
        })
    }

    fn evict(&mut self, id: Option<u64>, reason: ConnectionLimit) -> Result<Evicted, ConnectionLimit> {
        match id.and_then(|id| self.remove(id)) {
            Some(Connection { peer, task, .. }) => Ok(Evicted { peer, task, reason }),
            None => Err(reason),
        }
    }

    fn remove(&mut self, id: u64) -> Option<Connection> {
        let connection = self.connections.remove(&id)?;
        self.leave(id, &connection.client);
        if let Entry::Occupied(mut count) = self.addresses.entry(connection.peer.ip().to_canonical()) {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
            }
        }
        Some(connection)
    }

    /// Stops counting a connection for a client.
    fn leave(&mut self, id: u64, principal: &Principal) {
        let Some(client) = self.clients.get_mut(principal) else { return };
        if !client.pending.remove(&id) {
            client.established -= 1;
            self.established -= 1;
        }
        if client.connections() == 0 {
            self.clients.remove(principal);
        }
    }

    fn is_established(&self, id: u64) -> bool {
        let client = self.connections.get(&id).and_then(|connection| self.clients.get(&connection.client));
        client.is_some_and(|client| !client.pending.contains(&id))
    }
}

impl Client {
    fn connections(&self) -> usize {
        self.pending.len() + self.established
    }
}

impl Slot {
    pub(crate) fn id(&self) -> u64 {
        self.id
    }

    /// The shares of the client for which the connection counts. `None` if it was evicted.
    pub(crate) fn shares(&self) -> Option<Shares> {
        let table = self.clients.table.lock();
        Some(table.clients.get(&table.connections.get(&self.id)?.client)?.shares.clone())
    }

    /// Makes this an established connection of `principal`.
    ///
    /// # Errors
    /// If that client has used up its share, or the connection was evicted.
    pub(crate) fn establish(&self, principal: Principal) -> Result<(), ConnectionLimit> {
        let mut table = self.clients.table.lock();
        let total = self.clients.limit;
        let connection = table.connections.get_mut(&self.id).ok_or(ConnectionLimit::Total(total))?;
        connection.is_revoked = false;
        let before = connection.client.clone();
        let was_established = table.is_established(self.id);
        if was_established && before == principal {
            return Ok(());
        }
        let own = table.clients.get(&principal).map_or(0, |client| client.established);
        let limit = share(total, table.established - own - usize::from(was_established));
        if let Some(client) = table.clients.get_mut(&principal).filter(|_| own >= limit) {
            client.has_reached_share = true;
            return Err(ConnectionLimit::Share { client: principal, limit });
        }
        table.client(&principal, &self.clients.template).established += 1;
        table.established += 1;
        table.leave(self.id, &before);
        table.connections.entry(self.id).and_modify(|connection| connection.client = principal);
        Ok(())
    }

    pub(crate) fn is_established(&self) -> bool {
        self.clients.table.lock().is_established(self.id)
    }

    /// See [`Clients::revoke`].
    pub(crate) fn is_revoked(&self) -> bool {
        self.clients.table.lock().connections.get(&self.id).is_some_and(|connection| connection.is_revoked)
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let _connection = self.clients.table.lock().remove(self.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn clients(limit: usize) -> Arc<Clients> {
        Clients::new(limit, Shares::new(&Limits::default()))
    }

    fn peer(host: u8, port: u16) -> SocketAddr {
        ([10, 0, 0, host], port).into()
    }

    fn user(name: &str) -> Principal {
        Principal::User(UserName::new(name).unwrap())
    }

    fn log_in(clients: &Arc<Clients>, host: u8, name: &str) -> Result<Slot, ConnectionLimit> {
        let (slot, _) = clients.admit(peer(host, 0))?;
        slot.establish(user(name)).map(|()| slot)
    }

    #[test]
    fn a_user_has_one_share_from_all_addresses_and_users_of_one_address_have_their_own() {
        let clients = clients(32);
        let mut ann: Vec<Slot> = (0..28).map(|host| log_in(&clients, host, "ann").unwrap()).collect();
        assert_eq!(clients.offenders(), []);
        let refused = log_in(&clients, 99, "ann").unwrap_err();
        assert_eq!(refused.to_string(), "too many connections: User:ann has used up its share, limit=28");
        assert_eq!(clients.offenders(), [Offender::new("User:ann".to_owned(), Offender::CONNECTIONS, 28)]);

        let fill = |name| std::iter::from_fn(|| log_in(&clients, 0, name).ok()).collect::<Vec<_>>();
        let others = ["bob", "eve"].map(fill);
        assert_eq!(others.each_ref().map(Vec::len), [3, 1]);
        assert_eq!(log_in(&clients, 0, "max").unwrap_err(), ConnectionLimit::Total(32));
        drop(others);
        ann.truncate(4);
        assert_eq!((clients.offenders(), clients.connections()), (Vec::new(), 4));
        drop(ann);
        assert!(clients.table.lock().clients.is_empty());
        assert!(clients.table.lock().addresses.is_empty());
    }

    #[test]
    fn the_oldest_pending_connection_of_an_address_makes_way_for_a_login() {
        let clients = clients(8);
        let _pending: Vec<_> = (1..=7).map(|port| clients.admit(peer(1, port)).unwrap()).collect();
        let (slot, evicted) = clients.admit(peer(1, 8)).unwrap();
        let Evicted { peer: closed, reason, .. } = evicted.unwrap();
        assert_eq!(closed, peer(1, 1));
        assert_eq!(reason.to_string(), "too many connections: 10.0.0.1 has used up its share, limit=7");
        assert_eq!(slot.establish(user("ann")), Ok(()));
    }

    #[test]
    fn pending_connections_of_several_addresses_do_not_fill_the_port() {
        let clients = clients(8);
        let ann = log_in(&clients, 1, "ann").unwrap();
        let hosts = [2, 2, 2, 3, 3, 3, 3];
        let pending: Vec<_> = (0..).zip(hosts).map(|(port, host)| clients.admit(peer(host, port))).collect();
        let (_slot, evicted) = clients.admit(peer(4, 0)).unwrap();
        let Evicted { peer: closed, reason, .. } = evicted.unwrap();
        assert_eq!((closed, reason), (peer(3, 3), ConnectionLimit::Total(8)));
        assert!(ann.is_established() && pending[3].as_ref().unwrap().0.shares().is_none());
        assert_eq!(clients.connections(), 8);
    }

    fn used(clients: &Clients) -> Vec<(u64, u64)> {
        clients.usage().iter().map(|usage| (usage.used, usage.max)).collect()
    }

    #[test]
    fn the_usage_shows_the_total_and_the_share_of_the_largest_client() {
        let clients = clients(100);
        assert_eq!(used(&clients), [(0, 100), (0, 87)]);
        let names = ["ann"; 60].into_iter().chain(["bob"; 20]);
        let _open: Vec<_> = names.map(|name| log_in(&clients, 1, name).unwrap()).collect();
        assert_eq!(used(&clients), [(80, 100), (60, 70)]);
    }

    #[test]
    fn configured_limits_refuse_new_connections_of_any_user_and_close_none() {
        let clients = clients(100);
        let overrides = [(peer(2, 0).ip(), 3), (peer(3, 0).ip(), 0)].into();
        clients.configure(ConnectionConfigs { total: 6, per_ip: 2, overrides });
        let fill = |host| std::iter::from_fn(|| log_in(&clients, host, "ann").ok()).collect::<Vec<_>>();
        let open = [1, 2, 3, 4].map(fill);
        assert_eq!(open.each_ref().map(Vec::len), [2, 3, 0, 1]);
        let refusal = |host| clients.admit(peer(host, 0)).unwrap_err().to_string();
        assert_eq!(refusal(1), "too many connections from 10.0.0.1, max.connections.per.ip=2");
        assert_eq!(refusal(4), "too many connections in total, max.connections=6");
        assert_eq!(clients.usage().iter().filter_map(Usage::problem).count(), 2);

        clients.configure(ConnectionConfigs { total: 1, ..ConnectionConfigs::default() });
        assert_eq!(used(&clients), [(6, 1), (6, 87)]);
        drop(open);
        assert_eq!(fill(3).len(), 1);
    }

    #[test]
    fn a_host_cannot_gain_shares_with_more_ipv6_addresses() {
        let principal = |address: &str| Principal::of_address(address.parse().unwrap()).to_string();
        assert_eq!(principal("2001:db8::1:2:3:4"), "2001:db8::/64");
        assert_eq!(principal("::ffff:10.0.0.1"), "10.0.0.1");
    }
}
