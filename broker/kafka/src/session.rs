//! The client at the other end of a connection.
//!
//! It is known by its address, by its user once it has logged in, and by the software that it names in its ApiVersions
//! request (KIP-511).

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::OnceLock;
use std::time::Duration;

use broker_core::service::BrokerAddress;
use flotilla_ops::identity::{Identity, Subject};
use manager_metadata::access::{Access, NoUser, Operation, Resource, UserName};
use manager_metadata::configs::Author;
use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

use crate::apis::{FetchSession, Routes};
use crate::clients::Slot;
use crate::late::Standing;
use crate::listener::{Addresses, Login};
use broker_core::service::Sending;

use crate::principal::Principal;
use crate::sasl::{LoginError, Method, SaslState};
use crate::share_session::OpenedSessions;

/// Facts about the client of one connection, for its requests and for log lines.
#[derive(Debug)]
pub struct Session {
    /// The client's address.
    pub peer: SocketAddr,
    /// The address of this broker that the client connected to.
    pub(crate) listener: SocketAddr,
    addresses: Addresses,
    login_rule: Login,
    is_encrypted: bool,
    pub(crate) sending: Sending,
    certified: Certified,
    /// The user and the address for which the client claims to relay a request. The claim is unverified, so it only
    /// restricts the client.
    claimed: Option<(Option<UserName>, IpAddr)>,
    login: Mutex<SaslState>,
    user: OnceLock<UserName>,
    /// The mechanism of the SASL login.
    method: OnceLock<Method>,
    /// When the login ends, if it does.
    login_ends: Mutex<Option<Instant>>,
    paused_until: Mutex<Option<Instant>>,
    /// When the last request ended, or else the connection began.
    idle_since: Mutex<Instant>,
    software: OnceLock<Software>,
    fetch_session: Mutex<Option<Box<FetchSession>>>,
    /// The share sessions that end with this connection.
    pub(crate) share_sessions: OpenedSessions,
    fetch_routes: Mutex<Option<Box<Routes>>>,
    pub(crate) standing: Standing,
    /// `None` if the client did not come through the Kafka port.
    slot: Option<Slot>,
}

/// Who a client is by its certificate.
#[derive(Debug)]
enum Certified {
    /// It has shown none.
    Unknown,
    Node,
    /// With the user that the mapping rules gave the subject when the client connected.
    Client(Subject, Result<UserName, NoUser>),
}

/// The name and the version of a client library, such as "librdkafka 2.3.0".
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Software {
    name: String,
    version: String,
}

impl Session {
    /// An unauthenticated client that has connected from `peer` to `listener`.
    pub fn new(peer: SocketAddr, listener: SocketAddr) -> Self {
        Self {
            peer,
            listener,
            addresses: Addresses::Registered,
            login_rule: Login::Cluster,
            is_encrypted: false,
            sending: Sending::FromMemory,
            certified: Certified::Unknown,
            claimed: None,
            login: Mutex::default(),
            user: OnceLock::new(),
            method: OnceLock::new(),
            login_ends: Mutex::default(),
            paused_until: Mutex::default(),
            idle_since: Mutex::new(Instant::now()),
            software: OnceLock::new(),
            fetch_session: Mutex::default(),
            share_sessions: OpenedSessions::default(),
            fetch_routes: Mutex::default(),
            standing: Standing::new(),
            slot: None,
        }
    }

    /// An unauthenticated client of the HTTP port.
    pub fn of_http(peer: SocketAddr) -> Self {
        Self::new(peer, (Ipv4Addr::LOCALHOST, 0).into())
    }

    /// The same client, which claims to relay the request of this user from this address.
    #[must_use]
    pub fn claiming(self, user: Option<UserName>, from: IpAddr) -> Self {
        Self { claimed: Some((user, from)), ..self }
    }

    /// Whether the ACLs permit this to the client, and to any client for which it [relays](Self::claiming).
    pub fn is_permitted(&self, access: &Access, operation: Operation, resource: &Resource<&str>) -> bool {
        let permits = |user, from| access.permits(user, from, operation, resource);

        permits(self.user(), self.peer.ip())
            && self.claimed.as_ref().is_none_or(|(user, from)| permits(user.as_ref(), *from))
    }

