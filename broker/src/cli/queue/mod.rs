//! `flotilla queue`: a topic, a share group and a dead-letter topic under one name.
//!
//! - `manage`: creates, pauses, purges and deletes a queue.
//! - `send`: sends jobs. `change` cancels and retries them.
//! - `describe`: lists and describes queues. `jobs` lists and shows jobs, and `failed` lists and discards failed jobs.
//! - `keys`: says which job blocks a key.
//! - `work`: takes jobs, and runs a command for each.

mod change;
mod describe;
mod failed;
mod jobs;
mod keys;
mod manage;
mod send;
pub(super) mod work;

use std::io::IsTerminal;
use std::os::unix::ffi::OsStrExt;

use broker_core::record::named::DeduplicationId;
use broker_core::service::group::GroupType;
use broker_core::service::share::REDRIVE_INFIX;
use broker_queues::{IdentifiedJob, IfRunning, Jobs, Paging, QueueError, Queues};
use flotilla_ops::confirm::confirmed;
use flotilla_ops::note;
use kafka_protocol::ResponseError;

pub(super) use self::keys::held_remedy;
use super::args::{Bootstrap, JobQueueCommand, RedriveArgs};
use super::connect::{RECORDS_RETRY, Wait, client, failed};
use super::failure::Failure;
use super::{group, on_runtime};

/// Runs one of the commands of `flotilla queue`.
pub(super) fn run(command: JobQueueCommand) -> Result<(), Failure> {
    let out = &mut std::io::stdout();
    match command {
        JobQueueCommand::Create(args) => manage::create(args, out),
        JobQueueCommand::Send(args) => send::run(*args, out),
        JobQueueCommand::Work(args) => {
            for name in &args.names {
                check_exists(name, &args.at)?;
                warn_of_start(name, &args.at);
            }
            on_runtime(work::run(args))
        }
        JobQueueCommand::List { at } => describe::list(&at, out),
        JobQueueCommand::Describe { name, at } => describe::describe(&name, &at, out),
        JobQueueCommand::Jobs { name, state, key, max, order, cursor, at } => {
            let paging = Paging { order, cursor: cursor.as_deref(), ..Paging::first(max as usize) };
            jobs::list(&name, state, key.as_deref().map(OsStrExt::as_bytes), &paging, &at, out)
        }
        JobQueueCommand::Show { name, jobs, id, raw, at } => {
            let Some(id) = id else { return jobs::show(&name, &jobs, None, raw, &at, out) };
            let found = find_by_id(&name, &id, &at)?;
            jobs::show(&name, &[found.id], found.state, raw, &at, out)
        }
        JobQueueCommand::Retry { name, jobs, all, running, at } => {
            change::retry(&name, &jobs, all, IfRunning::from_flag(running), &at, out)
        }
        JobQueueCommand::Cancel { name, mut jobs, id, key, running, at } => {
            if let Some(id) = id {
                let found = find_by_id(&name, &id, &at)?;
                jobs.push(found.to_cancel().map_err(|error| failure("change", &name, error))?);
            }
            let key = key.as_deref().map(OsStrExt::as_bytes);
            change::cancel(&name, &jobs, key, IfRunning::from_flag(running), &at, out)
        }
        JobQueueCommand::Redrive { name, options, at } => {
            check_exists(&name, &at)?;
            let args = RedriveArgs { topic: Some(name.clone()), name, options, at };
            group::redrive::run_for_queue(&args, out)?;
            if args.options.jobs.is_empty() {
                keys::hint_at_held(&args.name, &args.at);
            }
            Ok(())
        }
        JobQueueCommand::Discard { name, jobs, yes, at, .. } => failed::discard(&name, &jobs, yes, &at, out),
        JobQueueCommand::Pause { name, at } => manage::set_paused(&name, true, &at, out),
        JobQueueCommand::Resume { name, at } => manage::set_paused(&name, false, &at, out),
        JobQueueCommand::Purge { name, running, yes, at } => {
            manage::purge(&name, IfRunning::from_flag(running), yes, &at, out)
        }
        JobQueueCommand::Delete { name, yes, at } => manage::delete(&name, yes, &at, out),
    }
}

