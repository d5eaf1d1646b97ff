//! `flotilla group`: shows and changes consumer groups and share groups, through the same requests as any Kafka client.

mod awaiting;
mod configs;
mod delete;
mod describe;
pub(super) mod failed_jobs;
mod list;
pub(super) mod redrive;
mod refusal;
mod reset;

use std::io::Write;

use super::args::GroupCommand;
use super::failure::Failure;

pub(super) use self::refusal::refusal;

/// Runs one of the commands of `flotilla group`.
pub(super) fn run(command: GroupCommand, out: &mut impl Write) -> Result<(), Failure> {
    match command {
        GroupCommand::List { at } => list::run(&at, out),
        GroupCommand::Describe { name, at } => describe::run(&name, &at, out),
        GroupCommand::ResetOffsets(args) => reset::run(&args, out),
        GroupCommand::Redrive(args) => redrive::run(&args, out),
        GroupCommand::Delete { name, yes, at } => delete::group(&name, yes, &at, out),
        GroupCommand::DeleteOffsets { name, topic, yes, at } => delete::offsets(&name, &topic, yes, &at, out),
        GroupCommand::Configs { name, at } => configs::show(&name, &at, out),
        GroupCommand::Alter { name, config, reset, at } => configs::alter(&name, &config, &reset, &at, out),
    }
}