    /// The same client, whose connection keeps this slot until the session ends.
    pub(crate) fn with_slot(self, slot: Slot) -> Self {
        Self { slot: Some(slot), ..self }
    }

    /// The entry of this connection among those of all clients.
    pub(crate) fn slot(&self) -> Option<&Slot> {
        self.slot.as_ref()
    }

    /// Whose shares this connection should use.
    pub(crate) fn principal(&self) -> Principal {
        match self.user() {
            Some(user) => Principal::User(user.clone()),
            None if self.is_node() => Principal::Node,
            None => Principal::of_address(self.peer.ip()),
        }
    }

    /// The same client, whose connection is encrypted if `is_encrypted` is true.
    pub(crate) fn with_encryption(self, is_encrypted: bool) -> Self {
        Self { is_encrypted, ..self }
    }

    /// The same client, whose responses go unchanged into a socket.
    pub(crate) fn on_plain_socket(self) -> Self {
        Self { sending: Sending::FromFiles, ..self }
    }

    /// The same client, which has shown the certificate of this holder.
    pub fn with_certificate(self, holder: Option<Identity>, access: &Access) -> Self {
        let certified = match holder {
            None => Certified::Unknown,
            Some(Identity::Node) => Certified::Node,
            Some(Identity::Client(subject)) => {
                let user = user_of(&subject, access);
                Certified::Client(subject, user)
            }
        };
        Self { certified, ..self }
    }

    /// The subject of the client's certificate and the cause, if that certificate has no user.
    pub fn subject_without_user(&self) -> Option<(&str, &NoUser)> {
        match &self.certified {
            Certified::Client(subject, Err(why)) => Some((&subject.name, why)),
            _ => None,
        }
    }

    /// Whether the client is known by its certificate, and the mapping rules now give that certificate another user.
    pub(crate) fn is_renamed(&self, access: &Access) -> bool {
        let Certified::Client(subject, user) = &self.certified else { return false };
        !self.has_logged_in() && user_of(subject, access).as_ref().ok() != user.as_ref().ok()
    }

    /// Whether a node of the cluster asks, which may do everything.
    pub(crate) fn is_node(&self) -> bool {
        matches!(self.certified, Certified::Node)
    }

    /// Whether the client has no login, and is on another machine. A client on this machine connects from a loopback
    /// address, or from the very address that it connects to.
    pub fn is_remote_anonymous(&self) -> bool {
        let own = self.listener.ip().to_canonical();
        let is_here = |from: IpAddr| from.to_canonical().is_loopback() || from.to_canonical() == own;
        let is_local =
            is_here(self.peer.ip()) && self.claimed.as_ref().is_none_or(|(_, from)| is_here(*from));

        !is_local && self.user().is_none() && !self.is_node()
    }

    /// Whether only this broker can read what the client sends.
    pub(crate) fn is_encrypted(&self) -> bool {
        self.is_encrypted
    }

    /// The same client, which came through a listener with these settings.
    pub(crate) fn through(self, addresses: Addresses, login_rule: Login) -> Self {
        Self { addresses, login_rule, ..self }
    }

    /// Whether the client's listener requires a login.
    pub(crate) fn login_rule(&self) -> Login {
        self.login_rule
    }

