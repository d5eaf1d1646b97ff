//! Lists the unfinished jobs of a share group, and cancels them. The leaders know the states, and the topic has the
//! contents.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use broker_core::protocol::tags::{JOBS_TAG, PURGE_TAG};
use broker_core::record::{Content, Isolation};
use broker_core::service::share::{
    CANCEL_TYPE, JobRange, JobState, KeyBacklog, LISTED_KEYS, NO_SESSION, Remarks, UnfinishedJobs,
};
use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::share_acknowledge_request::{AcknowledgePartition, AcknowledgeTopic};
use kafka_protocol::messages::share_fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{ShareAcknowledgeRequest, ShareFetchRequest};
use serde::Serialize;
use tokio::time::Instant;
use uuid::Uuid;

use super::QueueError;
use crate::api::text;
use crate::consumer::{Consumer, Fetched};
use crate::error::{Error, ErrorKind};
use crate::share_consumer::{Holder, is_answered};
use crate::topic::Topic;

/// How much of a key or a value a list shows, in bytes.
const SHOWN_BYTES: usize = 200;
/// How much of a batch is decompressed.
const PLAIN_BYTES: u64 = 16 << 20;
/// How long a list may search.
const LIST_WITHIN: Duration = Duration::from_secs(10);

/// Where a job is, written as `PARTITION:OFFSET`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct JobId {
    /// Its partition.
    pub partition: i32,
    /// Its offset.
    pub offset: i64,
}

impl fmt::Display for JobId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.partition, self.offset)
    }
}

impl FromStr for JobId {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let id = text.trim().split_once(':').and_then(|(partition, offset)| {
            Some(Self { partition: partition.parse().ok()?, offset: offset.parse().ok()? })
        });
        id.filter(|id| id.partition >= 0 && id.offset >= 0)
            .ok_or("a job's id is PARTITION:OFFSET, such as 0:17")
    }
}

/// An unfinished job. The field names are those in JSON.
#[derive(Clone, Debug, Serialize)]
pub struct Job {
    /// Where it is.
    #[serde(flatten)]
    pub id: JobId,
    /// Never [`JobState::Unread`].
    pub state: JobState,
    /// How many deliveries count so far.
    pub attempts: u16,
    /// When it is due, if it waits for a time.
    pub due_ms: Option<i64>,
    /// The timestamp of its record.
    pub timestamp_ms: i64,
    /// The beginning of its key, as text.
    pub key: Option<String>,
    /// The beginning of its value, as text.
    pub value: Option<String>,
}

/// The first unfinished jobs, by partition and offset.
#[derive(Debug, Default, Serialize)]
pub struct JobList {
    /// The jobs.
    pub jobs: Vec<Job>,
    /// Whether the list has ended before all jobs were examined.
    pub more: bool,
    /// In an ordered group, the keys with the most blocked jobs.
    pub keys: Vec<KeyBacklog>,
}

impl Job {
    fn new(partition: i32, record: &Content, range: &JobRange, known: &UnfinishedJobs) -> Self {
        let (state, due_ms) = match range.state {
            JobState::Unread => {
                let due_ms = known.delay_ms.map(|delay| record.timestamp_ms.saturating_add(delay));
                let due_ms = due_ms.filter(|due_ms| *due_ms > known.wall_ms);
                (if due_ms.is_some() { JobState::Scheduled } else { JobState::Waiting }, due_ms)
            }
            state => (state, range.due_ms),
        };
        let shown =
            |bytes: &Bytes| String::from_utf8_lossy(&bytes[..bytes.len().min(SHOWN_BYTES)]).into_owned();

        Self {
            id: JobId { partition, offset: record.offset.as_i64() },
            state,
            attempts: range.attempts,
            due_ms,
            timestamp_ms: record.timestamp_ms,
            key: record.key.as_ref().map(shown),
            value: record.value.as_ref().map(shown),
        }
    }
}

/// What a list is looking for.
struct Search {
    state: Option<JobState>,
    most: usize,
    deadline: Instant,
    found: JobList,
}

impl Search {
    fn may_want(&self, range: &JobRange) -> bool {
        match (self.state, range.state) {
            (Some(wanted), JobState::Unread) => matches!(wanted, JobState::Waiting | JobState::Scheduled),
            (wanted, state) => wanted.is_none_or(|wanted| wanted == state),
        }
    }

    fn add(&mut self, job: Job) {
        if self.state.is_none_or(|wanted| wanted == job.state) {
            self.found.more = self.found.jobs.len() >= self.most;
            self.found.jobs.extend((!self.found.more).then_some(job));
        }
    }
}

