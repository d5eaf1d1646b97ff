//! Lists the unfinished jobs of a share group. The leaders know the states, and the topic has the contents.

use std::ops::{ControlFlow, Range};
use std::time::Duration;

use broker_client::Error;
use broker_client::consumer::{Consumer, Fetched};
use broker_core::record::{Content, Isolation};
use broker_core::service::share::{JobQuery, JobRange, JobState, UnfinishedJobs};
use broker_core::share::KeyHash;
use bytes::Bytes;
use serde::Serialize;
use tokio::time::Instant;

use super::Jobs;
use super::keys::Backlog;
use crate::error::QueueError;
use crate::id::JobId;
use crate::values::start_of;

/// How much of a key or a value a list shows, in bytes.
const SHOWN_BYTES: usize = 200;
/// How much of a batch is decompressed.
const PLAIN_BYTES: u64 = 16 << 20;
/// How long a list may search.
const LIST_WITHIN: Duration = Duration::from_secs(10);
/// How many of the first waiting jobs [`Jobs::is_waiting`] examines.
const FIRST_WAITING: usize = 1_000;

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

/// The first unfinished jobs, by partition and offset.
#[derive(Debug, Default, Serialize)]
pub struct JobList {
    /// The jobs.
    pub jobs: Vec<Job>,
    /// Whether the list has ended before all jobs were examined.
    pub more: bool,
    /// In an ordered group, the held keys and the keys with the most blocked jobs.
    pub keys: Vec<Backlog>,
}

impl Job {
    pub(super) fn new(partition: i32, record: &Content, range: &JobRange, known: &UnfinishedJobs) -> Self {
        let (state, due_ms) = match range.state {
            None => {
                let due_ms = known.delay_ms.map(|delay| record.timestamp_ms.saturating_add(delay));
                let due_ms = due_ms.filter(|due_ms| *due_ms > known.wall_ms);
                (if due_ms.is_some() { JobState::Scheduled } else { JobState::Waiting }, due_ms)
            }
            Some(state) => (state, range.due_ms),
        };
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

/// Which unfinished jobs to list. The default selects all.
#[derive(Clone, Debug)]
pub struct JobSearch<'a> {
    /// Only jobs in this state.
    pub state: Option<JobState>,
    /// Only jobs with this key. A group without an order knows no keys, so its search reads every unfinished job.
    pub key: Option<&'a [u8]>,
    /// Only jobs at these offsets of each partition.
    pub offsets: Range<i64>,
}

impl Default for JobSearch<'_> {
    fn default() -> Self {
        Self { state: None, key: None, offsets: 0..i64::MAX }
    }
}

impl JobSearch<'_> {
    /// Selects all jobs in one state.
    pub fn in_state(state: JobState) -> Self {
        Self { state: Some(state), ..Self::default() }
    }

    pub(super) fn query(&self) -> JobQuery {
        JobQuery { state: self.state, key: self.key.map(KeyHash::of), includes_unstable: true }
    }

    /// Removes what cannot match from a leader's list, because an older leader ignores the query.
    pub(super) fn narrow(&self, ranges: &mut Vec<JobRange>) {
        ranges.retain_mut(|range| {
            range.offsets.end = range.offsets.end.min(self.offsets.end);
            self.state.is_none_or(|wanted| range.may_be(wanted)) && !range.offsets.is_empty()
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
#[derive(Default)]
pub(super) struct Scanned {
    /// False if the deadline or the visitor has ended the scan.
    pub(super) is_complete: bool,
    /// Whether a leader has listed keys.
    has_keys: bool,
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
    /// Lists up to `most` unfinished jobs of a share group. It locks nothing.
    ///
    /// # Errors
    /// If the group does not read the topic, or a partition has no leader.
    pub async fn list(&self, wanted: &JobSearch<'_>, most: usize) -> Result<JobList, QueueError> {
        self.check_group().await?;

        let mut jobs = Vec::new();
        let visit = |job| {
            if jobs.len() >= most {
                return ControlFlow::Break(());
            }
            jobs.push(job);
            ControlFlow::Continue(())
        };
        let deadline = Some(Instant::now() + LIST_WITHIN);
        let scanned = self.scan(Scan { wanted, deadline, visit }).await?;

        let more = !scanned.is_complete;

        // A leader ranks no keys for a list of one key's jobs.
        let may_have_keys = scanned.has_keys || more || wanted.key.is_some();
        let keys = if may_have_keys { self.backlogs().await? } else { Vec::new() };
        Ok(JobList { jobs, more, keys })
    }

    pub(super) async fn scan(
        &self,
        mut scan: Scan<'_, impl FnMut(Job) -> ControlFlow<()>>,
    ) -> Result<Scanned, QueueError> {
        let wanted = scan.wanted;
        let mut scanned = Scanned::default();

        for partition in self.topic.partitions() {
            let mut from = Some(wanted.offsets.start);
            while let Some(offset) = from.filter(|offset| *offset < wanted.offsets.end) {
                if scan.is_late() {
                    return Ok(scanned);
                }

                let start = JobId { partition, offset };
                let mut known = self.unfinished(start, &wanted.query()).await?;
                scanned.has_keys |= !known.keys.is_empty();
                from = continuation(&known);

                wanted.narrow(&mut known.ranges);
                if self.read_jobs(partition, &known, &mut scan).await?.is_break() {
                    return Ok(scanned);
                }
            }
        }
        Ok(Scanned { is_complete: true, ..scanned })
    }

    /// Whether the leader lists a job among the first that wait for a worker.
    pub async fn is_waiting(&self, id: JobId) -> bool {
        let wanted = JobSearch { offsets: 0..id.offset + 1, ..JobSearch::in_state(JobState::Waiting) };
        let listed = self.only(id.partition).list(&wanted, FIRST_WAITING).await;
        listed.is_ok_and(|list| list.jobs.iter().any(|job| job.id == id))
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

    /// Reads the records of these ranges, until the scan ends.
    pub(super) async fn read_jobs(
        &self,
        partition: i32,
        known: &UnfinishedJobs,
        scan: &mut Scan<'_, impl FnMut(Job) -> ControlFlow<()>>,
    ) -> Result<ControlFlow<()>, Error> {
        let JobSearch { state, key, .. } = *scan.wanted;
        let range_at =
            |offset| known.ranges.get(known.ranges.partition_point(|range| range.offsets.end <= offset));
        let mut next = 0;

        while let Some(range) = range_at(next) {
            if scan.is_late() {
                return Ok(ControlFlow::Break(()));
            }

            let first = next.max(range.offsets.start);
            let mut consumer = Consumer::new(self.topic.clone(), [(partition, first)].into())
                .with_isolation(isolation_at(known, first));
            for fetched in consumer.poll().await? {
                let Fetched::Batch(batch) = fetched else { continue };
                for record in batch.records_within(PLAIN_BYTES)? {
                    let record = record?;
                    let offset = record.offset.as_i64();
                    let has_key = key.is_none_or(|key| record.key.as_deref() == Some(key));
                    let range = range_at(offset).filter(|range| range.offsets.contains(&offset));
                    let Some(range) = range.filter(|_| offset >= first && has_key) else { continue };

                    let job = Job::new(partition, &record, range, known);
                    if state.is_none_or(|state| state == job.state) && (scan.visit)(job).is_break() {
                        return Ok(ControlFlow::Break(()));
                    }
                }
            }
            next = consumer.positions().get(&partition).copied().unwrap_or(i64::MAX);
        }
        Ok(ControlFlow::Continue(()))
    }
}
