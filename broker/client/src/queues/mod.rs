//! Job queues. The queue `NAME` is the topic `NAME`, the share group `NAME` that reads it, and the topic `NAME.dead` for its dead
//! letters. Nothing else marks a queue, so every Kafka client can use one.
//!
//! - `create`, `delete`: each step can be repeated, so a second attempt completes an interrupted one.
//! - `describe`: the settings and the numbers of jobs. `attempts`: their limit, which can be off.
//! - `jobs`: lists the unfinished jobs of any share group. `change` cancels and retries them, and `show` looks up an
//!   `id`. `keys` finds the jobs that block a key, and `held` the failed jobs that hold a key.
//! - `adopt`: checks a topic that exists before its queue. `repeats` counts the jobs that would run again.
//! - `pause`: stops and resumes deliveries.
//! - `outlook`: what a sender should know about a queue.
//! - `dead_letters`: checks that a topic can take the dead letters of a group.

mod adopt;
mod attempts;
mod change;
mod create;
mod dead_letters;
mod delete;
mod describe;
mod held;
mod id;
mod jobs;
mod keys;
mod outlook;
mod pause;
mod repeats;
mod show;

use manager_metadata::configs::JobRetention;

pub use self::attempts::Attempts;
pub use self::change::{Changed, IfRunning, NotReady, WaitCause};
pub use self::create::{NewQueue, OnFailure};
pub use self::describe::{Queue, QueueSettings};
pub use self::id::JobId;
pub use self::jobs::{Job, JobList, JobSearch};
pub use self::keys::{Backlog, FirstJob, Obstacle};
pub use self::outlook::QueueOutlook;
pub use self::repeats::deletion_warning;
pub use self::show::JobDetails;
use crate::admin::ConfigEntry;
use crate::error::Error;
use crate::redrive::RedriveError;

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
    /// A setting of a new queue has an invalid value.
    #[error("invalid {field}: {why}")]
    InvalidSetting {
        /// The setting's field in [`NewQueue`].
        field: &'static str,
        /// The valid values.
        why: String,
    },
    /// A queue has lost its group or its offsets, and its topic still contains this many records.
    #[error(
        "the queue no longer knows which jobs are finished, because its group or its offsets were deleted. If it is \
         created again, every record of its topic runs again as a job: {0} in all"
    )]
    WouldRepeat(u64),
}

impl From<RedriveError> for QueueError {
    fn from(error: RedriveError) -> Self {
        match error {
            RedriveError::Client(error) => Self::Client(error),
            other => Self::Conflict(other.to_string()),
        }
    }
}

/// The first `most` bytes as text, with an ellipsis if there are more.
pub(crate) fn start_of(bytes: &[u8], most: usize) -> String {
    let start = &bytes[..bytes.len().min(most)];
    let text = String::from_utf8_lossy(start);

    // The cut may have split a character.
    if start.len() < bytes.len() { format!("{}…", text.trim_end_matches('\u{fffd}')) } else { text.into() }
}

fn value<'a>(configs: &'a [ConfigEntry], name: &str) -> &'a str {
    configs.iter().find(|it| it.name.as_str() == name).and_then(|it| it.value.as_deref()).unwrap_or_default()
}

/// The time limits of a queue whose topic has these configs.
pub fn job_retention(topic: &[ConfigEntry]) -> JobRetention {
    JobRetention::of(|config| value(topic, config.name).parse().ok())
}

/// The number in a config. `None` if the config is not set, or negative.
fn number(configs: &[ConfigEntry], name: &str) -> Option<u64> {
    value(configs, name).parse().ok()
}
