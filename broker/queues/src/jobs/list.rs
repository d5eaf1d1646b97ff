//! Searches the unfinished jobs of a share group. The leaders know the states, and the topic has the contents.

use std::ops::{ControlFlow, Range};

use broker_client::Error;
use broker_client::consumer::{Consumer, Fetched};
use broker_core::record::{Content, Isolation};
use broker_core::service::share::{JobQuery, JobRange, JobState, UnfinishedJobs};
use broker_core::share::KeyHash;
use bytes::Bytes;
use serde::Serialize;
use tokio::time::Instant;

use super::Jobs;
use crate::error::QueueError;
use crate::id::JobId;
use crate::values::start_of;

/// How much of a key or a value a list shows, in bytes.
const SHOWN_BYTES: usize = 200;
/// How much of a batch is decompressed.
const PLAIN_BYTES: u64 = 16 << 20;
/// The bytes of a first fetch, and of one that continues a long search.
const FETCH_BYTES_MIN: usize = 16 << 10;
const FETCH_BYTES_MAX: usize = 1 << 20;
/// A search that skips fewer offsets continues with a larger fetch.
const NEAR_OFFSETS: i64 = 16;

/// An unfinished job. The field names are those in JSON.
#[derive(Clone, Debug, Serialize)]
pub struct Job {
    /// The job's id.
    pub id: JobId,
    /// The two parts of the id.
    pub partition: i32,
    /// See `partition`.
    pub offset: i64,
    /// One of [`JobState::UNFINISHED`].
    pub state: JobState,
    /// How many deliveries count so far.
    pub attempts: u16,
    /// When it is due, if it waits for a time.
    pub due_ms: Option<i64>,
    /// When its lock ends, if it is running.
    pub locked_until_ms: Option<i64>,
    /// The timestamp of its record.
    pub timestamp_ms: i64,
    /// Why its last attempt has failed, if the present leader knows that.
    pub reason: Option<String>,
    /// Its key as text. A shortened key ends with an ellipsis.
    pub key: Option<String>,
    /// The same for its value.
    pub value: Option<String>,
    /// Whether the key or the value is shortened.
    pub truncated: bool,
    /// The first unfinished job with the same key, if that is an earlier job of an ordered group.
    pub blocked_by: Option<JobId>,
    /// Whether the group cannot read the job until an open transaction ends. If the job is itself part of a
    /// transaction, it runs only if that transaction commits.
    pub behind_transaction: bool,
    /// Whether the group has not read the job yet, and so does not know its key.
    #[serde(skip)]
    pub(super) is_unread: bool,
}

impl Job {
    pub(super) fn new(partition: i32, record: &Content, range: &JobRange, known: &UnfinishedJobs) -> Self {
        let (state, due_ms) = state_of(record, range, known);
        let offset = record.offset.as_i64();
        let reason = known.reasons.get(known.reasons.partition_point(|(offsets, _)| offsets.end <= offset));
        let shown = |bytes: &Bytes| start_of(bytes, SHOWN_BYTES);

        Self {
            id: JobId { partition, offset },
            partition,
            offset,
            state,
            attempts: range.attempts,
            due_ms,
            locked_until_ms: range.locked_until_ms,
            timestamp_ms: record.timestamp_ms,
            reason: reason.filter(|(offsets, _)| offsets.contains(&offset)).map(|(_, text)| text.clone()),
            key: record.key.as_ref().map(shown),
            value: record.value.as_ref().map(shown),
            truncated: record.key.iter().chain(&record.value).any(|bytes| bytes.len() > SHOWN_BYTES),
            blocked_by: range.blocked_by.map(|offset| JobId { partition, offset }),
            behind_transaction: is_behind_transaction(known, offset),
            is_unread: range.state.is_none(),
        }
    }
}

