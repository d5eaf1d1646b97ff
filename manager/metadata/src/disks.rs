//! How full the brokers' disks are, and how large their replicas. No I/O.
//!
//! Each broker adds a [`DiskReport`] to its [alerts](crate::alerts). A report is a second or two old, so the thresholds leave a
//! margin. A wrong report can delay or cancel a copy, but never deletes a replica.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use raft_core::{GroupId, Membership};
use raft_net::storage::Space;
use serde::{Deserialize, Serialize};

use crate::state::{BrokerId, Metadata, Partition};

/// Balancing fills a disk up to this percentage. It is below [`NEARLY_FULL`], so that a replica does not move back.
pub const BALANCE_LIMIT: u64 = 75;

/// Above this percentage, the status has a notice, new topics avoid the broker, and replicas move away.
pub const NEARLY_FULL: u64 = 80;

/// A replacement or a drain fills a disk up to this percentage.
pub const COPY_LIMIT: u64 = 85;

/// Above this percentage, writes are about to stop, so the managers cancel their copies to the broker.
pub const CRITICAL: u64 = 95;

/// See [`DiskUse::spare`].
const LEAST_CAPACITY: u64 = 16 << 30;

/// How many replicas and unfinished copies a report lists.
const MAX_SIZES: usize = 200;
const MAX_COPIES: usize = 64;
/// How many waiting copies a report lists. The managers move as many partitions at once.
const MAX_WAITING: usize = 256;

/// The file system of one broker. The names of the fields are a contract.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DiskUse {
    /// The bytes that the broker may still write.
    pub free_bytes: u64,
    /// The size of the file system.
    pub total_bytes: u64,
    /// The size of the broker's replicas.
    pub replica_bytes: u64,
}

impl DiskUse {
    /// The used part of the file system, rounded down.
    pub fn percent(&self) -> u64 {
        let used = u128::from(self.total_bytes.saturating_sub(self.free_bytes));
        (used * 100 / u128::from(self.total_bytes.max(1))) as u64
    }

    /// The bytes that fit before the disk is `percent` full. Negative if the disk is fuller than that.
    ///
    /// On a large disk, other programs' files count neither as capacity nor as use. So a laptop with 50 GB free of 1 TB is not
    /// nearly full.
    pub fn spare(&self, percent: u64) -> i128 {
        let available = self.free_bytes.saturating_add(self.replica_bytes);
        let capacity = self.total_bytes.min(available.max(LEAST_CAPACITY));
        let reserve = Space { free: self.free_bytes, total: self.total_bytes }.reserve();

        // On a very small disk, writes stop before any of the percentages.
        let least_free = reserve + reserve * (100 - percent) / 20;
        let kept_free = (capacity / 100 * (100 - percent)).max(least_free);
        i128::from(self.free_bytes) - i128::from(kept_free)
    }

    /// Whether the disk is more than `percent` full, by the rule of [`Self::spare`].
    pub fn exceeds(&self, percent: u64) -> bool {
        self.spare(percent) < 0
    }
}

/// A move whose new replica has no vote yet, as the partition's leader sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnfinishedCopy {
    /// The group of the partition.
    pub group: GroupId,
    /// The broker that still votes, although the partition is no longer assigned to it.
    pub from: BrokerId,
    /// The broker that gets the copy.
    pub to: BrokerId,
    /// Whether `from` is still registered with the disk that votes.
    #[serde(default)]
    pub can_return: bool,
}

impl UnfinishedCopy {
    /// The move of a partition with these members, if the managers began it. A user's reassignment is for the user to
    /// cancel.
    pub fn of(metadata: &Metadata, group: GroupId, members: &Membership) -> Option<Self> {
        members.learners().iter().find_map(|learner| {
            let voter = learner.replaces?;
            let can_return = metadata.broker(voter.node).is_some_and(|broker| broker.replica == voter);
            let copy = Self { group, from: voter.node, to: learner.replica.node, can_return };
            (copy.from != copy.to && metadata.reassignment(group).is_none()).then_some(copy)
        })
    }
}

/// What one broker reports about its disk.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DiskReport {
    /// Its file system.
    pub usage: DiskUse,
    /// The bytes of its largest replicas, sorted by group. Records that are only in the bucket do not count.
    pub sizes: Vec<(GroupId, u64)>,
    /// None of its other replicas is larger than this.
    pub other_size: u64,
    /// The managers' unfinished moves of the partitions that this broker leads.
    pub copies: Vec<UnfinishedCopy>,
    /// The snapshots that this broker is receiving, each with the bytes that have arrived.
    pub incoming: Vec<(GroupId, u64)>,
    /// The partitions whose copies wait for this broker's copy rate or throttles.
    pub waiting: Vec<GroupId>,
}

impl DiskReport {
    /// Keeps the 200 largest of these replicas, and the first 64 copies.
    pub fn new(space: Space, mut sizes: Vec<(GroupId, u64)>, mut copies: Vec<UnfinishedCopy>) -> Self {
        let replica_bytes = sizes.iter().fold(0, |sum: u64, (_, bytes)| sum.saturating_add(*bytes));
        let usage = DiskUse { free_bytes: space.free, total_bytes: space.total, replica_bytes };

        sizes.sort_unstable_by_key(|(group, bytes)| (Reverse(*bytes), *group));
        let other_size = sizes.get(MAX_SIZES).map_or(0, |(_, bytes)| *bytes);
        sizes.truncate(MAX_SIZES);
        sizes.sort_unstable();

        copies.truncate(MAX_COPIES);
        Self { usage, sizes, other_size, copies, ..Self::default() }
    }

