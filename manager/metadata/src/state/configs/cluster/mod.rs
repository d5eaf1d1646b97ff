//! Cluster configs: the broker configs that have one value for the whole cluster, and change at run time.
//!
//! They are a part of the metadata, so replicas never act on different values. Below
//! [`FeatureLevel::CLUSTER_CONFIGS`](crate::FeatureLevel::CLUSTER_CONFIGS), each has its default.

pub mod groups;
pub mod limits;
pub mod network;
pub mod producers;
pub mod transactions;

use super::ConfigDef;
use crate::state::Metadata;

/// All cluster configs.
pub fn all() -> impl Iterator<Item = &'static ConfigDef> {
    [groups::CONFIGS, limits::CONFIGS, network::CONFIGS, producers::CONFIGS, transactions::CONFIGS]
        .into_iter()
        .flatten()
}

/// The cluster config with this name.
pub fn find(name: &str) -> Option<&'static ConfigDef> {
    all().find(|config| config.name == name)
}

impl Metadata {
    /// The value of a cluster config, unless it has its default.
    pub fn cluster_config(&self, config: &ConfigDef) -> Option<&str> {
        self.dynamic_configs.of_cluster(config)
    }

    /// The value of a numeric cluster config, or its default.
    pub fn cluster_number(&self, config: &ConfigDef) -> i64 {
        config.number(self.cluster_config(config))
    }
}
