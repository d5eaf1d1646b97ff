//! The cluster configs of connections and sessions.

use crate::state::configs::ConfigDef;
use crate::state::configs::table::{config, int};

pub(super) const CONFIGS: &[ConfigDef] = &[MAX_CONNECTIONS];

/// `max.connections`
pub const MAX_CONNECTIONS: ConfigDef = config(
    "max.connections",
    None,
    int(i32::MAX, 0, i32::MAX),
    "The Kafka connections of one broker. Its limit on open files applies too.",
);
