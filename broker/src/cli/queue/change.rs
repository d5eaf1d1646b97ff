//! `queue cancel` and `queue retry`.

use std::io::{BufWriter, Write};

use broker_core::service::share::JobState;
use broker_queues::{Changed, IfRunning, JobId, JobSearch, NotReady, Paging, QueueError, WaitCause};
use flotilla_ops::note;
use flotilla_ops::table::count;
use serde_json::json;

use super::keys::blocker;
use super::{failure, find_jobs};
use crate::cli::args::Bootstrap;
use crate::cli::connect::Wait;
use crate::cli::failure::Failure;

/// How many refused jobs get an error of their own. A partition without a leader refuses all jobs of a key.
const REPORTED_MAX: usize = 100;

/// Cancels these jobs, or all jobs with a key.
pub(super) fn cancel(
    name: &str,
    jobs: &[JobId],
    key: Option<&[u8]>,
    running: IfRunning,
    at: &Bootstrap,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let queue = find_jobs(name, at)?;
    let changed = match key {
        Some(key) => queue.cancel_key(key, running, None).wait().map(|(changed, _)| changed),
        None => queue.cancel(jobs, running).wait(),
    };
    let Changed { done, refused } = changed.map_err(|error| failure("change", name, error))?;

    let has_none = done.is_empty() && refused.is_empty();
    if at.json && (has_none || !done.is_empty()) {
        writeln!(
            out,
            "{}",
            json!({"queue": name, "job": done.first(), "jobs": done, "cancelled": !has_none})
        )?;
    } else if has_none {
        note!("Queue {name} has no unfinished jobs with this key.");
    } else {
        // Standard output would make a system call for each line.
        let mut out = BufWriter::new(out);
        done.iter().try_for_each(|job| writeln!(out, "cancelled job {job} of queue {name}"))?;
        out.flush()?;
    }
    check_none(name, refused)
}

pub(super) fn retry(
    name: &str,
    jobs: &[JobId],
    includes_scheduled: bool,
    running: IfRunning,
    at: &Bootstrap,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let queue = find_jobs(name, at)?;
    let failed = |error| failure("change", name, error);

    let (retried, refused, not_ready) = if jobs.is_empty() {
        (queue.retry_all(includes_scheduled, running).wait().map_err(failed)?, Vec::new(), Vec::new())
    } else {
        let (Changed { done, refused }, not_ready) = queue.retry(jobs, running).wait().map_err(failed)?;
        (done.len() as u64, refused, not_ready)
    };

    if at.json {
        writeln!(out, "{}", json!({"queue": name, "retried": retried, "not_ready": not_ready}))?;
    } else {
        let ready = retried - not_ready.len() as u64;
        if ready > 0 || jobs.is_empty() {
            writeln!(out, "made {} of queue {name} due now", count(ready, "job"))?;
        }
        for NotReady { id, cause } in not_ready {
            writeln!(out, "job {id} of queue {name} is due, but {}", in_words(name, cause))?;
        }
    }

    let scheduled = JobSearch::in_state(JobState::Scheduled);
    let has_scheduled =
        || queue.list(&scheduled, &Paging::first(1)).wait().is_ok_and(|it| !it.jobs.is_empty());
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

fn in_words(name: &str, cause: WaitCause) -> String {
    match cause {
        WaitCause::Blocked { blocked_by: Some(first), blocker_state } => {
            format!("stays blocked by job {}", blocker(first, blocker_state))
        }
        WaitCause::Blocked { .. } => "stays blocked by an earlier job with the same key".to_owned(),
        WaitCause::HeldBack => {
            format!("stays held back by a limit, which `flotilla queue describe {name}` names")
        }
        WaitCause::Transaction => "waits until an open transaction ends".to_owned(),
    }
}

/// Fails with the cause for each job that was not changed.
pub(super) fn check_none(name: &str, mut refused: Vec<(JobId, QueueError)>) -> Result<(), Failure> {
    let Some((_, last)) = refused.pop() else { return Ok(()) };
    let omitted = refused.len().saturating_sub(REPORTED_MAX);
    for (_, error) in refused.into_iter().take(REPORTED_MAX) {
        failure("change", name, error).report();
    }
    if omitted > 0 {
        note!("The errors for {} are omitted.", count(omitted, "further job"));
    }
    Err(failure("change", name, last))
}