/// A job's state and due time. If the group has not read the job yet, they follow from its timestamp.
fn state_of(record: &Content, range: &JobRange, known: &UnfinishedJobs) -> (JobState, Option<i64>) {
    if let Some(state) = range.state {
        return (state, range.due_ms);
    }

    let due_ms = known.due_ms(record.timestamp_ms);
    (if due_ms.is_some() { JobState::Scheduled } else { JobState::Waiting }, due_ms)
}

/// Which unfinished jobs to list. The default selects all.
#[derive(Clone, Debug)]
pub struct JobSearch<'a> {
    /// Only jobs in this state.
    pub state: Option<JobState>,
    /// Only the scheduled and the retrying jobs, or only the others.
    pub is_delayed: Option<bool>,
    /// Only jobs with this key. A group without an order knows no keys, so its search reads every unfinished job.
    pub key: Option<&'a [u8]>,
    /// Only jobs at these offsets of each partition.
    pub offsets: Range<i64>,
}

impl Default for JobSearch<'_> {
    fn default() -> Self {
        Self { state: None, is_delayed: None, key: None, offsets: 0..i64::MAX }
    }
}

impl JobSearch<'_> {
    /// Selects all jobs in one state.
    pub fn in_state(state: JobState) -> Self {
        Self { state: Some(state), ..Self::default() }
    }

    /// Selects the scheduled and the retrying jobs.
    pub fn delayed() -> Self {
        Self { is_delayed: Some(true), ..Self::default() }
    }

    pub(super) fn query(&self) -> JobQuery {
        JobQuery {
            state: self.state,
            is_delayed: self.is_delayed,
            key: self.key.map(KeyHash::of),
            includes_unstable: true,
            ..JobQuery::default()
        }
    }

    /// Removes what cannot match from a leader's list, because an older leader ignores the query.
    pub(super) fn narrow(&self, ranges: &mut Vec<JobRange>) {
        let query = self.query();
        ranges.retain_mut(|range| {
            range.offsets.end = range.offsets.end.min(self.offsets.end);
            query.may_match(range) && !range.offsets.is_empty()
        });
    }
}

/// A search that passes each matching job to `visit`, by partition and offset.
pub(super) struct Scan<'a, Visit> {
    pub(super) wanted: &'a JobSearch<'a>,
    pub(super) deadline: Option<Instant>,
    pub(super) visit: Visit,
}

impl<Visit> Scan<'_, Visit> {
    fn is_late(&self) -> bool {
        self.deadline.is_some_and(|deadline| Instant::now() >= deadline)
    }
}

/// How far a [`Scan`] has come.
pub(super) struct Scanned {
    /// False if the deadline or the visitor has ended the scan.
    pub(super) is_complete: bool,
}

pub(super) fn is_behind_transaction(known: &UnfinishedJobs, offset: i64) -> bool {
    known.transaction_start.is_some_and(|start| offset >= start)
}

/// How to read the record at an offset. A fetch of committed records ends at the first open transaction.
pub(super) fn isolation_at(known: &UnfinishedJobs, offset: i64) -> Isolation {
    Isolation::from_wire((known.reads_committed && !is_behind_transaction(known, offset)).into())
}

/// Where a leader's list continues.
pub(super) fn continuation(known: &UnfinishedJobs) -> Option<i64> {
    known.ranges.last().map(|last| last.offsets.end).filter(|_| known.has_more)
}

impl Jobs {
    pub(super) async fn scan(
        &self,
        mut scan: Scan<'_, impl FnMut(Job) -> ControlFlow<()>>,
    ) -> Result<Scanned, QueueError> {
        let wanted = scan.wanted;

        for partition in self.topic.partitions() {
            let mut from = Some(wanted.offsets.start);
            while let Some(offset) = from.filter(|offset| *offset < wanted.offsets.end) {
                if scan.is_late() {
                    return Ok(Scanned { is_complete: false });
                }

                let start = JobId { partition, offset };
                let mut known = self.unfinished(start, &wanted.query()).await?;
                from = continuation(&known);

                wanted.narrow(&mut known.ranges);
                if self.read_jobs(partition, &known, &mut scan).await?.is_break() {
                    return Ok(Scanned { is_complete: false });
                }
            }
        }
        Ok(Scanned { is_complete: true })
    }

