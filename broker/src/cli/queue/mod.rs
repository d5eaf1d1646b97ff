//! `flotilla queue`: a topic, a share group and a dead-letter topic under one name.
//!
//! - `manage`: creates and deletes a queue, and cancels a job.
//! - `show`: lists and describes queues and jobs.
//! - `work`: takes jobs, and `job` runs the command for one of them.

mod job;
mod manage;
mod show;
mod work;

use broker_client::queues::QueueError;
use kafka_protocol::ResponseError;

use super::args::{Bootstrap, JobQueueCommand, RedriveArgs};
use super::connect::{Wait, client, failed};
use super::failure::Failure;
use super::{group, on_runtime, produce};

/// Runs one of the commands of `flotilla queue`.
pub(super) fn run(command: JobQueueCommand) -> Result<(), Failure> {
    let out = &mut std::io::stdout();
    match command {
        JobQueueCommand::Create(args) => manage::create(args, out),
        JobQueueCommand::Send(args) => {
            check_exists(&args.topic, &args.at)?;
            produce::run(args, out)
        }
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

fn failure(verb: &str, name: &str, error: QueueError) -> Failure {
    let what = format!("cannot {verb} queue '{name:.300}'");
    match error {
        QueueError::Absent(_) => Failure::new(error.to_string())
            .hint("`flotilla queue list` shows the queues, and `flotilla queue create` creates a queue"),
        QueueError::Client(error) => failed(&what, error),
        other => Failure::new(format!("{what}: {other}")),
    }
}
