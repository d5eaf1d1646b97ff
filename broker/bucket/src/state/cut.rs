//! The [cut](broker_core::cut) in a catalog.

use std::collections::BTreeMap;

use broker_core::cut::{CutId, PartitionCut};
use broker_core::record::Offset;
use raft_core::GroupId;
use serde::{Deserialize, Serialize};

use super::content::{CoordinatorEntry, by_name, groups};

/// What a catalog says about the transactions of its cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CatalogCut {
    /// No client had used transactions when the catalog was read.
    NoTransactions,
    /// No cut could be taken, for this reason.
    Failed(String),
    /// A cut from just before the catalog was read.
    Taken(StoredCut),
}

/// A cut of the partitions that are backed up.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredCut {
    /// Its place among the cuts of the cluster.
    pub id: CutId,
    /// The partitions of the catalog whose leaders have answered.
    #[serde(with = "by_name")]
    pub partitions: BTreeMap<GroupId, PartitionCut>,
    /// The other partitions of the catalog.
    #[serde(default, skip_serializing_if = "Vec::is_empty", with = "groups")]
    pub unknown: Vec<GroupId>,
    /// The offsets of the groups that commit in transactions.
    pub offsets: CoordinatorEntry,
    /// How far the state files showed each partition as uploaded. Only the writer of the catalog needs that.
    #[serde(skip)]
    pub backed_up_ends: BTreeMap<GroupId, Offset>,
}