    /// Fails unless the share group reads the topic.
    pub(super) async fn check_group(&self) -> Result<(), QueueError> {
        let topic = self.topic.name();
        if self.queues.share_group_reads(&self.group, topic).await? {
            return Ok(());
        }
        Err(QueueError::Conflict(format!(
            "no share group '{}' reads topic '{topic}'",
            self.group.escape_debug()
        )))
    }

    /// Asks the leader for the unfinished records from an offset on.
    pub(crate) async fn unfinished(
        &self,
        from: JobId,
        query: &JobQuery,
    ) -> Result<UnfinishedJobs, QueueError> {
        let known = self.topic.unfinished(&self.group, from.partition, from.offset, query).await?;
        let why = "the partition's leader did not list its jobs: try again, and upgrade all brokers";
        known.ok_or_else(|| QueueError::Unknown(why.to_owned()))
    }

    /// Reads the records of these ranges. If the scan ends earlier, returns the offset at which it would continue.
    pub(super) async fn read_jobs(
        &self,
        partition: i32,
        known: &UnfinishedJobs,
        scan: &mut Scan<'_, impl FnMut(Job) -> ControlFlow<()>>,
    ) -> Result<ControlFlow<i64>, Error> {
        let query = scan.wanted.query();
        let key = scan.wanted.key;
        let ranges_from =
            |offset: i64| &known.ranges[known.ranges.partition_point(|range| range.offsets.end <= offset)..];
        let mut next = 0;
        let mut bytes: usize = 0;

        while let Some(range) = ranges_from(next).first() {
            if bytes > 0 && scan.is_late() {
                return Ok(ControlFlow::Break(next));
            }

            // The fetches grow while the wanted records lie close together.
            let is_near = range.offsets.start - next < NEAR_OFFSETS;
            bytes =
                if is_near { (4 * bytes).clamp(FETCH_BYTES_MIN, FETCH_BYTES_MAX) } else { FETCH_BYTES_MIN };
            next = next.max(range.offsets.start);

            let mut consumer = Consumer::new(self.topic.clone(), [(partition, next)].into())
                .with_isolation(isolation_at(known, next));
            consumer.partition_bytes = bytes;
            for fetched in consumer.poll().await? {
                let Fetched::Batch(batch) = fetched else { continue };
                let rest = ranges_from(std::mem::replace(&mut next, batch.end()));
                let ranges = &rest[..rest.partition_point(|range| range.offsets.start < next)];

                let may_match_unread =
                    query.admits(JobState::Waiting) || known.due_ms(batch.max_timestamp_ms()).is_some();
                let Some(last) = ranges.iter().rfind(|range| range.state.is_some() || may_match_unread)
                else {
                    continue;
                };

                for record in batch.records_within(PLAIN_BYTES)? {
                    let record = record?;
                    let offset = record.offset.as_i64();
                    if offset >= last.offsets.end {
                        break;
                    }

                    let has_key = key.is_none_or(|key| record.key.as_deref() == Some(key));
                    let range = ranges_from(offset).first().filter(|range| range.offsets.contains(&offset));
                    let Some(range) = range.filter(|_| has_key) else { continue };

                    let (state, _) = state_of(&record, range, known);
                    if query.admits(state)
                        && (scan.visit)(Job::new(partition, &record, range, known)).is_break()
                    {
                        return Ok(ControlFlow::Break(offset + 1));
                    }
                }
            }
            next = consumer.positions().get(&partition).copied().unwrap_or(i64::MAX);
        }
        Ok(ControlFlow::Continue(()))
    }
}
