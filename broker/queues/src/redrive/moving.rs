//! Moves the jobs of a dead-letter queue to other queues, oldest first, whatever their sources are.
//!
//! A step appends copies of some jobs, and then finishes those jobs in the dead-letter queue. That queue's state is
//! thus the only position, and any program can resume a move from its [`Extent`].

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;

use broker_core::record::builder::NewRecord;
use broker_core::record::named::DeduplicationId;
use broker_core::record::{Content, Isolation, MAX_BATCH_BYTES};
use broker_core::service::share::{JobQuery, JobState};
use broker_core::share::Envelope;
use serde::{Deserialize, Serialize};

use super::letter::Letter;
use super::mailbox::bounds_of;
use super::outbox::Outbox;
use super::queued::{self, Unfinished};
use super::read::read;
use super::{LetterId, RedriveError, RedriveRequest};
use crate::error::QueueError;
use crate::id::JobId;
use crate::jobs::Jobs;

/// The jobs that a queue had at the start of a move. It is stored, so never rename a field.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Extent {
    /// The end offset of each partition.
    pub ends: Vec<i64>,
    /// The number of unfinished jobs before these offsets.
    pub jobs: u64,
}

/// A move that is under way.
pub struct Move {
    queue: Jobs,
    /// By partition.
    unread: BTreeMap<i32, Range<i64>>,
    /// By the name of the target.
    outboxes: HashMap<String, Outbox>,
    /// The jobs whose copies are stored, and that are not finished yet.
    sent: Vec<LetterId>,
    moved: u64,
}

/// The jobs of one step.
pub struct Step {
    partition: i32,
    records: Vec<Content>,
    /// The offset at which the next step begins.
    end: i64,
}

/// The copy of a job, and what its outbox needs to know.
struct JobCopy {
    at: LetterId,
    original: JobId,
    id: Option<DeduplicationId>,
    record: NewRecord,
}

impl Jobs {
    /// The jobs that a move would take if it began now.
    ///
    /// # Errors
    /// If a leader does not respond.
    pub async fn extent(&self) -> Result<Extent, QueueError> {
        let ends: Vec<_> = bounds_of(self.topic()).await?.into_values().map(|bounds| bounds.end).collect();
        Ok(Extent { jobs: self.count_before(&ends).await?, ends })
    }

    /// How many jobs of an extent have left the queue. That includes the jobs that workers have finished.
    ///
    /// # Errors
    /// If a leader does not respond.
    pub async fn gone_from(&self, extent: &Extent) -> Result<u64, QueueError> {
        Ok(extent.jobs.saturating_sub(self.count_before(&extent.ends).await?))
    }

    /// Begins or resumes a move. Two moves of one queue at a time would send the same jobs.
    ///
    /// # Errors
    /// If a leader does not respond.
    pub async fn resume_move(self, extent: &Extent) -> Result<Move, QueueError> {
        Ok(Move {
            moved: self.gone_from(extent).await?,
            unread: (0..).zip(extent.ends.iter().map(|end| 0..*end)).collect(),
            queue: self,
            outboxes: HashMap::new(),
            sent: Vec::new(),
        })
    }

    async fn count_before(&self, ends: &[i64]) -> Result<u64, QueueError> {
        let mut jobs = 0;
        for (partition, &end) in (0..).zip(ends) {
            jobs += Unfinished::of(self, partition, 0..end).await?.count_before(end);
        }
        Ok(jobs)
    }
}

impl Move {
    /// The jobs that had left the queue when the move was resumed, and the jobs that it has moved since.
    pub fn moved(&self) -> u64 {
        self.moved
    }

    /// Reads up to `most` further jobs, without those that workers have. `None` once no job is left.
    ///
    /// # Errors
    /// If a request fails. The call can be repeated.
    pub async fn next_step(&mut self, most: usize) -> Result<Option<Step>, QueueError> {
        self.finish_sent().await?;
        let Some((&partition, unread)) = self.unread.iter().find(|(_, unread)| !unread.is_empty()) else {
            return Ok(None);
        };

        let from = JobId { partition, offset: unread.start };
        let known = self.queue.unfinished(from, &JobQuery::default()).await?;
        let idle =
            known.ranges.iter().filter(|it| !matches!(it.state, Some(JobState::Running | JobState::Failing)));
        let offsets = idle.flat_map(|it| it.offsets.start.max(unread.start)..it.offsets.end.min(unread.end));
        let offsets: Vec<_> = offsets.take(most.max(1)).collect();

        if offsets.is_empty() {
            let listed_end = known.ranges.last().filter(|_| known.has_more).map(|last| last.offsets.end);
            return Ok(Some(Step { partition, records: Vec::new(), end: listed_end.unwrap_or(unread.end) }));
        }

        let (records, end) = read(self.queue.topic(), partition, Isolation::ReadCommitted, offsets).await?;
        Ok(Some(Step { partition, records, end }))
    }

