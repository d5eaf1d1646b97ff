//! Cancels or retries a set of jobs. The jobs of a partition share a request and a commit.

use std::collections::BTreeSet;

use broker_client::share_consumer::Answer;
use broker_core::protocol::extensions::{CHANGE_JOBS, MAKE_DUE};
use broker_core::record::Offset;
use broker_core::service::share::{CANCEL_TYPE, CHANGED_JOBS_MAX, JobChange, LockEnd, Remarks, Unchanged};
use broker_core::share::DelayedJobs;
use kafka_protocol::ResponseError;
use tokio::time::Instant;

use super::Jobs;
use super::change::{Changed, IfRunning};
use crate::error::QueueError;
use crate::id::JobId;

impl Jobs {
    /// A job that its leader has left as it was is refused with [`QueueError::Conflict`]. Also returns whether
    /// `deadline` has left some jobs without a result.
    pub(crate) async fn change(
        &self,
        jobs: &[JobId],
        action: LockEnd,
        running: IfRunning,
        deadline: Option<Instant>,
    ) -> (Changed, bool) {
        let jobs = Vec::from_iter(BTreeSet::from_iter(jobs.iter().copied()));
        let mut changed = Changed::default();
        let mut most = CHANGED_JOBS_MAX;

        // Later jobs go first, because cancelling the first job of a key lets a worker take the next one.
        let mut rest = &jobs[..];
        while let Some(&last) = rest.last() {
            if rest.len() < jobs.len() && deadline.is_some_and(|deadline| Instant::now() >= deadline) {
                break;
            }
            if let Err(error) = self.check_partition(last) {
                changed.refused.push((last, error));
                rest = &rest[..rest.len() - 1];
                continue;
            }

            let of_partition = &rest[rest.partition_point(|job| job.partition < last.partition)..];
            let some = &of_partition[of_partition.len().saturating_sub(most)..];
            let change = change_of(some, action, running);
            let answer = self.topic.change_jobs(&self.group, last.partition, &CHANGE_JOBS, &change).await;
            let answer = match answer.outcome.transpose() {
                Some(outcome) => Answer { outcome, is_in_doubt: answer.is_in_doubt },
                None if some.len() == 1 => self.change_at_older_leader(last, action).await,
                None => {
                    most = 1;
                    continue;
                }
            };

            // Without a leader, each further request for the partition would wait as long.
            let answered = if answer.outcome.is_ok() { some } else { of_partition };
            changed.add(answered, action, &answer);
            rest = &rest[..rest.len() - answered.len()];
        }

        changed.done.sort_unstable();
        changed.refused.sort_by_key(|(job, _)| *job);
        (changed, !rest.is_empty())
    }

    /// A leader that does not know [`CHANGE_JOBS`] takes one job at a time, and leaves a running job alone.
    async fn change_at_older_leader(&self, job: JobId, action: LockEnd) -> Answer<Unchanged> {
        let Self { topic, group, .. } = self;
        let offset = Offset::new(job.offset);
        if action == LockEnd::Retry {
            let jobs = DelayedJobs { offsets: offset..offset.plus(1), includes_scheduled: true };
            let Answer { outcome, is_in_doubt } =
                topic.change_jobs(group, job.partition, &MAKE_DUE, &jobs).await;
            let left =
                |count: Option<u64>| Vec::from_iter((count < Some(1)).then(|| (offset, String::new())));
            return Answer { outcome: outcome.map(left), is_in_doubt };
        }

        let answer =
            topic.acknowledge_for(group, job.partition, job.offset, CANCEL_TYPE, &Remarks::default()).await;
        let outcome = match answer.outcome {
            Err(error) if error.code() == Some(ResponseError::InvalidRecordState) => {
                Ok(vec![(offset, error.to_string().replace(&format!("cannot cancel offset {offset}: "), ""))])
            }
            outcome => outcome.map(|()| Vec::new()),
        };
        Answer { outcome, is_in_doubt: answer.is_in_doubt }
    }
}

/// The jobs are sorted, and in one partition.
fn change_of(jobs: &[JobId], action: LockEnd, running: IfRunning) -> JobChange {
    let runs = jobs.chunk_by(|one, next| one.offset + 1 == next.offset);
    let offsets = runs.map(|run| Offset::new(run[0].offset)..Offset::new(run[0].offset + run.len() as i64));
    JobChange { offsets: offsets.collect(), action, includes_running: running == IfRunning::EndLock }
}

impl Changed {
    fn add(&mut self, jobs: &[JobId], action: LockEnd, answer: &Answer<Unchanged>) {
        // An earlier attempt may have cancelled the jobs that the last attempt has found finished.
        let is_in_doubt = answer.is_in_doubt && action == LockEnd::Cancel;

        for &job in jobs {
            let in_doubt = |why: &dyn std::fmt::Display| {
                QueueError::Unknown(format!(
                    "job {job} may or may not have been cancelled, so list the jobs again: {why}"
                ))
            };
            let refusal = match &answer.outcome {
                Ok(left) => match left.binary_search_by_key(&job.offset, |(offset, _)| offset.as_i64()) {
                    Ok(at) if is_in_doubt => in_doubt(&left[at].1),
                    Ok(at) => QueueError::Conflict(format!("cannot cancel job {job}: {}", left[at].1)),
                    Err(_) => {
                        self.done.push(job);
                        continue;
                    }
                },
                Err(error) if is_in_doubt => in_doubt(error),
                Err(error) => error.clone().into(),
            };
            self.refused.push((job, refusal));
        }
    }
}
