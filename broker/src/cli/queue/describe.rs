//! `queue list` and `queue describe`.

use std::io::Write;

use broker_core::service::share::{PROMOTION_REMEDY, ReadingLimit};
use broker_queues::{
    Attempts, Backlog, JobCounts, OnFailure, QueueError, QueueSettings, QueueSummary, Queues,
};
use flotilla_ops::input::time;
use flotilla_ops::input::units::show_millis;
use flotilla_ops::note;
use flotilla_ops::table::{Table, count};
use manager_metadata::configs::DeliveryRate;
use serde_json::{Value, json};

use super::{failure, find_jobs, keys, permissions};
use crate::cli::args::Bootstrap;
use crate::cli::connect::{Wait, client, connect};
use crate::cli::failure::Failure;

pub(super) const TRANSACTION_HINT: &str =
    "Such jobs wait until the transaction ends: see `flotilla transaction list --open`";

fn counts(queue: &QueueSummary) -> Option<JobCounts> {
    queue.progress.map(|progress| JobCounts::of(&progress, queue.letters.clone().ok()))
}

fn warn_of_gaps(QueueSummary { name, letters, .. }: &QueueSummary) {
    match letters {
        Err(error) if error.is_denied() => {
            note!("Warning: some details of queue {name} are hidden: {}", permissions("describe", name));
        }
        Err(why) => note!("Warning: cannot count the failed jobs of queue {name}: {why}"),
        Ok(_) => {}
    }
}

/// The settings and the counts in one object. Unknown counts are null.
fn to_json(queue: &QueueSummary) -> Value {
    let mut shown = queue.settings.as_ref().map_or_else(|| json!({"name": queue.name}), |it| json!(it));
    shown["workers"] = json!(queue.workers);
    shown["last_dropped_ms"] = json!(queue.progress.and_then(|it| it.last_dropped_ms));

    let counts = json!(counts(queue).unwrap_or_default());
    for (field, count) in counts.as_object().into_iter().flatten() {
        if !matches!(field.as_str(), "paused" | "ordered") {
            shown[field] = json!(queue.progress.map(|_| count));
        }
    }
    shown
}

fn is_ordered(queue: &QueueSummary) -> bool {
    queue.settings.as_ref().map_or(queue.progress.is_some_and(|it| it.is_ordered), |it| it.ordered)
}

/// Whether [`warn`] or [`is_ordered`] may need the queue's settings.
fn needs_settings(queue: &QueueSummary) -> bool {
    queue.progress.is_none_or(|it| it.is_paused || it.held_back > 0 || it.dropped > 0)
}

/// Says why jobs do not run, or never will.
fn warn(queue: &QueueSummary) {
    let name = &queue.name;
    let progress = queue.progress.unwrap_or_default();

    if progress.awaits_promotion {
        note!("Warning: {}", promotion_notice(name));
    }
    if progress.held > 0 {
        note!(
            "Warning: queue {name} has {}. A held job has failed, and blocks its key until you {}.",
            count(progress.held, "held job"),
            keys::held_remedy(name, "ID")
        );
    }
    if queue.lacks_dead_letter_topic {
        note!(
            "Warning: the dead-letter topic of queue {name} does not exist, so failing jobs stay in the queue."
        );
    }
    if progress.is_at_rate_limit {
        note!("Note: jobs of queue {name} are waiting because of its --rate {}.", progress.limits.rate);
    }
    if let Some(most) = progress.limits.max_running.filter(|_| progress.is_at_running_limit) {
        note!("Note: jobs of queue {name} are waiting because of its --max-running {most}.");
    }
    if progress.behind_transaction > 0 {
        note!(
            "Note: the counts of queue {name} omit up to {} behind an open transaction. {TRANSACTION_HINT}.",
            count(progress.behind_transaction, "job")
        );
    }

    let Some(QueueSettings { paused, max_delayed, max_blocked_ranges, .. }) = &queue.settings else {
        return;
    };
    if *paused {
        note!("Warning: {}", pause_notice(name));
    }

    if progress.held_back > 0 {
        let limit = progress.limit();
        let state = if progress.is_stalled { "is stalled" } else { "reads no new jobs" };
        let remedy = limit.remedy();
        let limit = match limit {
            ReadingLimit::Blocked => {
                format!("the limit of {max_blocked_ranges} ranges of blocked jobs in a partition")
            }
            ReadingLimit::Delayed => format!("the limit of {max_delayed} delayed jobs in a partition"),
            ReadingLimit::Backoff | ReadingLimit::Memory | ReadingLimit::Locks => limit.name().to_owned(),
        };
        note!(
            "Warning: queue {name} {state}: {limit} holds back {}. To deliver such jobs, {remedy}.",
            count(progress.held_back, "job")
        );
    }

    if progress.dropped > 0 {
        let last =
            progress.last_dropped_ms.map(|ms| format!(", most recently at {}", time::show(ms - ms % 1_000)));
        note!(
            "Warning: queue {name} has dropped {}{}. A job is dropped if it expires, if retention.bytes or a trim \
             deletes the job before it finishes, or if it fails without a dead-letter topic.",
            count(progress.dropped, "job"),
            last.unwrap_or_default()
        );
    }
}

