//! The cluster configs of idempotent and transactional producers.

use crate::state::configs::ConfigDef;
use crate::state::configs::table::{config, int};

pub(super) const CONFIGS: &[ConfigDef] = &[PRODUCER_ID_EXPIRATION_MS];

/// `producer.id.expiration.ms`
pub const PRODUCER_ID_EXPIRATION_MS: ConfigDef = config(
    "producer.id.expiration.ms",
    None,
    int(86_400_000, 1, i32::MAX),
    "A partition forgets a producer that has not written to it for this long, unless it has an open transaction.",
);
