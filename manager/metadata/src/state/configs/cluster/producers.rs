//! The cluster configs of idempotent and transactional producers.

use crate::state::configs::ConfigDef;
use crate::state::configs::table::{config, int};

pub(super) const CONFIGS: &[ConfigDef] = &[PRODUCER_ID_EXPIRATION_MS, MAX_PRODUCERS_PER_PARTITION];

/// `producer.id.expiration.ms`
pub const PRODUCER_ID_EXPIRATION_MS: ConfigDef = config(
    "producer.id.expiration.ms",
    None,
    int(86_400_000, 1, i32::MAX),
    "A partition discards the state of a producer that has not written to the partition for this long, unless the producer \
     has an open transaction.",
);

/// `max.producers.per.partition`
pub const MAX_PRODUCERS_PER_PARTITION: ConfigDef = config(
    "max.producers.per.partition",
    None,
    int(100_000, 100, i32::MAX),
    "The maximum number of producers whose state a partition keeps. Beyond this limit, the partition discards the state of \
     the producer that has been idle longest. Each producer uses about 200 bytes on each replica.",
);
