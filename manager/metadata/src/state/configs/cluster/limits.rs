//! The cluster configs that bound what the metadata holds.

use crate::state::configs::ConfigDef;
use crate::state::configs::table::{config, int};

pub(super) const CONFIGS: &[ConfigDef] = &[MAX_METADATA_ENTRIES, MAX_REPLICAS_PER_BROKER];

/// `max.metadata.entries`
pub const MAX_METADATA_ENTRIES: ConfigDef = config(
    "max.metadata.entries",
    None,
    int(500_000, 1, i32::MAX),
    "The maximum number of ACLs, passwords, quotas, share groups, start offsets of share groups, and groups with configs. \
     The limit applies to each kind separately. Every node keeps all these entries in memory.",
);

/// `max.replicas.per.broker`
pub const MAX_REPLICAS_PER_BROKER: ConfigDef = config(
    "max.replicas.per.broker",
    None,
    int(12_000, 1, i32::MAX),
    "The maximum number of replicas on one broker. New partitions are refused if a broker would exceed this limit.",
);
