//! `queue work`: takes jobs while it has free capacity, keeps their locks, and acknowledges their results.

use std::sync::Arc;
use std::time::Duration;

use broker_client::IfAbsent;
use broker_client::share_consumer::{LockedJob, ShareConsumer, Verdict};
use flotilla_ops::note;
use flotilla_ops::process::StopSignals;
use flotilla_ops::table::{count, printable};
use kafka_protocol::ResponseError;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::job::Process;
use crate::cli::args::WorkArgs;
use crate::cli::connect::{RECORDS_RETRY, client};
use crate::cli::failure::Failure;
use crate::cli::group::refusal;

/// How often a worker without free capacity checks whether a heartbeat is due.
const CHECK_EVERY: Duration = Duration::from_millis(250);
/// The pause after the cluster was unavailable for longer than the client retries.
const PAUSE: Duration = Duration::from_secs(1);

/// How far the worker is in stopping.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stop {
    No,
    /// It takes no further job.
    Draining,
    /// It kills the running jobs.
    Now,
}

type Jobs = JoinSet<Result<(), Failure>>;

pub(super) async fn run(args: WorkArgs) -> Result<(), Failure> {
    if args.reject_status.is_some() && args.reject_status == args.postpone_status {
        return Err(Failure::new("--reject-status and --postpone-status must differ"));
    }
    let mut signals = StopSignals::listen()?;
    let (stopping, stop) = watch::channel(Stop::No);
    tokio::spawn(async move {
        signals.next().await;
        note!("Finishing the running jobs. A second signal kills them.");
        stopping.send_replace(Stop::Draining);
        signals.next().await;
        stopping.send_replace(Stop::Now);
    });

    let topic = client(&args.at).with_retry(RECORDS_RETRY).topic(&args.name, IfAbsent::Fail).await?;
    let mut consumer = ShareConsumer::new(topic, &args.name).reading_all();
    let mut jobs = Jobs::new();
    let mut outcome = take_jobs(&Arc::new(args), &mut consumer, &mut jobs, &stop).await;

    while !jobs.is_empty() {
        outcome = outcome.and(wait_for_one(&mut consumer, &mut jobs).await);
    }
    // If this fails, the group notices after the session timeout.
    let _ = tokio::time::timeout(PAUSE, consumer.leave()).await;
    outcome
}

/// Starts jobs until it is told to stop, has started enough, or fails.
async fn take_jobs(
    args: &Arc<WorkArgs>,
    consumer: &mut ShareConsumer,
    jobs: &mut Jobs,
    stop: &watch::Receiver<Stop>,
) -> Result<(), Failure> {
    let mut left = args.count.unwrap_or(u64::MAX);
    while left > 0 && *stop.borrow() == Stop::No {
        while let Some(ended) = jobs.try_join_next() {
            ended.unwrap_or_else(|_| Err(task_failure()))?;
        }
        let free = left.min(u64::from(args.concurrency).saturating_sub(jobs.len() as u64));
        if free == 0 {
            wait_for_one(consumer, jobs).await?;
            continue;
        }

        let polled = tokio::select! {
            polled = consumer.poll(free as i32) => polled,
            // A fetch that is abandoned may have locked jobs, so a healthy one gets the time to end.
            () = after_stop(stop.clone(), PAUSE) => break,
        };
        let leases = match polled {
            Ok(leases) => leases,
            Err(error) if error.code().is_some_and(|code| !code.is_retriable()) => {
                return Err(refusal(&args.name, error));
            }
            Err(error) => {
                note!("Warning: cannot fetch jobs, and will try again: {}", printable(&error.to_string()));
                sleep(PAUSE).await;
                continue;
            }
        };

        for job in leases.into_iter().flat_map(|lease| consumer.split(lease)) {
            left = left.saturating_sub(1);
            jobs.spawn(run_job(args.clone(), job, stop.clone()));
        }
    }
    Ok(())
}

async fn after_stop(mut stop: watch::Receiver<Stop>, delay: Duration) {
    let _ = stop.wait_for(|stop| *stop != Stop::No).await;
    sleep(delay).await;
}

/// Waits a moment for a job to end, and stays a member of the group meanwhile.
async fn wait_for_one(consumer: &mut ShareConsumer, jobs: &mut Jobs) -> Result<(), Failure> {
    let heartbeat = async {
        sleep(CHECK_EVERY).await;
        // The locks do not depend on the membership.
        let _ = consumer.stay().await;
    };
    tokio::select! {
        Some(ended) = jobs.join_next() => ended.unwrap_or_else(|_| Err(task_failure())),
        () = heartbeat => Ok(()),
    }
}

fn task_failure() -> Failure {
    Failure::new("the task that runs a job failed")
}

/// Runs one job. An error means that no job can run.
async fn run_job(
    args: Arc<WorkArgs>,
    job: LockedJob,
    mut stop: watch::Receiver<Stop>,
) -> Result<(), Failure> {
    let id = format!("{}:{}", job.partition, job.record.offset);
    let started = if *stop.borrow() == Stop::No { Some(Process::start(&args, &job, &id)) } else { None };
    let mut process = match started {
        Some(Ok(process)) => process,
        other => {
            let _ = job.acknowledge(&Verdict::Return).await;
            return other.transpose().map(drop);
        }
    };

    let timeout = async {
        match args.timeout {
            Some(timeout) => sleep(timeout).await,
            None => std::future::pending().await,
        }
    };
    let killed_because = tokio::select! {
        () = process.ended() => None,
        () = renew(&job, &id) => unreachable!("renewals continue until the job ends"),
        () = timeout => Some("killed after --timeout"),
        _ = stop.wait_for(|stop| *stop == Stop::Now) => Some("killed because the worker was stopped"),
    };
    let verdict = process.verdict(&args, killed_because).await;

    let acknowledged = tokio::select! {
        acknowledged = job.acknowledge(&verdict) => acknowledged.map_err(|error| error.to_string()),
        () = after_kill(stop.clone()) => Err("the worker was stopped".to_owned()),
    };
    report(&args, (&id, job.attempt), &verdict, acknowledged);
    match *stop.borrow() {
        Stop::Now => Err(Failure::new("stopped before the running jobs had finished")),
        _ => Ok(()),
    }
}

async fn after_kill(mut stop: watch::Receiver<Stop>) {
    let _ = stop.wait_for(|stop| *stop == Stop::Now).await;
    sleep(PAUSE).await;
}

/// Renews the lock three times in each of its periods. Never ends.
async fn renew(job: &LockedJob, id: &str) {
    loop {
        sleep(job.lock / 3).await;
        if let Err(error) = job.acknowledge(&Verdict::Renew).await
            && error.code() == Some(ResponseError::InvalidRecordState)
        {
            note!("Warning: cannot renew the lock of job {id}, so another worker may run it too: {error}");
            return std::future::pending().await;
        }
    }
}

/// Reports on standard error, because standard output belongs to the command.
fn report(args: &WorkArgs, (id, attempt): (&str, i16), verdict: &Verdict, acknowledged: Result<(), String>) {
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
