//! The partitions that this broker hosts.
//!
//! Only `reconcile` changes them; every request reads them. Each one has an open Raft group on this node.

use std::collections::HashMap;
use std::sync::{PoisonError, RwLock, RwLockReadGuard};

use broker_core::partition::{PartitionReader, ProducerHistory};
use broker_core::service::PartitionRead;
use raft_core::GroupId;

use super::coordinator::CoordinatorPartition;

/// All hosted partitions, by Raft group.
#[derive(Default)]
pub struct Registry {
    partitions: RwLock<HashMap<GroupId, Hosted>>,
    /// The producers of these partitions, and of recently removed ones.
    pub(crate) producers: ProducerHistory,
}

/// A hosted partition.
#[derive(Clone)]
#[allow(clippy::large_enum_variant, reason = "a broker has a few thousand at most")]
pub(crate) enum Hosted {
    /// It holds records.
    Records(PartitionReader),
    /// It coordinates consumer groups.
    Coordinator(CoordinatorPartition),
}

impl Registry {
    /// The reader of a partition with records. `None` if this broker does not host it.
    pub fn get(&self, group: GroupId) -> Option<PartitionReader> {
        match self.read().get(&group)? {
            Hosted::Records(reader) => Some(reader.clone()),
            Hosted::Coordinator(_) => None,
        }
    }

    /// Whether this broker hosts a partition.
    pub fn contains(&self, group: GroupId) -> bool {
        self.read().contains_key(&group)
    }

    /// The groups of all hosted partitions, sorted.
    pub fn groups(&self) -> Vec<GroupId> {
        let mut groups: Vec<GroupId> = self.read().keys().copied().collect();
        groups.sort_unstable();
        groups
    }

    /// A partition that coordinates consumer groups. `None` if this broker does not host it.
    pub(crate) fn coordinator(&self, group: GroupId) -> Option<CoordinatorPartition> {
        self.read().get(&group).and_then(Hosted::coordinator)
    }

    /// All partitions on this broker that coordinate consumer groups, led by it or not.
    pub(crate) fn coordinators(&self) -> Vec<CoordinatorPartition> {
        self.read().values().filter_map(Hosted::coordinator).collect()
    }

    /// The size of the batches that all partitions keep.
    pub(crate) fn record_bytes(&self) -> u64 {
        let bytes = |hosted: &Hosted| match hosted {
            Hosted::Records(reader) => reader.bytes_from(reader.watch().borrow().log_start),
            Hosted::Coordinator(_) => 0,
        };
        self.read().values().map(bytes).sum()
    }

    /// How many consumer groups this broker coordinates.
    pub(crate) fn consumer_groups(&self) -> usize {
        let hosts = self.coordinators().into_iter().filter_map(|partition| partition.host().ok());
        hosts.filter_map(|host| host.with(|coordinator, _| coordinator.group_count()).ok()).sum()
    }

    pub(crate) fn insert(&self, group: GroupId, partition: Hosted) {
        self.partitions.write().unwrap_or_else(PoisonError::into_inner).insert(group, partition);
    }

    pub(crate) fn remove(&self, group: GroupId) {
        self.partitions.write().unwrap_or_else(PoisonError::into_inner).remove(&group);
    }

    fn read(&self) -> RwLockReadGuard<'_, HashMap<GroupId, Hosted>> {
        self.partitions.read().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Hosted {
    fn coordinator(&self) -> Option<CoordinatorPartition> {
        match self {
            Self::Coordinator(partition) => Some(partition.clone()),
            Self::Records(_) => None,
        }
    }
}
