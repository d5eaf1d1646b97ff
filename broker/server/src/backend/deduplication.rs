//! Appends named batches and replacements, after checking their deduplication ids.

use std::collections::BTreeMap;
use std::time::Duration;

use broker_core::link::CheckedCopy;
use broker_core::partition::{DeduplicationPolicy, FollowedQueue, PartitionReader};
use broker_core::record::named::{BatchIds, Repeats, revision};
use broker_core::record::{Batches, CheckedBatch, Content, Offset, contents, now_ms};
use broker_core::service::share::{JobState, ShareError, SharePartitions};
use broker_core::service::{Leadership, PartitionError, PartitionRead, Pending, Produced, ReadLimit};
use manager_metadata::FeatureLevel;
use raft_core::GroupId;
use raft_net::log_machine::ProposeOptions;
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
        let (group, reader) = self.hosted(topic.into(), partition, Usage::Write)?;
        // The report of a repeat is an acknowledgement too.
        self.check_lease(group, timeout).await?;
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
    ) -> Result<(Produced, Option<Repeats>), PartitionError> {
        let is_level_15 = self.metadata().level() >= FeatureLevel::SAFE_QUEUES;
        let records = batch.header().record_count.unsigned_abs() as usize;
        if records > 1 && !is_level_15 {
            let why = "a replacement with several records needs feature level 15";
            return Err(PartitionError::NotReplaced(why.to_owned()));
        }

        let deadline = Instant::now() + timeout;
        let (group, reader) = self.hosted(topic.into(), partition, Usage::Write)?;
        let queue = self.date_ids(group, &reader, timeout).await?.ok_or_else(|| no_queue(topic))?;
        self.begin_queue(topic, partition).await?;

        let runtime = self.share_runtime(group, &reader)?;
        let earlier = runtime.repeats(reader.state(), queue, &ids);
        let uncompleted = uncompleted_jobs(earlier.as_ref());
        let (batch, ids) =
            if is_level_15 { revise(&reader, &batch, &uncompleted).await? } else { (batch, ids) };

        // This comes first, so that a repeat is reported as a repeat.
        let earlier = runtime.replaced_by(reader.state(), queue, &ids)?;
        let scheduled =
            earlier.iter().flat_map(|jobs| &jobs.0).filter(|it| it.state == Some(JobState::Scheduled));
        let replaces_in = (scheduled.count() == records).then_some(queue);
        self.admit(topic, partition, &batch, replaces_in, until(deadline)).await?;

        let mut replacement = runtime.begin_replacement(reader.state(), queue, &ids)?;
        // No worker can finish an earlier job from now on, but one may have done so since the revisions were chosen.
        if uncompleted_jobs(runtime.repeats(reader.state(), queue, &ids).as_ref()) != uncompleted {
            return Err(PartitionError::IdInFlight);
        }

        let pending =
            self.append(topic, partition, batch, until(deadline), ProposeOptions::default()).await?;
        Ok((pending.await?, replacement.earlier.take()))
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
        if step.has_ids() {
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
            match produce::done(self.handle().logs().submit(group, command.to_bytes(), timeout).await) {
                // Only the command's outcome is unknown. The batch was not proposed.
                Err(PartitionError::Unknown) => return Err(PartitionError::NoMajority),
                outcome => outcome?,
            };
        }

        Ok(match policy.follow.queue {
            FollowedQueue::Group(number) => Some(number),
            _ => None,
        })
    }
}

/// Gives each record of a replacement the identity of its uncompleted earlier job, or else a new identity.
async fn revise(
    reader: &PartitionReader,
    batch: &CheckedBatch,
    uncompleted: &BTreeMap<Offset, usize>,
) -> Result<(CheckedBatch, BatchIds), PartitionError> {
    // A counter would not do, because the partition may have forgotten the earlier jobs.
    let mut revisions = vec![Some(now_ms()); batch.header().record_count.unsigned_abs() as usize];

    let mut unread = Offset::ZERO;
    while let Some((&offset, _)) = uncompleted.range(unread..).next() {
        unread = offset.plus(1);
        for job in read_batch(reader, offset).await? {
            unread = unread.max(job.offset.plus(1));
            if let Some(&position) = uncompleted.get(&job.offset).filter(|_| job.offset >= offset) {
                revisions[position] = revision::of(&job);
            }
        }
    }

    let batch =
        revision::set(batch, &revisions).map_err(|why| PartitionError::NotReplaced(why.to_string()))?;
    let ids = BatchIds::of(batch.bytes()).ok_or(PartitionError::Storage)?;
    Ok((batch, ids))
}

/// The earlier jobs that no worker can have completed, each with the position of the record that replaces the job.
fn uncompleted_jobs(earlier: Option<&Repeats>) -> BTreeMap<Offset, usize> {
    let jobs = earlier.into_iter().flat_map(|jobs| &jobs.0);
    let uncompleted = jobs.filter(|job| job.state.is_some_and(|state| state != JobState::Finished));
    uncompleted.map(|job| (Offset::new(job.offset), job.position)).collect()
}

/// The records of the named batch that contains an offset. Empty if the record at that offset is deleted.
async fn read_batch(reader: &PartitionReader, offset: Offset) -> Result<Vec<Content>, PartitionError> {
    let runs = match PartitionRead::read(reader, offset, ReadLimit::AtLeastOneBatch(1)).await {
        Err(PartitionError::OffsetOutOfRange { .. }) => return Ok(Vec::new()),
        read => read?,
    };

    // A named batch is not compressed.
    let Some(Ok(batch)) = runs.into_iter().flat_map(Batches::new).next() else { return Ok(Vec::new()) };
    Ok(contents(&batch, 0).into_iter().flatten().flatten().collect())
}

fn until(deadline: Instant) -> Duration {
    deadline.saturating_duration_since(Instant::now())
}

fn no_queue(topic: &str) -> PartitionError {
    PartitionError::NotReplaced(format!(
        "only a queue can replace a job, and topic '{topic}' is no queue: run `flotilla queue create {topic}`"
    ))
}
