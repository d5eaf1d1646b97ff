//! The configs of a share group, as its leaders use them.

use std::hash::{Hash, Hasher};
use std::time::Duration;

use manager_metadata::configs::DeliveryLimits;
use manager_metadata::configs::table::MAX_DELAY_MS;
use manager_metadata::groups::{GroupConfigs, GroupSettings};
use manager_metadata::{FeatureLevel, Metadata, PartitionId, Topic};
use raft_core::LogIndex;
use serde::{Deserialize, Serialize};
use siphasher::sip::SipHasher13;

use super::settle::{Cause, Outcome};
use crate::record::Isolation;

/// As in SQS, a record stops going first after this many failed deliveries.
const FAILURES_BEFORE_TURNS: u16 = 3;
/// Kafka's default limit on deliveries. Up to this limit, a failing record is archived soon, so it keeps going first.
const FEW_DELIVERIES: u16 = 5;

/// The configs of a group that a leader needs. Brokers exchange the postcard encoding, so never reorder the fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharePolicy {
    /// `share.record.lock.duration.ms`
    pub lock_duration: Duration,
    /// `share.delivery.count.limit`
    pub delivery_count_limit: u16,
    /// `share.partition.max.record.locks`
    pub max_record_locks: u32,
    /// `share.partition.max.delayed.records`
    pub max_delayed_records: u32,
    /// `share.retry.backoff.ms`
    pub retry_backoff: Duration,
    /// `share.retry.backoff.max.ms`
    pub retry_backoff_max: Duration,
    /// `share.renew.acknowledge.enable`
    pub is_renew_enabled: bool,
    /// `share.isolation.level`
    pub isolation: Isolation,
    /// Whether it has `errors.deadletterqueue.topic.name`.
    pub has_dead_letters: bool,
    /// The version of the metadata that it is from.
    pub as_of: LogIndex,
    /// The part that brokers do not exchange.
    #[serde(skip)]
    pub local: LocalPolicy,
}

/// What a leader takes from its own metadata. The managers never confirm these values, because an old value loses no
/// record. A command that pauses or orders a group waits until every leader applies the change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LocalPolicy {
    /// `share.retry.backoff.jitter.percent`
    pub jitter_percent: u8,
    /// Whether the cluster has feature level 15, so that the log can say how a job has ended in another cluster.
    pub copies_endings: bool,
    /// `share.partition.max.backoff.records`. `None` if the limit on delayed records applies instead.
    pub max_backoff_records: Option<u32>,
    /// After this many failed deliveries, a record takes turns with the records behind it.
    pub takes_turns_after: Option<u16>,
    /// Whether `share.delivery.on.failure` is `hold`.
    pub holds_failed: bool,
    /// Whether `share.delivery.order` is `key`.
    pub is_ordered: bool,
    /// `share.partition.max.blocked.ranges`
    pub max_blocked_ranges: u32,
    /// `share.delivery.paused`
    pub is_paused: bool,
    /// Whether the group [awaits the promotion](Metadata::awaits_promotion) of this partition's topic.
    pub awaits_promotion: bool,
    /// The partition's share of the limits for all workers.
    pub limits: PartitionLimits,
    /// The version of the broker's metadata. A request that has read an older version must not undo a pause.
    pub version: u64,
}

/// One partition's share of a group's [`DeliveryLimits`]. The shares add up to those limits, so leaders need not
/// coordinate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PartitionLimits {
    /// The time between two deliveries.
    pub interval: Option<Duration>,
    /// The most locked records.
    pub max_running: Option<u32>,
}

impl PartitionLimits {
    /// The share of the partition with this number, among so many partitions.
    pub fn new(limits: DeliveryLimits, number: u32, partitions: u32) -> Self {
        let share = |most: u32| most / partitions + u32::from(number < most % partitions);
        Self { interval: limits.rate.interval(partitions), max_running: limits.max_running.map(share) }
    }
}

impl LocalPolicy {
    /// Whether the group may deliver records.
    pub(super) fn delivers(&self) -> bool {
        !self.is_paused && !self.awaits_promotion
    }
}

impl SharePolicy {
    /// The policy of a group that has these configs in this metadata.
    pub fn new(configs: &GroupConfigs, metadata: &Metadata) -> Self {
        let mut policy = Self::from(configs);
        policy.as_of = metadata.changed_at();
        policy.local.copies_endings = metadata.level() >= FeatureLevel::SAFE_QUEUES;
        policy.local.version = policy.as_of.as_u64();
        policy
    }

    /// Adds what depends on the partition, for the group with this name.
    #[must_use]
    pub fn in_partition(mut self, metadata: &Metadata, group: &str, topic: &Topic, id: PartitionId) -> Self {
        let limits = metadata.group_settings(group).map(GroupSettings::limits).unwrap_or_default();
        self.local.limits = PartitionLimits::new(limits, id.as_u32(), topic.partitions.len() as u32);
        self.local.awaits_promotion = metadata.awaits_promotion(group, topic);
        self
    }

    /// How long a record waits after this many failed deliveries.
    pub(super) fn backoff(&self, failures: u16) -> Duration {
        let factor = 2u32.saturating_pow(failures.saturating_sub(1).into());
        self.retry_backoff.saturating_mul(factor).min(self.retry_backoff_max).max(self.retry_backoff)
    }

    /// The backoff with its jitter, which `seed` chooses.
    pub(super) fn spread(&self, backoff: Duration, seed: (i64, i64)) -> Duration {
        let mut hasher = SipHasher13::new();
        seed.hash(&mut hasher);
        let most = backoff * u32::from(self.local.jitter_percent) / 100;
        let jitter = most * (hasher.finish() % 1_024) as u32 / 1_023;

        (backoff + jitter).min(Duration::from_millis(MAX_DELAY_MS.unsigned_abs().into()))
    }

    /// What becomes of a record that was rejected or seemed to have run out of deliveries, if this policy is current.
    pub(super) fn verdict(&self, cause: Cause) -> Outcome {
        match cause.deliveries() {
            count if cause.is_exhausted() && count < self.delivery_count_limit => Outcome::Failed(count),
            _ if self.has_dead_letters => Outcome::Archiving(cause),
            _ => Outcome::Archived,
        }
    }
}

impl From<&GroupConfigs> for SharePolicy {
    fn from(configs: &GroupConfigs) -> Self {
        Self {
            lock_duration: configs.lock_duration,
            delivery_count_limit: configs.delivery_count_limit,
            max_record_locks: configs.max_record_locks,
            max_delayed_records: configs.max_delayed_records,
            retry_backoff: configs.retry_backoff,
            retry_backoff_max: configs.retry_backoff_max,
            is_renew_enabled: configs.is_renew_enabled,
            isolation: Isolation::from_wire(configs.reads_committed.into()),
            has_dead_letters: configs.dead_letter_topic.is_some(),
            as_of: LogIndex::ZERO,
            local: LocalPolicy {
                jitter_percent: configs.retry_jitter_percent,
                max_backoff_records: Some(configs.max_backoff_records),
                takes_turns_after: (configs.delivery_count_limit > FEW_DELIVERIES)
                    .then_some(FAILURES_BEFORE_TURNS),
                holds_failed: configs.holds_failed,
                is_ordered: configs.is_ordered,
                max_blocked_ranges: configs.max_blocked_ranges,
                is_paused: configs.is_paused,
                ..LocalPolicy::default()
            },
        }
    }
}
