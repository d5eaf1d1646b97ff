//! Lists the unfinished jobs of a share group. The leaders know the states, and the topic has the contents.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use broker_core::protocol::tags::JOBS_TAG;
use broker_core::record::{Content, Isolation};
use broker_core::service::share::{JobRange, JobState, KeyBacklog, LISTED_KEYS, NO_SESSION, UnfinishedJobs};
use bytes::Bytes;
use kafka_protocol::messages::ShareFetchRequest;
use kafka_protocol::messages::share_fetch_request::{FetchPartition, FetchTopic};
use serde::Serialize;
use tokio::time::Instant;
use uuid::Uuid;

use super::{JobId, QueueError, start_of};
use crate::api::text;
use crate::consumer::{Consumer, Fetched};
use crate::error::{Error, ErrorKind};
use crate::share_consumer::is_answered;
use crate::topic::Topic;

/// How much of a key or a value a list shows, in bytes.
const SHOWN_BYTES: usize = 200;
/// How much of a batch is decompressed.
const PLAIN_BYTES: u64 = 16 << 20;
/// How long a list may search.
const LIST_WITHIN: Duration = Duration::from_secs(10);

/// An unfinished job. The field names are those in JSON.
#[derive(Clone, Debug, Serialize)]
pub struct Job {
    /// The job's id.
    pub id: JobId,
    /// The two parts of the id.
    pub partition: i32,
    /// See `partition`.
    pub offset: i64,
    /// Never [`JobState::Unread`].
    pub state: JobState,
    /// How many deliveries count so far.
    pub attempts: u16,
    /// When it is due, if it waits for a time.
    pub due_ms: Option<i64>,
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
    pub(super) fn new(partition: i32, record: &Content, range: &JobRange, known: &UnfinishedJobs) -> Self {
        let (state, due_ms) = match range.state {
            JobState::Unread => {
                let due_ms = known.delay_ms.map(|delay| record.timestamp_ms.saturating_add(delay));
                let due_ms = due_ms.filter(|due_ms| *due_ms > known.wall_ms);
                (if due_ms.is_some() { JobState::Scheduled } else { JobState::Waiting }, due_ms)
            }
            state => (state, range.due_ms),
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
            timestamp_ms: record.timestamp_ms,
            reason: reason.filter(|(offsets, _)| offsets.contains(&offset)).map(|(_, text)| text.clone()),
            key: record.key.as_ref().map(shown),
            value: record.value.as_ref().map(shown),
            truncated: record.key.iter().chain(&record.value).any(|bytes| bytes.len() > SHOWN_BYTES),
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
            for KeyBacklog { key, blocked, .. } in known.keys {
                let sum = sums.entry(key).or_default();
                *sum = sum.saturating_add(blocked);
            }
        }

        let mut keys: Vec<_> =
            sums.into_iter().map(|(key, blocked)| KeyBacklog { key, blocked, first: None }).collect();
        keys.sort_by_key(|backlog| Reverse(backlog.blocked));
        keys.truncate(LISTED_KEYS);
        Ok(keys)
    }

    /// The id of the topic, if the share group reads it.
    pub(super) async fn id_for(&self, group: &str) -> Result<Uuid, QueueError> {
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
    pub(super) async fn unfinished(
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
