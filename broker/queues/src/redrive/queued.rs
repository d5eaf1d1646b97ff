//! A dead-letter topic that is itself a queue, as every dead-letter queue of SQS is.
//!
//! The workers of that queue finish letters too, so the queue's own state says which letters await a redrive. A redrive
//! or a discard finishes its letters in that queue, and commits no position.

use std::ops::Range;

use broker_client::admin::Detail;
use broker_client::{Error, ErrorKind};
use broker_core::protocol::ConfigResource;
use broker_core::service::share::{JobQuery, JobState, LockEnd, Remarks};
use kafka_protocol::ResponseError;
use manager_metadata::configs::table::SHARE_DELIVERY_DELAY_MS;
use rangemap::RangeSet;

use super::cursor::Cursor;
use super::{LetterId, RedriveError};
use crate::error::QueueError;
use crate::id::JobId;
use crate::jobs::Jobs;
use crate::jobs::change::IfRunning;
use crate::queues::Queues;
use crate::values::{dead_letter_topic, value};

/// An acceptance in Kafka's protocol.
const ACCEPT_TYPE: i8 = 1;

/// The unfinished letters in a part of one partition.
#[derive(Default)]
pub(super) struct Unfinished {
    all: RangeSet<i64>,
    /// Those of `all` that a worker has.
    running: RangeSet<i64>,
}

impl Unfinished {
    /// Asks the leader of the dead-letter queue. Omits the letters that are moving to a further dead-letter topic.
    pub(super) async fn of(letters: &Jobs, partition: i32, offsets: Range<i64>) -> Result<Self, Error> {
        let mut found = Self::default();
        let mut from = Some(offsets.start);

        while let Some(offset) = from.filter(|offset| *offset < offsets.end) {
            let start = JobId { partition, offset };
            let known = letters.unfinished(start, &JobQuery::default()).await;
            let known = known.map_err(as_error)?;
            from = known.ranges.last().map(|last| last.offsets.end).filter(|_| known.has_more);

            for range in known.ranges.into_iter().filter(|range| !range.offsets.is_empty()) {
                if range.state == Some(JobState::Running) {
                    found.running.insert(range.offsets.clone());
                }
                if range.state != Some(JobState::Failing) {
                    found.all.insert(range.offsets);
                }
            }
        }
        Ok(found)
    }

    /// Marks all other offsets before `end` as done.
    pub(super) fn apply_to(&self, cursor: &mut Cursor, end: i64) {
        self.all.gaps(&(0..end)).for_each(|finished| cursor.finish(finished));
    }

    pub(super) fn count_before(&self, end: i64) -> u64 {
        let ranges = self.all.iter().filter(|range| range.start < end);
        ranges.map(|range| range.end.min(end).abs_diff(range.start)).sum()
    }

    pub(super) fn contains(&self, offset: i64) -> bool {
        self.all.contains(&offset)
    }

    pub(super) fn is_running(&self, offset: i64) -> bool {
        self.running.contains(&offset)
    }
}

impl Queues {
    /// Whether the workers of another queue get the dead letters of `group`, which are in the topic `letters`. The
    /// topic `GROUP.dead` belongs to the group's own queue, even if other groups read that topic.
    ///
    /// # Errors
    /// Also if the topic has the configs of a queue, and the user may not describe that queue's group.
    pub async fn is_dead_letter_queue(&self, group: &str, letters: &str) -> Result<bool, Error> {
        if letters == dead_letter_topic(group) {
            return Ok(false);
        }

        match self.share_group_reads(letters, letters).await {
            // An ordinary dead-letter topic needs no ACL on a group of its name.
            Err(error) if error.code() == Some(ResponseError::GroupAuthorizationFailed) => {
                let configs = self.client.configs(ConfigResource::Topic, letters, Detail::Values).await;
                let is_queue =
                    configs.is_ok_and(|it| value(&it, SHARE_DELIVERY_DELAY_MS.name).parse::<u64>().is_ok());
                if is_queue { Err(error) } else { Ok(false) }
            }
            outcome => outcome,
        }
    }
}

/// Finishes letters in their queue. A worker may have finished some of them already.
pub(super) async fn finish(queue: &Jobs, letters: &[LetterId]) -> Result<(), RedriveError> {
    let jobs: Vec<_> =
        letters.iter().map(|it| JobId { partition: it.partition, offset: it.offset }).collect();
    let (changed, _) = queue.change(&jobs, LockEnd::Cancel, IfRunning::Keep, None).await;

    let mut left = Vec::new();
    for (job, why) in changed.refused {
        // Without a leader, each further check would wait as long.
        let QueueError::Conflict(why) = why else { return Err(as_error(why).into()) };
        let state = Unfinished::of(queue, job.partition, job.offset..job.offset + 1).await?;

        // A worker that has just received the letter could otherwise return it to the queue.
        let is_accepted = state.is_running(job.offset) && accept(queue, job).await.is_ok();
        if state.contains(job.offset) && !is_accepted {
            left.push((job, why));
        }
    }

    let jobs = left.len();
    match left.into_iter().next() {
        Some((first, why)) => {
            Err(RedriveError::NotFinished { queue: queue.topic().name().to_owned(), jobs, first, why })
        }
        None => Ok(()),
    }
}

/// Finishes a job that a worker has. An ordered queue refuses that.
async fn accept(queue: &Jobs, job: JobId) -> Result<(), Error> {
    let remarks = Remarks { names_record: true, ..Remarks::default() };

    let topic = queue.topic();
    topic.acknowledge_for(topic.name(), job.partition, job.offset, ACCEPT_TYPE, &remarks).await.outcome
}

fn as_error(error: QueueError) -> Error {
    match error {
        QueueError::Client(error) => error,
        other => {
            ErrorKind::Response { error: ResponseError::UnknownServerError, message: Some(other.to_string()) }
                .into()
        }
    }
}
