//! Appends named batches and replacements, after checking their deduplication ids.

use std::time::Duration;

use broker_core::link::CheckedCopy;
use broker_core::partition::{DeduplicationPolicy, FollowedQueue, PartitionReader};
use broker_core::record::named::{BatchIds, JobStatus, Repeat};
use broker_core::record::{CheckedBatch, now_ms};
use broker_core::service::share::{ShareError, SharePartitions};
use broker_core::service::{Leadership, PartitionError, PartitionRead, Pending, Produced};
use manager_metadata::FeatureLevel;
use raft_core::GroupId;
use raft_net::ProposeOptions;
use tokio::time::Instant;

use super::partitions::Usage;
use super::{ClusterBackend, produce};

impl ClusterBackend {
    /// Fails if the partition has committed one of the ids. The state machine checks the ids again, against the
    /// uncommitted batches too.
    pub(super) async fn append_named(
        &self,
        topic: &str,
        partition: i32,
        (batch, ids): (CheckedBatch, BatchIds),
        timeout: Duration,
    ) -> Result<Pending, PartitionError> {
        let deadline = Instant::now() + timeout;
        if self.metadata().level() < FeatureLevel::ORDERED_JOBS {
            return Err(PartitionError::NoDeduplication);
        }
        let (group, reader) = self.hosted(topic.into(), partition, Usage::Write)?;
        let queue = self.date_ids(group, &reader, timeout).await?;

        let repeats = match queue {
            Some(queue) => self.share_runtime(group, &reader)?.repeats(reader.state(), queue, &ids),
            None => reader.state().repeats(&ids, None),
        };
        if let Some(repeats) = repeats {
            return Err(PartitionError::RepeatedIds(repeats));
        }

        // This comes second, so that a repeat is reported as a repeat. No Kafka client sends a named batch.
        self.admit_jobs(topic, partition, &batch, until(deadline)).await?;
        self.append(topic, partition, batch, until(deadline), ProposeOptions::default()).await
    }

    /// Waits for the commit, so that a client that is slow to read its responses withholds no job from the workers.
    pub(super) async fn append_replacement(
        &self,
        topic: &str,
        partition: i32,
        (batch, ids): (CheckedBatch, BatchIds),
        timeout: Duration,
    ) -> Result<(Produced, Option<Repeat>), PartitionError> {
        let deadline = Instant::now() + timeout;
        if self.metadata().level() < FeatureLevel::HELD_JOBS {
            return Err(PartitionError::NotReplaced(
                "replacing a job needs feature level 14: upgrade all managers and brokers".to_owned(),
            ));
        }
        let (group, reader) = self.hosted(topic.into(), partition, Usage::Write)?;
        let queue = self.date_ids(group, &reader, timeout).await?.ok_or_else(|| no_queue(topic))?;
        self.begin_queue(topic, partition).await?;

        let runtime = self.share_runtime(group, &reader)?;
        if !runtime.has_replacement(reader.state(), &ids) {
            let earlier = runtime.repeats(reader.state(), queue, &ids).and_then(|repeats| repeats.0[0].state);
            let replaces_in = (earlier == Some(JobStatus::Scheduled)).then_some(queue);
            self.admit(topic, partition, &batch, replaces_in, until(deadline)).await?;
        }

        let replacement = runtime.begin_replacement(reader.state(), queue, &ids)?;
        let pending =
            self.append(topic, partition, batch, until(deadline), ProposeOptions::default()).await?;
        Ok((pending.await?, replacement.earlier))
    }

    /// Only a group that has begun can cancel a job, and a new queue has had no worker.
    async fn begin_queue(&self, name: &str, partition: i32) -> Result<(), PartitionError> {
        let topic = self.metadata().topic(name).ok_or(PartitionError::Absent)?.id;
        let begun = async { self.share_partition(name, topic, partition)?.begin().await };

        begun.await.map_err(|error| match error {
            ShareError::Partition(error) => error,
            _ => no_queue(name),
        })
    }

    /// Makes the partition remember the ids that the step of a link contains.
    pub(super) async fn date_copied_ids(
        &self,
        group: GroupId,
        reader: &PartitionReader,
        step: &CheckedCopy,
        timeout: Duration,
    ) -> Result<(), PartitionError> {
        if self.metadata().level() >= FeatureLevel::HELD_JOBS && step.has_ids() {
            self.date_ids(group, reader, timeout).await?;
        }
        Ok(())
    }

    /// Puts this leader's clock and the topic's policy into the log, unless the log has both. Returns the number of the
    /// share group whose jobs the ids follow.
    async fn date_ids(
        &self,
        group: GroupId,
        reader: &PartitionReader,
        timeout: Duration,
    ) -> Result<Option<u64>, PartitionError> {
        if let Leadership::Elsewhere { .. } = reader.watch().borrow().leadership {
            return Err(self.not_leader(group));
        }

        let metadata = self.metadata();
        let (topic, _) = metadata.partition_of(group).ok_or(PartitionError::Absent)?;
        let policy = DeduplicationPolicy::of(&metadata, topic);
        if let Some(command) = reader.state().dating_before_named(policy, now_ms()) {
            match produce::done(self.handle().submit(group, command.to_bytes(), timeout).await) {
                // Only the command's outcome is unknown. The batch was not proposed.
                Err(PartitionError::Unknown) => return Err(PartitionError::NoMajority),
                outcome => outcome?,
            };
        }

        Ok(match policy.follow.map(|follow| follow.queue) {
            Some(FollowedQueue::Group(number)) => Some(number),
            _ => None,
        })
    }
}

fn until(deadline: Instant) -> Duration {
    deadline.saturating_duration_since(Instant::now())
}

fn no_queue(topic: &str) -> PartitionError {
    PartitionError::NotReplaced(format!(
        "only a queue can replace a job, and topic '{topic}' is no queue: run `flotilla queue create {topic}`"
    ))
}
