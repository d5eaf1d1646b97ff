//! `queue create`, `queue cancel` and `queue delete`.

use std::io::{IsTerminal, Write};

use broker_client::IfAbsent;
use broker_client::queues::{JobId, NewQueue};
use flotilla_ops::confirm::confirmed;
use flotilla_ops::table::count;
use serde_json::json;

use super::show::{settings_table, unfinished};
use super::{check_exists, failure};
use crate::cli::args::{Bootstrap, CreateQueueArgs};
use crate::cli::connect::{Wait, connect, find_topic};
use crate::cli::failure::Failure;

pub(super) fn create(args: CreateQueueArgs, out: &mut impl Write) -> Result<(), Failure> {
    let wanted = NewQueue {
        name: args.name,
        partitions: args.partitions,
        replicas: args.replicas,
        retention_ms: args.retention,
        lock_ms: args.lock,
        attempts: args.attempts,
        backoff_ms: args.backoff,
        max_backoff_ms: args.max_backoff,
        max_fetch: args.max_fetch,
    };
    let created = connect(&args.at)?.create_queue(&wanted).wait();
    let (queue, is_new) = created.map_err(|error| failure("create", &wanted.name, error))?;

    if args.at.json {
        return Ok(writeln!(out, "{}", json!({"created": is_new, "settings": queue.settings}))?);
    }
    match is_new {
        true => writeln!(out, "created queue {}", wanted.name)?,
        false => writeln!(out, "queue {} already existed, and now has these settings", wanted.name)?,
    }
    Ok(write!(out, "{}", settings_table(&queue.settings))?)
}

pub(super) fn cancel(name: &str, job: JobId, at: &Bootstrap, out: &mut impl Write) -> Result<(), Failure> {
    check_exists(name, at)?;
    let cancelled = find_topic(name, IfAbsent::Fail, at)?.cancel_job(name, job).wait();
    cancelled.map_err(|error| failure("change", name, error))?;

    if at.json {
        return Ok(writeln!(out, "{}", json!({"queue": name, "job": job.to_string(), "cancelled": true}))?);
    }
    Ok(writeln!(out, "cancelled job {job} of queue {name}")?)
}

pub(super) fn delete(name: &str, yes: bool, at: &Bootstrap, out: &mut impl Write) -> Result<(), Failure> {
    let client = connect(at)?;
    let refused = |error| failure("delete", name, error);
    let topics = client.plan_queue_deletion(name).wait().map_err(refused)?;
    let listed = if topics.is_empty() { String::new() } else { format!(" (topics: {})", topics.join(", ")) };

    if !yes && std::io::stdin().is_terminal() {
        let jobs = client
            .describe_queue(name)
            .wait()
            .ok()
            .and_then(|queue| queue.progress)
            .map(|it| unfinished(&it));
        let letters = client.awaiting_redrive(name, name).wait().ok();
        let [jobs, letters] = [(jobs, "unfinished job"), (letters, "failed job")].map(|(number, noun)| {
            number.map_or_else(|| format!("all {noun}s"), |number| count(number, noun))
        });

        if !confirmed(&format!("queue {name}{listed} with {jobs} and {letters}"))? {
            return Err(Failure::new("nothing was deleted"));
        }
    }

    let deleted = client.delete_queue(name, &topics).wait();
    deleted
        .map_err(|error| refused(error).hint("the queue may be partially deleted: run the command again"))?;
    if at.json {
        return Ok(writeln!(out, "{}", json!({"queue": name, "deleted": true, "topics": topics}))?);
    }
    Ok(writeln!(out, "deleted queue {name}{listed}")?)
}
