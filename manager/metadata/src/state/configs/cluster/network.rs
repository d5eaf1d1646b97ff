//! The cluster configs of connections and sessions. Each applies to every broker by itself.

use crate::state::Metadata;
use crate::state::configs::definition::{host_count, items};
use crate::state::configs::table::{config, int, long};
use crate::state::configs::{ConfigDef, Syntax};

pub(super) const CONFIGS: &[ConfigDef] = &[
    CONNECTIONS_MAX_IDLE_MS,
    FETCH_MAX_BYTES,
    MAX_SHARE_SESSIONS,
    MAX_CONNECTIONS,
    MAX_CONNECTIONS_PER_IP,
    MAX_CONNECTIONS_PER_IP_OVERRIDES,
    SOCKET_REQUEST_MAX_BYTES,
];

/// `connections.max.idle.ms`
pub const CONNECTIONS_MAX_IDLE_MS: ConfigDef = config(
    "connections.max.idle.ms",
    None,
    long(600_000, -1),
    "A Kafka connection with no request in flight is closed after this long, but no sooner than after 100 ms. -1 means that \
     idle connections stay open.",
);

/// `fetch.max.bytes`
pub const FETCH_MAX_BYTES: ConfigDef = config(
    "fetch.max.bytes",
    None,
    int(50 << 20, 1024, i32::MAX),
    "The maximum number of bytes of records in one fetch response. The first batch is returned even if it is larger. A \
     value above 50 MiB is treated as 50 MiB.",
);

/// `group.share.max.share.sessions`
pub const MAX_SHARE_SESSIONS: ConfigDef = config(
    "group.share.max.share.sessions",
    None,
    int(i32::MAX, 1, i32::MAX),
    "The maximum number of share sessions on one broker. The broker's memory for share sessions also limits their number.",
);

/// `max.connections`
pub const MAX_CONNECTIONS: ConfigDef = config(
    "max.connections",
    None,
    int(i32::MAX, 0, i32::MAX),
    "The maximum number of Kafka connections to one broker, including connections from other brokers. The broker's \
     open-file limit and its memory also limit the number of connections.",
);

/// `max.connections.per.ip`
pub const MAX_CONNECTIONS_PER_IP: ConfigDef = config(
    "max.connections.per.ip",
    None,
    int(i32::MAX, 0, i32::MAX),
    "The maximum number of Kafka connections from one IP address to one broker. Leave enough for the connections that \
     brokers open to each other.",
);

/// `max.connections.per.ip.overrides`
pub const MAX_CONNECTIONS_PER_IP_OVERRIDES: ConfigDef = config(
    "max.connections.per.ip.overrides",
    None,
    Syntax::HostCounts,
    "Overrides `max.connections.per.ip` for individual hosts. A broker resolves the host names when it starts and when this \
     config changes.",
);

/// `socket.request.max.bytes`
pub const SOCKET_REQUEST_MAX_BYTES: ConfigDef = config(
    "socket.request.max.bytes",
    None,
    int(100 << 20, 1024, i32::MAX),
    "The maximum size of a request. The broker closes a connection that sends a larger request. The effective limit is at \
     most 100 MiB, and at most a sixteenth of the broker's memory.",
);

impl Metadata {
    /// The hosts of [`MAX_CONNECTIONS_PER_IP_OVERRIDES`], each with its limit.
    pub fn connection_overrides(&self) -> impl Iterator<Item = (&str, u32)> {
        items(self.cluster_config(&MAX_CONNECTIONS_PER_IP_OVERRIDES).unwrap_or_default())
            .filter_map(host_count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_override_names_a_host_and_a_number() {
        let normalized = |text| MAX_CONNECTIONS_PER_IP_OVERRIDES.normalize(text).ok();
        assert_eq!(normalized(" nat.example:100, 10.0.0.7:0").as_deref(), Some("nat.example:100,10.0.0.7:0"));
        assert_eq!(normalized("").as_deref(), Some(""));
        assert_eq!(["[::1]:5", "::1:5"].map(host_count), [Some(("::1", 5)); 2]);
        for invalid in ["10.0.0.7", "10.0.0.7:-1", ":5", "a b:5", "10.0.0.0/8:5", "a:1,,b:2"] {
            assert_eq!(normalized(invalid), None, "{invalid}");
        }
    }
}
