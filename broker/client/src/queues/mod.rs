//! Job queues. The queue `NAME` is the topic `NAME`, the share group `NAME` that reads it, and the topic `NAME.dead` for its dead
//! letters. Nothing else marks a queue, so every Kafka client can use one.
//!
//! - `create`, `delete`: each step can be repeated, so a second attempt completes an interrupted one.
//! - `describe`: the settings and the numbers of jobs.
//! - `jobs`: lists, cancels and purges the unfinished jobs of any share group.
//! - `pause`: stops and resumes deliveries.
//! - `outlook`: what a sender should know about a queue.
//! - `dead_letters`: checks that a topic can take the dead letters of a group.

mod create;
mod dead_letters;
mod delete;
mod describe;
mod jobs;
mod outlook;
mod pause;

pub use self::create::NewQueue;
pub use self::describe::{Queue, QueueSettings};
pub use self::jobs::{Job, JobId, JobList};
pub use self::outlook::QueueOutlook;
use crate::admin::ConfigEntry;
use crate::error::Error;

/// The name of the topic that [`Client::create_queue`](crate::Client::create_queue) makes for dead letters.
pub fn dead_letter_topic(queue: &str) -> String {
    format!("{queue}.dead")
}

/// Why an operation on a queue has failed.
#[derive(Debug, thiserror::Error)]
pub enum QueueError {
    /// A request has failed.
    #[error(transparent)]
    Client(#[from] Error),
    /// No share group of this name reads a topic of this name.
    #[error("queue '{}' does not exist", .0.escape_debug())]
    Absent(String),
    /// The input is invalid. The text names the cause.
    #[error("{0}")]
    Invalid(String),
    /// A topic or a group is in the way. The text names it, and the remedy.
    #[error("{0}")]
    Conflict(String),
    /// The request may or may not have taken effect.
    #[error("{0}")]
    Unknown(String),
}

fn value<'a>(configs: &'a [ConfigEntry], name: &str) -> &'a str {
    configs.iter().find(|it| it.name.as_str() == name).and_then(|it| it.value.as_deref()).unwrap_or_default()
}

/// The number in a config. `None` if the config is not set, or negative.
fn number(configs: &[ConfigEntry], name: &str) -> Option<u64> {
    value(configs, name).parse().ok()
}
