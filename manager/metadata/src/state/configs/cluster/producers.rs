//! The cluster configs of idempotent and transactional producers.

use crate::state::configs::ConfigDef;
use crate::state::configs::table::{config, int};

pub(super) const CONFIGS: &[ConfigDef] = &[PRODUCER_ID_EXPIRATION_MS, MAX_PRODUCERS_PER_PARTITION];

/// `producer.id.expiration.ms`
pub const PRODUCER_ID_EXPIRATION_MS: ConfigDef = config(
    "producer.id.expiration.ms",
    None,
    int(86_400_000, 1, i32::MAX),
    "A partition forgets a producer that has not written to it for this long, unless it has an open transaction.",
);

/// `max.producers.per.partition`
pub const MAX_PRODUCERS_PER_PARTITION: ConfigDef = config(
    "max.producers.per.partition",
    None,
    int(100_000, 100, i32::MAX),
    "With more producers, a partition forgets the one that has been idle longest. Each takes about 200 bytes on each replica.",
);
