//! The cluster configs that bound what the metadata holds.

use crate::state::configs::ConfigDef;
use crate::state::configs::table::{config, int};

pub(super) const CONFIGS: &[ConfigDef] = &[MAX_REPLICAS_PER_BROKER];

/// `max.replicas.per.broker`
pub const MAX_REPLICAS_PER_BROKER: ConfigDef = config(
    "max.replicas.per.broker",
    None,
    int(12_000, 1, i32::MAX),
    "New partitions are refused if a broker would get more replicas.",
);
