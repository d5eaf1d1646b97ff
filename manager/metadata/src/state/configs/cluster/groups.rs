//! The cluster configs of group coordinators.

use crate::state::configs::ConfigDef;
use crate::state::configs::table::{config, int};

pub(super) const CONFIGS: &[ConfigDef] = &[OFFSETS_RETENTION_MINUTES];

/// `offsets.retention.minutes`
pub const OFFSETS_RETENTION_MINUTES: ConfigDef = config(
    "offsets.retention.minutes",
    None,
    int(7 * 24 * 60, 1, i32::MAX),
    "How long a group keeps its committed offsets after its last member has left.",
);