impl Topic {
    /// Lists up to `most` unfinished jobs of a share group, in one state or in all. It locks nothing.
    ///
    /// # Errors
    /// If the group does not read the topic, or a partition has no leader.
    pub async fn jobs(
        &self,
        group: &str,
        state: Option<JobState>,
        most: usize,
    ) -> Result<JobList, QueueError> {
        let topic_id = self.id_for(group).await?;
        let mut search =
            Search { state, most, deadline: Instant::now() + LIST_WITHIN, found: JobList::default() };
        let mut has_backlogs = false;

        for partition in self.partitions() {
            let mut from = Some(0);
            while let Some(offset) = from.filter(|_| !search.found.more) {
                let mut known = self.clone().unfinished(group, topic_id, JobId { partition, offset }).await?;
                has_backlogs |= !known.keys.is_empty();
                from = known.ranges.last().map(|last| last.offsets.end).filter(|_| known.has_more);
                known.ranges.retain(|range| search.may_want(range));
                self.read_jobs(partition, &known, &mut search).await?;
            }
        }

        if has_backlogs || search.found.more {
            search.found.keys = self.largest_backlogs(group).await?;
        }
        Ok(search.found)
    }

    /// The keys with the most blocked jobs in an ordered group, in descending order.
    ///
    /// # Errors
    /// If a partition has no leader, or if the user may not read the group and the topic.
    pub async fn largest_backlogs(&self, group: &str) -> Result<Vec<KeyBacklog>, QueueError> {
        let topic_id = self.current_id().await?;

        // A key can be in several partitions, and two long keys can look the same.
        let mut sums = BTreeMap::<String, u64>::new();
        for partition in self.partitions() {
            let known =
                self.clone().unfinished(group, topic_id, JobId { partition, offset: i64::MAX }).await?;
            for KeyBacklog { key, blocked } in known.keys {
                let sum = sums.entry(key).or_default();
                *sum = sum.saturating_add(blocked);
            }
        }

        let mut keys: Vec<_> = sums.into_iter().map(|(key, blocked)| KeyBacklog { key, blocked }).collect();
        keys.sort_by_key(|backlog| Reverse(backlog.blocked));
        keys.truncate(LISTED_KEYS);
        Ok(keys)
    }

