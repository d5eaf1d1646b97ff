//! Sends the jobs of a share group's dead letters again.
//!
//! It reads the dead-letter topic as the consumer group `GROUP.redrive.TOPIC`, appends a copy of each job, and then commits. So a
//! job may come twice, but is never lost.
//!
//! - `plan`: finds the topics and the positions, and refuses what would do harm.
//! - `letter`: which job a letter stands for. No I/O.
//! - `steps`: reads, sends and commits.

mod letter;
mod plan;
mod steps;

use broker_core::service::share::REDRIVE_INFIX;
use serde::Serialize;

pub use self::steps::Redrive;
use crate::error::Error;

/// Whose dead letters to send where.
#[derive(Clone, Copy, Debug)]
pub struct RedriveRequest<'a> {
    /// The share group.
    pub group: &'a str,
    /// The topic that the jobs were in.
    pub topic: &'a str,
    /// The topic that gets them. It may be the same.
    pub target: &'a str,
    /// Whether other groups may get them too.
    pub force: bool,
}

impl RedriveRequest<'_> {
    /// The consumer group that keeps the position in the dead-letter topic.
    pub fn position_group(&self) -> String {
        format!("{}{REDRIVE_INFIX}{}", self.group, self.topic)
    }
}

/// What has become of the dead letters. The field names are those in JSON.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct RedriveCounts {
    /// Their jobs were sent.
    pub redriven: u64,
    /// Their jobs are deleted, and they have no copy.
    pub missing: u64,
    /// They are repeats, or belong to another group or topic.
    pub skipped: u64,
    /// The offsets that are not read yet, up to the end that the dead-letter topic had at first.
    pub remaining: u64,
}

/// Why dead letters were not sent.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "each message says what its fields are")]
pub enum RedriveError {
    #[error(transparent)]
    Client(#[from] Error),
    #[error("group '{}' has no dead-letter topic: see its config errors.deadletterqueue.topic.name", .group.escape_debug())]
    NoDeadLetters { group: String },
    #[error("topic '{topic}' is the dead-letter topic itself")]
    Circular { topic: String },
    #[error(
        "topic '{topic}' is compacted, so an old job would replace a newer value: send the jobs to another topic"
    )]
    Compacted { topic: String },
    #[error("other groups read topic '{topic}', and would get the jobs too")]
    OtherReaders { topic: String },
    #[error("a coordinator does not say whether other groups read topic '{topic}': try again")]
    UnknownReaders { topic: String },
    #[error("topic '{topic}' has not taken some jobs: {why}")]
    NotTaken { topic: String, why: String },
}
