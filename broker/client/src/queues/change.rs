//! Cancels the unfinished jobs of a share group, or makes them due.

use std::collections::BTreeSet;

use broker_core::protocol::tags::{DUE_TAG, PURGE_TAG};
use broker_core::record::Offset;
use broker_core::service::share::{CANCEL_TYPE, JobState, NO_SESSION, Remarks};
use broker_core::share::DelayedJobs;
use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ShareAcknowledgeRequest;
use kafka_protocol::messages::share_acknowledge_request::{AcknowledgePartition, AcknowledgeTopic};
use uuid::Uuid;

use super::{JobId, QueueError};
use crate::api::text;
use crate::error::Error;
use crate::share_consumer::{Holder, is_answered};
use crate::topic::Topic;

/// The jobs of a change that names several. Each job is changed or refused by itself.
#[derive(Debug, Default)]
pub struct Changed {
    /// The jobs that now are as the request wanted.
    pub done: Vec<JobId>,
    /// The other jobs, each with the cause.
    pub refused: Vec<(JobId, QueueError)>,
}

impl Changed {
    fn add(&mut self, job: JobId, outcome: Result<(), QueueError>) {
        match outcome {
            Ok(()) => self.done.push(job),
            Err(error) => self.refused.push((job, error)),
        }
    }
}

impl Topic {
    /// Finishes jobs that wait for a worker or for their time, so that they never run. A job that is running or
    /// finished is refused with [`QueueError::Conflict`].
    ///
    /// # Errors
    /// If the group does not read the topic.
    pub async fn cancel_jobs(&self, group: &str, jobs: &[JobId]) -> Result<Changed, QueueError> {
        let topic_id = self.id_for(group).await?;
        let holder = Holder { topic: self.clone(), topic_id, group: text(group), member: text("operator") };

        let mut changed = Changed::default();
        for &job in BTreeSet::from_iter(jobs) {
            changed.add(job, self.cancel_job(&holder, job).await);
        }
        Ok(changed)
    }

    /// Makes these jobs due now. A job that already waits for a worker counts as done.
    ///
    /// # Errors
    /// If the group does not read the topic.
    pub async fn retry_jobs(&self, group: &str, jobs: &[JobId]) -> Result<Changed, QueueError> {
        let topic_id = self.id_for(group).await?;

        let mut changed = Changed::default();
        for &job in BTreeSet::from_iter(jobs) {
            changed.add(job, self.retry_job(group, topic_id, job).await);
        }
        Ok(changed)
    }

    /// Makes all jobs due that wait after a failure, and perhaps the scheduled jobs that the group has read. Returns
    /// their number, which is too low if a leader's response was lost.
    ///
    /// # Errors
    /// [`QueueError::Unknown`] if only some partitions were changed.
    pub async fn retry_all(&self, group: &str, includes_scheduled: bool) -> Result<u64, QueueError> {
        let jobs = DelayedJobs { offsets: Offset::ZERO..Offset::new(i64::MAX), includes_scheduled };
        self.change_all(group, "retry", DUE_TAG, as_json(&jobs)).await
    }

    /// Cancels all jobs that wait for a worker or for their time. Running jobs continue, and no record is deleted.
    /// Returns the number of cancelled jobs, which is too low if a leader's response was lost.
    ///
    /// # Errors
    /// [`QueueError::Unknown`] if only some partitions were purged.
    pub async fn purge_jobs(&self, group: &str) -> Result<u64, QueueError> {
        self.change_all(group, "purge", PURGE_TAG, Bytes::new()).await
    }

    async fn cancel_job(&self, holder: &Holder, job: JobId) -> Result<(), QueueError> {
        self.check_partition(job)?;

        let answer =
            holder.send(job.partition, &[job.offset..=job.offset], CANCEL_TYPE, &Remarks::default()).await;
        match answer.outcome {
            Ok(()) => Ok(()),
            Err(error) if answer.is_in_doubt => Err(QueueError::Unknown(format!(
                "job {job} may or may not have been cancelled, so list the jobs again: {error}"
            ))),
            Err(error) if error.code() == Some(ResponseError::InvalidRecordState) => {
                // The leader names the job by its offset alone.
                let why = error.to_string().replace(&format!("offset {}", job.offset), &format!("job {job}"));
                Err(QueueError::Conflict(why))
            }
            Err(error) => Err(error.into()),
        }
    }

    async fn retry_job(&self, group: &str, topic_id: Uuid, job: JobId) -> Result<(), QueueError> {
        self.check_partition(job)?;

        let offset = Offset::new(job.offset);
        let jobs = as_json(&DelayedJobs { offsets: offset..offset.plus(1), includes_scheduled: true });
        if self.count_changes(group, (topic_id, job.partition), DUE_TAG, jobs).await? > 0 {
            return Ok(());
        }

        let why = match self.unfinished_job(group, topic_id, job).await?.map(|(job, _)| job.state) {
            Some(JobState::Waiting | JobState::Blocked) => return Ok(()),
            Some(JobState::Running) => "a worker is running the job",
            Some(JobState::Retrying) => "the job has just failed again",
            Some(JobState::Scheduled | JobState::Unread) => {
                "the queue has not read the job yet, because too many earlier jobs are unfinished"
            }
            Some(JobState::Held) => "the job has just failed again",
            Some(JobState::Failing) | None => "the job is not delayed. If the job has failed, redrive it",
        };
        Err(QueueError::Conflict(format!("cannot retry job {job}: {why}")))
    }

    pub(super) fn check_partition(&self, job: JobId) -> Result<(), QueueError> {
        if self.partitions().any(|partition| partition == job.partition) {
            return Ok(());
        }
        Err(QueueError::Invalid(format!("topic '{}' has no partition {}", self.name(), job.partition)))
    }

    async fn change_all(&self, group: &str, noun: &str, tag: i32, value: Bytes) -> Result<u64, QueueError> {
        let topic_id = self.id_for(group).await?;
        let mut total = 0u64;

        for partition in self.partitions() {
            match self.count_changes(group, (topic_id, partition), tag, value.clone()).await {
                Ok(jobs) => total = total.saturating_add(jobs),
                Err(error) if total == 0 => return Err(error),
                Err(error) => {
                    let why =
                        format!("the {noun} stopped at partition {partition}, after {total} of the jobs");
                    return Err(QueueError::Unknown(format!("{why}: {error}")));
                }
            }
        }
        Ok(total)
    }

    async fn count_changes(
        &self,
        group: &str,
        partition: (Uuid, i32),
        tag: i32,
        value: Bytes,
    ) -> Result<u64, QueueError> {
        let answer = self.clone().change_jobs(group, partition, tag, value).await?;
        let jobs = answer.and_then(|bytes| bytes[..].try_into().ok());

        let why = "the partition's leader does not support this request: upgrade all brokers";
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
}

fn as_json(jobs: &DelayedJobs) -> Bytes {
    serde_json::to_vec(jobs).expect("a selection contains only numbers and a flag").into()
}
