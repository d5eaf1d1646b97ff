//! Cluster configs: the broker configs that have one value for the whole cluster, and change at run time.
//!
//! They are a part of the metadata, so replicas never act on different values. Below
//! [`FeatureLevel::CLUSTER_CONFIGS`](crate::FeatureLevel::CLUSTER_CONFIGS), each has its default. This module has their
//! definitions, and [`ClusterConfigs`](super::ClusterConfigs) their values.

pub mod access;
pub mod bucket;
pub mod defaults;
pub mod groups;
pub mod limits;
pub mod moves;
pub mod network;
pub mod nodes;
pub mod producers;
pub mod switches;
pub mod transactions;

use std::collections::BTreeMap;
use std::sync::LazyLock;

use super::ConfigDef;

static BY_NAME: LazyLock<BTreeMap<&str, &ConfigDef>> = LazyLock::new(|| {
    let tables = [
        access::CONFIGS,
        bucket::CONFIGS,
        defaults::configs(),
        groups::CONFIGS,
        limits::CONFIGS,
        moves::CONFIGS,
        network::CONFIGS,
        nodes::CONFIGS,
        producers::CONFIGS,
        switches::CONFIGS,
        transactions::CONFIGS,
    ];
    tables.into_iter().flatten().map(|config| (config.name, config)).collect()
});

/// All cluster configs, sorted by name.
pub fn all() -> impl Iterator<Item = &'static ConfigDef> + Clone {
    BY_NAME.values().copied()
}

/// The cluster config with this name.
pub fn find(name: &str) -> Option<&'static ConfigDef> {
    BY_NAME.get(name).copied()
}

/// Whether a cluster config needs feature level 13.
pub(in crate::state) fn came_with_level_13(name: &str) -> bool {
    let mut added = access::CONFIGS.iter().chain(moves::CONFIGS);
    added.any(|config| config.name == name) || name == limits::MIN_REPLICATION_FACTOR.name
}

/// The cluster config that a person means. Letter case does not matter, and `-` and `_` count as dots.
pub fn find_typed(name: &str) -> Option<&'static ConfigDef> {
    find(&name.trim().to_ascii_lowercase().replace(['-', '_'], "."))
}
