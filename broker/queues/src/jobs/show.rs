//! Looks up one job by its id, in whatever state it is.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use broker_client::offsets::partitions;
use broker_core::record::named::identity;
use broker_core::record::{Content, Isolation};
use broker_core::service::share::{JobRange, JobState, UnfinishedJobs};
use serde::ser::SerializeMap;
use serde::{Serialize, Serializer};
use tokio::time::Instant;

use super::Jobs;
use super::list::{Job, JobSearch, Scan, continuation, is_behind_transaction, isolation_at};
use crate::error::QueueError;
use crate::id::JobId;
use crate::redrive::{RedriveError, read};

/// All that is known about a job. The field names are those in JSON.
#[derive(Clone, Debug, Serialize)]
pub struct JobDetails {
    /// The job's id.
    pub id: JobId,
    /// Never `Cancelled`: see [`JobDetails::with_cancellation`].
    pub state: JobState,
    /// How many deliveries count. `None` for a finished job, whose attempts are not stored.
    pub attempts: Option<u64>,
    /// When the job is due, if it waits for a time.
    pub due_ms: Option<i64>,
    /// When the job's lock ends, if the job is running.
    pub locked_until_ms: Option<i64>,
    /// When the dead letter was written.
    pub failed_ms: Option<i64>,
    /// Whether the job has failed, and was neither redriven nor discarded.
    pub awaits_redrive: bool,
    /// Why the last attempt has failed.
    pub reason: Option<String>,
    /// The identity that workers see.
    pub identity: Option<String>,
    /// The first unfinished job with the same key, if that is an earlier job of an ordered group.
    pub blocked_by: Option<JobId>,
    /// The state of that job.
    pub blocker_state: Option<JobState>,
    /// See [`Job::behind_transaction`].
    pub behind_transaction: bool,
    /// The whole job. `None` if the job is deleted, and no dead letter has a copy.
    #[serde(flatten, serialize_with = "whole")]
    pub content: Option<Content>,
}

impl JobDetails {
    fn new(id: JobId, state: JobState, topic: &str, content: Option<Content>) -> Self {
        Self {
            id,
            state,
            attempts: None,
            due_ms: None,
            locked_until_ms: None,
            failed_ms: None,
            awaits_redrive: false,
            reason: None,
            identity: content.as_ref().map(|record| identity(topic, id.partition, record)),
            blocked_by: None,
            blocker_state: None,
            behind_transaction: false,
            content,
        }
    }
}

impl Jobs {
    /// Describes a job of a share group. A job that is not unfinished takes a search of the dead letters, which
    /// ends at `deadline`.
    ///
    /// # Errors
    /// [`QueueError::NoSuchJob`], or if the group does not read the topic, or the dead letters cannot be searched.
    pub async fn show(&self, id: JobId, deadline: Option<Instant>) -> Result<JobDetails, QueueError> {
        let absent = || QueueError::NoSuchJob(format!("queue '{}' has no job {id}", self.topic.name()));
        self.look_up(id, deadline).await?.ok_or_else(absent)
    }

    pub(super) async fn look_up(
        &self,
        id: JobId,
        deadline: Option<Instant>,
    ) -> Result<Option<JobDetails>, QueueError> {
        self.check_group().await?;
        if self.check_partition(id).is_err() {
            return Ok(None);
        }

        // In this order, a job that finishes meanwhile is found in one of its states.
        let own = partitions(self.topic.name(), [id.partition]);
        let bounds = self.topic.client().bounds(&own, Isolation::ReadCommitted).await;
        let Some(bounds) = bounds.complete()?.into_values().next() else { return Ok(None) };
        let known = self.unfinished_from(id).await?;
        if let Some((job, record)) = self.job_among(&known, id).await? {
            return Ok(Some(JobDetails {
                attempts: Some(job.attempts.into()),
                due_ms: job.due_ms,
                locked_until_ms: job.locked_until_ms,
                reason: job.reason,
                blocked_by: job.blocked_by,
                blocker_state: self.state_of(job.blocked_by).await?,
                behind_transaction: job.behind_transaction,
                ..JobDetails::new(id, job.state, self.topic.name(), Some(record))
            }));
        }
        if id.offset >= bounds.end {
            return self.finished_behind_transaction(&known, id).await;
        }

        let record = self.record_at(id, Isolation::ReadCommitted).await?;
        if let Some(failed) = self.failed_job(id, record.as_ref(), deadline).await? {
            return Ok(Some(failed));
        }
        Ok(match record {
            Some(record) => Some(JobDetails::new(id, JobState::Finished, self.topic.name(), Some(record))),
            None => (id.offset < bounds.start)
                .then(|| JobDetails::new(id, JobState::Deleted, self.topic.name(), None)),
        })
    }

    /// The state and the record of a job, unless the job is finished.
    pub(super) async fn unfinished_job(&self, id: JobId) -> Result<Option<(Job, Content)>, QueueError> {
        self.job_among(&self.unfinished_from(id).await?, id).await
    }