    /// Finishes a job that waits for a worker or for its time, so that it never runs.
    ///
    /// # Errors
    /// [`QueueError::Conflict`] if the job is running or finished.
    pub async fn cancel_job(&self, group: &str, job: JobId) -> Result<(), QueueError> {
        let topic_id = self.id_for(group).await?;
        if !self.partitions().any(|partition| partition == job.partition) {
            return Err(QueueError::Invalid(format!(
                "topic '{}' has no partition {}",
                self.name(),
                job.partition
            )));
        }

        let holder = Holder { topic: self.clone(), topic_id, group: text(group), member: text("operator") };
        let answer =
            holder.send(job.partition, &[job.offset..=job.offset], CANCEL_TYPE, &Remarks::default()).await;
        match answer.outcome {
            Ok(()) => Ok(()),
            Err(error) if answer.is_in_doubt => Err(QueueError::Unknown(format!(
                "job {job} may or may not have been cancelled, so list the jobs again: {error}"
            ))),
            Err(error) if error.code() == Some(ResponseError::InvalidRecordState) => {
                Err(QueueError::Conflict(error.to_string()))
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Cancels all jobs that wait for a worker or for their time. Running jobs continue, and no record is deleted.
    /// Returns the number of cancelled jobs, which is too low if a leader's response was lost.
    ///
    /// # Errors
    /// [`QueueError::Unknown`] if only some partitions were purged.
    pub async fn purge_jobs(&self, group: &str) -> Result<u64, QueueError> {
        let topic_id = self.id_for(group).await?;
        let mut total = 0u64;

        for partition in self.partitions() {
            match self.clone().purge_partition(group, topic_id, partition).await {
                Ok(jobs) => total = total.saturating_add(jobs),
                Err(error) if total == 0 => return Err(error),
                Err(error) => {
                    let why =
                        format!("the purge stopped at partition {partition}, after {total} of the jobs");
                    return Err(QueueError::Unknown(format!("{why}: {error}")));
                }
            }
        }
        Ok(total)
    }

    async fn purge_partition(self, group: &str, topic_id: Uuid, partition: i32) -> Result<u64, QueueError> {
        let answer = self.change_jobs(group, (topic_id, partition), PURGE_TAG, Bytes::new()).await?;
        let jobs = answer.and_then(|it| it[..].try_into().ok());
        let why = "the partition's leader cannot purge jobs: upgrade all brokers";
        jobs.map(u64::from_be_bytes).ok_or_else(|| QueueError::Conflict(why.to_owned()))
    }

    /// Sends the leader a ShareAcknowledge that consists of a tagged field. Returns the same field of the response.
    pub(crate) async fn change_jobs(
        mut self,
        group: &str,
        (topic_id, partition): (Uuid, i32),
        tag: i32,
        value: Bytes,
    ) -> Result<Option<Bytes>, Error> {
        let partitions = vec![AcknowledgePartition::default().with_partition_index(partition)];
        let request = ShareAcknowledgeRequest::default()
            .with_group_id(Some(text(group).into()))
            .with_member_id(Some(text("operator")))
            .with_share_session_epoch(NO_SESSION)
            .with_topics(vec![
                AcknowledgeTopic::default().with_topic_id(topic_id).with_partitions(partitions),
            ])
            .with_unknown_tagged_field(tag, value);

        let mut failing = None;
        loop {
            let leader =
                self.by_leader([(partition, ())]).into_keys().map(|leader| (leader, request.clone()));
            for response in self.exchange(&leader.collect::<Vec<_>>()).await {
                if is_answered(response.error_code, response.error_message.as_deref())? {
                    return Ok(response.unknown_tagged_fields.get(&tag).cloned());
                }
            }
            self.find_leader(&mut failing, partition, true).await?;
        }
    }

    /// The id of the topic, if the share group reads it.
    async fn id_for(&self, group: &str) -> Result<Uuid, QueueError> {
        if !self.client.share_group_reads(group, self.name()).await? {
            let why = format!("no share group '{}' reads topic '{}'", group.escape_debug(), self.name());
            return Err(QueueError::Conflict(why));
        }
        self.current_id().await
    }

    /// The id that the topic has now.
    async fn current_id(&self) -> Result<Uuid, QueueError> {
        let found = self.client.metadata(Some(&[self.name()])).await?.topics.pop();
        Ok(found.ok_or_else(|| Error::from(ErrorKind::Omitted { name: self.name().to_owned() }))?.topic_id)
    }

    /// Asks the leader for the unfinished records from an offset on.
    async fn unfinished(
        mut self,
        group: &str,
        topic_id: Uuid,
        from: JobId,
    ) -> Result<UnfinishedJobs, QueueError> {
        let partition = FetchPartition::default().with_partition_index(from.partition);
        let request = ShareFetchRequest::default()
            .with_group_id(Some(text(group).into()))
            .with_member_id(Some(text("operator")))
            .with_share_session_epoch(NO_SESSION)
            .with_topics(vec![FetchTopic::default().with_topic_id(topic_id).with_partitions(vec![partition])])
            .with_unknown_tagged_field(JOBS_TAG, Bytes::copy_from_slice(&from.offset.to_be_bytes()));

        let mut failing = None;
        loop {
            let leader =
                self.by_leader([(from.partition, ())]).into_keys().map(|leader| (leader, request.clone()));
            for response in self.exchange(&leader.collect::<Vec<_>>()).await {
                let fetched = response.responses.iter().flat_map(|topic| &topic.partitions).next();
                let (code, message) = fetched.map_or((response.error_code, &response.error_message), |it| {
                    (it.error_code, &it.error_message)
                });
                if is_answered(code, message.as_deref())? {
                    let known = response
                        .unknown_tagged_fields
                        .get(&JOBS_TAG)
                        .and_then(|it| serde_json::from_slice(it).ok());
                    let why =
                        "the partition's leader did not list its jobs: try again, and upgrade all brokers";
                    return known.ok_or_else(|| QueueError::Unknown(why.to_owned()));
                }
            }
            self.find_leader(&mut failing, from.partition, true).await?;
        }
    }

    /// Reads the records of these ranges, until the search ends.
    async fn read_jobs(
        &self,
        partition: i32,
        known: &UnfinishedJobs,
        search: &mut Search,
    ) -> Result<(), Error> {
        let isolation = Isolation::from_wire(known.reads_committed.into());
        let range_at =
            |offset| known.ranges.get(known.ranges.partition_point(|range| range.offsets.end <= offset));
        let mut next = 0;

        while let Some(range) = range_at(next).filter(|_| !search.found.more) {
            if Instant::now() >= search.deadline {
                search.found.more = true;
                break;
            }

            let first = next.max(range.offsets.start);
            let mut consumer =
                Consumer::new(self.clone(), [(partition, first)].into()).with_isolation(isolation);
            for fetched in consumer.poll().await? {
                let Fetched::Batch(batch) = fetched else { continue };
                for record in batch.records_within(PLAIN_BYTES)? {
                    let record = record?;
                    let offset = record.offset.as_i64();
                    let range =
                        range_at(offset).filter(|range| range.offsets.contains(&offset) && offset >= first);
                    if let Some(range) = range.filter(|_| !search.found.more) {
                        search.add(Job::new(partition, &record, range, known));
                    }
                }
            }
            next = consumer.positions().get(&partition).copied().unwrap_or(i64::MAX);
        }
        Ok(())
    }
}
