//! Why an operation on a queue has failed.

use broker_client::Error;
use broker_core::service::TopicError;

use crate::redrive::RedriveError;

/// Why an operation on a queue has failed.
#[derive(Debug, thiserror::Error)]
pub enum QueueError {
    /// A request has failed.
    #[error(transparent)]
    Client(#[from] Error),
    /// The broker in which this crate runs has refused a change.
    #[error(transparent)]
    Refused(#[from] TopicError),
    /// An operation on dead letters was refused.
    #[error(transparent)]
    Redrive(RedriveError),
    /// No share group of this name reads a topic of this name.
    #[error("queue '{}' does not exist", .0.escape_debug())]
    Absent(String),
    /// The queue has no such job. The text names the job.
    #[error("{0}")]
    NoSuchJob(String),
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
        /// The setting's field in [`NewQueue`](crate::NewQueue).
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
            other => Self::Redrive(other),
        }
    }
}
