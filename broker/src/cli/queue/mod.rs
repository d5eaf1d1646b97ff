//! `flotilla queue`: a topic, a share group and a dead-letter topic under one name.
//!
//! - `manage`: creates, pauses, purges and deletes a queue, and cancels a job. `retention` changes both its topics.
//! - `send`: sends jobs.
//! - `show`: lists and describes queues and jobs. `failed` lists and discards failed jobs.
//! - `work`: takes jobs, and runs a command for each.

mod failed;
mod manage;
mod retention;
mod send;
mod show;
pub(super) mod work;

use std::io::IsTerminal;

use broker_client::queues::QueueError;
use flotilla_ops::confirm::confirmed;
use kafka_protocol::ResponseError;

use super::args::{Bootstrap, JobQueueCommand, RedriveArgs};
use super::connect::{Wait, client, failed};
use super::failure::Failure;
use super::{group, on_runtime};

/// Runs one of the commands of `flotilla queue`.
pub(super) fn run(command: JobQueueCommand) -> Result<(), Failure> {
    let out = &mut std::io::stdout();
    match command {
        JobQueueCommand::Create(args) => manage::create(args, out),
        JobQueueCommand::Send(args) => send::run(*args, out),
        JobQueueCommand::Work(args) => {
            check_exists(&args.name, &args.at)?;
            on_runtime(work::run(args))
        }
        JobQueueCommand::List { at } => show::list(&at, out),
        JobQueueCommand::Describe { name, at } => show::describe(&name, &at, out),
        JobQueueCommand::Jobs { name, state, max, at } => show::jobs(&name, state, max as usize, &at, out),
        JobQueueCommand::Cancel { name, job, at } => manage::cancel(&name, job, &at, out),
        JobQueueCommand::Redrive { name, options, at } => {
            check_exists(&name, &at)?;
            group::redrive::run(&RedriveArgs { topic: Some(name.clone()), name, options, at }, out)
        }
        JobQueueCommand::Discard { name, job, yes, at, .. } => failed::discard(&name, job, yes, &at, out),
        JobQueueCommand::Pause { name, at } => manage::set_paused(&name, true, &at, out),
        JobQueueCommand::Resume { name, at } => manage::set_paused(&name, false, &at, out),
        JobQueueCommand::Purge { name, yes, at } => manage::purge(&name, yes, &at, out),
        JobQueueCommand::Delete { name, yes, at } => manage::delete(&name, yes, &at, out),
    }
}

/// Fails for a mistyped name, whose jobs no worker would take. A user who may only send jobs cannot see the group.
fn check_exists(name: &str, at: &Bootstrap) -> Result<(), Failure> {
    match client(at).queue_group(name).wait() {
        Err(QueueError::Client(error)) if error.code() == Some(ResponseError::GroupAuthorizationFailed) => {
            Ok(())
        }
        found => found.map(drop).map_err(|error| failure("use", name, error)),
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
        QueueError::Client(error) => failed(&what, error),
        other => Failure::new(format!("{what}: {other}")),
    }
}
