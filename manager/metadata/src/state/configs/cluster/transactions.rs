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
    "The memory of one partition of `__transaction_state`, on each of its replicas. Three quarters are for transactional ids, of about 450 bytes each. A full coordinator forgets idle ids early.",
);

/// `transaction.max.timeout.ms`
pub const TRANSACTION_MAX_TIMEOUT_MS: ConfigDef = config(
    "transaction.max.timeout.ms",
    None,
    int(3_600_000, 1, i32::MAX),
    "The longest `transaction.timeout.ms` that a producer may choose. While it is not set, each broker's `--transaction-max-timeout` applies.",
);

/// `transactional.id.expiration.ms`
pub const TRANSACTIONAL_ID_EXPIRATION_MS: ConfigDef = config(
    "transactional.id.expiration.ms",
    None,
    int(604_800_000, 1, i32::MAX),
    "A coordinator forgets a transactional id that has had no transaction for this long.",
);
