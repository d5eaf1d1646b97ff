//! Finds held jobs: the failed jobs that block their keys until an operator retries or discards them. A held job has no
//! dead letter, so a retry makes it due, and a cancellation discards it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use broker_core::service::share::JobState;
use kafka_protocol::ResponseError;

use super::Jobs;
use super::list::{JobSearch, continuation};
use crate::error::QueueError;
use crate::id::JobId;

impl Jobs {
    /// The ids of all held jobs, sorted. `share.partition.max.backoff.records` limits their number.
    pub(crate) async fn held(&self) -> Result<Vec<JobId>, QueueError> {
        let mut held = Vec::new();
        for partition in self.topic.partitions() {
            held.extend(self.held_in(partition, 0..i64::MAX).await?);
        }
        Ok(held)
    }

    async fn held_in(&self, partition: i32, offsets: Range<i64>) -> Result<Vec<JobId>, QueueError> {
        let wanted = JobSearch { offsets, ..JobSearch::in_state(JobState::Held) };
        let id = |offset| JobId { partition, offset };
        let mut held = Vec::new();

        let mut from = Some(wanted.offsets.start);
        while let Some(offset) = from.filter(|offset| *offset < wanted.offsets.end) {
            let mut known = self.unfinished(id(offset), &wanted.query()).await?;
            from = continuation(&known);

            wanted.narrow(&mut known.ranges);
            held.extend(known.ranges.into_iter().flat_map(|range| range.offsets).map(id));
        }
        Ok(held)
    }

    /// Splits ids into those of held jobs and the others. Both lists are sorted, and contain no id twice.
    pub(crate) async fn split_held(&self, jobs: &[JobId]) -> Result<(Vec<JobId>, Vec<JobId>), QueueError> {
        let jobs = Vec::from_iter(BTreeSet::from_iter(jobs.iter().copied()));
        if jobs.is_empty() {
            return Ok(Default::default());
        }

        // Dead letters can be discarded even if the group is deleted, or a partition of its topic has no leader.
        let counts = match self.queues.progress_in(&self.group, self.topic.name()).await {
            Err(error) if error.code() == Some(ResponseError::GroupIdNotFound) => BTreeMap::new(),
            counts => counts?,
        };

        let mut held = BTreeSet::new();
        for some in jobs.chunk_by(|one, next| one.partition == next.partition) {
            let JobId { partition, offset } = some[0];
            if counts.get(&partition).copied().flatten().is_some_and(|it| it.held > 0) {
                held.extend(self.held_in(partition, offset..some[some.len() - 1].offset + 1).await?);
            }
        }
        Ok(jobs.into_iter().partition(|job| held.contains(job)))
    }

    /// Whether a job is held. It takes a single request to the leader.
    ///
    /// # Errors
    /// If the partition has no leader, or if the user may not read the group and the topic.
    pub async fn is_held(&self, job: JobId) -> Result<bool, QueueError> {
        Ok(!self.held_in(job.partition, job.offset..job.offset + 1).await?.is_empty())
    }
}
