//! The unfinished records of a share-partition, as its leader lists them for an operator.

use std::ops::Range;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::share::KeyHash;

/// Narrows a list of unfinished records, so that a client need not page through a million scheduled jobs. Clients send
/// it as JSON. An older leader ignores it, and unread records are listed whenever they may match, so a client must
/// still check each record.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct JobQuery {
    /// Only records in this state.
    pub state: Option<JobState>,
    /// Only records with this key. A group without an order knows no keys, and ignores this field.
    pub key: Option<KeyHash>,
    /// Whether to list the records behind an open transaction too.
    pub includes_unstable: bool,
}

/// The first unfinished records from some offset on. Brokers send it as JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub struct UnfinishedJobs {
    /// Sorted. An offset in them may have no record.
    pub ranges: Vec<JobRange>,
    /// Whether further ranges follow.
    pub has_more: bool,
    /// The topic's `share.delivery.delay.ms`.
    pub delay_ms: Option<i64>,
    /// The leader's wall clock, in milliseconds since 1970.
    pub wall_ms: i64,
    /// Whether the group skips aborted records.
    pub reads_committed: bool,
    /// In an ordered group, the held keys and then the keys with the most blocked records in the whole partition. Only
    /// a list from the offset 0 or `i64::MAX` has them.
    pub keys: Vec<KeyBacklog>,
    /// Sorted ranges with the last reason that a worker has given this leader for a failure.
    pub reasons: Vec<(Range<i64>, String)>,
    /// The offset from which records wait for an open transaction to end, if the group reads only committed records.
    pub transaction_start: Option<i64>,
}

/// The most keys in a list of backlogs.
pub const LISTED_KEYS: usize = 10;

/// The records that wait for an earlier record with the same key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyBacklog {
    /// The key as text. A long key is shortened, and ends with an ellipsis.
    pub key: String,
    /// The number of records, including scheduled records.
    pub blocked: u64,
    /// The key's first unfinished record, which blocks the others.
    #[serde(default)]
    pub first: Option<JobRange>,
}

/// Consecutive records in the same state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct JobRange {
    /// Their offsets.
    pub offsets: Range<i64>,
    /// Their state.
    pub state: JobState,
    /// How many deliveries count so far, including a running one.
    pub attempts: u16,
    /// When they are due, in milliseconds since 1970, if they wait for a time.
    pub due_ms: Option<i64>,
    /// When their locks end, in milliseconds since 1970, if workers hold them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub locked_until_ms: Option<i64>,
    /// The offset of the first unfinished record with the same key, if that is an earlier record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub blocked_by: Option<i64>,
}

/// What an unfinished job is waiting for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum JobState {
    /// The group has not read it yet. Its timestamp decides whether it is waiting or scheduled.
    Unread,
    /// It waits for a worker.
    Waiting,
    /// It waits for an earlier job with the same key. Needs feature level 13.
    Blocked,
    /// It waits for its time, and no delivery has failed.
    Scheduled,
    /// It waits for its time after a failure.
    Retrying,
    /// A worker holds its lock.
    Running,
    /// It gets no further delivery, and waits for the dead-letter topic.
    Failing,
    /// It has failed, and holds its key until an operator retries or discards it. Needs feature level 14.
    Held,
}

impl JobState {
    /// The name in JSON and in tables.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Unread => "unread",
            Self::Waiting => "waiting",
            Self::Blocked => "blocked",
            Self::Scheduled => "scheduled",
            Self::Retrying => "retrying",
            Self::Running => "running",
            Self::Failing => "failing",
            Self::Held => "held",
        }
    }
}

impl FromStr for JobState {
    type Err = &'static str;

    /// Reads a state that users see, in any letter case.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let shown = [
            Self::Waiting,
            Self::Blocked,
            Self::Scheduled,
            Self::Retrying,
            Self::Running,
            Self::Failing,
            Self::Held,
        ];
        let found = shown.into_iter().find(|state| state.as_str().eq_ignore_ascii_case(text.trim()));
        found.ok_or("use waiting, blocked, scheduled, retrying, running, failing or held")
    }
}
