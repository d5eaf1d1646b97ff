//! `group redrive --dry-run`: lists the failed jobs that await a redrive.

use std::io::Write;

use broker_core::service::share::{without_colours, without_middle};
use broker_queues::redrive::{FailedJob, LetterId, RedriveError, RedriveStatus};
use broker_queues::{JobId, Queues};
use flotilla_ops::input::time;
use flotilla_ops::note;
use flotilla_ops::table::{Table, count};
use serde_json::{Value, json};

use crate::cli::connect::Wait;
use crate::cli::failure::Failure;

/// How many jobs of a topic are listed without `--max`.
const LISTED_DEFAULT: u64 = 100;
/// How much of a value and of a reason the table shows.
const CELL_CHARS: usize = 60;
const REASON_BYTES: usize = 120;

/// The first failed jobs of one topic.
pub(super) struct Listed {
    topic: String,
    dead_letter_topic: String,
    jobs: Vec<FailedJob>,
    has_more: bool,
}

/// Reads up to `most` jobs, or only that of `letter`.
pub(super) fn find(
    queues: &Queues,
    group: &str,
    topic: &str,
    letter: Option<LetterId>,
    most: Option<u64>,
) -> Result<Listed, RedriveError> {
    let mailbox = queues.mailbox(group, topic).wait()?;
    let most = if letter.is_some() { 1 } else { most.unwrap_or(LISTED_DEFAULT) };

    let (mut jobs, has_more) = mailbox.list(letter.unwrap_or_default(), most as usize).wait()?;
    jobs.retain(|job| letter.is_none_or(|letter| job.letter == letter));

    let dead_letter_topic = mailbox.dead_letter_topic().to_owned();
    Ok(Listed { topic: topic.to_owned(), dead_letter_topic, jobs, has_more: has_more && letter.is_none() })
}

/// Reads the failed jobs with these ids.
pub(super) fn find_by_id(
    queues: &Queues,
    group: &str,
    topic: &str,
    ids: &[JobId],
) -> Result<Listed, RedriveError> {
    let mailbox = queues.mailbox(group, topic).wait()?;

    let mut jobs = Vec::new();
    for &letter in mailbox.find_failed(ids, None).wait()?.letters() {
        jobs.extend(mailbox.list(letter, 1).wait()?.0);
    }

    let dead_letter_topic = mailbox.dead_letter_topic().to_owned();
    Ok(Listed { topic: topic.to_owned(), dead_letter_topic, jobs, has_more: false })
}

pub(super) fn print_json(group: &str, topics: &[Listed], out: &mut impl Write) -> Result<(), Failure> {
    let job = |job: &FailedJob| {
        json!({"id": job.id, "partition": job.letter.partition, "offset": job.letter.offset,
               "timestamp-ms": job.timestamp_ms,
               "job-partition": job.job_partition, "job-offset": job.job_offset, "attempts": job.attempts,
               "reason": job.reason, "message": job.message, "status": job.status, "key": job.key, "value": job.value,
               "truncated": job.truncated})
    };
    let topic = |it: &Listed| {
        json!({"topic": it.topic, "dead-letter-topic": it.dead_letter_topic, "more": it.has_more,
               "dead-letters": it.jobs.iter().map(job).collect::<Value>()})
    };

    let topics: Value = topics.iter().map(topic).collect();
    Ok(writeln!(out, "{}", json!({"group": group, "dry-run": true, "topics": topics}))?)
}

pub(super) fn print(topics: &[Listed], out: &mut impl Write) -> Result<(), Failure> {
    let jobs = || topics.iter().flat_map(|it| it.jobs.iter().map(move |job| (it, job)));
    if jobs().next().is_none() {
        note!("No dead letter awaits a redrive.");
        return Ok(());
    }

    let mut table = Table::new(["TOPIC", "ID", "FAILED", "ATTEMPTS", "REASON", "JOB"]);
    for (listed, job) in jobs() {
        table.row([
            listed.topic.clone(),
            job.id.to_string(),
            time::show(job.timestamp_ms - job.timestamp_ms % 1_000),
            job.attempts.map_or_else(|| "-".to_owned(), |attempts| attempts.to_string()),
            reason_cell(job.reason.as_deref().or(job.message.as_deref())),
            match job.status {
                RedriveStatus::Ready => cell(job.value.as_deref()),
                RedriveStatus::Uncertain => format!("(uncertain) {}", cell(job.value.as_deref())),
                RedriveStatus::Missing => "(deleted)".to_owned(),
            },
        ]);
    }
    write!(out, "{table}")?;

    for listed in topics.iter().filter(|it| it.has_more) {
        let shown = count(listed.jobs.len(), "failed job");
        note!("Hint: the list ends after {shown} of {}. Raise --max to see more", listed.topic);
    }
    note!("Nothing was sent. To redrive only some of these jobs, pass their ids.");
    Ok(())
}

pub(crate) fn cell(text: Option<&str>) -> String {
    let text = text.unwrap_or("-").trim();
    match text.char_indices().nth(CELL_CHARS) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

/// A reason in one line. Earlier releases stored colour codes.
pub(crate) fn reason_cell(reason: Option<&str>) -> String {
    let plain = without_colours(reason.unwrap_or("-"));
    without_middle(&plain.split_whitespace().collect::<Vec<_>>().join(" "), REASON_BYTES)
}
