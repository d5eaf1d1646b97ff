//! The cluster configs of group coordinators.

use crate::state::configs::ConfigDef;
use crate::state::configs::table::{config, int, long};

pub(super) const CONFIGS: &[ConfigDef] = &[
    GROUP_CONSUMER_MAX_SIZE,
    GROUP_COORDINATOR_MAX_BYTES,
    GROUP_INITIAL_REBALANCE_DELAY_MS,
    GROUP_MAX_SESSION_TIMEOUT_MS,
    GROUP_MAX_SIZE,
    GROUP_MIN_SESSION_TIMEOUT_MS,
    GROUP_SHARE_EXPIRATION_MS,
    GROUP_SHARE_MAX_SIZE,
    OFFSET_METADATA_MAX_BYTES,
    OFFSETS_RETENTION_MINUTES,
];

/// `group.consumer.max.size`
pub const GROUP_CONSUMER_MAX_SIZE: ConfigDef = config(
    "group.consumer.max.size",
    None,
    int(10_000, 1, i32::MAX),
    "The maximum number of members in a group with `group.protocol=consumer`.",
);

/// `group.coordinator.max.bytes`
pub const GROUP_COORDINATOR_MAX_BYTES: ConfigDef = config(
    "group.coordinator.max.bytes",
    None,
    int(64 << 20, 1 << 20, 1 << 30),
    "The memory limit for the offsets and members that one partition of `__consumer_offsets` stores. In addition, the \
     partition's leader may use the same amount for the live members of each group protocol, and each broker may use the \
     same amount for the members of share groups.",
);

/// `group.initial.rebalance.delay.ms`
pub const GROUP_INITIAL_REBALANCE_DELAY_MS: ConfigDef = config(
    "group.initial.rebalance.delay.ms",
    None,
    int(200, 0, i32::MAX),
    "How long the first rebalance of an empty classic group waits for more members after each new member joins. `flotilla \
     dev` waits only if this config is set explicitly.",
);

/// `group.max.session.timeout.ms`
pub const GROUP_MAX_SESSION_TIMEOUT_MS: ConfigDef = config(
    "group.max.session.timeout.ms",
    None,
    int(30 * 60 * 1000, 1, i32::MAX),
    "The maximum `session.timeout.ms` that a member of a classic group may use.",
);

/// `group.max.size`
pub const GROUP_MAX_SIZE: ConfigDef = config(
    "group.max.size",
    None,
    int(10_000, 1, i32::MAX),
    "The maximum number of members in a classic group.",
);

/// `group.min.session.timeout.ms`
pub const GROUP_MIN_SESSION_TIMEOUT_MS: ConfigDef = config(
    "group.min.session.timeout.ms",
    None,
    int(6_000, 0, i32::MAX),
    "The minimum `session.timeout.ms` that a member of a classic group may use.",
);

/// `group.share.expiration.ms`
pub const GROUP_SHARE_EXPIRATION_MS: ConfigDef = config(
    "group.share.expiration.ms",
    None,
    long(-1, -1),
    "A share group that no client has used for this long is deleted, with its delivery state and its configs. -1 means that \
     share groups never expire.",
);

/// `group.share.max.size`
pub const GROUP_SHARE_MAX_SIZE: ConfigDef = config(
    "group.share.max.size",
    None,
    int(10_000, 1, i32::MAX),
    "The maximum number of members in a share group.",
);

/// `offset.metadata.max.bytes`
pub const OFFSET_METADATA_MAX_BYTES: ConfigDef = config(
    "offset.metadata.max.bytes",
    None,
    int(4096, 0, i32::MAX),
    "The maximum size of the metadata that a client may commit with an offset.",
);

/// `offsets.retention.minutes`
pub const OFFSETS_RETENTION_MINUTES: ConfigDef = config(
    "offsets.retention.minutes",
    None,
    int(7 * 24 * 60, 1, i32::MAX),
    "How long a group keeps its committed offsets after its last member has left.",
);
