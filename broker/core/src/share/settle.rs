//! The command that changes the delivery state. The log has its postcard encoding, so never reorder variants or fields.

use std::ops::Range;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::delays::Wait;
use super::endings::Ending;
use super::host::Dropped;
use super::ledger::overlap;
use super::stored_locks::{LockChange, OwnDeadline};
use crate::record::{LeaderEpoch, Offset};

/// How long a response waits for the commit of its changes. Kafka's default for a write of share state.
pub(super) const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);

/// Changes of any share groups of a partition. Applying it twice changes nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settle {
    /// The leader that made it. It is ignored in an entry of another one, to which a node may have forwarded it.
    pub epoch: LeaderEpoch,
    /// In their order.
    pub changes: Vec<Change>,
}

/// A share group between two resets of its offsets. The cluster metadata has both numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Subscription {
    /// The number of the group.
    pub group: u64,
    /// The number of its last reset.
    pub reset: u64,
}

/// A change of one group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    /// Whose state it changes.
    pub of: Subscription,
    /// How.
    pub transition: Transition,
}

/// What a [`Change`] does.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Transition {
    /// The group starts anew at this offset, unless it has had this reset or a later one.
    Begin(Offset),
    /// The state of this reset is dropped, because the group or its offsets are deleted.
    Forget,
    /// These records move on, if the group is at this reset. None moves back.
    Records(Range<Offset>, Outcome),
    /// The next changes drop records for this reason, at this time of the leader's clock. From the first such change
    /// on, the ledger counts the records that are dropped for this reason.
    Dropping(Dropped, i64),
    /// A lock is stored or removed, if the group is at this reset.
    Lock(LockChange),
    /// Delayed records become due, if the group is at this reset. The number is a [serial](LockChange::serial).
    Due(u64, DelayedJobs),
    /// Like `Lock`, for a lock whose owner has chosen its duration.
    TimedLock(LockChange, OwnDeadline),
    /// The jobs with deduplication ids among these records have ended like this in another cluster. The ledger does
    /// not change. Needs level 15.
    Ended(Range<Offset>, Ending),
}

/// The delayed records that an operator makes due. The held records among the offsets are retried too.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DelayedJobs {
    /// The records are among these offsets.
    pub offsets: Range<Offset>,
    /// Whether records without a failed delivery are included.
    pub includes_scheduled: bool,
}

impl DelayedJobs {
    /// The selected part of a range with this delay.
    pub fn among(&self, offsets: &Range<Offset>, delay: Delay) -> Option<Range<Offset>> {
        let selected = overlap(offsets, &self.offsets);
        (!selected.is_empty() && (self.includes_scheduled || delay.failures > 0)).then_some(selected)
    }
}

/// What has become of a record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// This many deliveries have failed, and it is available again.
    Failed(u16),
    /// It is accepted, or the offset has no record for the group.
    Settled,
    /// It gets no further delivery, and the group has no dead-letter topic.
    Archived,
    /// It gets no further delivery, and waits for the dead-letter topic.
    Archiving(Cause),
    /// It is in the dead-letter topic.
    DeadLettered,
    /// It is available from some time on.
    Delayed(Delay),
    /// It has expired, or the log has deleted it, before it was finished. Below level 11, only delayed records get
    /// this outcome.
    Expired,
    /// Its worker has delayed it, and that delivery does not count.
    Postponed(Delay),
    /// An operator has cancelled it.
    Cancelled,
    /// Compaction has removed it before it was finished.
    Compacted,
    /// It has failed, and holds its key until an operator retries or discards it.
    Held(Cause),
    /// Like `Postponed` for a record that has failed before, which is then no longer in backoff. Also the retry of a
    /// held record.
    Deferred(Delay),
}

impl Outcome {
    /// Whether the record may be delivered again, and so keeps its key.
    pub(super) fn is_retry(&self) -> bool {
        matches!(self, Self::Failed(_) | Self::Held(_)) || self.wait().is_some()
    }

    /// `None` unless the record waits for a time.
    pub(super) fn wait(&self) -> Option<Wait> {
        match *self {
            Self::Delayed(delay) | Self::Postponed(delay) => Some(Wait::delayed(delay)),
            Self::Deferred(delay) => Some(Wait::deferred(delay)),
            _ => None,
        }
    }

    /// Why the record is dropped, if it is.
    pub(super) fn dropped(&self) -> Option<Dropped> {
        match self {
            Self::Archived => Some(Dropped::Archived),
            Self::Expired => Some(Dropped::Expired),
            Self::Compacted => Some(Dropped::Compacted),
            _ => None,
        }
    }
}

/// Until when a record waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delay {
    /// How many of its deliveries have failed. 0 if its timestamp delays it.
    pub failures: u16,
    /// When it is due by the wall clock of the leader, in milliseconds since 1970. 0 if an operator has made it due.
    pub due_ms: i64,
}

/// Why a record is archived, with the number of its last delivery.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Cause {
    /// A member has rejected it.
    Rejected(u16),
    /// It has reached the delivery count limit.
    Exhausted(u16),
    /// A member has rejected it, and has given this reason.
    Explained(u16, String),
    /// It has reached the delivery count limit, and a member has given this reason for a failure.
    ExhaustedBy(u16, String),
}

impl Cause {
    /// The number of the last delivery.
    pub fn deliveries(&self) -> u16 {
        let (Self::Rejected(count)
        | Self::Exhausted(count)
        | Self::Explained(count, _)
        | Self::ExhaustedBy(count, _)) = self;
        *count
    }

    /// Whether the record has run out of deliveries. Otherwise a member has rejected it.
    pub fn is_exhausted(&self) -> bool {
        matches!(self, Self::Exhausted(_) | Self::ExhaustedBy(..))
    }

    /// The reason that a member has given.
    pub fn reason(&self) -> Option<&str> {
        match self {
            Self::Explained(_, reason) | Self::ExhaustedBy(_, reason) => Some(reason),
            Self::Rejected(_) | Self::Exhausted(_) => None,
        }
    }
}