/// Fails for a mistyped name, whose jobs no worker would take. A user who may only send jobs cannot see the group.
fn check_exists(name: &str, at: &Bootstrap) -> Result<(), Failure> {
    match Queues::new(client(at)).group(name).wait() {
        Err(QueueError::Client(error)) if error.code() == Some(ResponseError::GroupAuthorizationFailed) => {
            Ok(())
        }
        found => found.map(drop).map_err(|error| failure("use", name, error)),
    }
}

/// The jobs of a queue that exists.
fn find_jobs(name: &str, at: &Bootstrap) -> Result<Jobs, Failure> {
    check_exists(name, at)?;
    Ok(Queues::new(client(at).with_retry(RECORDS_RETRY)).jobs(name, name).wait()?)
}

/// The job that the flag `--id` selects.
fn find_by_id(name: &str, id: &DeduplicationId, at: &Bootstrap) -> Result<IdentifiedJob, Failure> {
    find_jobs(name, at)?.find(id).wait().map_err(|error| failure("find a job of", name, error))
}

/// Tells a worker if it will get no jobs, or may get finished jobs.
fn warn_of_start(name: &str, at: &Bootstrap) {
    let queues = Queues::new(client(at));
    let outlook = queues.outlook(name).wait();

    if outlook.progress.values().any(|progress| progress.awaits_promotion) {
        note!("Warning: {}", describe::promotion_notice(name));
    } else if outlook.progress.is_empty()
        && queues
            .client()
            .group_offsets(name, GroupType::Share)
            .wait()
            .is_ok_and(|offsets| !offsets.reads(name))
    {
        note!(
            "Warning: group {name} has no offsets in its topic. If they were deleted, finished jobs now run again."
        );
    }
}

/// In a terminal, asks whether to delete `what`, and fails unless the user agrees.
fn confirm(yes: bool, what: &str) -> Result<(), Failure> {
    if yes || !std::io::stdin().is_terminal() || confirmed(what)? {
        return Ok(());
    }
    Err(Failure::new("nothing was deleted"))
}

fn failure(verb: &str, name: &str, error: QueueError) -> Failure {
    let what = format!("cannot {verb} queue '{name:.300}'");
    match error {
        QueueError::Absent(_) => Failure::new(error.to_string())
            .hint("`flotilla queue list` shows the queues, and `flotilla queue create` creates a queue"),
        QueueError::NoSuchJob(why) => Failure::new(why),
        QueueError::Client(error) if error.is_denied() => failed(&what, error).hint(permissions(verb, name)),
        QueueError::Client(error) => failed(&what, error),
        QueueError::InvalidSetting { field, why } => {
            let flag = field.trim_end_matches("_ms").replace('_', "-");
            let unit = if field.ends_with("_ms") { ", in milliseconds" } else { "" };
            Failure::new(format!("{what}: invalid --{flag}{unit}: {why}"))
        }
        QueueError::WouldRepeat(_) => Failure::new(format!("{what}: {error}")).hint(format!(
            "to run the jobs again, add --repeat-finished. To skip all of them, first run `flotilla group \
             reset-offsets {name} --share --topic {name} --to latest`"
        )),
        other => Failure::new(format!("{what}: {other}")),
    }
}

/// The ACLs that a command needs. A broker does not say which of them is missing.
fn permissions(verb: &str, name: &str) -> String {
    let both = format!("topic '{name}' and group '{name}'");
    let letters = format!(
        "read on topic '{name}.dead' and group '{name}{REDRIVE_INFIX}{name}'. A dead-letter queue needs read on its \
         own topic and group instead of '{name}.dead'"
    );

    let needed = match verb {
        "create" => format!(
            "create on both topics, read and describe-configs on {both}, write on topic '{name}.dead', and \
             alter-configs on group '{name}'"
        ),
        "delete" => format!(
            "delete on {both}, on topic '{name}.dead' and on group '{name}{REDRIVE_INFIX}{name}', and alter-configs on \
             group '{name}'"
        ),
        "describe" => format!("describe and describe-configs on {both}, and {letters}"),
        "pause" | "resume" => format!("describe on {both}, and alter-configs on group '{name}'"),
        "show a job of" | "list the failed jobs of" | "discard the failed jobs of" => {
            format!("read on {both}, describe-configs on group '{name}', and {letters}")
        }
        _ => format!("read on {both}"),
    };
    format!("this needs the ACLs {needed}")
}
