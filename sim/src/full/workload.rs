//! The workloads of the full tier, and which seed runs which workload.

use std::fmt;
use std::ops::Range;

use clap::ValueEnum;

// All seeds of each range run the same workload.
const CONSUMER_PROTOCOL_SEEDS: Range<u64> = 848_000_000_000..849_000_000_000;
const SHARE_SEEDS: Range<u64> = 932_000_000_000..933_000_000_000;
const TRANSACTIONS_FROM: u64 = 1_000_000_000_000;

/// What the cluster and its clients do during the faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Workload {
    /// Each Raft group runs a bank, the metadata, a partition or classic consumer groups
    Applications,
    /// The same applications, with compacted partitions
    Compaction,
    /// The same applications, with a slow disk and large writes
    Lanes,
    /// Managers move partitions between brokers
    Moves,
    /// Producers write transactions
    Transactions,
    /// A consumer group uses the protocol of KIP-848
    ConsumerProtocol,
    /// Share groups read a partition
    Shares,
    /// Links copy a partition from another cluster
    Links,
    /// Brokers back up partitions to a bucket
    Buckets,
    /// Large commands and snapshots cross slow links, at first without any other fault
    SlowLinks,
    /// Senders repeat jobs that have ids
    JobIds,
    /// Moves compete with clients for limited links or disks, at first without any other fault
    Copies,
    /// Slow disks or skewed traffic, once with and once without automatic demotions and handovers
    Leaders,
}

/// A part of a workload that only some seeds run, unless a mutant needs that part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Feature {
    /// The bank keeps its state on disk.
    Database,
    /// A log is dropped as early as its readers allow.
    Trimming,
    /// The cluster has feature level 15, and its brokers take cuts of the transactions.
    Cuts,
    /// The group coordinator expires share groups.
    IdleShares,
    /// The group coordinator splits even small commands into parts.
    Parts,
    /// The topic of a second consumer group gains partitions, and is recovered.
    Layouts,
    /// Share groups delay records.
    Delays,
    /// Share groups store their locks, and the first group delivers in the order of keys.
    Order,
    /// About half of the jobs are scheduled for next week.
    Schedules,
    /// The failed jobs of an ordered group hold their keys.
    Holds,
    /// The jobs of the share groups have deduplication ids.
    Ids,
    /// An operator sends jobs with deduplication ids again.
    Redrives,
    /// Some workers of the share groups behave like clients of SQS.
    Receipts,
    /// A third of the jobs keep failing, in share groups without a backoff or a limit on deliveries.
    Outage,
    /// Those workers ask an ordered group for several jobs of a key.
    Followers,
    /// The share groups have a rate.
    Rate,
    /// The share groups have a limit on running jobs.
    MaxRunning,
    /// An operator purges the share groups.
    Purges,
    /// Retention deletes only the jobs that the share groups have finished.
    QueueRetention,
    /// Most requests of a share group's workers ask for one job.
    Backlog,
    /// See [`BucketUse::Tiered`].
    Tiering,
    /// See [`BucketUse::Transactional`].
    TransactionalBackup,
    /// All disks become slow, a few seconds apart.
    SlowStorage,
    /// One disk becomes so slow that its broker is demoted.
    HarmfulDisk,
    /// All disks become slow shortly before partitions return to a broker.
    SlowReturn,
    /// One disk hangs.
    HangingDisk,
    /// One broker leads all busy partitions, and all other partitions are queues.
    SkewedTraffic,
}

/// What a history does with its bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BucketUse {
    /// It backs up a compacted partition.
    Compacted,
    /// It backs up partitions with transactions.
    Transactional,
    /// A partition drops its old records.
    Tiered,
}

impl Workload {
    /// The workload of a seed, if neither an option nor a mutant chooses another.
    pub(crate) fn of_seed(seed: u64) -> Self {
        let is_below_ranges = seed < CONSUMER_PROTOCOL_SEEDS.start;

        match seed % 32 {
            _ if CONSUMER_PROTOCOL_SEEDS.contains(&seed) => Self::ConsumerProtocol,
            _ if SHARE_SEEDS.contains(&seed) => Self::Shares,
            _ if seed >= TRANSACTIONS_FROM => Self::Transactions,
            5 if is_below_ranges => Self::Copies,
            7 | 23 => Self::Moves,
            11 => Self::Transactions,
            13 if is_below_ranges => Self::Links,
            15 if is_below_ranges => Self::JobIds,
            19 => Self::ConsumerProtocol,
            21 if is_below_ranges => Self::Lanes,
            25 if is_below_ranges => Self::Leaders,
            27 if is_below_ranges => Self::Shares,
            29 if is_below_ranges => Self::Buckets,
            31 if is_below_ranges => Self::SlowLinks,
            _ if seed.is_multiple_of(2) => Self::Compaction,
            _ => Self::Applications,
        }
    }

    /// The first seed of the range that runs only this workload, if there is such a range.
    pub(crate) fn first_seed(self) -> Option<u64> {
        match self {
            Self::ConsumerProtocol => Some(CONSUMER_PROTOCOL_SEEDS.start),
            Self::Shares => Some(SHARE_SEEDS.start),
            Self::Transactions => Some(TRANSACTIONS_FROM),
            _ => None,
        }
    }

    /// The fewest hosts that can run this workload. Fewer hosts run [`Workload::Applications`] instead.
    pub fn min_nodes(self) -> usize {
        if matches!(self, Self::Moves | Self::SlowLinks | Self::Copies | Self::Leaders) { 3 } else { 1 }
    }
}

/// Formats the name that `--workload` accepts.
impl fmt::Display for Workload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.to_possible_value().expect("no workload is hidden").get_name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_32_seeds_run_every_workload() {
        for workload in Workload::value_variants() {
            assert!((0..32).any(|seed| Workload::of_seed(seed) == *workload), "{workload}");
        }
    }

    #[test]
    fn each_documented_range_runs_one_workload() {
        for (first, last, workload) in [
            (848_000_000_000, 848_999_999_999, Workload::ConsumerProtocol),
            (932_000_000_000, 932_999_999_999, Workload::Shares),
            (1_000_000_000_000, u64::MAX, Workload::Transactions),
        ] {
            for seed in (first..first + 32).chain(last - 32..=last) {
                assert_eq!(Workload::of_seed(seed), workload, "seed {seed}");
            }
        }
    }
}