    /// Those of the jobs that are unfinished. Neighbours share the requests.
    pub(super) async fn unfinished_among(
        &self,
        ids: &BTreeSet<JobId>,
    ) -> Result<BTreeMap<JobId, Job>, QueueError> {
        let mut jobs = BTreeMap::new();
        let mut next = ids.first();

        while let Some(&first) = next {
            let mut known = self.unfinished_from(first).await?;
            let offset = continuation(&known).unwrap_or(i64::MAX).max(first.offset + 1);
            let end = JobId { offset, ..first };
            next = ids.range(end..).next();

            let range_of = |id: &JobId| {
                let range =
                    known.ranges.get(known.ranges.partition_point(|it| it.offsets.end <= id.offset))?;
                range
                    .offsets
                    .contains(&id.offset)
                    .then(|| JobRange { offsets: id.offset..id.offset + 1, ..*range })
            };
            known.ranges = ids.range(first..end).filter_map(range_of).collect();

            let visit = |job: Job| {
                jobs.insert(job.id, job);
                ControlFlow::Continue(())
            };
            let mut scan = Scan { wanted: &JobSearch::default(), deadline: None, visit };
            let _ = self.read_jobs(first.partition, &known, &mut scan).await?;
        }
        Ok(jobs)
    }

    /// The state of a key's first job. `None` if there is no such job, or it has just finished.
    pub(super) async fn state_of(&self, first: Option<JobId>) -> Result<Option<JobState>, QueueError> {
        let Some(id) = first else { return Ok(None) };
        let known = self.unfinished_from(id).await?;
        let range = known.ranges.first().filter(|range| range.offsets.contains(&id.offset));
        Ok(range.and_then(|range| range.state))
    }

    async fn unfinished_from(&self, id: JobId) -> Result<UnfinishedJobs, QueueError> {
        self.unfinished(id, &JobSearch::default().query()).await
    }

    /// `known` lists the unfinished jobs from `id` on.
    async fn job_among(
        &self,
        known: &UnfinishedJobs,
        id: JobId,
    ) -> Result<Option<(Job, Content)>, QueueError> {
        let Some(range) = known.ranges.first().filter(|range| range.offsets.contains(&id.offset)) else {
            return Ok(None);
        };

        let record = self.record_at(id, isolation_at(known, id.offset)).await?;
        Ok(record.map(|record| (Job::new(id.partition, &record, range, known), record)))
    }

    /// Describes a job beyond the committed records, which the leader has not listed as unfinished.
    async fn finished_behind_transaction(
        &self,
        known: &UnfinishedJobs,
        id: JobId,
    ) -> Result<Option<JobDetails>, QueueError> {
        let own = partitions(self.topic.name(), [id.partition]);
        let bounds = self.topic.client().bounds(&own, Isolation::ReadUncommitted).await.complete()?;
        if bounds.values().all(|bounds| id.offset >= bounds.end) {
            return Ok(None);
        }
        if known.reads_committed && !is_behind_transaction(known, id.offset) {
            return Err(QueueError::Conflict(format!(
                "job {id} has just arrived or is behind an open transaction, and the partition's leader did not report \
                 its state: try again, and upgrade all brokers"
            )));
        }

        let record = self.record_at(id, Isolation::ReadUncommitted).await?;
        Ok(record.map(|record| JobDetails::new(id, JobState::Finished, self.topic.name(), Some(record))))
    }

    async fn record_at(&self, id: JobId, isolation: Isolation) -> Result<Option<Content>, QueueError> {
        Ok(read(&self.topic, id.partition, isolation, vec![id.offset]).await?.0.pop())
    }

    async fn failed_job(
        &self,
        id: JobId,
        record: Option<&Content>,
        deadline: Option<Instant>,
    ) -> Result<Option<JobDetails>, QueueError> {
        let mailbox = match self.queues.mailbox(&self.group, self.topic.name()).await {
            Err(RedriveError::NoDeadLetters { .. } | RedriveError::DeadLettersDeleted { .. }) => {
                return Ok(None);
            }
            mailbox => mailbox?,
        };
        let Some(fate) = mailbox.fate_of(id, record, deadline).await? else { return Ok(None) };

        let details = JobDetails::new(id, JobState::Failed, self.topic.name(), fate.content);
        Ok(Some(JobDetails {
            attempts: fate.attempts,
            failed_ms: Some(fate.failed_ms),
            awaits_redrive: fate.awaits_redrive,
            reason: fate.reason,
            identity: fate.identity.or(details.identity.clone()),
            ..details
        }))
    }
}

/// Writes a record with the fields of a message in the HTTP API.
fn whole<S: Serializer>(content: &Option<Content>, out: S) -> Result<S::Ok, S::Error> {
    let mut map = out.serialize_map(None)?;
    if let Some(content) = content {
        map.serialize_entry("timestamp_ms", &content.timestamp_ms)?;
        for (name, text) in fields(content.key.as_deref(), content.value.as_deref()) {
            map.serialize_entry(&name, &text)?;
        }

        let headers = content.headers().map(|(key, value)| fields(Some(key), value));
        map.serialize_entry("headers", &headers.collect::<Vec<_>>())?;
    }
    map.end()
}

/// Bytes that are not UTF-8 are written in base64 under another name, such as `value_base64`.
fn fields(key: Option<&[u8]>, value: Option<&[u8]>) -> serde_json::Map<String, serde_json::Value> {
    let field = |(name, bytes): (&str, Option<&[u8]>)| match bytes.map(|bytes| (bytes, str::from_utf8(bytes)))
    {
        Some((bytes, Err(_))) => (format!("{name}_base64"), STANDARD.encode(bytes).into()),
        text => (name.to_owned(), text.and_then(|(_, text)| text.ok()).into()),
    };
    [("key", key), ("value", value)].into_iter().map(field).collect()
}