pub(super) fn pause_notice(name: &str) -> String {
    format!("queue {name} is paused. To deliver its jobs, run `flotilla queue resume {name}`.")
}

pub(super) fn promotion_notice(name: &str) -> String {
    format!("queue {name} delivers no jobs, because {PROMOTION_REMEDY}.")
}

/// An age in whole seconds.
fn age(millis: u64) -> String {
    show_millis(millis.div_ceil(1_000).max(1) * 1_000)
}

fn counts_table(queues: &[QueueSummary]) -> Table {
    let mut table =
        Table::new(["QUEUE", "WAITING", "DELAYED", "RUNNING", "FAILED", "WORKERS", "OLDEST", "BLOCKED"]);
    for queue in queues {
        let cell = |of: fn(JobCounts) -> Option<u64>| {
            counts(queue).and_then(of).map_or("?".to_owned(), |it| it.to_string())
        };
        let oldest = match counts(queue) {
            None => "?".to_owned(),
            Some(counts) if counts.waiting == 0 => "-".to_owned(),
            Some(counts) => age(counts.oldest_waiting_ms),
        };
        table.row([
            queue.name.clone(),
            cell(|it| Some(it.waiting)),
            cell(|it| Some(it.delayed)),
            cell(|it| Some(it.running)),
            cell(|it| it.failed),
            queue.workers.to_string(),
            oldest,
            cell(|it| Some(it.blocked)),
        ]);
    }
    table.keeping_last_column(queues.iter().any(is_ordered))
}

/// The held keys, and those with the most blocked jobs. Keys are a part of the records, so the user must be allowed to
/// read the queue.
fn backlogs(summary: &QueueSummary, at: &Bootstrap) -> Result<Vec<Backlog>, Failure> {
    let name = &summary.name;
    if summary.progress.is_none_or(|it| it.blocked == 0 && it.held == 0) {
        return Ok(Vec::new());
    }

    let keys = find_jobs(name, at)?.backlogs().wait();
    Ok(keys
        .inspect_err(|why| note!("Warning: cannot list the keys of queue {name}: {why}"))
        .unwrap_or_default())
}

fn backoff_in_words(settings: &QueueSettings) -> String {
    let first = show_millis(settings.backoff_ms);
    match settings.backoff_ms {
        0 => "none".to_owned(),
        millis if millis >= settings.max_backoff_ms => {
            format!("{first} each time (to double it, raise --max-backoff)")
        }
        _ => format!("{first}, doubling up to {}", show_millis(settings.max_backoff_ms)),
    }
}

fn retention_in_words(queues: &Queues, settings: &QueueSettings) -> String {
    let kept = |millis: Option<u64>| millis.map_or("forever".to_owned(), show_millis);
    let letters = settings.dead_letter_topic.as_ref().and_then(|topic| queues.limits_of(topic).wait());

    match letters.filter(|letters| letters.ms() != settings.retention_ms) {
        Some(letters) => format!("{} (dead letters: {})", kept(settings.retention_ms), kept(letters.ms())),
        None => kept(settings.retention_ms),
    }
}

