//! `queue list` and `queue describe`.

use std::io::Write;

use broker_client::queues::{Queue, QueueError, QueueSettings};
use broker_client::redrive::RedriveError;
use broker_client::{Client, IfAbsent};
use broker_core::service::share::{
    BLOCKED_LIMIT_REMEDY, DELAY_LIMIT_REMEDY, KeyBacklog, PROMOTION_REMEDY, ShareProgress,
};
use flotilla_ops::input::time;
use flotilla_ops::input::units::config_in_words;
use flotilla_ops::note;
use flotilla_ops::table::{Table, count};
use serde::Serialize;
use serde_json::json;

use super::retention::limits_of;
use super::{failure, is_denied, permissions};
use crate::cli::args::Bootstrap;
use crate::cli::connect::{Wait, connect, find_topic};
use crate::cli::failure::Failure;

/// A queue in JSON. A number is `None` if a leader has not answered, or the user may not read it.
#[derive(Serialize)]
struct Summary {
    #[serde(flatten)]
    settings: Settings,
    waiting: Option<u64>,
    /// The jobs that wait for an earlier job with the same key.
    blocked: Option<u64>,
    delayed: Option<u64>,
    running: Option<u64>,
    /// The dead letters that await a redrive, and the jobs that are about to become one.
    failed: Option<u64>,
    oldest_waiting_ms: Option<u64>,
    workers: usize,
    /// The unread jobs behind the limit on delayed jobs or on blocked ranges.
    held_back: Option<u64>,
    /// Whether one of those jobs is due.
    stalled: Option<bool>,
    at_blocked_limit: Option<bool>,
    dropped: Option<u64>,
    last_dropped_ms: Option<i64>,
    awaits_promotion: Option<bool>,
}

/// A worker's permissions suffice for the counts, but not for the settings.
#[derive(Serialize)]
#[serde(untagged)]
enum Settings {
    Known(QueueSettings),
    Denied { name: String },
}

impl Summary {
    fn of(client: &Client, name: &str) -> Result<Self, QueueError> {
        let (settings, progress, workers) = match client.describe_queue(name).wait() {
            Ok(Queue { settings, progress, workers }) => (Settings::Known(settings), progress, workers),
            Err(QueueError::Client(error)) if is_denied(&error) => {
                let workers = client.queue_group(name).wait()?.members.len();
                (Settings::Denied { name: name.to_owned() }, client.queue_counts(name).wait()?, workers)
            }
            Err(error) => return Err(error),
        };

        let letters = client.awaiting_redrive(name, name).wait();
        match &letters {
            Err(RedriveError::Client(error)) if is_denied(error) => {
                note!("Warning: some details of queue {name} are hidden: {}", permissions("describe", name));
            }
            Err(why) => note!("Warning: cannot count the failed jobs of queue {name}: {why}"),
            Ok(_) => {}
        }

        Ok(Self {
            settings,
            waiting: progress.map(|it| it.waiting()),
            blocked: progress.map(|it| it.blocked),
            delayed: progress.map(|it| it.delayed),
            running: progress.map(|it| it.locked),
            failed: letters.ok().zip(progress).map(|(letters, progress)| letters + progress.archiving),
            oldest_waiting_ms: progress.map(|it| it.oldest_waiting_ms),
            workers,
            held_back: progress.map(|it| it.held_back),
            stalled: progress.map(|it| it.is_stalled),
            at_blocked_limit: progress.map(|it| it.is_at_blocked_limit),
            dropped: progress.map(|it| it.dropped),
            last_dropped_ms: progress.and_then(|it| it.last_dropped_ms),
            awaits_promotion: progress.map(|it| it.awaits_promotion),
        })
    }

    fn name(&self) -> &str {
        match &self.settings {
            Settings::Known(QueueSettings { name, .. }) | Settings::Denied { name } => name,
        }
    }

