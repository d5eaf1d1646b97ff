//! What a share-partition needs of the broker that leads it, or of the simulator.

use std::time::Duration;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};

use super::letter::Archiving;
use super::policy::SharePolicy;
use super::settle::Settle;
use crate::clock::Clock;
use crate::record::now_ms;
use crate::service::PartitionRead;

/// A lease gets a lock of more than this duration only once the lock is committed. If a failover drops a shorter lock,
/// the job merely runs again a little early.
pub const LONGEST_VOLATILE_LOCK: Duration = Duration::from_secs(60);

/// The configs of a share group. Brokers exchange the postcard encoding, so never reorder the fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareConfigs {
    /// What the leader of a share-partition works by.
    pub policy: SharePolicy,
    /// `errors.deadletterqueue.topic.name`
    pub dead_letter_topic: Option<String>,
    /// `errors.deadletterqueue.copy.record.enable`
    pub copies_dead_letters: bool,
}

/// Work that is tried without end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Work {
    /// A config check with the managers.
    ConfigCheck,
    /// The dead letters of the group with this number.
    DeadLetters(u64),
}

/// Why a group has given up records without a dead letter. It is stored, so never reorder the variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Dropped {
    /// They were rejected or ran out of deliveries, and the group has no dead-letter topic.
    Archived,
    /// They have expired, or the log has deleted them, before they were finished.
    Expired,
    /// Compaction has removed them before they were finished.
    Compacted,
}

/// How much of their share of `memory` the delayed records on a broker use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum DelayMemory {
    /// Senders may schedule more records.
    #[default]
    Free,
    /// 99 % are used. Senders are refused, and the rest is for the records that were already accepted.
    Low,
    /// Groups stop reading at the next record that is not due.
    Full,
}

/// The log of one partition, and the ways to the managers and to dead-letter topics. Each call ends after a bounded time.
#[async_trait]
pub trait ShareHost: Send + Sync + 'static {
    /// Times the locks.
    fn clock(&self) -> &dyn Clock;

    /// Times the delays, in milliseconds since 1970.
    fn wall_ms(&self) -> i64 {
        now_ms()
    }

    /// The topic's `share.delivery.delay.ms` in this broker's metadata.
    fn delivery_delay(&self) -> Option<Duration>;

    /// How long after its timestamp a job expires, by this broker's metadata. `None` if jobs never expire.
    fn job_expiry(&self) -> Option<Duration> {
        None
    }

    /// Whether the topic is compacted, by this broker's metadata.
    fn is_compacted(&self) -> bool {
        false
    }

    /// Takes the number of the leader's uncommitted changes, each of which may be a delay. It must be cheap: the
    /// leader calls it under its lock for each read and each command, and each second while records are delayed.
    fn delay_memory(&self, _uncommitted: u64) -> DelayMemory {
        DelayMemory::Free
    }

    /// A longer lock of a lease is committed before the delivery. The leader calls this under its lock.
    fn longest_volatile_lock(&self) -> Duration {
        LONGEST_VOLATILE_LOCK
    }

    /// For how long after a majority has confirmed the leadership the leader delivers without asking again. The
    /// default is half of Raft's election timeout.
    fn confirmation_lasts(&self) -> Duration {
        Duration::from_millis(250)
    }

    /// Whether a majority confirms after the call that this replica leads the partition (ReadIndex).
    async fn still_leads(&self) -> bool;

    /// Replicates a command. Returns whether it is known to be applied in its epoch.
    async fn settle(&self, settle: &Settle) -> bool;

    /// The configs that these groups had at some moment after the call, in their order. `None` if the managers do not answer.
    async fn confirm(&self, groups: &[u64]) -> Option<Vec<ShareConfigs>>;

    /// The configs of a group in this broker's metadata, which may be old.
    fn known_configs(&self, group: u64) -> Option<ShareConfigs>;

    /// Writes letters for the first records, and drops the others from `archiving`. Returns once they are committed. They get
    /// copies of the records of `originals`, if that is set.
    async fn write_letters(
        &self,
        topic: &str,
        originals: Option<&dyn PartitionRead>,
        archiving: &mut Archiving,
    ) -> Result<(), String>;

    /// Takes note of an attempt, for the operator.
    fn report(&self, _work: Work, _outcome: Result<(), &str>) {}

    /// Takes note of records that a group has given up, for the operator.
    fn dropped(&self, _group: u64, _why: Dropped, _records: u64) {}

    /// Takes note of records whose locks have expired, for the operator.
    fn locks_expired(&self, _group: u64, _records: u64) {}
}