fn dead_letters_in_words(settings: &QueueSettings) -> String {
    match (&settings.dead_letter_topic, settings.attempts) {
        (Some(topic), _) => topic.clone(),
        (None, Attempts::Unlimited) => "none: rejected jobs are dropped".to_owned(),
        (None, Attempts::AtMost(_)) => "none: failed jobs are dropped".to_owned(),
    }
}

pub(super) fn settings_table(queues: &Queues, settings: &QueueSettings) -> Table {
    let rows = [
        ("attempts", settings.attempts.to_string()),
        ("backoff", backoff_in_words(settings)),
        ("lock", show_millis(settings.lock_ms)),
        (
            "max-fetch",
            if settings.max_fetch == 0 { "no limit".to_owned() } else { settings.max_fetch.to_string() },
        ),
        ("retention", retention_in_words(queues, settings)),
        ("partitions", settings.partitions.to_string()),
        ("dead letters", dead_letters_in_words(settings)),
    ];

    let mut table = Table::new(["SETTING", "VALUE"]).aligned_by_column();
    let order = settings.ordered.then(|| ("order", "by key".to_owned()));
    let hold = (settings.on_failure == OnFailure::Hold).then(|| ("on-failure", "hold".to_owned()));
    let expiry = settings.expire_after_ms.map(|millis| ("expire-after", show_millis(millis)));
    let rate = (settings.rate != DeliveryRate::default()).then(|| ("rate", settings.rate.to_string()));
    let max_running = settings.max_running.0.map(|jobs| ("max-running", jobs.to_string()));
    order
        .into_iter()
        .chain(hold)
        .chain(rate)
        .chain(max_running)
        .chain(rows)
        .chain(expiry)
        .for_each(|(name, value)| table.row([name.to_owned(), value]));
    table
}

pub(super) fn list(at: &Bootstrap, out: &mut impl Write) -> Result<(), Failure> {
    let queues = Queues::new(client(at));
    let (mut summaries, denied) = queues.list().wait().map_err(|error| match error {
        QueueError::Client(error) if error.code().is_none() => Failure::from(error),
        error => Failure::new(format!("cannot list the queues: {error}")),
    })?;

    // The table has no settings, and reading them for all queues would double the cost.
    let mut detailed: Vec<_> =
        summaries.iter_mut().filter(|queue| at.json || needs_settings(queue)).collect();
    queues.add_settings(&mut detailed).wait()?;

    summaries.iter().for_each(warn_of_gaps);
    for name in denied {
        note!("Warning: queue {name} is left out: {}", permissions("describe", &name));
    }

    if at.json {
        writeln!(out, "{}", json!({"queues": summaries.iter().map(to_json).collect::<Value>()}))?;
    } else if summaries.is_empty() {
        note!("{}", at.none("queues"));
    } else {
        write!(out, "{}", counts_table(&summaries))?;
        summaries.iter().for_each(warn);
    }
    Ok(())
}

pub(super) fn describe(name: &str, at: &Bootstrap, out: &mut impl Write) -> Result<(), Failure> {
    let queues = Queues::new(connect(at)?);
    let summary = queues.summary(name).wait().map_err(|error| failure("describe", name, error))?;
    warn_of_gaps(&summary);

    let Some(settings) = &summary.settings else {
        let what = format!("cannot describe queue '{name}': this user may not read its settings");
        return Err(Failure::new(what).hint(permissions("describe", name)));
    };

    let keys = backlogs(&summary, at)?;
    if at.json {
        let mut shown = to_json(&summary);
        shown["keys"] = json!(keys);
        return Ok(writeln!(out, "{shown}")?);
    }

    let settings = settings_table(&queues, settings);
    write!(out, "{}\n{settings}", counts_table(std::slice::from_ref(&summary)))?;
    if !keys.is_empty() {
        write!(out, "\n{}", keys::table(&keys))?;
    }
    let counts = counts(&summary).unwrap_or_default();
    if counts.oldest_blocked_ms > 0 {
        writeln!(out, "\nThe oldest blocked job has been due for {}.", age(counts.oldest_blocked_ms))?;
    }
    warn(&summary);
    if counts.failed > Some(0) {
        note!("Hint: `flotilla queue jobs {name} --state failed` lists the failed jobs");
    }
    Ok(())
}
