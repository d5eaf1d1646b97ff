//! Cancels the unfinished jobs of a share group, makes them due, or ends their locks.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{ControlFlow, Range};
use std::time::Duration;

use broker_core::protocol::extensions::{Codec, END_LOCKS, Extension, MAKE_DUE, PURGE};
use broker_core::record::Offset;
use broker_core::service::share::{JOB_IS_RUNNING, JobState, LockEnd, Purge};
use broker_core::share::DelayedJobs;
use serde::Serialize;
use tokio::time::Instant;

use super::Jobs;
use super::list::{Job, JobSearch, Scan};
use crate::error::QueueError;
use crate::id::JobId;

/// How long a refusal may search the dead letters for its cause.
const EXPLAIN_WITHIN: Duration = Duration::from_secs(1);
const JOB_HAS_FAILED: &str = "the job has failed, so redrive it";
const ALL_OFFSETS: Range<Offset> = Offset::ZERO..Offset::new(i64::MAX);

/// What a change does with a job that a worker is running.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IfRunning {
    /// The job keeps running.
    Keep,
    /// The worker loses the job's lock. Needs feature level 15.
    EndLock,
}

impl IfRunning {
    /// The choice of `--running`, or of `running=true`.
    pub fn from_flag(includes_running: bool) -> Self {
        if includes_running { Self::EndLock } else { Self::Keep }
    }
}

impl From<IfRunning> for Purge {
    fn from(running: IfRunning) -> Self {
        match running {
            IfRunning::Keep => Self::Waiting,
            IfRunning::EndLock => Self::WithRunning,
        }
    }
}

/// The jobs of a change that names several. Each job is changed or refused by itself.
#[derive(Debug, Default)]
pub struct Changed {
    /// The jobs that now are as the request wanted.
    pub done: Vec<JobId>,
    /// The other jobs, each with the cause.
    pub refused: Vec<(JobId, QueueError)>,
}

/// A job that is due after a retry, but that no worker can get yet. The field names are those in JSON.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct NotReady {
    /// The job's id.
    pub id: JobId,
    /// What the job still waits for.
    #[serde(flatten)]
    pub cause: WaitCause,
}

/// Why no worker can get a due job.
#[derive(Clone, Copy, Debug, Serialize)]
#[serde(tag = "cause", rename_all = "snake_case")]
pub enum WaitCause {
    /// An earlier job with the same key is unfinished. An older leader does not say which.
    Blocked {
        /// The key's first job.
        blocked_by: Option<JobId>,
        /// The state of that job.
        blocker_state: Option<JobState>,
    },
    /// The group does not read the job, because it has reached a limit.
    HeldBack,
    /// The job is behind an open transaction.
    Transaction,
}

impl Jobs {
    /// Finishes jobs that are held, or wait for a worker or for their time, so that they never run. A job that is
    /// finished, or keeps running, is refused with [`QueueError::Conflict`].
    ///
    /// # Errors
    /// If the group does not read the topic.
    pub async fn cancel(&self, jobs: &[JobId], running: IfRunning) -> Result<Changed, QueueError> {
        self.check_group().await?;
        Ok(self.change(jobs, LockEnd::Cancel, running, None).await.0)
    }

    /// Cancels all unfinished jobs with a key, the latest first. Also returns whether `deadline` has left some.
    ///
    /// # Errors
    /// If the group does not read the topic, or the search for the jobs does not end before `deadline`.
    pub async fn cancel_key(
        &self,
        key: &[u8],
        running: IfRunning,
        deadline: Option<Instant>,
    ) -> Result<(Changed, bool), QueueError> {
        self.check_group().await?;

        let mut jobs = Vec::new();
        let wanted = &JobSearch { key: Some(key), ..JobSearch::default() };
        let visit = |job: Job| {
            jobs.extend((job.state != JobState::Failing).then_some(job.id));
            ControlFlow::Continue(())
        };
        if !self.scan(Scan { wanted, deadline, visit }).await?.is_complete {
            let why = "the queue has too many unfinished jobs to be searched in time: use the command line";
            return Err(QueueError::Conflict(why.to_owned()));
        }

        Ok(self.change(&jobs, LockEnd::Cancel, running, deadline).await)
    }

    /// Makes these delayed or held jobs due now. A job that is already due counts as done. Also returns the jobs among
    /// those done that still wait for something other than a worker.
    ///
    /// # Errors
    /// If the group does not read the topic.
    pub async fn retry(
        &self,
        jobs: &[JobId],
        running: IfRunning,
    ) -> Result<(Changed, Vec<NotReady>), QueueError> {
        self.check_group().await?;

        let (Changed { done: made_due, refused }, _) = self.change(jobs, LockEnd::Retry, running, None).await;
        let (left, refused): (Vec<_>, _) =
            refused.into_iter().partition(|(_, error)| matches!(error, QueueError::Conflict(_)));
        let ids: BTreeSet<_> = made_due.iter().copied().chain(left.into_iter().map(|(id, _)| id)).collect();
        let unfinished = self.unfinished_among(&ids).await?;

        let mut changed = Changed { done: Vec::new(), refused };
        let mut not_ready = Vec::new();
        let mut causes = BTreeMap::new();
        for id in ids {
            match unfinished.get(&id) {
                Some(job) if matches!(job.state, JobState::Waiting | JobState::Blocked) => {
                    // Many jobs wait for the same thing, and finding its state takes a request.
                    let alike = (
                        id.partition,
                        job.state.as_str(),
                        job.blocked_by,
                        job.behind_transaction,
                        job.is_unread,
                    );
                    let cause = match causes.get(&alike) {
                        Some(cause) => *cause,
                        None => self.wait_cause(job).await?,
                    };
                    causes.insert(alike, cause);

                    not_ready.extend(cause.map(|cause| NotReady { id, cause }));
                    changed.done.push(id);
                }
                _ if made_due.binary_search(&id).is_ok() => changed.done.push(id),
                job => {
                    let why = self.why_not_retried(id, job, running).await;
                    changed.refused.push((id, QueueError::Conflict(format!("cannot retry job {id}: {why}"))));
                }
            }
        }

        changed.refused.sort_by_key(|(id, _)| *id);
        Ok((changed, not_ready))
    }

