//! `queue jobs --state failed` and `queue discard`. A failed job keeps the id that it had in its queue. It is either
//! held, and so still in the queue, or has a dead letter.

use std::io::Write;

use broker_core::service::share::JobState;
use broker_queues::redrive::{Awaiting, FailedJob, LetterId, RedriveError};
use broker_queues::{Changed, Job, JobId, Jobs, Paging, QueueError};
use flotilla_ops::input::time;
use flotilla_ops::note;
use flotilla_ops::table::{Table, count};
use serde::Serialize;
use serde_json::json;

use super::change::check_none;
use super::jobs::{note_next_page, note_none};
use super::{confirm, find_jobs};
use crate::cli::args::Bootstrap;
use crate::cli::connect::Wait;
use crate::cli::failure::Failure;
use crate::cli::group::failed_jobs::{cell, reason_cell};

/// A failed job in the list. The field names are those in JSON.
#[derive(Serialize)]
struct Row {
    id: JobId,
    partition: i32,
    offset: i64,
    /// `Failed` or `Held`.
    state: JobState,
    attempts: Option<u64>,
    /// `None` for a held job, like `dead_letter`.
    failed_ms: Option<i64>,
    reason: Option<String>,
    key: Option<String>,
    value: Option<String>,
    truncated: bool,
    dead_letter: Option<LetterId>,
}

impl Row {
    fn of_letter(job: FailedJob) -> Self {
        Self {
            id: job.id,
            partition: job.job_partition,
            offset: job.job_offset,
            state: JobState::Failed,
            attempts: job.attempts,
            failed_ms: Some(job.timestamp_ms),
            reason: job.reason.or(job.message),
            key: job.key,
            value: job.value,
            truncated: job.truncated,
            dead_letter: Some(job.letter),
        }
    }

    fn of_held(job: Job) -> Self {
        Self {
            id: job.id,
            partition: job.partition,
            offset: job.offset,
            state: job.state,
            attempts: Some(job.attempts.into()),
            failed_ms: None,
            reason: job.reason,
            key: job.key,
            value: job.value,
            truncated: job.truncated,
            dead_letter: None,
        }
    }

    fn is_shortened(&self) -> bool {
        cell(self.value.as_deref()).ends_with('…') || reason_cell(self.reason.as_deref()).contains('…')
    }
}

pub(super) fn list(
    queue: &Jobs,
    key: Option<&[u8]>,
    paging: &Paging<'_>,
    at: &Bootstrap,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let name = queue.topic().name();
    let progress = queue.queues().counts(name).wait().ok().flatten();

    // Dead letters can be listed even while a leader does not respond.
    let with_held = progress.is_some_and(|progress| progress.held > 0);
    let page =
        queue.list_failed(key, with_held, paging).wait().map_err(|error| failure("list", name, error))?;
    if progress.is_none() {
        note!("Warning: the list omits any held jobs, because a leader of queue {name} does not respond.");
    }

    let held = page.held.into_iter().map(Row::of_held);
    let rows: Vec<_> = held.chain(page.letters.into_iter().map(Row::of_letter)).collect();

    if let Some(failing) = progress.map(|it| it.archiving).filter(|failing| *failing > 0) {
        note!(
            "The list omits {} without a dead letter so far: see --state failing.",
            count(failing, "failed job")
        );
    }

    if at.json {
        let shown = json!({"jobs": rows, "more": page.next_cursor.is_some(), "next_cursor": page.next_cursor,
                           "complete": progress.is_some()});
        return Ok(writeln!(out, "{shown}")?);
    }
    if rows.is_empty() {
        let jobs = if progress.is_some() { "failed jobs" } else { "dead letters" };
        note_none(name, &format!("{jobs} to redrive or discard"), key, paging);
        return Ok(());
    }

    write!(out, "{}", table(&rows).keeping_column("KEY", progress.is_some_and(|it| it.is_ordered)))?;
    if rows.iter().any(Row::is_shortened) {
        note!("Hint: `flotilla queue show {name} ID` prints a whole job with its whole reason");
    }
    note_next_page(page.next_cursor.as_deref());
    Ok(())
}

fn table(rows: &[Row]) -> Table {
    let mut table = Table::new(["ID", "FAILED", "ATTEMPTS", "REASON", "KEY", "JOB"]).aligned_by_column();
    for job in rows {
        table.row([
            job.id.to_string(),
            job.failed_ms.map_or_else(|| job.state.as_str().to_owned(), |ms| time::show(ms - ms % 1_000)),
            job.attempts.map_or_else(|| "-".to_owned(), |attempts| attempts.to_string()),
            reason_cell(job.reason.as_deref()),
            cell(job.key.as_deref()),
            cell(job.value.as_deref()),
        ]);
    }
    table
}

/// Discards these failed jobs, or all if there are no ids.
pub(super) fn discard(
    name: &str,
    jobs: &[JobId],
    yes: bool,
    at: &Bootstrap,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let queue = find_jobs(name, at)?;

    let refusal = |error| failure("discard", name, error);
    let planned = queue.plan_discard(jobs, None, None).wait().map_err(refusal)?;

    let ids: Vec<_> = jobs.iter().map(JobId::to_string).collect();
    let what = match &ids[..] {
        [] => in_words(planned.jobs()),
        [id] => format!("the failed job {id}"),
        ids => format!("the failed jobs {}", ids.join(" ")),
    };
    confirm(yes || planned.jobs() == Awaiting::NONE, &format!("{what} of queue {name}"))?;

    let (discarded, Changed { refused, .. }) = planned.commit().wait().map_err(refusal)?;
    if at.json {
        let shown = json!({"queue": name, "discarded": discarded.letters, "exact": discarded.is_complete});
        writeln!(out, "{shown}")?;
    } else {
        writeln!(out, "discarded {} of queue {name}", in_words(discarded))?;
    }
    check_none(name, refused)
}

fn in_words(jobs: Awaiting) -> String {
    format!("{}{}", if jobs.is_complete { "" } else { "at least " }, count(jobs.letters, "failed job"))
}

fn failure(verb: &str, name: &str, error: QueueError) -> Failure {
    match error {
        QueueError::Redrive(RedriveError::NoSuchJob { job }) => {
            Failure::new(format!("queue '{name}' has no failed job {job}"))
                .hint(format!("`flotilla queue jobs {name} --state failed` lists the failed jobs"))
        }
        error => super::failure(&format!("{verb} the failed jobs of"), name, error),
    }
}
