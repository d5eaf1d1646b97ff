//! One attempt at a job: runs the command while the job is locked, and acknowledges and reports the result.

use std::future::pending;
use std::time::Duration;

use broker_client::share_consumer::{LockedJob, Verdict};
use flotilla_ops::note;
use flotilla_ops::table::{count, printable};
use tokio::time::sleep;
use uuid::Uuid;

use super::process::Process;
use super::stop::{Stage, is_output_closed};
use super::{PAUSE, Worker};
use crate::cli::args::WorkArgs;
use crate::cli::failure::Failure;

/// How long a stopping worker waits for the cluster to confirm a result.
const CONFIRM_WITHIN: Duration = Duration::from_secs(60);

/// Runs one job. An error means that no further job can run.
pub(super) async fn run(worker: &Worker, job: &LockedJob) -> Result<(), Failure> {
    let mark = format!("{}/{}", worker.id, Uuid::new_v4());
    let mut process = match Process::start(&worker.args, job, mark, |group| worker.guard.lock().watch(group))
    {
        Ok(process) => process,
        Err(failure) => return give_up(worker, job, failure).await,
    };

    let finished = tokio::select! {
        biased;
        verdict = finish(worker, &mut process) => Ok(verdict),
        error = worker.running.keep_locked(job) => Err(error.to_string()),
    };
    match finished {
        Ok(Verdict::Return) => {
            let failure = Failure::new("the worker has stopped, because its standard output is closed")
                .hint("the unfinished jobs remain in the queue, and keep their attempts");
            return give_up(worker, job, failure).await;
        }
        Ok(verdict) => report(&worker.args, job, &verdict, acknowledge(worker, job, &verdict).await),
        Err(why) => {
            report_lost(&worker.args, job, why);
            process.stop().await;
        }
    }

    match worker.stop.stage() {
        Stage::Now => Err(Failure::new("stopped before the running jobs had finished")),
        _ => Ok(()),
    }
}

/// Waits until the command has ended, or stops the command when its time is up.
async fn finish(worker: &Worker, process: &mut Process) -> Verdict {
    let timeout = async {
        match worker.args.timeout {
            Some(timeout) => sleep(timeout).await,
            None => pending().await,
        }
    };
    let killed_because = tokio::select! {
        biased;
        () = process.ended() => None,
        () = timeout => Some("killed after --timeout"),
        () = worker.stop.after(Stage::Now, Duration::ZERO) => Some("killed because the worker was stopped"),
    };

    // Even exit status 0 is then a failure, because a handler of SIGTERM often exits with 0.
    if let Some(cause) = killed_because {
        process.stop().await;
        return Verdict::Release(process.reason(cause));
    }

    let verdict = process.verdict(&worker.args).await;
    let has_failed = matches!(verdict, Verdict::Release(_) | Verdict::Reject(_));
    if has_failed && is_output_closed().await { Verdict::Return } else { verdict }
}

/// Stops the worker for a failure that is not the job's fault.
async fn give_up(worker: &Worker, job: &LockedJob, failure: Failure) -> Result<(), Failure> {
    worker.stop.advance(Stage::Draining);
    let _ = acknowledge(worker, job, &Verdict::Return).await;
    Err(failure)
}

pub(super) async fn acknowledge(worker: &Worker, job: &LockedJob, verdict: &Verdict) -> Result<(), String> {
    tokio::select! {
        outcome = worker.running.acknowledge(job, verdict) => return outcome.map_err(|error| error.to_string()),
        () = worker.stop.after(Stage::Draining, CONFIRM_WITHIN) => {}
        () = worker.stop.after(Stage::Now, PAUSE) => {}
    }
    Err("the worker was stopped".to_owned())
}

fn report_lost(args: &WorkArgs, job: &LockedJob, why: String) {
    if args.at.json {
        report(args, job, &Verdict::Release("stopped because the lock was lost".to_owned()), Err(why));
    } else {
        note!("Warning: lost the lock of job {}, so its command is stopped: {}", job.id(), printable(&why));
    }
}

/// Reports on standard error, because standard output belongs to the command.
fn report(args: &WorkArgs, job: &LockedJob, verdict: &Verdict, acknowledged: Result<(), String>) {
    let id = job.id();
    let attempt = job.attempt;
    let (result, reason) = match verdict {
        Verdict::Release(reason) => ("failed", Some(reason)),
        Verdict::Reject(reason) => ("rejected", Some(reason)),
        Verdict::Postpone(_) => ("postponed", None),
        _ => ("done", None),
    };

    if args.at.json {
        let error = acknowledged.err();
        note!(
            "{}",
            serde_json::json!({"job": id, "attempt": attempt, "result": result, "reason": reason, "error": error})
        );
    } else if let Err(why) = acknowledged {
        note!(
            "Warning: job {id} is {result}, but the cluster has not confirmed that, so it may run again: {why}"
        );
    } else if let Some(reason) = reason {
        note!("job {id} {result} after {}: {}", count(attempt, "attempt"), printable(reason));
    }
}