    /// Adds the first 64 of these incoming snapshots.
    #[must_use]
    pub fn with_incoming(self, incoming: impl IntoIterator<Item = (GroupId, u64)>) -> Self {
        Self { incoming: incoming.into_iter().take(MAX_COPIES).collect(), ..self }
    }

    /// Adds the first 256 of these waiting copies.
    #[must_use]
    pub fn with_waiting(self, waiting: impl IntoIterator<Item = GroupId>) -> Self {
        Self { waiting: waiting.into_iter().take(MAX_WAITING).collect(), ..self }
    }

    pub(crate) fn listed(&self, group: GroupId) -> Option<u64> {
        let position = self.sizes.binary_search_by_key(&group, |(group, _)| *group).ok()?;
        Some(self.sizes[position].1)
    }
}

/// The reports of all brokers. Everything fits on the disk of a broker that has sent none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Disks {
    reports: BTreeMap<BrokerId, DiskReport>,
    /// The largest listed replica of each partition.
    largest: BTreeMap<GroupId, u64>,
}

impl Disks {
    /// Combines the latest report of each broker.
    pub fn new(reports: BTreeMap<BrokerId, DiskReport>) -> Self {
        let mut largest = BTreeMap::new();
        for (group, bytes) in reports.values().flat_map(|report| &report.sizes) {
            let size = largest.entry(*group).or_insert(0);
            *size = (*bytes).max(*size);
        }
        Self { reports, largest }
    }

    /// The report of each broker that has sent one.
    pub fn reports(&self) -> &BTreeMap<BrokerId, DiskReport> {
        &self.reports
    }

    /// Whether a broker has reported that its disk is more than `percent` full.
    pub fn exceeds(&self, broker: BrokerId, percent: u64) -> bool {
        self.reports.get(&broker).is_some_and(|report| report.usage.exceeds(percent))
    }

    /// The most bytes that a new replica of this partition needs.
    pub fn size(&self, partition: &Partition) -> u64 {
        let holders = partition.replicas.as_slice().iter().filter_map(|broker| self.reports.get(broker));
        let sizes = holders.map(|report| report.listed(partition.group).unwrap_or(report.other_size));
        sizes.chain(self.largest.get(&partition.group).copied()).max().unwrap_or(0)
    }

    /// Whether a report lists the size of this partition. If not, [`Self::size`] is only a limit.
    pub(crate) fn lists(&self, group: GroupId) -> bool {
        self.largest.contains_key(&group)
    }

    /// The partitions that the reports list, with their sizes.
    pub(crate) fn listed(&self) -> impl Iterator<Item = (GroupId, u64)> {
        self.largest.iter().map(|(group, bytes)| (*group, *bytes))
    }

    /// The most bytes that a broker lacks of a partition.
    pub(crate) fn missing(&self, partition: &Partition, broker: BrokerId) -> u64 {
        let held = self.reports.get(&broker).and_then(|report| report.listed(partition.group));
        self.size(partition).saturating_sub(held.unwrap_or(0))
    }

    /// The bytes that each broker has still to copy for the partitions that are assigned to it. `moving` names the targets of the
    /// managers' moves.
    pub fn incoming(
        &self,
        metadata: &Metadata,
        moving: &BTreeMap<GroupId, BrokerId>,
    ) -> BTreeMap<BrokerId, i128> {
        let mut incoming = BTreeMap::new();
        let unlisted = moving.keys().filter(|group| !self.largest.contains_key(group));
        let partitions = self.largest.keys().chain(unlisted).filter_map(|group| metadata.partition(*group));

        for partition in partitions {
            let group = partition.group;
            for broker in partition.replicas.as_slice() {
                let Some(report) = self.reports.get(broker) else { continue };
                let held = report.listed(group);
                let missing = if moving.get(&group) == Some(broker) {
                    self.missing(partition, *broker)
                } else {
                    self.largest.get(&group).unwrap_or(&0).saturating_sub(held.unwrap_or(report.other_size))
                };
                *incoming.entry(*broker).or_default() += i128::from(missing);
            }
        }
        incoming
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GB: u64 = 1_000_000_000;

    #[test]
    fn files_of_other_programs_count_only_when_little_space_is_left() {
        let laptop = DiskUse { free_bytes: 50 * GB, total_bytes: 1_000 * GB, replica_bytes: GB };
        assert_eq!(laptop.percent(), 95);
        assert!(!laptop.exceeds(BALANCE_LIMIT));

        assert!(DiskUse { free_bytes: 3 * GB, ..laptop }.exceeds(NEARLY_FULL));
        assert_eq!(DiskUse { replica_bytes: 950 * GB, ..laptop }.spare(COPY_LIMIT), -i128::from(100 * GB));
    }

    #[test]
    fn a_very_small_disk_is_critical_before_writes_stop() {
        let space = Space { free: 9 << 20, total: 64 << 20 };
        assert_eq!(space.room_after(0), raft_net::storage::DiskRoom::Enough);
        assert!(DiskReport::new(space, Vec::new(), Vec::new()).usage.exceeds(CRITICAL));
    }

    #[test]
    fn a_report_lists_the_largest_replicas_and_a_limit_for_the_others() {
        let sizes = (1..=300).map(|number| (GroupId::new(number, 1), u64::from(number))).collect();
        let report = DiskReport::new(Space { free: GB, total: GB }, sizes, Vec::new());

        assert_eq!(report.listed(GroupId::new(101, 1)), Some(101));
        assert_eq!(report.listed(GroupId::new(100, 1)), None);
        assert_eq!(report.other_size, 100);
        assert_eq!(report.usage.replica_bytes, 45_150);
    }
}
