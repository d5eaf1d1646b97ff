//! `queue jobs --state failed` and `queue discard`. A failed job keeps the id that it had in its queue.

use std::io::Write;

use broker_client::queues::JobId;
use broker_client::redrive::{Awaiting, FailedJob, RedriveError};
use flotilla_ops::input::time;
use flotilla_ops::note;
use flotilla_ops::table::{Table, count};
use serde_json::{Value, json};

use super::{check_exists, confirm};
use crate::cli::args::Bootstrap;
use crate::cli::connect::{Wait, connect};
use crate::cli::failure::Failure;
use crate::cli::group::failed_jobs::{cell, find, reason_cell};

fn reason_of(job: &FailedJob) -> Option<&str> {
    job.reason.as_deref().or(job.message.as_deref())
}

fn is_shortened(job: &FailedJob) -> bool {
    cell(job.value.as_deref()).ends_with('…') || reason_cell(reason_of(job)).contains('…')
}

pub(super) fn list(name: &str, most: usize, at: &Bootstrap, out: &mut impl Write) -> Result<(), Failure> {
    let client = connect(at)?;
    let listed =
        find(&client, name, name, None, Some(most as u64)).map_err(|error| failure("list", name, error))?;

    let progress = client.describe_queue(name).wait().ok().and_then(|queue| queue.progress);
    if let Some(failing) = progress.map(|it| it.archiving).filter(|failing| *failing > 0) {
        note!(
            "The list omits {} without a dead letter so far: see --state failing.",
            count(failing, "failed job")
        );
    }

    if at.json {
        let shown = |job: &FailedJob| {
            json!({"id": job.id, "partition": job.job_partition, "offset": job.job_offset,
                   "state": "failed", "attempts": job.attempts, "failed_ms": job.timestamp_ms, "reason": reason_of(job),
                   "key": job.key, "value": job.value, "truncated": job.truncated, "dead_letter": job.letter})
        };
        let jobs: Value = listed.jobs.iter().map(shown).collect();
        return Ok(writeln!(out, "{}", json!({"jobs": jobs, "more": listed.has_more}))?);
    }
    if listed.jobs.is_empty() {
        note!("Queue {name} has no failed jobs to redrive or discard.");
        return Ok(());
    }

    let mut table = Table::new(["ID", "FAILED", "ATTEMPTS", "REASON", "JOB"]).aligned_by_column();
    for job in &listed.jobs {
        table.row([
            job.id.to_string(),
            time::show(job.timestamp_ms - job.timestamp_ms % 1_000),
            job.attempts.map_or_else(|| "-".to_owned(), |attempts| attempts.to_string()),
            reason_cell(reason_of(job)),
            cell(job.value.as_deref()),
        ]);
    }
    write!(out, "{table}")?;

    if listed.jobs.iter().any(is_shortened) {
        note!("Hint: `flotilla queue show {name} ID` prints a whole job with its whole reason");
    }
    if listed.has_more {
        note!("The list is incomplete: it ends after {} (--max).", count(most, "job"));
    }
    Ok(())
}

/// Discards these failed jobs, or all if there are no ids.
pub(super) fn discard(
    name: &str,
    jobs: &[JobId],
    yes: bool,
    at: &Bootstrap,
    out: &mut impl Write,
) -> Result<(), Failure> {
    check_exists(name, at)?;
    let client = connect(at)?;
    let refused = |error| failure("discard", name, error);

    let discarded = if jobs.is_empty() {
        let planned = client.plan_discard(name, name, None).wait().map_err(refused)?;
        confirm(
            yes || planned.jobs() == Awaiting::NONE,
            &format!("{} of queue {name}", in_words(planned.jobs())),
        )?;
        planned.commit().wait().map_err(refused)?
    } else {
        let mailbox = client.mailbox(name, name).wait().map_err(refused)?;
        let found = mailbox.find_failed(jobs, None).wait().map_err(refused)?;

        let ids: Vec<_> = jobs.iter().map(JobId::to_string).collect();
        let noun = if ids.len() == 1 { "job" } else { "jobs" };
        confirm(yes, &format!("the failed {noun} {} of queue {name}", ids.join(" ")))?;
        Awaiting {
            letters: client.discard_jobs(name, name, &found).wait().map_err(refused)?,
            is_complete: true,
        }
    };

    if at.json {
        let shown = json!({"queue": name, "discarded": discarded.letters, "exact": discarded.is_complete});
        return Ok(writeln!(out, "{shown}")?);
    }
    Ok(writeln!(out, "discarded {} of queue {name}", in_words(discarded))?)
}

fn in_words(jobs: Awaiting) -> String {
    format!("{}{}", if jobs.is_complete { "" } else { "at least " }, count(jobs.letters, "failed job"))
}

fn failure(verb: &str, name: &str, error: RedriveError) -> Failure {
    match error {
        RedriveError::NoSuchJob { job } => Failure::new(format!("queue '{name}' has no failed job {job}"))
            .hint(format!("`flotilla queue jobs {name} --state failed` lists the failed jobs")),
        error => super::failure(&format!("{verb} the failed jobs of"), name, error.into()),
    }
}
