//! The clients of the Kafka port, with their connections and their shares of memory.
//!
//! A client is a [`Principal`]. Its share of the connections follows the same rule as that of a [pool](crate::pool): half of
//! what the established connections of other clients leave.
//!
//! A connection is *pending*, and counts for its address, until it has authenticated or has sent a request that is not part of
//! authentication. A pending connection takes nothing from another client's share, and the oldest one makes way when a new
//! connection does not fit. An *established* connection is never closed for another one.
//!
//! The table is locked when a connection opens, is established or closes, and not for each request.

use std::collections::{BTreeSet, HashMap};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use manager_metadata::access::UserName;
use manager_metadata::alerts::Offender;
use tokio::task::AbortHandle;

use crate::limits::Limits;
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
    #[error("too many connections of all clients together, limit={0}")]
    Total(usize),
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
    last_id: u64,
    connections: HashMap<u64, Connection>,
    clients: HashMap<Principal, Client>,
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
        self.table().connections.len()
    }

    /// Adds a pending connection, if necessary in place of another one.
    ///
    /// # Errors
    /// If it does not fit, and no pending connection can make way.
    pub(crate) fn admit(
        self: &Arc<Self>,
        peer: SocketAddr,
    ) -> Result<(Slot, Option<Evicted>), ConnectionLimit> {
        let (mut table, principal) = (self.table(), Principal::of_address(peer.ip()));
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
        table.last_id += 1;
        let id = table.last_id;
        table.client(&principal, &self.template).pending.insert(id);
        table.connections.insert(id, Connection { client: principal, peer, task: None, is_revoked: false });
        Ok((Slot { clients: self.clone(), id }, evicted))
    }

    /// Remembers the task that serves the connection with this [id](Slot::id), for [`Evicted::task`].
    pub(crate) fn set_task(&self, id: u64, task: AbortHandle) {
        if let Some(connection) = self.table().connections.get_mut(&id) {
            connection.task = Some(task);
        }
    }

    /// Marks the connections of the users that are deleted, so that they close even if the user is created again.
    pub(crate) fn revoke(&self, is_deleted: impl Fn(&UserName) -> bool) {
        for connection in self.table().connections.values_mut() {
            connection.is_revoked |= matches!(&connection.client, Principal::User(user) if is_deleted(user));
        }
    }

    /// The clients that have used up a share and still hold most of it, sorted.
    pub(crate) fn offenders(&self) -> Vec<Offender> {
        let (mut table, mut offenders) = (self.table(), Vec::new());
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

    fn table(&self) -> MutexGuard<'_, Table> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The connections that a client may have, if `others` established ones belong to other clients.
fn share(limit: usize, others: usize) -> usize {
    limit.saturating_sub(others).div_ceil(2)
}

impl Table {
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
        let table = self.clients.table();
        Some(table.clients.get(&table.connections.get(&self.id)?.client)?.shares.clone())
    }

    /// Makes this an established connection of `principal`.
    ///
    /// # Errors
    /// If that client has used up its share, or the connection was evicted.
    pub(crate) fn establish(&self, principal: Principal) -> Result<(), ConnectionLimit> {
        let (mut table, total) = (self.clients.table(), self.clients.limit);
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
        self.clients.table().is_established(self.id)
    }

    /// See [`Clients::revoke`].
    pub(crate) fn is_revoked(&self) -> bool {
        self.clients.table().connections.get(&self.id).is_some_and(|connection| connection.is_revoked)
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let _connection = self.clients.table().remove(self.id);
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
        let clients = clients(16);
        let mut ann: Vec<Slot> = (0..8).map(|host| log_in(&clients, host, "ann").unwrap()).collect();
        assert_eq!(clients.offenders(), []);
        let refused = log_in(&clients, 9, "ann").unwrap_err();
        assert_eq!(refused.to_string(), "too many connections: User:ann has used up its share, limit=8");
        assert_eq!(clients.offenders(), [Offender::new("User:ann".to_owned(), Offender::CONNECTIONS, 8)]);

        let fill = |name| std::iter::from_fn(|| log_in(&clients, 0, name).ok()).collect::<Vec<_>>();
        let others = ["bob", "eve", "joe", "kim"].map(fill);
        assert_eq!(others.each_ref().map(Vec::len), [4, 2, 1, 1]);
        assert_eq!(log_in(&clients, 0, "max").unwrap_err(), ConnectionLimit::Total(16));
        drop(others);
        ann.truncate(4);
        assert_eq!((clients.offenders(), clients.connections()), (Vec::new(), 4));
        drop(ann);
        assert!(clients.table().clients.is_empty());
    }

    #[test]
    fn the_oldest_pending_connection_of_an_address_makes_way_for_a_login() {
        let clients = clients(8);
        let _pending: Vec<_> = (1..=4).map(|port| clients.admit(peer(1, port)).unwrap()).collect();
        let (slot, evicted) = clients.admit(peer(1, 5)).unwrap();
        let Evicted { peer: closed, reason, .. } = evicted.unwrap();
        assert_eq!(closed, peer(1, 1));
        assert_eq!(reason.to_string(), "too many connections: 10.0.0.1 has used up its share, limit=4");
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

    #[test]
    fn a_host_cannot_gain_shares_with_more_ipv6_addresses() {
        let principal = |address: &str| Principal::of_address(address.parse().unwrap()).to_string();
        assert_eq!(principal("2001:db8::1:2:3:4"), "2001:db8::/64");
        assert_eq!(principal("::ffff:10.0.0.1"), "10.0.0.1");
    }
}
