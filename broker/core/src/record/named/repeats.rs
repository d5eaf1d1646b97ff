//! What a sender learns about the jobs that already have the ids of its records.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::job_state::JobState;

/// The job that has an id in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FoundJob {
    /// Its offset.
    pub offset: i64,
    /// As in [`Repeat::state`], but a job that is running or was sent for a later time may count as waiting.
    pub state: Option<JobState>,
}

/// A record of a named batch whose id the partition remembers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Repeat {
    /// The record's position in the batch, from 0.
    pub position: usize,
    /// The offset of the first job, which has this id.
    pub offset: i64,
    /// Whether both records have the same key and value. Otherwise the sender has used one id for two jobs.
    pub is_same: bool,
    /// Whether the two records ask for different due times, of which one is in the future.
    pub has_other_time: bool,
    /// A blocked job counts as waiting, a retrying job as scheduled, and a failing job as failed, because clients know
    /// no other words here. `None` if the topic is no queue, or if the job was sent below feature level 14.
    pub state: Option<JobState>,
    /// When the first job is due if it is scheduled, in milliseconds since 1970.
    pub due_ms: Option<i64>,
    /// The timestamp of the first job, which the partition remembers even after it has deleted the job.
    pub timestamp_ms: Option<i64>,
}

/// Why a named batch was refused, or which jobs a replacement has replaced. A refusing Produce response has the error
/// DUPLICATE_RESOURCE, and this value in its [`REPEATS`](crate::protocol::extensions::REPEATS).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Repeats(pub Box<[Repeat]>);

impl fmt::Display for Repeats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("repeated job ids:")?;
        self.0.iter().try_for_each(|it| write!(f, " {},{},{}", it.position, it.offset, it.is_same))
    }
}
