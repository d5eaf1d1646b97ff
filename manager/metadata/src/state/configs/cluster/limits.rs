//! The cluster configs that bound what the metadata holds.

use crate::state::MAX_REPLICAS;
use crate::state::configs::ConfigDef;
use crate::state::configs::table::{config, int};

pub(super) const CONFIGS: &[ConfigDef] =
    &[MAX_METADATA_ENTRIES, MAX_REPLICAS_PER_BROKER, MIN_REPLICATION_FACTOR];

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

/// `min.replication.factor`
pub const MIN_REPLICATION_FACTOR: ConfigDef = config(
    "min.replication.factor",
    None,
    int(1, 1, MAX_REPLICAS as i32),
    "Not in Kafka. A new topic with fewer replicas is refused, and so is a change that lowers a partition below this \
     number. A lower default replication factor is raised to this number.",
);
