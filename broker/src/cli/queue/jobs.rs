//! `queue jobs` and `queue show`.

use std::collections::BTreeMap;
use std::io::Write;

use broker_core::service::share::JobState;
use broker_queues::{JobDetails, JobId, JobSearch, Paging};
use flotilla_ops::input::time;
use flotilla_ops::note;
use flotilla_ops::table::{Table, is_hidden};
use serde_json::json;

use super::describe::TRANSACTION_HINT;
use super::keys::blocker;
use super::{failure, find_jobs};
use crate::cli::args::{Bootstrap, JobFilter};
use crate::cli::connect::Wait;
use crate::cli::failure::Failure;
use crate::cli::group::failed_jobs::{cell, reason_cell};

pub(super) fn list(
    name: &str,
    filter: Option<JobFilter>,
    key: Option<&[u8]>,
    paging: &Paging<'_>,
    at: &Bootstrap,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let queue = find_jobs(name, at)?;
    let (adjective, wanted) = match filter {
        None => ("unfinished", JobSearch::default()),
        Some(JobFilter::State(state)) => (state.as_str(), JobSearch::in_state(state)),
        Some(JobFilter::Delayed) => ("delayed", JobSearch::delayed()),
        Some(JobFilter::Failed) => return super::failed::list(&queue, key, paging, at, out),
    };

    let list = queue.list(&JobSearch { key, ..wanted }, paging).wait();
    let list = list.map_err(|error| failure("list the jobs of", name, error))?;
    if at.json {
        return Ok(writeln!(out, "{}", json!(list))?);
    }

    let mut table = Table::new(["ID", "STATE", "ATTEMPTS", "DUE", "LOCK ENDS", "KEY", "JOB", "REASON"])
        .aligned_by_column();
    for job in &list.jobs {
        table.row([
            job.id.to_string(),
            job.state.as_str().to_owned(),
            job.attempts.to_string(),
            job.due_ms.map_or("-".to_owned(), time::show),
            job.locked_until_ms.map_or("-".to_owned(), time::show),
            cell(job.key.as_deref()),
            cell(job.value.as_deref()),
            reason_cell(job.reason.as_deref()),
        ]);
    }

    if !list.jobs.is_empty() {
        let is_ordered = queue.queues().outlook(name).wait().progress.values().any(|it| it.is_ordered);
        let has_reasons = list.jobs.iter().any(|job| job.reason.is_some());
        let table =
            table.keeping_column("LOCK ENDS", list.jobs.iter().any(|job| job.locked_until_ms.is_some()));
        write!(out, "{}", table.keeping_column("KEY", is_ordered).keeping_last_column(has_reasons))?;
    } else {
        note_none(name, &format!("{adjective} jobs"), key, paging);
    }

    let mut first_behind = BTreeMap::new();
    for job in list.jobs.iter().filter(|job| job.behind_transaction) {
        let first = first_behind.entry(job.partition).or_insert(job.id);
        *first = job.id.min(*first);
    }
    for first in first_behind.values() {
        note!("Note: the jobs from {first} on are behind an open transaction. {TRANSACTION_HINT}.");
    }
    note_next_page(list.next_cursor.as_deref());
    Ok(())
}

/// Explains an empty page.
pub(super) fn note_none(name: &str, jobs: &str, key: Option<&[u8]>, paging: &Paging<'_>) {
    let further = if paging.cursor.is_some() { "further " } else { "" };
    note!("Queue {name} has no {further}{jobs}{}.", if key.is_some() { " with this key" } else { "" });
}

pub(super) fn note_next_page(cursor: Option<&str>) {
    if let Some(cursor) = cursor {
        note!("The list is incomplete. For its next page, repeat the command with --cursor {cursor}");
    }
}

/// With `--json`, each job is one line. `known` is the state that the job's deduplication id has revealed.
pub(super) fn show(
    name: &str,
    ids: &[JobId],
    known: Option<JobState>,
    is_raw: bool,
    at: &Bootstrap,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let queue = find_jobs(name, at)?;

    for (place, &id) in ids.iter().enumerate() {
        let job = queue.show(id, None).wait().map_err(|error| failure("show a job of", name, error))?;
        let job = job.with_cancellation(known);

        if at.json {
            writeln!(out, "{}", json!(job))?;
        } else if is_raw {
            let content =
                job.content.ok_or_else(|| Failure::new(format!("the content of job {id} is deleted")))?;
            out.write_all(content.value.as_deref().unwrap_or_default())?;
        } else {
            write!(out, "{}{}", if place > 0 { "\n" } else { "" }, described(&job, known))?;
        }
    }
    Ok(out.flush()?)
}

fn described(job: &JobDetails, known: Option<JobState>) -> String {
    let state = match job.state {
        JobState::Failed if !job.awaits_redrive => "failed, and since redriven or discarded",
        JobState::Finished if known != Some(JobState::Finished) => "finished: accepted or cancelled",
        JobState::Deleted if known == Some(JobState::Finished) => "finished, and since deleted",
        JobState::Deleted => "deleted by retention, an expiry or a trim",
        JobState::Held => "held: the job has failed, and blocks its key until it is retried or discarded",
        state => state.as_str(),
    };
    let transaction = if job.behind_transaction { ", behind an open transaction" } else { "" };
    let content = job.content.as_ref();

    let mut rows = vec![
        ("id", Some(job.id.to_string())),
        ("state", Some(format!("{state}{transaction}"))),
        ("blocked by", job.blocked_by.map(|first| blocker(first, job.blocker_state))),
        ("attempts", job.attempts.map(|attempts| attempts.to_string())),
        ("timestamp", content.map(|content| time::show(content.timestamp_ms))),
        ("due", job.due_ms.map(time::show)),
        ("lock ends", job.locked_until_ms.map(time::show)),
        ("failed", job.failed_ms.map(time::show)),
        ("reason", job.reason.as_deref().map(|reason| text(reason.as_bytes()))),
        ("identity", job.identity.as_deref().map(|identity| text(identity.as_bytes()))),
        ("key", content.and_then(|content| content.key.as_deref()).map(text)),
    ];
    for (name, value) in content.into_iter().flat_map(|content| content.headers()) {
        rows.push(("header", Some(format!("{}={}", text(name), text(value.unwrap_or_default())))));
    }
    rows.push(("value", content.and_then(|content| content.value.as_deref()).map(text)));

    // Further lines are indented, so that a job cannot imitate a row.
    let line = |(name, value): (&str, Option<String>)| {
        Some(format!("{name:11}{}\n", value?.replace('\n', "\n           ")))
    };
    rows.into_iter().filter_map(line).collect()
}

/// All bytes, as text that cannot control a terminal.
fn text(bytes: &[u8]) -> String {
    let mut text = String::new();
    for chunk in bytes.utf8_chunks() {
        for letter in chunk.valid().chars() {
            match letter {
                '\n' | '\t' => text.push(letter),
                _ if is_hidden(letter) => text.extend(letter.escape_default()),
                _ => text.push(letter),
            }
        }
        text.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    text
}
