//! Counts and lists the dead letters of a share group, and sends their jobs again.
//!
//! A redrive reads the dead-letter topic as the consumer group `GROUP.redrive.TOPIC`, appends a copy of each job, and then commits.
//! So a job may come twice, but is never lost. A dead letter *awaits a redrive* until that group has passed it.
//!
//! - `letter`: which job a letter stands for. `cursor`: which letters are done. No I/O.
//! - `mailbox`: finds the topics and the cursors of a group. `read`: reads letters and their originals.
//! - `index`: asks the leaders whose letters are where.
//! - `plan`: refuses a redrive that would do harm. `steps`, `outbox`, `named`, `commit`: send and commit.
//! - `discard`: commits without sending.
//! - `count`, `list`: the letters that await a redrive.
//! - `by_id`: finds, redrives and discards the letters of jobs with given ids.
//! - `queued`: replaces the position if the dead-letter topic is itself a queue. `moving` empties such a queue, and
//!   [`tasks`] stores the moves that brokers run.
//! - `shared`: the locks that the clones of [`Queues`](crate::Queues) share.

mod by_id;
mod commit;
mod count;
mod cursor;
mod discard;
mod index;
mod letter;
mod list;
mod mailbox;
mod moving;
mod named;
mod outbox;
mod plan;
mod queued;
mod read;
pub(crate) mod shared;
mod steps;
pub mod tasks;

use broker_client::Error;
use broker_core::service::group::NAME_BYTES_MAX;
use broker_core::service::share::REDRIVE_INFIX;
use serde::Serialize;

pub use self::by_id::FailedById;
pub(crate) use self::count::READ_WITHIN;
pub use self::count::{Awaiting, LetterOwner};
pub use self::cursor::clamped;
pub(crate) use self::discard::LetterDiscard;
pub use self::list::{FailedJob, FailedJobs, RedriveStatus};
pub use self::mailbox::Mailbox;
pub use self::moving::{Extent, Move, Step};
pub(crate) use self::read::read;
pub use self::steps::Redrive;
use crate::id::JobId;

/// What to tell a person who deletes the position of a redrive.
pub const POSITION_WARNING: &str = "this group is not used by consumers: it records which dead letters were redriven. \
    Without the group, the next redrive repeats the jobs of all dead letters that are still stored";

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
    /// The only dead letter to send. `None` sends all that await a redrive.
    pub letter: Option<LetterId>,
    /// Whether to send a record that may not be the job of its letter. See [`RedriveCounts::uncertain`].
    pub includes_uncertain: bool,
}

/// The consumer group that keeps the position of a share group's redrives in its dead-letter topic.
pub fn position_group(group: &str, topic: &str) -> String {
    format!("{group}{REDRIVE_INFIX}{topic}")
}

/// Checks that the dead letters of a group and a topic can have a position.
///
/// # Errors
/// [`RedriveError::LongName`]
pub fn check_names(group: &str, topic: &str) -> Result<(), RedriveError> {
    let bytes = group.len() + REDRIVE_INFIX.len() + topic.len();
    if bytes > NAME_BYTES_MAX { Err(RedriveError::LongName { bytes: group.len() }) } else { Ok(()) }
}

/// Where a dead letter is in the dead-letter topic. The field names are those in JSON.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct LetterId {
    /// Its partition.
    pub partition: i32,
    /// Its offset.
    pub offset: i64,
}

impl std::fmt::Display for LetterId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "partition {}, offset {}", self.partition, self.offset)
    }
}

/// What has become of the dead letters. The field names are those in JSON.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct RedriveCounts {
    /// Their jobs were sent.
    pub redriven: u64,
    /// Their jobs are deleted, and they have no copy.
    pub missing: u64,
    /// They have no copy, and do not prove that the record at their job's offset is that job. They still await a redrive.
    pub uncertain: u64,
    /// A worker of the dead-letter queue has them. They still await a redrive.
    pub running: u64,
    /// They are repeats, are superseded, or belong to another group or topic.
    pub skipped: u64,
    /// Those of `skipped` whose deduplication ids belong to later jobs.
    #[serde(skip)]
    pub superseded: u64,
    /// The offsets that are not read yet, up to the end that the dead-letter topic had at first.
    pub remaining: u64,
    /// How long the jobs that were sent wait for a share group, because their topic has `share.delivery.delay.ms`.
    pub delay_ms: u64,
}

