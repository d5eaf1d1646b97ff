//! The cluster configs of transaction coordinators.

use crate::state::configs::ConfigDef;
use crate::state::configs::table::{config, int, long};

pub(super) const CONFIGS: &[ConfigDef] =
    &[TRANSACTION_COORDINATOR_MAX_BYTES, TRANSACTION_MAX_TIMEOUT_MS, TRANSACTIONAL_ID_EXPIRATION_MS];

/// `transaction.coordinator.max.bytes`
pub const TRANSACTION_COORDINATOR_MAX_BYTES: ConfigDef = config(
    "transaction.coordinator.max.bytes",
    None,
    long(64 << 20, 1 << 16),
    "The memory limit for one partition of `__transaction_state`, on each of its replicas. Three quarters of the memory are \
     for transactional ids, which use about 450 bytes each. A coordinator that reaches the limit expires idle ids early.",
);

/// `transaction.max.timeout.ms`
pub const TRANSACTION_MAX_TIMEOUT_MS: ConfigDef = config(
    "transaction.max.timeout.ms",
    None,
    int(3_600_000, 1, i32::MAX),
    "The maximum `transaction.timeout.ms` that a producer may use. If this config is not set, each broker's \
     `--transaction-max-timeout` applies.",
);

/// `transactional.id.expiration.ms`
pub const TRANSACTIONAL_ID_EXPIRATION_MS: ConfigDef = config(
    "transactional.id.expiration.ms",
    None,
    int(604_800_000, 1, i32::MAX),
    "A transactional id expires after this long without a transaction.",
);
