//! Acquiring the records of a share-partition, and acknowledging them.

use std::ops::Range;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use manager_metadata::TopicId;
use serde::{Deserialize, Serialize};

use super::jobs::{JobChange, JobQuery, Unchanged, UnfinishedJobs};
use super::owner::{LockOwner, SessionEnd};
use super::reason::as_stored;
use crate::record::{CheckedBatch, LeaderEpoch, Offset};
use crate::service::PartitionError;
use crate::share::{CapturedQueue, DelayedJobs, QueueState};

/// The session epoch of a ShareFetch or ShareAcknowledge without a share session, as the HTTP API sends them. The member id is
/// then the owner of the locks, which outlive the connection.
pub const NO_SESSION: i32 = i32::MIN;

/// The number of [`AcknowledgeType::Return`], far from those that Kafka may add.
pub const RETURN_TYPE: i8 = 100;

/// The number of [`AcknowledgeType::Postpone`].
pub const POSTPONE_TYPE: i8 = 101;

/// The type with which a ShareAcknowledge asks for [`SharePartition::cancel`]. It needs no lock.
pub const CANCEL_TYPE: i8 = 102;

/// The longest duration that a lease may choose for its locks.
pub const LONGEST_LOCK: Duration = Duration::from_secs(12 * 3_600);

/// What a member says of a record that it has acquired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AcknowledgeType {
    /// No record has this offset.
    Gap,
    /// It is processed.
    Accept,
    /// Deliver it again.
    Release,
    /// It cannot be processed.
    Reject,
    /// The member needs the lock for another period (KIP-1222).
    Renew,
    /// No worker has seen it, so this delivery does not count. Kafka has no such type: the HTTP API sends it with [`NO_SESSION`].
    Return,
    /// Deliver it again after [`Remarks::delay`], and do not count this delivery. It needs [`NO_SESSION`].
    Postpone,
}

impl AcknowledgeType {
    /// Reads the number in a request.
    pub fn from_wire(number: i8) -> Option<Self> {
        let kafkas = [Self::Gap, Self::Accept, Self::Release, Self::Reject, Self::Renew];
        match number {
            RETURN_TYPE => Some(Self::Return),
            POSTPONE_TYPE => Some(Self::Postpone),
            _ => kafkas.get(usize::try_from(number).ok()?).copied(),
        }
    }
}

/// The acknowledgements of one request for one partition. They take effect together or not at all.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Acknowledgements {
    /// Who has acquired the records.
    pub owner: LockOwner,
    /// The leader epoch in which it did, if it says so.
    pub leased_in: Option<LeaderEpoch>,
    /// Sorted, not empty and not overlapping.
    pub ranges: Vec<(Range<Offset>, AcknowledgeType)>,
    /// What it says about all its releases and rejections.
    pub remarks: Remarks,
}

/// What a worker over HTTP can add to its acknowledgements. Kafka has no such fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Remarks {
    /// How long a released or postponed record waits, in place of the group's backoff.
    pub delay: Option<Duration>,
    /// Why a record is rejected or released, for its dead letter.
    pub reason: Option<String>,
    /// How long a renewed lock lasts, in place of the group's lock duration. The deadline is committed before the
    /// response, and the lock expires without backoff.
    pub lock: Option<Duration>,
    /// Whether acceptances and renewals apply to the record instead of the owner's lock. A renewal then fails only if
    /// the record is neither locked nor available. An ordered group ignores this.
    pub names_record: bool,
}

impl Remarks {
    /// Shortens the reason to what a leader accepts. A worker that sends a whole stack trace must not fail to end its job.
    pub fn new(delay: Option<Duration>, reason: Option<String>) -> Self {
        Self { delay, reason: reason.map(|reason| as_stored(&reason)), ..Self::default() }
    }
}

/// Which records a purge cancels. Held records and those that wait for the dead-letter topic always stay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purge {
    /// Those that wait for a worker or for their time.
    Waiting,
    /// The locked records too.
    WithRunning,
}

/// Why a job is neither cancelled nor retried, unless the operator includes the running jobs.
pub const JOB_IS_RUNNING: &str =
    "a worker is running the job. To end the job's lock, add --running, or running=true over HTTP";

/// What becomes of a job that an operator changes, or whose lock an operator ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LockEnd {
    /// The job is due at once, and keeps its place before the other jobs of its key.
    Retry,
    /// The job never runs again.
    Cancel,
}

/// How much one call may acquire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AcquireLimit {
    /// The number of records.
    pub records: u64,
    /// Whether that holds even in the middle of a batch (KIP-1206).
    pub is_strict: bool,
    /// The size of the batches.
    pub bytes: usize,
    /// Whether the response has no records yet. Its first batch may exceed `bytes`.
    pub is_first: bool,
    /// How long the locks last, in place of the group's lock duration. They then expire without backoff.
    pub lock: Option<Duration>,
    /// Whether an ordered group adds the *followers* of a record, which are the next records of its key. The key stays
    /// blocked until all their locks have ended. Needs feature level 15.
    pub with_followers: bool,
}

/// Consecutive records that are locked now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AcquiredRecords {
    /// Their offsets.
    pub offsets: Range<Offset>,
    /// The number of this delivery, from 1.
    pub delivery_count: u16,
}

/// What a member has acquired in one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Acquired {
    /// The locked records, in the order of their offsets.
    pub records: Vec<AcquiredRecords>,
    /// Batches that hold them, and perhaps others.
    pub batches: Vec<Bytes>,
    /// Whether this is the last delivery of a record, which must not share its response with others.
    pub is_alone: bool,
    /// With an own lock duration: when this leader first delivered the records, in milliseconds since 1970.
    pub first_deliveries: Vec<(Range<Offset>, i64)>,
}