    fn is_ordered(&self) -> bool {
        match &self.settings {
            Settings::Known(settings) => settings.ordered,
            Settings::Denied { .. } => self.blocked > Some(0),
        }
    }

    /// Says why jobs do not run, or never will.
    fn warn(&self) {
        if self.awaits_promotion == Some(true) {
            note!("Warning: {}", promotion_notice(self.name()));
        }

        let Settings::Known(QueueSettings { name, paused, max_delayed, max_blocked_ranges, .. }) =
            &self.settings
        else {
            return;
        };
        if *paused {
            note!("Warning: {}", pause_notice(name));
        }

        if let Some(jobs) = self.held_back.filter(|jobs| *jobs > 0) {
            let state = if self.stalled == Some(true) { "is stalled" } else { "reads no new jobs" };
            let (limit, remedy) = match self.at_blocked_limit {
                Some(true) => (format!("{max_blocked_ranges} ranges of blocked jobs"), BLOCKED_LIMIT_REMEDY),
                _ => (format!("{max_delayed} delayed jobs"), DELAY_LIMIT_REMEDY),
            };
            note!(
                "Warning: queue {name} {state}: the limit of {limit} in a partition holds back {}. To deliver such \
                 jobs, {remedy}.",
                count(jobs, "job")
            );
        }

        if let Some(jobs) = self.dropped.filter(|jobs| *jobs > 0) {
            let last =
                self.last_dropped_ms.map(|ms| format!(", most recently at {}", time::show(ms - ms % 1_000)));
            note!(
                "Warning: queue {name} has dropped {}{}. A job is dropped if retention or a trim deletes the job \
                 before it finishes, or if it fails without a dead-letter topic.",
                count(jobs, "job"),
                last.unwrap_or_default()
            );
        }
    }
}

pub(super) fn pause_notice(name: &str) -> String {
    format!("queue {name} is paused. To deliver its jobs, run `flotilla queue resume {name}`.")
}

pub(super) fn promotion_notice(name: &str) -> String {
    format!("queue {name} delivers no jobs, because {PROMOTION_REMEDY}.")
}

/// The jobs that are waiting, delayed or running.
pub(super) fn unfinished(progress: &ShareProgress) -> u64 {
    progress.lag.saturating_sub(progress.archiving)
}

pub(super) fn in_words(millis: u64) -> String {
    config_in_words("retention.ms", &millis.to_string()).unwrap_or_else(|| format!("{millis} ms"))
}

fn counts_table(queues: &[Summary]) -> Table {
    let mut table =
        Table::new(["QUEUE", "WAITING", "DELAYED", "RUNNING", "FAILED", "WORKERS", "OLDEST", "BLOCKED"]);
    for queue in queues {
        let [waiting, blocked, delayed, running, failed] =
            [queue.waiting, queue.blocked, queue.delayed, queue.running, queue.failed]
                .map(|number| number.map_or("?".to_owned(), |number| number.to_string()));
        let oldest = match queue.oldest_waiting_ms {
            None => "?".to_owned(),
            Some(_) if queue.waiting == Some(0) => "-".to_owned(),
            Some(millis) => in_words(millis.div_ceil(1_000).max(1) * 1_000),
        };
        table.row([
            queue.name().to_owned(),
            waiting,
            delayed,
            running,
            failed,
            queue.workers.to_string(),
            oldest,
            blocked,
        ]);
    }
    table.keeping_last_column(queues.iter().any(Summary::is_ordered))
}

/// The keys with the most blocked jobs. Keys are a part of the records, so the user must be allowed to read the queue.
fn largest_backlogs(summary: &Summary, at: &Bootstrap) -> Result<Vec<KeyBacklog>, Failure> {
    let name = summary.name();
    if summary.blocked.is_none_or(|jobs| jobs == 0) {
        return Ok(Vec::new());
    }

    let keys = find_topic(name, IfAbsent::Fail, at)?.largest_backlogs(name).wait();
    Ok(keys
        .inspect_err(|why| note!("Warning: cannot list the keys of queue {name}: {why}"))
        .unwrap_or_default())
}

