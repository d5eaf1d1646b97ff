//! The identity by which clients share the connections and the memory of a broker.

use std::fmt;
use std::net::{IpAddr, Ipv6Addr};

use manager_metadata::access::UserName;

/// Whose share a connection uses.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Principal {
    /// An authenticated user, from any address.
    User(UserName),
    /// The nodes of the cluster, by their certificates.
    Node,
    /// Everyone else at an IPv4 address, or in an IPv6 /64 network.
    Address(IpAddr),
    /// The requests from such an address that claim to be signed by a user. Only their bodies can prove that.
    Claimed(UserName, IpAddr),
}

impl Principal {
    /// The principal of an unauthenticated client. A host can choose any address of its /64 network.
    pub fn of_address(address: IpAddr) -> Self {
        Self::Address(host_of(address))
    }

    /// The principal of a request whose signature is not verified yet. A false claim from another address
    /// does not delay the user.
    pub fn claimed(user: UserName, address: IpAddr) -> Self {
        Self::Claimed(user, host_of(address))
    }
}

fn host_of(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() & (u128::MAX << 64)).into(),
        address => address,
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::User(user) => write!(f, "User:{}", user.as_str()),
            Self::Node => f.write_str("nodes"),
            Self::Address(IpAddr::V4(address)) => write!(f, "{address}"),
            Self::Address(IpAddr::V6(network)) => write!(f, "{network}/64"),
            Self::Claimed(user, address) => {
                write!(f, "User:{} at {}", user.as_str(), Self::Address(*address))
            }
        }
    }
}
