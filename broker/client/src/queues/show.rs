//! Looks up one job by its id, in whatever state it is.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use broker_core::record::named::identity;
use broker_core::record::{Content, Isolation};
use serde::ser::SerializeMap;
use serde::{Serialize, Serializer};
use tokio::time::Instant;
use uuid::Uuid;

use super::{Job, JobId, QueueError};
use crate::offsets::partitions;
use crate::redrive::{RedriveError, read};
use crate::topic::Topic;

/// All that is known about a job. The field names are those in JSON.
#[derive(Clone, Debug, Serialize)]
pub struct JobDetails {
    /// The job's id.
    pub id: JobId,
    /// The state of an unfinished job, or else `failed`, `finished`, or `deleted` if only the id is left.
    pub state: &'static str,
    /// How many deliveries count. `None` for a finished job, whose attempts are not stored.
    pub attempts: Option<u64>,
    /// When the job is due, if it waits for a time.
    pub due_ms: Option<i64>,
    /// When the dead letter was written.
    pub failed_ms: Option<i64>,
    /// Whether the job has failed, and was neither redriven nor discarded.
    pub awaits_redrive: bool,
    /// Why the last attempt has failed.
    pub reason: Option<String>,
    /// The identity that workers see.
    pub identity: Option<String>,
    /// The whole job. `None` if the job is deleted, and no dead letter has a copy.
    #[serde(flatten, serialize_with = "whole")]
    pub content: Option<Content>,
}

impl JobDetails {
    fn new(id: JobId, state: &'static str, topic: &str, content: Option<Content>) -> Self {
        Self {
            id,
            state,
            attempts: None,
            due_ms: None,
            failed_ms: None,
            awaits_redrive: false,
            reason: None,
            identity: content.as_ref().map(|record| identity(topic, id.partition, record)),
            content,
        }
    }
}

impl Topic {
    /// Describes a job of a share group. `None` if the topic has no job with this id. A job that is not unfinished
    /// takes a search of the dead letters, which ends at `deadline`.
    ///
    /// # Errors
    /// If the group does not read the topic, or the dead letters cannot be searched.
    pub async fn show_job(
        &self,
        group: &str,
        id: JobId,
        deadline: Option<Instant>,
    ) -> Result<Option<JobDetails>, QueueError> {
        let topic_id = self.id_for(group).await?;
        if self.check_partition(id).is_err() {
            return Ok(None);
        }

        // In this order, a job that finishes meanwhile is found in one of its states.
        let bounds =
            self.client.bounds(&partitions(self.name(), [id.partition]), Isolation::ReadCommitted).await;
        let Some(bounds) = bounds.complete()?.into_values().next() else { return Ok(None) };
        if let Some((job, record)) = self.unfinished_job(group, topic_id, id).await? {
            let details = JobDetails::new(id, job.state.as_str(), self.name(), Some(record));
            let attempts = Some(job.attempts.into());
            return Ok(Some(JobDetails { attempts, due_ms: job.due_ms, reason: job.reason, ..details }));
        }
        if id.offset >= bounds.end {
            return Ok(None);
        }

        let record = self.record_at(id, Isolation::ReadCommitted).await?;
        if let Some(failed) = self.failed_job(group, id, record.as_ref(), deadline).await? {
            return Ok(Some(failed));
        }
        Ok(match record {
            Some(record) => Some(JobDetails::new(id, "finished", self.name(), Some(record))),
            None => (id.offset < bounds.start).then(|| JobDetails::new(id, "deleted", self.name(), None)),
        })
    }

    /// The state and the record of a job, unless the job is finished.
    pub(super) async fn unfinished_job(
        &self,
        group: &str,
        topic_id: Uuid,
        id: JobId,
    ) -> Result<Option<(Job, Content)>, QueueError> {
        let known = self.clone().unfinished(group, topic_id, id).await?;
        let Some(range) = known.ranges.first().filter(|range| range.offsets.contains(&id.offset)) else {
            return Ok(None);
        };

        let record = self.record_at(id, Isolation::from_wire(known.reads_committed.into())).await?;
        Ok(record.map(|record| (Job::new(id.partition, &record, range, &known), record)))
    }

    async fn record_at(&self, id: JobId, isolation: Isolation) -> Result<Option<Content>, QueueError> {
        Ok(read(self, id.partition, isolation, vec![id.offset]).await?.0.pop())
    }

    async fn failed_job(
        &self,
        group: &str,
        id: JobId,
        record: Option<&Content>,
        deadline: Option<Instant>,
    ) -> Result<Option<JobDetails>, QueueError> {
        let mailbox = match self.client.mailbox(group, self.name()).await {
            Err(RedriveError::NoDeadLetters { .. }) => return Ok(None),
            mailbox => mailbox?,
        };
        let Some(fate) = mailbox.fate_of(id, record, deadline).await? else { return Ok(None) };

        let details = JobDetails::new(id, "failed", self.name(), fate.content);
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