fn keys_table(keys: &[KeyBacklog]) -> Table {
    let mut table = Table::new(["KEY", "BLOCKED"]).aligned_by_column();
    for KeyBacklog { key, blocked, .. } in keys {
        table.row([key.clone(), blocked.to_string()]);
    }
    table
}

fn backoff_in_words(settings: &QueueSettings) -> String {
    let first = in_words(settings.backoff_ms);
    match settings.backoff_ms {
        0 => "none".to_owned(),
        millis if millis >= settings.max_backoff_ms => {
            format!("{first} each time (to double it, raise --max-backoff)")
        }
        _ => format!("{first}, doubling up to {}", in_words(settings.max_backoff_ms)),
    }
}

fn retention_in_words(client: &Client, settings: &QueueSettings) -> String {
    let kept = |millis: Option<u64>| millis.map_or("forever".to_owned(), in_words);
    let letters = settings.dead_letter_topic.as_ref().and_then(|topic| limits_of(client, topic));

    match letters.filter(|letters| letters.ms() != settings.retention_ms) {
        Some(letters) => format!("{} (dead letters: {})", kept(settings.retention_ms), kept(letters.ms())),
        None => kept(settings.retention_ms),
    }
}

pub(super) fn settings_table(client: &Client, settings: &QueueSettings) -> Table {
    let rows = [
        ("attempts", settings.attempts.to_string()),
        ("backoff", backoff_in_words(settings)),
        ("lock", in_words(settings.lock_ms)),
        (
            "max-fetch",
            if settings.max_fetch == 0 { "no limit".to_owned() } else { settings.max_fetch.to_string() },
        ),
        ("retention", retention_in_words(client, settings)),
        ("partitions", settings.partitions.to_string()),
        (
            "dead letters",
            settings.dead_letter_topic.clone().unwrap_or_else(|| "none: failed jobs are dropped".to_owned()),
        ),
    ];

    let mut table = Table::new(["SETTING", "VALUE"]).aligned_by_column();
    let order = settings.ordered.then(|| ("order", "by key".to_owned()));
    order.into_iter().chain(rows).for_each(|(name, value)| table.row([name.to_owned(), value]));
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
            Err(QueueError::Client(error)) if is_denied(&error) => {
                note!("Warning: queue {name} is left out: {}", permissions("describe", &name));
            }
            summary => queues.push(summary.map_err(|error| failure("describe", &name, error))?),
        }
    }

    if at.json {
        writeln!(out, "{}", json!({"queues": queues}))?;
    } else if queues.is_empty() {
        note!("{}", at.none("queues"));
    } else {
        write!(out, "{}", counts_table(&queues))?;
        queues.iter().for_each(Summary::warn);
    }
    Ok(())
}

pub(super) fn describe(name: &str, at: &Bootstrap, out: &mut impl Write) -> Result<(), Failure> {
    let client = connect(at)?;
    let summary = Summary::of(&client, name).map_err(|error| failure("describe", name, error))?;
    let Settings::Known(settings) = &summary.settings else {
        let what = format!("cannot describe queue '{name}': this user may not read its settings");
        return Err(Failure::new(what).hint(permissions("describe", name)));
    };

    let keys = largest_backlogs(&summary, at)?;
    if at.json {
        let mut shown = json!(summary);
        shown["keys"] = json!(keys);
        return Ok(writeln!(out, "{shown}")?);
    }

    let settings = settings_table(&client, settings);
    write!(out, "{}\n{settings}", counts_table(std::slice::from_ref(&summary)))?;
    if !keys.is_empty() {
        write!(out, "\n{}", keys_table(&keys))?;
    }
    summary.warn();
    if summary.failed.is_some_and(|failed| failed > 0) {
        note!("Hint: `flotilla queue jobs {name} --state failed` lists the failed jobs");
    }
    Ok(())
}
