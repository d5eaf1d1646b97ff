//! The unfinished records of a share-partition, as its leader lists or changes them for an operator.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::delivery::LockEnd;
use crate::job_state::JobState;
use crate::record::Offset;
use crate::share::{Delay, KeyHash};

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
    /// Only the scheduled and the retrying records, or only the others.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub is_delayed: Option<bool>,
    /// Of the records whose due times the leader knows, only these.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub earliest: Option<Earliest>,
    /// Ends the list after this many ranges.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub most_ranges: Option<usize>,
}

/// The first delayed records from some place on, in the order of their due times and then of their offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Earliest {
    /// The due time of the place.
    pub due_ms: i64,
    /// The offset of the place.
    pub offset: i64,
    /// How many records, up to [`Earliest::RECORDS_MAX`].
    pub records: usize,
}

impl Earliest {
    /// So many records leave half of a leader's list for the unread ranges.
    pub const RECORDS_MAX: usize = 500;
}

impl JobQuery {
    /// Whether a record in this state may match.
    pub fn admits(&self, state: JobState) -> bool {
        self.state.is_none_or(|wanted| wanted == state)
            && self.is_delayed.is_none_or(|wanted| wanted == is_delayed(state))
    }

    /// Whether a record that waits for a time may match.
    pub fn admits_delayed(&self) -> bool {
        self.admits(JobState::Scheduled) || self.admits(JobState::Retrying)
    }

    /// Whether any other record may match.
    pub fn admits_due(&self) -> bool {
        self.is_delayed != Some(true) && !self.state.is_some_and(is_delayed)
    }

    /// Whether some of these records may match.
    pub fn may_match(&self, range: &JobRange) -> bool {
        let if_unread = || self.admits(JobState::Waiting) || self.admits(JobState::Scheduled);
        range.state.map_or_else(if_unread, |state| self.admits(state))
    }
}

fn is_delayed(state: JobState) -> bool {
    matches!(state, JobState::Scheduled | JobState::Retrying)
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
    /// a list from the offset `i64::MAX` has them, or a list from 0 without [`JobQuery::most_ranges`].
    pub keys: Vec<KeyBacklog>,
    /// Sorted ranges with the last reason that a worker has given this leader for a failure.
    pub reasons: Vec<(Range<i64>, String)>,
    /// The offset from which records wait for an open transaction to end, if the group reads only committed records.
    pub transaction_start: Option<i64>,
}

impl UnfinishedJobs {
    /// The due time that the group gives an unread record with this timestamp. `None` if the record is due.
    pub fn due_ms(&self, timestamp_ms: i64) -> Option<i64> {
        let due_ms = timestamp_ms.saturating_add(self.delay_ms?);
        (timestamp_ms >= 0 && due_ms > self.wall_ms).then(|| Delay::until(due_ms, 0).due_ms)
    }
}

/// The most offsets in a [`JobChange`]. Their changes fit into one entry.
pub const CHANGED_JOBS_MAX: usize = 10_000;

/// Cancels some records, or makes them due. Clients send it as JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobChange {
    /// The records.
    pub offsets: Vec<Range<Offset>>,
    /// What becomes of them.
    pub action: LockEnd,
    /// Whether workers lose their locks on these records. It needs feature level 15.
    pub includes_running: bool,
}

/// The records that a [`JobChange`] has left as they were, each with the reason why it could not be cancelled.
pub type Unchanged = Vec<(Offset, String)>;

impl JobChange {
    /// Cancels one record, unless a worker has it.
    pub fn cancelling(offset: Offset) -> Self {
        let end = Offset::new(offset.as_i64().saturating_add(1));
        Self {
            offsets: std::iter::once(offset..end).collect(),
            action: LockEnd::Cancel,
            includes_running: false,
        }
    }

    /// Whether its ranges ascend, and contain at most [`CHANGED_JOBS_MAX`] offsets.
    pub fn is_valid(&self) -> bool {
        let mut end = Offset::ZERO;
        let ascends = |it: &Range<Offset>| std::mem::replace(&mut end, it.end) <= it.start && !it.is_empty();

        self.offsets.iter().all(ascends)
            && self.offsets.iter().map(|it| it.end.since(it.start)).sum::<u64>() <= CHANGED_JOBS_MAX as u64
    }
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
    /// `None` if the group has not read the records. Their timestamps then make them waiting or scheduled.
    #[serde(with = "or_unread")]
    pub state: Option<JobState>,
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

/// In JSON, the state of unread records is a word too.
mod or_unread {
    use serde::de::IntoDeserializer;
    use serde::{Deserialize, Deserializer, Serializer};

    use super::JobState;

    const UNREAD: &str = "unread";

    pub(super) fn serialize<S: Serializer>(state: &Option<JobState>, out: S) -> Result<S::Ok, S::Error> {
        out.serialize_str(state.map_or(UNREAD, JobState::as_str))
    }

    pub(super) fn deserialize<'a, D: Deserializer<'a>>(json: D) -> Result<Option<JobState>, D::Error> {
        let word = String::deserialize(json)?;
        (word != UNREAD).then(|| JobState::deserialize(word.into_deserializer())).transpose()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_has_a_limited_number_of_ascending_offsets() {
        let is_valid = |ranges: &[(i64, i64)]| {
            let offsets = ranges.iter().map(|(start, end)| Offset::new(*start)..Offset::new(*end)).collect();
            JobChange { offsets, ..JobChange::cancelling(Offset::ZERO) }.is_valid()
        };

        assert!(is_valid(&[(0, 1), (5, 10_004)]));
        for ranges in [&[(0, 2), (5, 10_004)][..], &[(3, 5), (4, 6)], &[(4, 4)], &[(i64::MIN, i64::MAX)]] {
            assert!(!is_valid(ranges), "{ranges:?}");
        }
    }

    #[test]
    fn a_range_keeps_the_words_that_older_brokers_and_clients_know() {
        let words = ["unread", "waiting", "blocked", "scheduled", "retrying", "running", "failing", "held"];
        let states = [None].into_iter().chain(JobState::UNFINISHED.map(Some));

        for (word, state) in words.into_iter().zip(states) {
            let json =
                format!(r#"{{"offsets":{{"start":1,"end":2}},"state":"{word}","attempts":0,"due-ms":null}}"#);
            let range: JobRange = serde_json::from_str(&json).expect("a range");

            assert_eq!(range.state, state);
            assert_eq!(serde_json::to_string(&range).expect("JSON"), json);
        }
    }
}
