//! The limits of the HTTP API, which follow the broker's memory and its limit on open files.
//!
//! One address may have three quarters of the connections. All requests that wait for messages and all idle connections
//! together have fewer than that. So even behind one load balancer, idle workers leave room for producers, probes and scrapes.

use std::time::Duration;

use flotilla_ops::http::ConnectionLimits;

use crate::permits::Pool;

/// Clients have this long for a request and its response. It is longer than the longest wait for messages and all retries.
const CONNECTION_TIME: Duration = Duration::from_secs(60);

/// What the HTTP API may hold at one time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HttpLimits {
    /// Connections of clients.
    pub connections: usize,
    /// Connections on which this broker waits for messages at other brokers.
    pub watches: usize,
    /// Connections to one other broker for all other requests.
    pub calls: usize,
    /// Requests that read messages or list groups. Each needs some megabytes.
    pub readers: usize,
    /// Request bodies, in bytes. A quarter is set aside for those that wait for a quota.
    pub body_bytes: usize,
    /// Responses without messages that are not sent yet, in bytes.
    pub listed_bytes: usize,
    /// Responses with messages that are not sent yet, in bytes.
    pub unsent_bytes: usize,
}

impl HttpLimits {
    pub(crate) fn server(&self) -> ConnectionLimits {
        ConnectionLimits {
            time: CONNECTION_TIME,
            connections: self.connections,
            per_address: self.sixteenths(12),
            idle: self.sixteenths(1),
        }
    }

    /// The share of a principal is below that of an address, which users may have in common.
    pub(crate) fn requests(&self) -> Pool {
        pool(self.connections, self.sixteenths(11))
    }

    pub(crate) fn waiting(&self) -> Pool {
        pool(self.sixteenths(10), self.sixteenths(8))
    }

    pub(crate) fn reading(&self) -> Pool {
        pool(self.readers, self.readers / 2)
    }

    pub(crate) fn bodies(&self) -> Pool {
        pool(self.body_bytes / 4 * 3, self.body_bytes / 4)
    }

    pub(crate) fn throttled_bodies(&self) -> Pool {
        pool(self.body_bytes / 4, self.body_bytes / 8)
    }

    pub(crate) fn listed(&self) -> Pool {
        pool(self.listed_bytes, self.listed_bytes / 4)
    }

    pub(crate) fn unsent(&self) -> Pool {
        pool(self.unsent_bytes, self.unsent_bytes / 4)
    }

    /// The largest response, in bytes. As JSON, values can be 6 times as long, and headers 12 times.
    pub(crate) fn response_bytes(&self) -> usize {
        self.unsent_bytes / 2
    }

    fn sixteenths(&self, count: usize) -> usize {
        self.connections * count / 16
    }
}

fn pool(total: usize, share: usize) -> Pool {
    let [total, share] = [total, share].map(|units| u32::try_from(units).unwrap_or(u32::MAX));
    Pool::new(total, share)
}