impl Acquired {
    /// The number of locked records.
    pub fn count(&self) -> u64 {
        self.records.iter().map(|it| it.offsets.end.since(it.offsets.start)).sum()
    }
}

/// Why records were not acquired or acknowledged. Nothing has changed, except perhaps after [`PartitionError::Unknown`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ShareError {
    /// The partition cannot be used here.
    #[error(transparent)]
    Partition(#[from] PartitionError),
    /// No member of the group has asked for the topic.
    #[error("the share group is not subscribed to this topic")]
    NotSubscribed,
    /// The lock has expired, has ended with its session, was not stored before an election, or has never been this
    /// member's.
    #[error("this member holds no acquisition lock on offset {0}")]
    LockLost(Offset),
    /// The group does not allow renewals.
    #[error("the group's share.renew.acknowledge.enable is false")]
    RenewDisabled,
    /// The record does not wait for a worker or for its time.
    #[error("cannot cancel offset {offset}: {why}")]
    NotCancelled {
        /// The offset of the record.
        offset: Offset,
        /// What it does instead.
        why: String,
    },
}

/// One partition for one share group, on its leader.
#[async_trait]
pub trait SharePartition: Send + Sync + 'static {
    /// The epoch of the leader.
    fn leader_epoch(&self) -> LeaderEpoch;

    /// Whether the group delivers in the order of keys, and so commits each lock before the delivery.
    fn is_ordered(&self) -> bool;

    /// Commits where the group starts, unless that is done.
    async fn begin(&self) -> Result<(), ShareError>;

    /// Whether [`acquire`](Self::acquire) has anything to do: there may be records, or an error.
    fn is_ready(&self) -> bool;

    /// Waits until it [is ready](Self::is_ready).
    async fn ready(&self);

    /// Locks the first available records. Does not wait for any.
    async fn acquire(&self, owner: LockOwner, limit: AcquireLimit) -> Result<Acquired, ShareError>;

    /// Ends or renews locks. Returns once the result is committed.
    async fn acknowledge(&self, acknowledgements: &Acknowledgements) -> Result<(), ShareError>;

    /// Lists the first unfinished records from an offset on.
    ///
    /// # Errors
    /// If this broker no longer leads the partition.
    fn unfinished(&self, from: Offset, query: &JobQuery) -> Result<UnfinishedJobs, ShareError>;

    /// Applies a [valid](JobChange::is_valid) change to the records that are held, or wait for a worker or for their
    /// time. Returns the other records once that is committed.
    async fn change(&self, change: &JobChange) -> Result<Unchanged, ShareError>;

    /// Cancels one such record.
    async fn cancel(&self, offset: Offset) -> Result<(), ShareError> {
        let change = JobChange::cancelling(offset);
        let why = match change.is_valid() {
            true => self.change(&change).await?.pop().map(|(_, why)| why),
            false => Some("the offset is out of range".to_owned()),
        };
        why.map_or(Ok(()), |why| Err(ShareError::NotCancelled { offset, why }))
    }

    /// Takes the locked records among these offsets from their workers. Returns their number once that is committed.
    /// It needs feature level 15.
    async fn end_locks(&self, offsets: Range<Offset>, end: LockEnd) -> Result<u64, ShareError>;

    /// Cancels all records in the scope. Returns their number once that is committed.
    async fn purge(&self, scope: Purge) -> Result<u64, ShareError>;

    /// Makes delayed records due now, and gives the held records among the offsets another delivery. Returns their
    /// number once that is committed.
    async fn make_due(&self, jobs: &DelayedJobs) -> Result<u64, ShareError>;

    /// Moves the records that wait for a worker, for their time or for an operator forward to their state in another
    /// cluster. Returns once that is committed, with `false` if the group has had room only for the first records.
    async fn install(&self, state: &QueueState) -> Result<bool, ShareError>;
}

/// The share-partitions that this broker leads.
#[async_trait]
pub trait SharePartitions: Send + Sync + 'static {
    /// Opens a partition for a group, by this broker's metadata.
    ///
    /// # Errors
    /// [`ShareError::NotSubscribed`], and [`ShareError::Partition`] unless this broker leads it.
    fn share_partition(
        &self,
        group: &str,
        topic: TopicId,
        partition: i32,
    ) -> Result<Box<dyn SharePartition>, ShareError>;

    /// The committed state of a group in a partition. `None` if the group has no start offset there.
    ///
    /// # Errors
    /// Unless this broker leads the partition.
    fn queue_state(
        &self,
        group: &str,
        topic: TopicId,
        partition: i32,
    ) -> Result<Option<CapturedQueue>, PartitionError>;

    /// Checks that the share groups of a partition could deliver each record of a new batch at its time. The repeat of
    /// a batch that an idempotent producer has stored always passes.
    ///
    /// # Errors
    /// [`PartitionError::LateJob`], or [`PartitionError::Overloaded`] if the check takes longer than `timeout`.
    async fn admit_jobs(
        &self,
        topic: &str,
        partition: i32,
        batch: &CheckedBatch,
        timeout: Duration,
    ) -> Result<(), PartitionError> {
        let _ = (topic, partition, batch, timeout);
        Ok(())
    }

    /// How long an acquisition lock of the group lasts.
    fn lock_duration(&self, group: &str) -> Duration;

    /// The group's `share.fetch.max.records`, if it has a limit.
    fn max_fetch_records(&self, group: &str) -> Option<u64>;

    /// Whether the group's `share.isolation.level` is set, for the group or as the cluster's default.
    fn has_isolation_level(&self, group: &str) -> bool;

    /// Releases the locks of a session. If the session was lost, its locks expire instead in groups that have an order
    /// or a limit on running jobs. Does not wait for the commit.
    fn release_locks(&self, owner: LockOwner, end: SessionEnd);
}
