//! `queue list`, `queue describe` and `queue jobs`.

use std::io::Write;

use broker_client::queues::{Queue, QueueError, QueueSettings};
use broker_client::{Client, IfAbsent};
use broker_core::service::share::{JobState, ShareProgress};
use flotilla_ops::input::time;
use flotilla_ops::input::units::config_in_words;
use flotilla_ops::note;
use flotilla_ops::table::Table;
use serde::Serialize;
use serde_json::json;

use super::{check_exists, failure};
use crate::cli::args::Bootstrap;
use crate::cli::connect::{Wait, connect, find_topic};
use crate::cli::failure::Failure;

/// How many characters of a job a table shows.
const SHOWN_CHARS: usize = 60;

/// A queue in JSON. A number is `None` if a leader has not answered, or the user may not read it.
#[derive(Serialize)]
struct Summary {
    #[serde(flatten)]
    settings: QueueSettings,
    waiting: Option<u64>,
    delayed: Option<u64>,
    running: Option<u64>,
    /// The dead letters that await a redrive, and the jobs that are about to become one.
    failed: Option<u64>,
    oldest_waiting_ms: Option<u64>,
    workers: usize,
}

impl Summary {
    fn of(client: &Client, name: &str) -> Result<Self, QueueError> {
        let Queue { settings, progress, workers } = client.describe_queue(name).wait()?;
        let letters = client.awaiting_redrive(name, name).wait();
        let letters =
            letters.inspect_err(|why| note!("Warning: cannot count the failed jobs of queue {name}: {why}"));

        Ok(Self {
            settings,
            waiting: progress.map(|it| it.waiting()),
            delayed: progress.map(|it| it.delayed),
            running: progress.map(|it| it.locked),
            failed: letters.ok().zip(progress).map(|(letters, progress)| letters + progress.archiving),
            oldest_waiting_ms: progress.map(|it| it.oldest_waiting_ms),
            workers,
        })
    }
}

/// The jobs that are waiting, delayed or running.
pub(super) fn unfinished(progress: &ShareProgress) -> u64 {
    progress.lag.saturating_sub(progress.archiving)
}

fn in_words(millis: u64) -> String {
    config_in_words("retention.ms", &millis.to_string()).unwrap_or_else(|| format!("{millis} ms"))
}

fn counts_table(queues: &[Summary]) -> Table {
    let mut table = Table::new(["QUEUE", "WAITING", "DELAYED", "RUNNING", "FAILED", "WORKERS", "OLDEST"]);
    for queue in queues {
        let [waiting, delayed, running, failed] = [queue.waiting, queue.delayed, queue.running, queue.failed]
            .map(|number| number.map_or("?".to_owned(), |number| number.to_string()));
        let oldest = match queue.oldest_waiting_ms {
            None => "?".to_owned(),
            Some(_) if queue.waiting == Some(0) => "-".to_owned(),
            Some(millis) => in_words(millis.div_ceil(1_000).max(1) * 1_000),
        };
        table.row([
            queue.settings.name.clone(),
            waiting,
            delayed,
            running,
            failed,
            queue.workers.to_string(),
            oldest,
        ]);
    }
    table
}

pub(super) fn settings_table(settings: &QueueSettings) -> Table {
    let rows = [
        ("attempts", settings.attempts.to_string()),
        (
            "backoff",
            format!(
                "{}, doubling up to {}",
                in_words(settings.backoff_ms),
                in_words(settings.max_backoff_ms)
            ),
        ),
        ("lock", in_words(settings.lock_ms)),
        (
            "max-fetch",
            if settings.max_fetch == 0 { "no limit".to_owned() } else { settings.max_fetch.to_string() },
        ),
        ("retention", settings.retention_ms.map_or("forever".to_owned(), in_words)),
        ("partitions", settings.partitions.to_string()),
        (
            "dead letters",
            settings.dead_letter_topic.clone().unwrap_or_else(|| "none: failed jobs are dropped".to_owned()),
        ),
    ];

    let mut table = Table::new(["SETTING", "VALUE"]).aligned_by_column();
    rows.into_iter().for_each(|(name, value)| table.row([name.to_owned(), value]));
    table
}

pub(super) fn list(at: &Bootstrap, out: &mut impl Write) -> Result<(), Failure> {
    let client = connect(at)?;
    let names =
        client.list_queues().wait().map_err(|why| Failure::new(format!("cannot list the queues: {why}")))?;

    let mut queues = Vec::new();
    for name in names {
        match Summary::of(&client, &name) {
            Err(QueueError::Absent(_)) => {}
            summary => queues.push(summary.map_err(|error| failure("describe", &name, error))?),
        }
    }

    if at.json {
        writeln!(out, "{}", json!({"queues": queues}))?;
    } else if queues.is_empty() {
        note!("{}", at.none("queues"));
    } else {
        write!(out, "{}", counts_table(&queues))?;
    }
    Ok(())
}

pub(super) fn describe(name: &str, at: &Bootstrap, out: &mut impl Write) -> Result<(), Failure> {
    let summary = Summary::of(&connect(at)?, name).map_err(|error| failure("describe", name, error))?;
    if at.json {
        return Ok(writeln!(out, "{}", json!(summary))?);
    }

    let settings = settings_table(&summary.settings);
    let has_failed = summary.failed.is_some_and(|failed| failed > 0);
    write!(out, "{}\n{settings}", counts_table(&[summary]))?;
    if has_failed {
        note!("Hint: `flotilla queue redrive {name} --dry-run` lists the failed jobs");
    }
    Ok(())
}

pub(super) fn jobs(
    name: &str,
    state: Option<JobState>,
    most: usize,
    at: &Bootstrap,
    out: &mut impl Write,
) -> Result<(), Failure> {
    check_exists(name, at)?;
    let listed = find_topic(name, IfAbsent::Fail, at)?.jobs(name, state, most).wait();
    let list = listed.map_err(|error| failure("list the jobs of", name, error))?;
    if at.json {
        return Ok(writeln!(out, "{}", json!(list))?);
    }

    let mut table = Table::new(["ID", "STATE", "ATTEMPTS", "DUE", "JOB"]).aligned_by_column();
    for job in &list.jobs {
        let value = job.value.as_deref().unwrap_or("-").chars().take(SHOWN_CHARS).collect();
        let due = job.due_ms.map_or("-".to_owned(), time::show);
        table.row([job.id.to_string(), job.state.as_str().to_owned(), job.attempts.to_string(), due, value]);
    }

    if !list.jobs.is_empty() {
        write!(out, "{table}")?;
    } else if !list.more {
        note!("Queue {name} has no {} jobs.", state.map_or("unfinished", JobState::as_str));
    }
    if list.more {
        note!("The list is incomplete: it ends after {most} jobs (--max), or after 10 seconds of searching.");
    }
    Ok(())
}
