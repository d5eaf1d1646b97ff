//! The load that a Kafka client causes on a broker, as the broker reports it to the managers.

use std::net::IpAddr;
use std::ops::AddAssign;

use serde::{Deserialize, Serialize};

/// In the ranking of clients, a request counts like this many bytes.
const REQUEST_WEIGHT: u64 = 1024;

/// The traffic of one client with one broker in the last minute.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientLoad {
    /// Who causes the load.
    #[serde(flatten)]
    pub client: ClientIdentity,
    /// The sum over all connections of the client.
    #[serde(flatten)]
    pub traffic: ClientTraffic,
}

/// Connections that agree in all these values count as one client.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ClientIdentity {
    /// `None` if the client has not authenticated.
    pub user: Option<String>,
    /// The client chooses this text, so escape it for display.
    pub client_id: String,
    /// The address that the client connects from.
    pub address: IpAddr,
}

/// Requests and their sizes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientTraffic {
    /// The number of requests.
    pub requests: u64,
    /// The bytes of the requests.
    pub bytes_in: u64,
    /// The bytes of the responses.
    pub bytes_out: u64,
}

impl ClientTraffic {
    /// Ranks clients, so that both large requests and many small requests stand out.
    pub fn weight(&self) -> u64 {
        self.requests
            .saturating_mul(REQUEST_WEIGHT)
            .saturating_add(self.bytes_in)
            .saturating_add(self.bytes_out)
    }
}

impl AddAssign for ClientTraffic {
    fn add_assign(&mut self, other: Self) {
        self.requests += other.requests;
        self.bytes_in += other.bytes_in;
        self.bytes_out += other.bytes_out;
    }
}