    /// Makes all jobs due that are held or wait after a failure, and perhaps the scheduled jobs that the group has
    /// read and the running jobs. Returns their number, which is too low if a leader's response was lost.
    ///
    /// # Errors
    /// [`QueueError::Unknown`] if only some partitions were changed.
    pub async fn retry_all(&self, includes_scheduled: bool, running: IfRunning) -> Result<u64, QueueError> {
        // The locks end first, because a job that becomes due may start at once.
        let unlocked = match running {
            IfRunning::Keep => 0,
            IfRunning::EndLock => {
                self.change_all("retry", &END_LOCKS, &(ALL_OFFSETS, LockEnd::Retry)).await?
            }
        };

        let jobs = DelayedJobs { offsets: ALL_OFFSETS, includes_scheduled };
        Ok(unlocked.saturating_add(self.change_all("retry", &MAKE_DUE, &jobs).await?))
    }

    /// Cancels all jobs in the scope. Held jobs are kept, and no record is deleted. Returns the number of cancelled
    /// jobs, which is too low if a leader's response was lost.
    ///
    /// # Errors
    /// [`QueueError::Unknown`] if only some partitions were purged.
    pub async fn purge(&self, scope: Purge) -> Result<u64, QueueError> {
        self.change_all("purge", &PURGE, &scope).await
    }

    async fn why_not_retried(&self, id: JobId, job: Option<&Job>, running: IfRunning) -> &'static str {
        let Some(job) = job else { return Box::pin(self.why_gone(id)).await };
        match job.state {
            JobState::Running if running == IfRunning::EndLock => "the job has just started again",
            JobState::Running => JOB_IS_RUNNING,
            JobState::Retrying | JobState::Held => "the job has just failed again",
            _ if job.behind_transaction => "the queue cannot read the job until an open transaction ends",
            JobState::Scheduled => {
                "the queue has not read the job yet, because too many earlier jobs are unfinished"
            }
            _ => JOB_HAS_FAILED,
        }
    }

    /// Why a job is not among the unfinished jobs.
    async fn why_gone(&self, id: JobId) -> &'static str {
        match self.look_up(id, Some(Instant::now() + EXPLAIN_WITHIN)).await {
            Ok(None) => "the queue has no such job",
            Ok(Some(job)) if job.awaits_redrive => JOB_HAS_FAILED,
            Ok(Some(job)) if job.state == JobState::Failed => {
                "the job has failed, and was redriven or discarded"
            }
            Ok(Some(_)) => "the job has finished, was cancelled or has expired",
            Err(_) => "the job is not among the unfinished jobs",
        }
    }

    /// `None` if the due job only waits for a worker.
    async fn wait_cause(&self, job: &Job) -> Result<Option<WaitCause>, QueueError> {
        if job.state == JobState::Blocked {
            let blocker_state = self.state_of(job.blocked_by).await?;
            return Ok(Some(WaitCause::Blocked { blocked_by: job.blocked_by, blocker_state }));
        }
        if job.behind_transaction {
            return Ok(Some(WaitCause::Transaction));
        }
        if !job.is_unread {
            return Ok(None);
        }

        let counts =
            self.queues.progress_in(&self.group, self.topic.name()).await?.remove(&job.partition).flatten();
        Ok(counts.filter(|counts| counts.held_back > 0).map(|_| WaitCause::HeldBack))
    }

    pub(super) fn check_partition(&self, job: JobId) -> Result<(), QueueError> {
        if self.topic.partitions().any(|partition| partition == job.partition) {
            return Ok(());
        }
        Err(QueueError::Invalid(format!("topic '{}' has no partition {}", self.topic.name(), job.partition)))
    }

    async fn change_all<C: Codec>(
        &self,
        noun: &str,
        change: &Extension<C, u64>,
        value: &C::Value,
    ) -> Result<u64, QueueError> {
        self.check_group().await?;
        let mut total = 0u64;

        for partition in self.topic.partitions() {
            match self.count_changes(partition, change, value).await {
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

    async fn count_changes<C: Codec>(
        &self,
        partition: i32,
        change: &Extension<C, u64>,
        value: &C::Value,
    ) -> Result<u64, QueueError> {
        let jobs = self.topic.change_jobs(&self.group, partition, change, value).await.outcome?;

        let why = "the partition's leader does not support this request: upgrade all brokers";
        jobs.ok_or_else(|| QueueError::Conflict(why.to_owned()))
    }
}