    /// The host and the port at which this client reaches a broker.
    pub(crate) fn address_of<'a>(&'a self, broker: &'a BrokerAddress) -> (&'a str, u16) {
        self.addresses.of(broker)
    }

    /// The same brokers, with the addresses at which this client reaches them.
    pub(crate) fn reachable(&self, brokers: Vec<BrokerAddress>) -> Vec<BrokerAddress> {
        let reachable = |broker| {
            let (host, port) = self.address_of(&broker);
            BrokerAddress { host: host.to_owned(), port, ..broker }
        };
        brokers.into_iter().map(reachable).collect()
    }

    /// Notes that a request has ended.
    pub(crate) fn note_activity(&self) {
        *self.idle_since.lock() = Instant::now();
    }

    /// The time since the last request has ended, or else since the connection began.
    pub(crate) fn idle_for(&self) -> Duration {
        self.idle_since.lock().elapsed()
    }

    /// Takes how far the login has come, and leaves none.
    pub(crate) fn take_login(&self) -> SaslState {
        std::mem::take(&mut *self.login.lock())
    }

    /// Remembers how far the login has come.
    pub(crate) fn set_login(&self, login: SaslState) {
        *self.login.lock() = login;
    }

    /// Whether the client has chosen a SASL mechanism, and owes its next message.
    pub(crate) fn is_authenticating(&self) -> bool {
        !matches!(*self.login.lock(), SaslState::NotBegun)
    }

    /// The user that has logged in or, without a login, that of the certificate.
    pub fn user(&self) -> Option<&UserName> {
        match &self.certified {
            Certified::Client(_, user) => self.user.get().or(user.as_ref().ok()),
            _ => self.user.get(),
        }
    }

    /// The user whose ACLs apply. That is `ANONYMOUS` if the client has no login, and its listener needs none.
    pub(crate) fn user_for_acls(&self) -> Option<&UserName> {
        self.user().or_else(|| (self.login_rule == Login::Optional).then(UserName::anonymous))
    }

    /// Who the client is, for the record of a change.
    pub fn author(&self) -> Author {
        match self.user() {
            Some(user) => Author::User(user.clone()),
            None if self.is_node() => Author::Node,
            None => Author::Anonymous(self.peer.ip()),
        }
    }

    /// Whether the client has logged in with a password or a token.
    pub(crate) fn has_logged_in(&self) -> bool {
        self.user.get().is_some()
    }

    /// The user that has logged in with a password, and not with a token or a certificate.
    pub(crate) fn user_of_password(&self) -> Option<&UserName> {
        self.user.get().filter(|_| self.method() != Some(Method::Token))
    }

    /// Remembers who has logged in with SASL, and when that login ends. The same user may log in again (KIP-368).
    ///
    /// # Errors
    /// [`LoginError::Unexpected`] if it is another user.
    pub(crate) fn log_in_until(
        &self,
        user: UserName,
        method: Method,
        end: Option<Instant>,
    ) -> Result<(), LoginError> {
        if *self.user.get_or_init(|| user.clone()) != user {
            return Err(LoginError::Unexpected);
        }

        self.method.get_or_init(|| method);
        *self.login_ends.lock() = end;
        Ok(())
    }

    /// The mechanism with which the client has logged in.
    pub(crate) fn method(&self) -> Option<Method> {
        self.method.get().copied()
    }

    /// When the login ends. `None` if it does not.
    pub(crate) fn login_ends(&self) -> Option<Instant> {
        *self.login_ends.lock()
    }

    /// Remembers who has proven to be this user. Only the first call has an effect.
    pub fn log_in(&self, user: UserName) {
        let _ = self.user.set(user);
    }

    /// Makes the next request of this connection wait. An earlier call may have made it wait longer.
    pub(crate) fn pause_until(&self, until: Instant) {
        let mut paused_until = self.paused_until.lock();
        *paused_until = (*paused_until).max(Some(until));
    }

    /// Until when the next request waits; `None` if it never had to.
    pub(crate) fn paused_until(&self) -> Option<Instant> {
        *self.paused_until.lock()
    }

    /// The fetch session of this connection, while no request uses it.
    pub(crate) fn fetch_session(&self) -> MutexGuard<'_, Option<Box<FetchSession>>> {
        self.fetch_session.lock()
    }

    /// Where this consumer was sent, if it names its rack and no request uses that.
    pub(crate) fn fetch_routes(&self) -> MutexGuard<'_, Option<Box<Routes>>> {
        self.fetch_routes.lock()
    }

    /// The client's software; `None` until it has named it. Old clients never do.
    pub(crate) fn software(&self) -> Option<&Software> {
        self.software.get()
    }

    /// Remembers the client's software. Only the first call has an effect.
    pub(crate) fn set_software(&self, name: &str, version: &str) {
        self.software.get_or_init(|| Software { name: shortened(name), version: shortened(version) });
    }
}

impl fmt::Display for Software {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.name.escape_debug(), self.version.escape_debug())
    }
}

fn user_of(subject: &Subject, access: &Access) -> Result<UserName, NoUser> {
    access.principal_rules().user(&subject.name, subject.common_name.as_deref())
}

/// Clients choose these texts, so they could be very long.
fn shortened(text: &str) -> String {
    text.chars().take(64).collect()
}
