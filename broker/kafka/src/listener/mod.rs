//! The listeners of a broker. Each has its own advertised addresses, its own encryption, and its own rule for logins.

mod addresses;
mod chain;
mod tls;

use std::sync::Arc;

use flotilla_ops::identity::Identity;
use raft_net::Certificates;
use tokio::net::TcpListener;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::pki_types::CertificateDer;

pub use self::addresses::{Addresses, OUTSIDE_LISTENER, OutsideAddresses, OutsideAddressesError};
pub use self::tls::{ListenerFiles, ListenerTls};

/// Where a broker accepts Kafka clients.
#[derive(Debug)]
pub struct Listener {
    /// The bound socket.
    pub socket: TcpListener,
    /// The addresses that its clients are told.
    pub addresses: Addresses,
    /// How its connections are encrypted.
    pub encryption: Encryption,
    /// Whether its clients must log in.
    pub login: Login,
}

impl Listener {
    /// The listener `kafka` with its defaults. It uses TLS if there are `certificates`.
    pub fn new(socket: TcpListener, certificates: Option<Arc<Certificates>>) -> Self {
        let encryption = certificates.map_or(Encryption::Off, Encryption::Node);
        Self { socket, addresses: Addresses::Registered, encryption, login: Login::Cluster }
    }
}

/// Whether the clients of a listener must log in.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Login {
    /// Only while the cluster's access control is on.
    #[default]
    Cluster,
    /// Never. A client without a login is the user `ANONYMOUS`.
    Optional,
    /// Always, with SASL or with a certificate.
    Required,
    /// Always, and each client must show a certificate.
    Certificate,
}

impl Login {
    /// Whether clients must log in even while access control is off.
    pub fn is_always_required(self) -> bool {
        matches!(self, Self::Required | Self::Certificate)
    }

    /// Whether a client needs no login, given the state of the cluster's access control.
    pub(crate) fn admits_anonymous(self, is_access_on: bool) -> bool {
        self == Self::Optional || self == Self::Cluster && !is_access_on
    }
}

/// How a listener encrypts.
#[derive(Clone, Debug)]
pub enum Encryption {
    /// Not at all.
    Off,
    /// With the node's certificate. The cluster's authority vouches for clients and for nodes.
    Node(Arc<Certificates>),
    /// With its own certificate, its own authority for clients, or both.
    Own(Arc<ListenerTls>),
}

impl Encryption {
    /// Whether the listener uses TLS.
    pub fn is_on(&self) -> bool {
        !matches!(self, Self::Off)
    }

    /// Declares that clients connect to this host, so that a renewed certificate cannot lose the host.
    pub fn require_host(&self, host: &str) {
        match self {
            Self::Off => {}
            Self::Node(certificates) => certificates.require_host(host),
            Self::Own(tls) => tls.require_host(host),
        }
    }

    /// The configuration for the next handshake.
    pub(crate) fn config(&self) -> Option<Arc<ServerConfig>> {
        match self {
            Self::Off => None,
            Self::Node(certificates) => Some(certificates.for_clients()),
            Self::Own(tls) => Some(tls.config()),
        }
    }

    /// The listener's TLS, unless the listener presents the node's certificate.
    pub(crate) fn with_own_certificate(&self) -> Option<&ListenerTls> {
        match self {
            Self::Own(tls) if tls.files().identity.is_some() => Some(tls),
            _ => None,
        }
    }

    /// Who holds a certificate that the handshake has verified.
    pub(crate) fn identify(&self, certificate: &CertificateDer<'_>) -> Option<Identity> {
        match self {
            Self::Node(_) => Identity::in_cluster(certificate),
            Self::Off | Self::Own(_) => Identity::of_client(certificate),
        }
    }
}
