//! `queue create`, `pause`, `resume`, `purge` and `delete`.

use std::io::{IsTerminal, Write};

use broker_queues::{
    IfRunning, NewQueue, Queue, QueueSettings, Queues, TopicChange, dead_letter_topic, unfinished_jobs,
};
use flotilla_ops::note;
use flotilla_ops::table::count;
use serde_json::json;

use super::describe::settings_table;
use super::{confirm, failure, find_jobs};
use crate::cli::args::{Bootstrap, CreateQueueArgs};
use crate::cli::connect::{Wait, connect, failed};
use crate::cli::failure::Failure;

pub(super) fn create(args: CreateQueueArgs, out: &mut impl Write) -> Result<(), Failure> {
    let queues = Queues::new(connect(&args.at)?);
    let refused = |error| failure("create", &args.name, error);
    let expire_after_ms = args.expire_after.and_then(|expiry| expiry.0);
    NewQueue::check_expiry(expire_after_ms).map_err(refused)?;

    // The limits of an existing topic change last, and only after a check of what they delete.
    let changes_limits = (args.retention.is_some() || args.expire_after.is_some())
        && queues.limits_of(&args.name).wait().is_some();
    let plan = |queue: &Queue| plan_retention(&queues, &queue.settings, &args);
    let existing = changes_limits.then(|| queues.describe(&args.name).wait().ok()).flatten();
    let change = existing.as_ref().map(plan).transpose()?;

    let wanted = NewQueue {
        name: args.name.clone(),
        partitions: args.partitions,
        replicas: args.replicas,
        retention_ms: args.retention.filter(|_| !changes_limits),
        expire_after_ms: expire_after_ms.filter(|_| !changes_limits),
        lock_ms: args.lock,
        attempts: args.attempts,
        backoff_ms: args.backoff,
        max_backoff_ms: args.max_backoff,
        max_fetch: args.max_fetch,
        rate: args.rate,
        max_running: args.max_running,
        ordered: args.ordered,
        on_failure: args.on_failure,
        repeat_finished: args.repeat_finished,
        ..NewQueue::default()
    };

    let adds_order = args.ordered == Some(true)
        && !queues.describe(&args.name).wait().is_ok_and(|queue| queue.settings.ordered);
    let (mut queue, is_new) = queues.create(&wanted).wait().map_err(refused)?;
    if changes_limits {
        for change in change.map_or_else(|| plan(&queue), Ok)? {
            let hint = "the queue is partly changed: run the command again";
            change.apply(&queues).wait().map_err(|error| unchanged(&change, error).hint(hint))?;
        }
        queue = queues.describe(&args.name).wait().map_err(refused)?;
    }

    if adds_order && !is_new {
        warn_of_earlier_jobs(&queue);
    }

    if args.at.json {
        return Ok(writeln!(out, "{}", json!({"created": is_new, "settings": queue.settings}))?);
    }
    match is_new {
        true => writeln!(out, "created queue {}", wanted.name)?,
        false => writeln!(out, "queue {} already existed, and now has these settings", wanted.name)?,
    }
    Ok(write!(out, "{}", settings_table(&queues, &queue.settings))?)
}

/// Changes nothing. If the new limits delete unfinished jobs or dead letters, it says how many, and requires a
/// confirmation.
fn plan_retention(
    queues: &Queues,
    queue: &QueueSettings,
    args: &CreateQueueArgs,
) -> Result<Vec<TopicChange>, Failure> {
    let changes =
        queues.plan_retention(queue, args.retention, args.expire_after.map(|expiry| expiry.0)).wait();
    let changes = changes
        .map_err(|error| failed(&format!("cannot read the configs of topic '{}'", queue.name), error))?;

    let mut deletes = false;
    for change in &changes {
        if let Some(deletion) = change.check(queues).wait().map_err(|error| unchanged(change, error))? {
            note!("Warning: in topic '{}', the shorter limit deletes up to {deletion}.", change.topic);
            deletes = true;
        }
    }

    // A script that only makes sure that its queue exists must not delete jobs.
    if deletes && !args.yes && !std::io::stdin().is_terminal() {
        return Err(Failure::new("nothing was changed, because the shorter limit would delete jobs")
            .hint("add --yes to delete the jobs"));
    }
    confirm(args.yes || !deletes, "these jobs")?;
    Ok(changes)
}

