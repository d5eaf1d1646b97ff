//! `queue cancel` and `queue retry`.

use std::io::Write;

use broker_client::IfAbsent;
use broker_client::queues::{Changed, JobId, QueueError};
use broker_core::service::share::JobState;
use flotilla_ops::note;
use flotilla_ops::table::count;
use serde_json::json;

use super::{check_exists, failure};
use crate::cli::args::Bootstrap;
use crate::cli::connect::{Wait, find_topic};
use crate::cli::failure::Failure;

pub(super) fn cancel(
    name: &str,
    jobs: &[JobId],
    at: &Bootstrap,
    out: &mut impl Write,
) -> Result<(), Failure> {
    check_exists(name, at)?;
    let changed = find_topic(name, IfAbsent::Fail, at)?.cancel_jobs(name, jobs).wait();
    let Changed { done, refused } = changed.map_err(|error| failure("change", name, error))?;

    if !at.json {
        done.iter().try_for_each(|job| writeln!(out, "cancelled job {job} of queue {name}"))?;
    } else if let Some(first) = done.first() {
        writeln!(out, "{}", json!({"queue": name, "job": first, "jobs": done, "cancelled": true}))?;
    }
    check_none(name, refused)
}

pub(super) fn retry(
    name: &str,
    jobs: &[JobId],
    includes_scheduled: bool,
    at: &Bootstrap,
    out: &mut impl Write,
) -> Result<(), Failure> {
    check_exists(name, at)?;
    let topic = find_topic(name, IfAbsent::Fail, at)?;
    let failed = |error| failure("change", name, error);

    let (retried, refused) = if jobs.is_empty() {
        (topic.retry_all(name, includes_scheduled).wait().map_err(failed)?, Vec::new())
    } else {
        let Changed { done, refused } = topic.retry_jobs(name, jobs).wait().map_err(failed)?;
        (done.len() as u64, refused)
    };

    if at.json {
        writeln!(out, "{}", json!({"queue": name, "retried": retried}))?;
    } else if retried > 0 || refused.is_empty() {
        writeln!(out, "made {} of queue {name} due now", count(retried, "job"))?;
    }

    let has_scheduled =
        || topic.jobs(name, Some(JobState::Scheduled), 1).wait().is_ok_and(|it| !it.jobs.is_empty());
    match includes_scheduled {
        _ if !jobs.is_empty() || !has_scheduled() => {}
        true => note!(
            "Warning: the queue has not read all scheduled jobs yet. Repeat the command once workers have run these."
        ),
        false => {
            note!("Hint: scheduled jobs keep their times. To make them due too, give their ids or add --all")
        }
    }
    check_none(name, refused)
}

/// Fails with the cause for each job that was not changed.
fn check_none(name: &str, mut refused: Vec<(JobId, QueueError)>) -> Result<(), Failure> {
    let Some((_, last)) = refused.pop() else { return Ok(()) };
    for (_, error) in refused {
        failure("change", name, error).report();
    }
    Err(failure("change", name, last))
}
