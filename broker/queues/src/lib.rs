//! What a job queue is. The commands, the HTTP API and SQS only parse, authorize and print, and call this crate.
//!
//! The queue `NAME` is the topic `NAME`, the share group `NAME` that reads it, and the topic `NAME.dead` for its dead
//! letters. Nothing else marks a queue, so every Kafka client can use one.
//!
//! - [`Queues`] creates, alters, describes, pauses and deletes queues: see the folder `queue`.
//! - [`Jobs`] lists, shows, cancels and retries the jobs of any share group in one topic.
//! - [`redrive`] counts, lists, redrives and discards dead letters.
//! - [`retention`] says what a change of a topic's limits would delete.
#![forbid(unsafe_code)]

mod error;
mod id;
mod jobs;
mod paging;
mod queue;
mod queues;
pub mod redrive;
pub mod retention;
mod values;

pub use self::error::QueueError;
pub use self::id::JobId;
pub use self::jobs::Jobs;
pub use self::jobs::change::{Changed, IfRunning, NotReady, WaitCause};
pub use self::jobs::deduplication::IdentifiedJob;
pub use self::jobs::discard::Discard;
pub use self::jobs::keys::{Backlog, FirstJob, Obstacle};
pub use self::jobs::list::{Job, JobSearch};
pub use self::jobs::pages::{FailedList, JobList};
pub use self::jobs::show::JobDetails;
pub use self::paging::{Order, Paging};
pub use self::queue::alter::{Changes, QueueConfigs};
pub use self::queue::attempts::Attempts;
pub use self::queue::counts::{JobCounts, unfinished_jobs};
pub use self::queue::create::{ExactQueue, FIFO_SUFFIX, NewQueue, OnFailure};
pub use self::queue::describe::{Queue, QueueSettings};
pub use self::queue::limits::MaxRunning;
pub use self::queue::outlook::QueueOutlook;
pub use self::queue::repeats::deletion_warning;
pub use self::queue::retention::TopicChange;
pub use self::queue::summary::QueueSummary;
pub use self::queues::Queues;
pub use self::values::dead_letter_topic;