fn unchanged(change: &TopicChange, error: broker_client::Error) -> Failure {
    failed(&format!("cannot change the retention of topic '{}'", change.topic), error)
}

/// Nothing has checked the partitions of the jobs that were sent before a queue became ordered.
fn warn_of_earlier_jobs(queue: &Queue) {
    let has_jobs = queue.progress.as_ref().is_none_or(|progress| unfinished_jobs(progress) > 0);
    if queue.settings.partitions > 1 && has_jobs {
        note!(
            "Warning: the unfinished jobs of queue {} may be in other partitions than their keys, so a new job may \
             overtake an earlier job with its key. Let these jobs finish before you send more.",
            queue.settings.name
        );
    }
}

pub(super) fn set_paused(
    name: &str,
    is_paused: bool,
    at: &Bootstrap,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let verb = if is_paused { "pause" } else { "resume" };
    Queues::new(connect(at)?)
        .set_paused(name, is_paused)
        .wait()
        .map_err(|error| failure(verb, name, error))?;

    if at.json {
        return Ok(writeln!(out, "{}", json!({"queue": name, "paused": is_paused}))?);
    }
    Ok(writeln!(out, "{verb}d queue {name}")?)
}

pub(super) fn purge(
    name: &str,
    running: IfRunning,
    yes: bool,
    at: &Bootstrap,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let queue = find_jobs(name, at)?;
    let progress = queue.queues().outlook(name).wait().progress;

    let idle: u64 =
        progress.values().map(|it| it.waiting() + it.blocked + it.delayed + it.behind_transaction).sum();
    let (states, jobs) = match running {
        IfRunning::Keep => ("waiting and delayed", idle),
        IfRunning::EndLock => {
            ("waiting, delayed and running", idle + progress.values().map(|it| it.locked).sum::<u64>())
        }
    };
    let at_least = if progress.len() < queue.topic().partitions().count() { "at least " } else { "" };
    confirm(yes, &format!("all {states} jobs of queue {name} (now {at_least}{})", count(jobs, "job")))?;

    let purged = queue.purge(running.into()).wait().map_err(|error| failure("purge", name, error))?;
    if at.json {
        return Ok(writeln!(out, "{}", json!({"queue": name, "purged": purged}))?);
    }
    Ok(writeln!(out, "purged {} of queue {name}", count(purged, "job"))?)
}

pub(super) fn delete(name: &str, yes: bool, at: &Bootstrap, out: &mut impl Write) -> Result<(), Failure> {
    let queues = Queues::new(connect(at)?);
    let refused = |error| failure("delete", name, error);
    let topics = queues.plan_deletion(name).wait().map_err(refused)?;
    let listed = if topics.is_empty() { String::new() } else { format!(" (topics: {})", topics.join(", ")) };

    let queue = queues.summary(name).wait().ok();
    let progress = queue.as_ref().and_then(|queue| queue.progress);
    let jobs = progress.map(|it| unfinished_jobs(&it));
    let held = progress.map_or(0, |it| it.held);
    let failed = if topics.contains(&dead_letter_topic(name)) {
        queue.as_ref().and_then(|queue| queue.letters.clone().ok()).map(|letters| letters + held)
    } else {
        progress.map(|it| it.held)
    };

    let kept =
        queue.and_then(|queue| queue.settings?.dead_letter_topic).filter(|topic| !topics.contains(topic));
    let kept = kept.map(|topic| format!(", but not the dead letters in topic {topic}")).unwrap_or_default();
    let contents = [(jobs, "unfinished job"), (failed, "failed job")]
        .map(|(number, noun)| number.map_or_else(|| format!("all {noun}s"), |number| count(number, noun)))
        .join(" and ");
    confirm(yes, &format!("queue {name}{listed} with {contents}{kept}"))?;

    let deleted = queues.delete(name, &topics).wait();
    deleted
        .map_err(|error| refused(error).hint("the queue may be partially deleted: run the command again"))?;
    if at.json {
        let shown =
            json!({"queue": name, "deleted": true, "topics": topics, "unfinished": jobs, "failed": failed});
        return Ok(writeln!(out, "{shown}")?);
    }
    writeln!(out, "deleted queue {name}{listed}")?;
    note!("Deleted {contents}{kept}.");
    Ok(())
}