impl std::ops::AddAssign for RedriveCounts {
    fn add_assign(&mut self, other: Self) {
        self.redriven += other.redriven;
        self.missing += other.missing;
        self.uncertain += other.uncertain;
        self.running += other.running;
        self.skipped += other.skipped;
        self.superseded += other.superseded;
        self.remaining += other.remaining;
        self.delay_ms = self.delay_ms.max(other.delay_ms);
    }
}

/// Why dead letters were not sent.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "each message says what its fields are")]
pub enum RedriveError {
    #[error(transparent)]
    Client(#[from] Error),
    #[error(
        "the group's name is {bytes} bytes long, but a redrive keeps its position in the group GROUP.redrive.TOPIC, \
         whose name is limited to {NAME_BYTES_MAX} bytes"
    )]
    LongName { bytes: usize },
    #[error("group '{}' has no dead-letter topic: see its config errors.deadletterqueue.topic.name", .group.escape_debug())]
    NoDeadLetters { group: String },
    #[error("the dead-letter topic '{topic}' does not exist. If it was a queue, create that queue again")]
    DeadLettersDeleted { topic: String },
    #[error(
        "a message move task is emptying the dead-letter queue '{queue}', so jobs would be sent twice: wait for the \
         task, or cancel it with CancelMessageMoveTask"
    )]
    TaskRunning { queue: String },
    #[error("topic '{topic}' is the dead-letter topic itself")]
    Circular { topic: String },
    #[error(
        "topic '{topic}' is compacted, so an old job would replace a newer value: send the jobs to another topic"
    )]
    Compacted { topic: String },
    #[error("other groups read topic '{topic}'{}, and would get the jobs too", in_brackets(.groups))]
    OtherReaders { topic: String, groups: Vec<String> },
    #[error(
        "cannot tell whether other groups read topic '{topic}', because a coordinator did not report its groups: try again"
    )]
    UnknownReaders { topic: String },
    #[error("topic '{topic}' did not accept some jobs: {why}")]
    NotTaken { topic: String, why: String },
    #[error("topic '{topic}' has no dead letter of this group and topic at {letter}")]
    NoSuchLetter { topic: String, letter: LetterId },
    #[error("there is no failed job {job} that awaits a redrive")]
    NoSuchJob { job: JobId },
    #[error(
        "job {job} is held, so it has no dead letter and is still in its place in the queue: retry the job instead"
    )]
    JobHeld { job: JobId },
    #[error("the dead-letter topic '{topic}' was not searched in time: try again, or use the command line")]
    SearchTimedOut { topic: String },
    #[error(
        "a worker of the dead-letter queue '{queue}' has the dead letter at {letter}: try again when its lock has ended"
    )]
    LetterRunning { queue: String, letter: LetterId },
    #[error(
        "the dead-letter queue '{queue}' has kept {jobs} of the jobs, starting with {first} ({why}). A further redrive \
         would send these jobs again, unless you remove them with `flotilla queue cancel {queue} ID`"
    )]
    NotFinished { queue: String, jobs: usize, first: JobId, why: String },
    #[error("the dead letter at {letter} was already redriven or discarded")]
    AlreadyRedriven { letter: LetterId },
    #[error(
        "the job of the dead letter at {letter} was deleted from its topic, and the dead letter has no copy of the job"
    )]
    JobMissing { letter: LetterId },
    #[error(
        "the dead letter at {letter} has no copy of its job, and the record at the job's offset may belong to another topic \
         of the same name"
    )]
    JobUncertain { letter: LetterId },
    #[error(
        "the redrive position cannot record more gaps in partition {partition} of the dead-letter topic: redrive all its \
         dead letters, including uncertain ones, or skip them by resetting the offsets of group '{}'", .group.escape_debug()
    )]
    TooManyGaps { group: String, partition: i32 },
}

/// The first names, such as ` ('audit', 'billing' and 2 more)`. Empty without names.
fn in_brackets(groups: &[String]) -> String {
    const NAMED: usize = 3;
    let named: Vec<_> = groups.iter().take(NAMED).map(|name| format!("'{}'", name.escape_debug())).collect();

    match groups.len() {
        0 => String::new(),
        1..=NAMED => format!(" ({})", named.join(", ")),
        all => format!(" ({} and {} more)", named.join(", "), all - NAMED),
    }
}
