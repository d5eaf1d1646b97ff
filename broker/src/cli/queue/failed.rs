//! `queue jobs --state failed` and `queue discard`. A failed job keeps the id that it had in its queue.

use std::io::Write;

use broker_client::Client;
use broker_client::queues::JobId;
use broker_client::redrive::{Awaiting, FailedJob, LetterId, RedriveError};
use broker_core::service::share::REDRIVE_INFIX;
use flotilla_ops::input::time;
use flotilla_ops::note;
use flotilla_ops::table::{Table, count};
use kafka_protocol::ResponseError::{GroupAuthorizationFailed, TopicAuthorizationFailed};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::{check_exists, confirm};
use crate::cli::args::Bootstrap;
use crate::cli::connect::{Wait, connect};
use crate::cli::failure::Failure;
use crate::cli::group::failed_jobs::{PAGE, PAGE_WITHIN, cell, find};

fn id_of(job: &FailedJob) -> JobId {
    JobId { partition: job.job_partition, offset: job.job_offset }
}

fn reason_of(job: &FailedJob) -> Option<&str> {
    job.reason.as_deref().or(job.message.as_deref())
}

pub(super) fn list(name: &str, most: usize, at: &Bootstrap, out: &mut impl Write) -> Result<(), Failure> {
    let client = connect(at)?;
    let listed =
        find(&client, name, name, None, Some(most as u64)).map_err(|error| failure("list", name, &error))?;

    let progress = client.describe_queue(name).wait().ok().and_then(|queue| queue.progress);
    if let Some(failing) = progress.map(|it| it.archiving).filter(|failing| *failing > 0) {
        note!(
            "The list omits {} without a dead letter so far: see --state failing.",
            count(failing, "failed job")
        );
    }

    if at.json {
        let shown = |job: &FailedJob| {
            json!({"id": id_of(job).to_string(), "partition": job.job_partition, "offset": job.job_offset,
                   "state": "failed", "attempts": job.attempts, "failed_ms": job.timestamp_ms, "reason": reason_of(job),
                   "key": job.key, "value": job.value, "dead_letter": job.letter})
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
            id_of(job).to_string(),
            time::show(job.timestamp_ms - job.timestamp_ms % 1_000),
            job.attempts.map_or_else(|| "-".to_owned(), |attempts| attempts.to_string()),
            cell(reason_of(job)),
            cell(job.value.as_deref()),
        ]);
    }
    write!(out, "{table}")?;

    if listed.has_more {
        note!("The list is incomplete: it ends after {} (--max).", count(most, "job"));
    }
    Ok(())
}

/// Discards one failed job, or all of them.
pub(super) fn discard(
    name: &str,
    job: Option<JobId>,
    yes: bool,
    at: &Bootstrap,
    out: &mut impl Write,
) -> Result<(), Failure> {
    check_exists(name, at)?;
    let client = connect(at)?;
    let refused = |error| failure("discard", name, &error);
    let plan = |letter| client.plan_discard(name, name, letter).wait().map_err(refused);

    let discarded = if let Some(job) = job {
        let letters = letters_of(&client, name, job).map_err(refused)?;
        if letters.is_empty() {
            return Err(Failure::new(format!("queue '{name}' has no failed job {job}"))
                .hint(format!("`flotilla queue jobs {name} --state failed` lists the failed jobs")));
        }

        confirm(yes, &format!("the failed job {job} of queue {name}"))?;
        for letter in letters {
            plan(Some(letter))?.commit().wait().map_err(refused)?;
        }
        Awaiting { letters: 1, is_complete: true }
    } else {
        let planned = plan(None)?;
        confirm(
            yes || planned.jobs() == Awaiting::NONE,
            &format!("{} of queue {name}", in_words(planned.jobs())),
        )?;
        planned.commit().wait().map_err(refused)?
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

/// The dead letters of a job. After a change of leader, a job can have several.
fn letters_of(client: &Client, name: &str, job: JobId) -> Result<Vec<LetterId>, RedriveError> {
    let mailbox = client.mailbox(name, name).wait()?;
    let mut letters = Vec::new();
    let mut next = Some(LetterId::default());

    while let Some(from) = next {
        let page = mailbox.list(from, PAGE as usize, Instant::now() + PAGE_WITHIN).wait()?;
        letters.extend(page.dead_letters.iter().filter(|it| id_of(it) == job).map(|it| it.letter));
        next = page.next;
    }
    Ok(letters)
}

fn failure(verb: &str, name: &str, error: &RedriveError) -> Failure {
    let what = Failure::new(format!("cannot {verb} the failed jobs of queue '{name}': {error}"));
    match error {
        RedriveError::Client(error)
            if matches!(error.code(), Some(GroupAuthorizationFailed | TopicAuthorizationFailed)) =>
        {
            what.hint(format!(
                "grant describe-configs on group '{name}', read on the dead-letter topic, and read on group \
                 '{name}{REDRIVE_INFIX}{name}'"
            ))
        }
        _ => what,
    }
}
