//! One attempt at a job: runs the command while the job is locked, and acknowledges and reports the result.

use std::time::Duration;

use broker_client::share_consumer::{LockedJob, Verdict};
use tokio::time::{Instant, sleep_until};
use uuid::Uuid;

use super::process::Process;
use super::report::Report;
use super::stop::{Stage, is_output_closed};
use super::{PAUSE, Source, Worker};
use crate::cli::failure::Failure;

/// How long a stopping worker waits for the cluster to confirm a result.
const CONFIRM_WITHIN: Duration = Duration::from_secs(60);

/// How a command has ended.
enum End {
    Itself(Verdict),
    /// The worker's own stop has ended the command, so its exit status says nothing about the job.
    Interrupted,
    OutputClosed,
}

/// Runs one job. An error means that no further job can run.
pub(super) async fn run(worker: &Worker, queue: &Source, job: &LockedJob) -> Result<(), Failure> {
    let mark = format!("{}/{}", worker.id, Uuid::new_v4());
    let watch = |group| worker.guard.lock().watch(group);
    let mut process = match Process::start(&worker.args, (&queue.name, job), mark, watch) {
        Ok(process) => process,
        Err(failure) => return give_up(worker, queue, job, failure).await,
    };

    let finished = tokio::select! {
        biased;
        end = finish(worker, &mut process) => Ok(end),
        error = queue.running.keep_locked(job) => Err(error.to_string()),
    };
    let report = Report { args: &worker.args, queue: &queue.name, job };
    match finished {
        Ok(End::Itself(verdict)) => {
            report.result(&verdict, acknowledge(worker, queue, job, &verdict).await).await
        }
        Ok(End::Interrupted) => {
            report.result(&Verdict::Return, acknowledge(worker, queue, job, &Verdict::Return).await).await
        }
        Ok(End::OutputClosed) => {
            let failure = Failure::new("the worker has stopped, because its standard output is closed")
                .hint("the unfinished jobs remain in the queue, and keep their attempts");
            return give_up(worker, queue, job, failure).await;
        }
        Err(why) => {
            report.lost(why);
            process.stop().await;
        }
    }

    match worker.stop.stage() {
        Stage::Now => Err(Failure::new("stopped before the running jobs had finished")),
        _ => Ok(()),
    }
}

/// Waits until the command has ended, or stops the command when its time is up.
async fn finish(worker: &Worker, process: &mut Process) -> End {
    let deadline = worker.args.timeout.and_then(|timeout| Instant::now().checked_add(timeout));
    let mut is_immune = None;

    loop {
        tokio::select! {
            biased;
            () = process.ended() => break,
            () = sleep_until(deadline.unwrap_or_else(Instant::now)), if deadline.is_some() => {
                // Even exit status 0 is then a failure, because a handler of SIGTERM often exits with 0.
                process.stop().await;
                return End::Itself(Verdict::Release(process.reason("killed after --timeout")));
            }
            () = worker.stop.after(Stage::Overdue, Duration::ZERO) => {
                process.stop().await;
                return End::Interrupted;
            }
            () = worker.stop.after(Stage::Draining, Duration::ZERO), if is_immune.is_none() => {
                is_immune = Some(process.ignores_termination());
            }
        }
    }

    if is_interrupted(worker, process, is_immune == Some(true)).await {
        process.stop().await;
        return End::Interrupted;
    }

    let verdict = process.verdict(&worker.args).await;
    let has_failed = matches!(verdict, Verdict::Release(_) | Verdict::Reject(_));
    if has_failed && is_output_closed().await { End::OutputClosed } else { End::Itself(verdict) }
}

/// Whether the signal that stops the worker has also reached a command that has ended.
async fn is_interrupted(worker: &Worker, process: &Process, is_immune: bool) -> bool {
    let has_reached_all = !is_immune && worker.guard.lock().was_signalled();
    if !has_reached_all && !process.was_terminated() {
        return false;
    }

    let is_stopping = worker.stop.is_near().await;
    if has_reached_all && !is_stopping {
        worker.guard.lock().discard();
    }
    is_stopping
}

/// Stops the worker for a failure that is not the job's fault.
async fn give_up(worker: &Worker, queue: &Source, job: &LockedJob, failure: Failure) -> Result<(), Failure> {
    worker.stop.advance(Stage::Draining);
    let _ = acknowledge(worker, queue, job, &Verdict::Return).await;
    Err(failure)
}

pub(super) async fn acknowledge(
    worker: &Worker,
    queue: &Source,
    job: &LockedJob,
    verdict: &Verdict,
) -> Result<(), String> {
    tokio::select! {
        outcome = queue.running.acknowledge(job, verdict) => return outcome.map_err(|error| error.to_string()),
        () = worker.stop.after(Stage::Draining, CONFIRM_WITHIN) => {}
        () = worker.stop.after(Stage::Now, PAUSE) => {}
    }
    Err("the worker was stopped".to_owned())
}
