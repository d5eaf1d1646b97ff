//! The partitions that this broker hosts.
//!
//! Only `reconcile` changes them; every request reads them. Each one has an open Raft group on this node.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use broker_coordinators::group::GroupPartition;
use broker_coordinators::transaction::TransactionPartition;
use broker_core::partition::{ColdReads, PartitionReader, ProducerHistory, ReadAhead};
use broker_core::service::PartitionRead;
use manager_metadata::finding::Finding;
use parking_lot::{Mutex, RwLock};
use raft_core::GroupId;

use super::deduplication::DeduplicationReport;
use crate::backup::backups::Backups;
use crate::elections::Elections;
use crate::overdue::Overdue;
use crate::transactions::stalls::Stalls;

/// All hosted partitions, by Raft group.
#[derive(Default)]
pub struct Registry {
    partitions: RwLock<HashMap<GroupId, Hosted>>,
    /// Rises after each change of `partitions`.
    version: AtomicU64,
    /// The producers of these partitions, and of recently removed ones.
    pub(crate) producers: ProducerHistory,
    /// The job ids of these partitions, as of the last round of retention.
    pub(crate) job_ids: Mutex<DeduplicationReport>,
    /// The notice about records from the future in these partitions, as of the last round of retention.
    pub(crate) future_records: Mutex<Option<Finding>>,
    /// The notice about a queue that keeps much more than its retention, as of the last round of retention.
    pub(crate) pinned_jobs: Mutex<Option<Finding>>,
    /// Those of these partitions in which an open transaction holds records back.
    pub(crate) stalls: Stalls,
    /// What their leaders cannot get done.
    pub(crate) overdue: Overdue,
    /// Their recent elections.
    pub(crate) elections: Elections,
    /// What is read ahead for their consumers.
    pub(crate) read_ahead: Arc<ReadAhead>,
    /// Limits their reads from the disk.
    pub(crate) cold_reads: Arc<ColdReads>,
    /// What the bucket has of them.
    pub(crate) backups: Backups,
}

/// A hosted partition.
#[derive(Clone)]
#[allow(clippy::large_enum_variant, reason = "a broker has a few thousand at most")]
pub(crate) enum Hosted {
    /// It holds records.
    Records(PartitionReader),
    /// It coordinates consumer groups.
    Groups(Arc<GroupPartition>),
    /// It coordinates transactions.
    Transactions(Arc<TransactionPartition>),
}

impl Registry {
    pub(crate) fn new(backups: Backups) -> Self {
        Self { backups, ..Self::default() }
    }

    /// The reader of a partition with records. `None` if this broker does not host it.
    pub fn get(&self, group: GroupId) -> Option<PartitionReader> {
        match self.partitions.read().get(&group)? {
            Hosted::Records(reader) => Some(reader.clone()),
            Hosted::Groups(_) | Hosted::Transactions(_) => None,
        }
    }

    /// Whether this broker hosts a partition.
    pub fn contains(&self, group: GroupId) -> bool {
        self.partitions.read().contains_key(&group)
    }

    /// The groups of all hosted partitions, sorted.
    pub fn groups(&self) -> Vec<GroupId> {
        let mut groups: Vec<GroupId> = self.partitions.read().keys().copied().collect();
        groups.sort_unstable();
        groups
    }

    /// The groups of the partitions with records for which `matches` holds, sorted. `matches` must not use the
    /// registry.
    pub(crate) fn groups_where(&self, matches: impl Fn(&PartitionReader) -> bool) -> Vec<GroupId> {
        let is_match = |hosted: &Hosted| matches!(hosted, Hosted::Records(reader) if matches(reader));
        let partitions = self.partitions.read();

        let mut groups: Vec<GroupId> =
            partitions.iter().filter(|(_, hosted)| is_match(hosted)).map(|(group, _)| *group).collect();
        groups.sort_unstable();
        groups
    }

    /// A number that changes when a partition is added or removed.
    pub(crate) fn version(&self) -> u64 {
        self.version.load(Ordering::Acquire)
    }

    /// What consumers see of a partition of an internal topic. `None` if this broker hosts no such partition.
    pub(crate) fn internal(&self, group: GroupId) -> Option<PartitionReader> {
        match self.partitions.read().get(&group)? {
            Hosted::Records(_) => None,
            Hosted::Groups(partition) => Some(partition.records()),
            Hosted::Transactions(partition) => Some(partition.records()),
        }
    }

    /// Ends all coordinators, so that their clients look for another broker.
    pub(crate) fn resign_coordinators(&self) {
        for hosted in self.partitions.read().values() {
            match hosted {
                Hosted::Records(_) => {}
                Hosted::Groups(partition) => partition.resign(),
                Hosted::Transactions(partition) => partition.resign(),
            }
        }
    }

    /// A partition that coordinates consumer groups. `None` if this broker does not host it.
    pub(crate) fn group_partition(&self, group: GroupId) -> Option<Arc<GroupPartition>> {
        self.partitions.read().get(&group).and_then(Hosted::group_partition)
    }

    /// All partitions on this broker that coordinate consumer groups, led by it or not.
    pub(crate) fn group_partitions(&self) -> Vec<Arc<GroupPartition>> {
        self.partitions.read().values().filter_map(Hosted::group_partition).collect()
    }

    /// A partition that coordinates transactions. `None` if this broker does not host it.
    pub(crate) fn transaction_partition(&self, group: GroupId) -> Option<Arc<TransactionPartition>> {
        self.partitions.read().get(&group).and_then(Hosted::transaction_partition)
    }

    /// All partitions on this broker that coordinate transactions, led by it or not.
    pub(crate) fn transaction_partitions(&self) -> Vec<Arc<TransactionPartition>> {
        self.partitions.read().values().filter_map(Hosted::transaction_partition).collect()
    }

    /// The size of the batches that all partitions keep on disk.
    pub(crate) fn record_bytes(&self) -> u64 {
        self.sizes().into_iter().map(|(_, bytes)| bytes).sum()
    }

    /// The size of the batches that each partition keeps on disk.
    pub(crate) fn sizes(&self) -> Vec<(GroupId, u64)> {
        let bytes = |hosted: &Hosted| match hosted {
            Hosted::Records(reader) => reader.bytes_from(reader.local_start()),
            Hosted::Groups(_) | Hosted::Transactions(_) => 0,
        };
        self.partitions.read().iter().map(|(group, hosted)| (*group, bytes(hosted))).collect()
    }

    /// How many consumer groups this broker coordinates.
    pub(crate) fn consumer_groups(&self) -> usize {
        let runtimes = self.group_partitions().into_iter().filter_map(|partition| partition.runtime().ok());
        runtimes.filter_map(|runtime| runtime.with(|coordinator, _| coordinator.group_count()).ok()).sum()
    }

    pub(crate) fn insert(&self, group: GroupId, partition: Hosted) {
        self.partitions.write().insert(group, partition);
        self.version.fetch_add(1, Ordering::Release);
    }

    pub(crate) fn remove(&self, group: GroupId) {
        self.partitions.write().remove(&group);
        self.version.fetch_add(1, Ordering::Release);
    }
}

impl Hosted {
    fn group_partition(&self) -> Option<Arc<GroupPartition>> {
        if let Self::Groups(partition) = self { Some(partition.clone()) } else { None }
    }

    fn transaction_partition(&self) -> Option<Arc<TransactionPartition>> {
        if let Self::Transactions(partition) = self { Some(partition.clone()) } else { None }
    }
}