    /// Moves the jobs of a step. `target_of` gets the queue in which a job has failed, if the job names one, and
    /// returns the job's target or why it has none. Any writer of the dead-letter queue can forge that name.
    ///
    /// # Errors
    /// [`QueueError::Conflict`] at a job without a target, and [`QueueError::Redrive`] if a target refuses a job. After
    /// any other error, the move can continue with its next step.
    pub async fn take(
        &mut self,
        step: Step,
        target_of: impl Fn(Option<&str>) -> Result<String, String>,
    ) -> Result<(), QueueError> {
        let mut by_target = BTreeMap::<_, Vec<_>>::new();
        let sorted = step.records.into_iter().try_for_each(|record| {
            JobCopy::of(step.partition, record, &target_of)
                .map(|(target, copy)| by_target.entry(target).or_default().push(copy))
        });

        // Each target's jobs are finished at once, so that the failure of another target does not repeat them.
        for (target, copies) in by_target {
            self.send(target, copies).await?;
            self.finish_sent().await?;
        }

        sorted.map_err(QueueError::Conflict)?;
        self.unread.entry(step.partition).and_modify(|unread| unread.start = step.end);
        Ok(())
    }

    async fn send(&mut self, target: String, copies: Vec<JobCopy>) -> Result<(), RedriveError> {
        // An outbox that has failed may still contain jobs, so it is not put back.
        let mut outbox = match self.outboxes.remove(&target) {
            Some(outbox) => outbox,
            None => {
                let name = target.as_str();
                let wanted = RedriveRequest {
                    group: name,
                    topic: name,
                    target: name,
                    force: true,
                    letter: None,
                    includes_uncertain: false,
                };
                self.queue.queues().outbox_for(wanted).await?.0
            }
        };

        let sent: Vec<_> = copies.iter().map(|copy| copy.at).collect();
        for JobCopy { original, id, record, .. } in copies {
            outbox.push(original, id, record).await?;
        }
        outbox.flush().await?;

        self.outboxes.insert(target, outbox);
        self.moved += sent.len() as u64;
        self.sent = sent;
        Ok(())
    }

    async fn finish_sent(&mut self) -> Result<(), RedriveError> {
        if self.sent.is_empty() {
            return Ok(());
        }

        match queued::finish(&self.queue, &self.sent).await {
            // A worker of an ordered queue has just received such a job, and keeps it.
            Ok(()) | Err(RedriveError::NotFinished { .. }) => self.sent.clear(),
            Err(error) => return Err(error),
        }
        Ok(())
    }
}

impl JobCopy {
    /// Also returns the job's target.
    fn of(
        partition: i32,
        content: Content,
        target_of: impl Fn(Option<&str>) -> Result<String, String>,
    ) -> Result<(String, Self), String> {
        let at = LetterId { partition, offset: content.offset.as_i64() };
        let too_large = || format!("the job at {at} exceeds the maximum batch size");

        let envelope = Envelope::of(&content);
        let source = envelope.as_ref().filter(|it| it.group == it.topic).map(|it| it.topic);
        let target = target_of(source)?;
        let is_returning = source == Some(target.as_str());

        let Some(letter) = envelope.and_then(|it| Letter::of(content.clone(), it.group, it.topic)) else {
            let record = NewRecord::copy_of(&content, MAX_BATCH_BYTES).ok_or_else(too_large)?;
            let original = JobId { partition, offset: at.offset };
            return Ok((target, Self { at, original, id: None, record }));
        };
        if !letter.has_copy() {
            return Err(format!(
                "the dead letter at {at} has no copy of its job: use `flotilla queue redrive`"
            ));
        }

        let id = letter.deduplication_id(None).filter(|_| is_returning);
        let record = letter.job(None).ok_or_else(too_large)?;
        Ok((target, Self { at, original: letter.job_id(), id, record }))
    }
}
