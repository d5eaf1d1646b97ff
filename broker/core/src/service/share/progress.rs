//! How far a share group has come in a partition.

use manager_metadata::configs::DeliveryLimits;
use serde::{Deserialize, Serialize};

/// What an operator can do about a group that has reached its [limit](ReadingLimit::Delayed) on delayed records.
pub const DELAY_LIMIT_REMEDY: &str =
    "raise the group's share.partition.max.delayed.records, or cancel scheduled jobs";

/// What an operator can do about an ordered group that has reached its [limit](ShareProgress::is_at_blocked_limit).
pub const BLOCKED_LIMIT_REMEDY: &str = "finish or cancel the jobs of the keys with the largest backlogs, which \
    `flotilla queue describe` lists, or raise the group's share.partition.max.blocked.ranges";

/// Why a group that [awaits a promotion](ShareProgress::awaits_promotion) delivers nothing, and what an operator can
/// do.
pub const PROMOTION_REMEDY: &str = "a restore or a link is still copying the topic, and the jobs may have run \
    elsewhere. Wait until the restore ends or the topic is promoted. To move the workers before a promotion, set the \
    group's share.delivery.before.promotion=true";

/// A limit at which a group leaves new records [unread](ShareProgress::held_back).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadingLimit {
    /// `share.partition.max.blocked.ranges`
    Blocked,
    /// `share.partition.max.backoff.records`
    Backoff,
    /// The share of the leader's `memory` for delayed records.
    Memory,
    /// `share.partition.max.delayed.records`
    Delayed,
    /// `share.partition.max.record.locks`
    Locks,
}

impl ReadingLimit {
    /// Continues "the group has reached".
    pub const fn name(self) -> &'static str {
        match self {
            Self::Blocked => "its limit on blocked jobs",
            Self::Backoff => "its limit on jobs that are in backoff or held",
            Self::Memory => "the broker's memory limit for delayed jobs",
            Self::Delayed => "its limit on delayed jobs",
            Self::Locks => "its limit on locks",
        }
    }

    /// What an operator can do.
    pub const fn remedy(self) -> &'static str {
        match self {
            Self::Blocked => BLOCKED_LIMIT_REMEDY,
            Self::Backoff => {
                "fix the cause of the failures and run `flotilla queue retry`, or raise the group's \
                 share.partition.max.backoff.records"
            }
            Self::Memory => "give the brokers more memory, or cancel scheduled jobs",
            Self::Delayed => DELAY_LIMIT_REMEDY,
            Self::Locks => {
                "raise the group's share.partition.max.record.locks, or make the workers hold fewer jobs, such as \
                 prefetched jobs and Celery's tasks with a countdown"
            }
        }
    }
}

/// The records of a share-partition, as its leader counts them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub struct ShareProgress {
    /// The first offset that is not settled. `None` until the group has fetched here or was reset to an offset.
    pub start_offset: Option<i64>,
    /// The offsets from there on that are not settled, locked ones too.
    pub lag: u64,
    /// The records that a member has acquired.
    pub locked: u64,
    /// The unsettled records of which a delivery has failed.
    pub retried: u64,
    /// The records that were rejected or ran out of deliveries since the last reset, with or without a dead-letter topic.
    pub archived: u64,
    /// Those of `archived` that are in the dead-letter topic.
    pub dead_lettered: u64,
    /// The records that wait to be written to the dead-letter topic. They are part of `lag`.
    pub archiving: u64,
    /// The records that wait for their time. They are part of `lag`.
    pub delayed: u64,
    /// When the next of them is due, in milliseconds since 1970.
    pub next_due_ms: Option<i64>,
    /// Whether the group has reached a limit on delayed records, and so may leave new records unread.
    pub is_at_delay_bound: bool,
    /// How long ago the first record that waits for a member was due by its timestamp. 0 if none waits.
    pub oldest_waiting_ms: u64,
    /// The offsets that the group does not read, because it is at the limit on delayed records or on blocked ranges, or
    /// that wait at the [limit on locks](Self::is_at_lock_limit). Part of `lag`.
    pub held_back: u64,
    /// Whether a record that is held back is due, or no job is available at the limit on blocked ranges.
    pub is_stalled: bool,
    /// Whether the leader applies `share.delivery.paused`.
    pub is_paused: bool,
    /// Whether the group delivers nothing until a restore ends, or until the linked topic is promoted.
    pub awaits_promotion: bool,
    /// The unfinished records that were given up without a dead letter since the last reset, except cancelled jobs.
    pub dropped: u64,
    /// When a record was last dropped, in milliseconds since 1970.
    pub last_dropped_ms: Option<i64>,
    /// The leader's wall clock, which decides when records are due.
    pub clock_ms: Option<i64>,
    /// Whether the leader applies `share.delivery.order=key`.
    pub is_ordered: bool,
    /// Whether the leader applies `share.delivery.on.failure=hold`.
    pub holds_failed: bool,
    /// The records that wait for an earlier record with the same key. While the group is stalled at the limit on
    /// blocked ranges, the unread records count too. Part of `lag`.
    pub blocked: u64,
    /// The ranges of blocked records, which `share.partition.max.blocked.ranges` limits.
    pub blocked_ranges: u64,
    /// Whether the group reads no new record, because it has reached that limit.
    pub is_at_blocked_limit: bool,
    /// How long ago the oldest blocked record was due by its timestamp. 0 if no due record is blocked.
    pub oldest_blocked_ms: u64,
    /// The failed records that hold their keys until an operator retries or discards them. Part of `lag`.
    pub held: u64,
    /// The delayed records that wait for a retry. Part of `delayed`.
    pub in_backoff: u64,
    /// Whether these records and the held records have reached `share.partition.max.backoff.records`. Implies
    /// `is_at_delay_bound`.
    pub is_at_backoff_limit: bool,
    /// Whether the delayed records on the leader have used up their share of `memory`. Implies `is_at_delay_bound`.
    pub is_at_memory_limit: bool,
    /// The unfinished offsets from the first open transaction on, which a `read_committed` group cannot read yet. Not
    /// part of `lag`.
    pub behind_transaction: u64,
    /// Whether due records wait because the workers have long found all of `share.partition.max.record.locks` in use.
    /// Implies `is_stalled`.
    pub is_at_lock_limit: bool,
    /// The limits for all workers, of which the leader applies its share.
    pub limits: DeliveryLimits,
    /// Whether records wait because the workers get them as fast as `share.delivery.rate.limit` allows.
    pub is_at_rate_limit: bool,
    /// Whether records wait because the partition's share of `share.max.running.records` is in use.
    pub is_at_running_limit: bool,
}

impl ShareProgress {
    /// The limit that is the cause if records are [held back](Self::held_back).
    pub const fn limit(&self) -> ReadingLimit {
        if self.is_at_lock_limit {
            ReadingLimit::Locks
        } else if self.is_at_blocked_limit {
            ReadingLimit::Blocked
        } else if self.is_at_backoff_limit {
            ReadingLimit::Backoff
        } else if self.is_at_memory_limit {
            ReadingLimit::Memory
        } else {
            ReadingLimit::Delayed
        }
    }

    /// The offsets that wait for a member.
    pub const fn waiting(&self) -> u64 {
        let available = self.lag.saturating_sub(self.locked).saturating_sub(self.archiving);
        available.saturating_sub(self.delayed).saturating_sub(self.blocked).saturating_sub(self.held)
    }
}
