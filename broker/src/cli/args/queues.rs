//! The commands about job queues.

use std::ffi::OsString;
use std::time::Duration;

use broker_core::record::named::DeduplicationId;
use broker_core::service::share::JobState;
use broker_queues::{Attempts, JobId, MaxRunning, OnFailure, Order};
use clap::{Args, Subcommand, value_parser};
use flotilla_ops::input::units::{self, UnitError};
use manager_metadata::configs::DeliveryRate;

use super::groups::RedriveOptions;
use super::{Bootstrap, ProduceArgs, WorkArgs};

/// The commands of `flotilla queue`.
#[derive(Debug, Subcommand)]
pub enum JobQueueCommand {
    /// Create a queue, which consists of the topic NAME, the share group NAME and the dead-letter topic NAME.dead. If the
    /// queue exists, change only the settings that you specify.
    Create(CreateQueueArgs),
    /// Send jobs to a queue. Each argument, or each line of standard input, becomes a job, without a final newline.
    /// The ids of the jobs are printed to standard error, or as part of --json.
    #[command(
        mut_arg("topic", |arg| arg.value_name("NAME").help("The queue's name")),
        mut_arg("file", |arg| arg.help("Send this whole file as one job. - is standard input. May be repeated")),
        mut_arg("records", |arg| arg.value_name("JOB").help("The jobs. If none are given, each line of standard input is a job"))
    )]
    Send(Box<SendArgs>),
    /// Run a command for each job, with the job on its standard input. Exit status 0 completes the job, and any other
    /// status fails the attempt. After SIGTERM or Ctrl-C, the worker lets the running jobs finish before it exits.
    Work(WorkArgs),
    /// List the queues with their job counts.
    List {
        /// The broker to connect to.
        #[command(flatten)]
        at: Bootstrap,
    },
    /// Show the settings of a queue, and how many jobs are waiting, delayed, running and failed. For an ordered
    /// queue, also list the held keys and the keys with the most blocked jobs, each with its first job.
    Describe {
        /// The queue's name.
        name: String,
        /// The broker to connect to.
        #[command(flatten)]
        at: Bootstrap,
    },
    /// List the unfinished jobs of a queue, with their ids, states and due times, or list its failed jobs.
    Jobs {
        /// The queue's name.
        name: String,
        /// List only the jobs in this state: waiting, blocked, delayed, running, held or failed. A delayed job is
        /// either scheduled or retrying. A job is failing until its dead letter is written. The failed jobs include
        /// the held jobs, which block their keys.
        #[arg(long, value_parser = job_filter)]
        state: Option<JobFilter>,
        /// List only the jobs with this key.
        #[arg(long, short)]
        key: Option<OsString>,
        /// List at most this many jobs.
        #[arg(long, short = 'n', value_name = "N", default_value_t = 100, value_parser = value_parser!(u32).range(1..=100_000))]
        max: u32,
        /// Sort the jobs by id, due (the oldest due job first, then the delayed jobs by their due times) or newest.
        #[arg(long, default_value = "id")]
        order: Order,
        /// List the next page. The previous page has printed this cursor, and had the same --state, --key and --order.
        #[arg(long)]
        cursor: Option<String>,
        /// The broker to connect to.
        #[command(flatten)]
        at: Bootstrap,
    },
    /// Show the state, the attempts, the reason for the last failure and the whole content of jobs.
    Show {
        /// The queue's name.
        name: String,
        /// The ids of the jobs, such as 0:17.
        #[arg(required_unless_present = "id", value_name = "JOB", value_parser = job_id)]
        jobs: Vec<JobId>,
        /// Show the job with this deduplication id.
        #[arg(long, value_name = "ID", conflicts_with = "jobs")]
        id: Option<DeduplicationId>,
        /// Print only the value of each job, byte for byte.
        #[arg(long, conflicts_with = "json")]
        raw: bool,
        /// The broker to connect to.
        #[command(flatten)]
        at: Bootstrap,
    },
    /// Make delayed or held jobs due now. Without ids, this applies to all jobs that are held, or wait after a failed
    /// attempt.
    Retry {
        /// The queue's name.
        name: String,
        /// The ids of scheduled, retrying or held jobs.
        #[arg(value_name = "JOB")]
        jobs: Vec<JobId>,
        /// Make the scheduled jobs due too.
        #[arg(long, conflicts_with = "jobs")]
        all: bool,
        /// End the locks of running jobs too, for example after their workers have died. A worker that is still alive
        /// may run its job beside the next worker.
        #[arg(long)]
        running: bool,
        /// The broker to connect to.
        #[command(flatten)]
        at: Bootstrap,
    },
    /// Cancel jobs that are waiting, blocked, scheduled, retrying or held, so that they never run.
    Cancel {
        /// The queue's name.
        name: String,
        /// The ids of the jobs, such as 0:17.
        #[arg(required_unless_present_any = ["key", "id"], value_name = "JOB", value_parser = job_id)]
        jobs: Vec<JobId>,
        /// Cancel the job with this deduplication id.
        #[arg(long, value_name = "ID", conflicts_with_all = ["jobs", "key"])]
        id: Option<DeduplicationId>,
        /// Cancel all unfinished jobs with this key.
        #[arg(long, short, conflicts_with = "jobs")]
        key: Option<OsString>,
        /// Cancel running jobs too. Their workers lose the locks, but may continue to work.
        #[arg(long)]
        running: bool,
        /// The broker to connect to.
        #[command(flatten)]
        at: Bootstrap,
    },
    /// Send the failed jobs of a queue again. Each redrive continues where the last redrive stopped. For a held job,
    /// use `queue retry` instead.
    Redrive {
        /// The queue's name. A dead-letter queue without a dead-letter topic of its own stands for all its sources.
        name: String,
        /// Which jobs to send where.
        #[command(flatten)]
        options: RedriveOptions,
        /// The broker to connect to.
        #[command(flatten)]
        at: Bootstrap,
    },
    /// Discard failed jobs, so that they never run again. Discarding a held job lets the next job of its key run. Asks
    /// for confirmation in a terminal.
    Discard {
        /// The queue's name.
        name: String,
        /// The ids from `queue jobs --state failed`, such as 0:17.
        #[arg(required_unless_present = "all", value_name = "JOB")]
        jobs: Vec<JobId>,
        /// Discard all failed jobs.
        #[arg(long, conflicts_with = "jobs")]
        all: bool,
        /// Delete without confirmation.
        #[arg(long)]
        yes: bool,
        /// The broker to connect to.
        #[command(flatten)]
        at: Bootstrap,
    },
    /// Stop delivering jobs to all workers. Running jobs finish, and the queue still accepts new jobs.
    Pause {
        /// The queue's name.
        name: String,
        /// The broker to connect to.
        #[command(flatten)]
        at: Bootstrap,
    },
    /// Deliver the jobs of a paused queue again.
    Resume {
        /// The queue's name.
        name: String,
        /// The broker to connect to.
        #[command(flatten)]
        at: Bootstrap,
    },
    /// Cancel all waiting, blocked and delayed jobs of a queue. Running jobs finish, and failed jobs are kept.
    /// Asks for confirmation in a terminal.
    Purge {
        /// The queue's name.
        name: String,
        /// Cancel the running jobs too. Their workers lose the locks, but may continue to work.
        #[arg(long)]
        running: bool,
        /// Delete without confirmation.
        #[arg(long)]
        yes: bool,
        /// The broker to connect to.
        #[command(flatten)]
        at: Bootstrap,
    },
    /// Delete a queue with all its jobs and its topic NAME.dead. Any other dead-letter topic or dead-letter queue keeps
    /// its dead letters. Stop the queue's workers first. Asks for confirmation in a terminal.
    Delete {
        /// The queue's name.
        name: String,
        /// Delete without confirmation.
        #[arg(long)]
        yes: bool,
        /// The broker to connect to.
        #[command(flatten)]
        at: Bootstrap,
    },
}

/// The flags of `flotilla queue send`.
#[derive(Debug, Args)]
pub struct SendArgs {
    /// The jobs, and where they go.
    #[command(flatten)]
    pub records: ProduceArgs,
    /// The job's deduplication id, with which the queue stores the job only once. A repeat stores nothing, and prints
    /// what has become of the first job. The queue remembers the id while the job is unfinished, and otherwise for 24
    /// hours after the send (job.id.window.ms), unless the partition exceeds job.id.max.count. Needs exactly one job.
    #[arg(long, value_name = "ID")]
    pub id: Option<DeduplicationId>,
    /// Cancel the earlier job with this --id, and store the new job in the same step. This reschedules a job, or sends
    /// a job again that has ended. A running or held job is not replaced. Use the same key as for the earlier job.
    #[arg(long, requires = "id")]
    pub replace: bool,
}

/// The flags of `flotilla queue create`.
#[derive(Debug, Args)]
pub struct CreateQueueArgs {
    /// The queue's name.
    pub name: String,
    /// Run the jobs of each key one after the other, in the order in which they were sent. Different keys run in
    /// parallel. --ordered=false turns the order off again. A name that ends in .fifo implies --ordered.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub ordered: Option<bool>,
    /// What an ordered queue does when a job is rejected or out of attempts. With hold, the job blocks its key until
    /// you retry or discard the job. With continue, the job becomes a dead letter, and the key's next job runs.
    /// Default: continue.
    #[arg(long, value_name = "hold|continue")]
    pub on_failure: Option<OnFailure>,
    /// How many attempts a job gets before it has failed for good: 1 to 1000, or unlimited. Default: 5.
    #[arg(long, value_name = "N")]
    pub attempts: Option<Attempts>,
    /// How long a job waits after its first failure. The wait doubles with each further failure. Default: 5s.
    #[arg(long, value_name = "DURATION", value_parser = millis)]
    pub backoff: Option<u64>,
    /// The longest wait between two attempts. Default: 15m.
    #[arg(long, value_name = "DURATION", value_parser = millis)]
    pub max_backoff: Option<u64>,
    /// How long a job stays locked to a worker, unless the worker renews the lock: 1s to 12h. Default: 30s.
    #[arg(long, value_name = "DURATION", value_parser = millis)]
    pub lock: Option<u64>,
    /// The maximum number of jobs that a worker locks with one fetch, or 0 for as many as the worker requests. Default: 1.
    #[arg(long, value_name = "N")]
    pub max_fetch: Option<u64>,
    /// The maximum rate at which all workers together get jobs, as in 10/s, 1/m or 500/h. Each attempt counts. Several
    /// partitions get equal shares. Default: unlimited.
    #[arg(long, value_name = "N/UNIT|unlimited")]
    pub rate: Option<DeliveryRate>,
    /// The maximum number of jobs that all workers together run at the same time: 1 to 50000. Several partitions get
    /// equal shares. Default: unlimited.
    #[arg(long, value_name = "N|unlimited")]
    pub max_running: Option<MaxRunning>,
    /// How long finished jobs are kept, or 0 to delete them at once. Unfinished jobs are not affected. Dead letters are
    /// kept as long, but for at least 14 days. Default: 14d.
    #[arg(long, value_name = "DURATION", value_parser = millis)]
    pub retention: Option<u64>,
    /// Delete each job this long after it is due, even if no worker has run it. Default: never.
    #[arg(long, value_name = "DURATION|never", value_parser = expiry)]
    pub expire_after: Option<Expiry>,
    /// The number of partitions. Default: 1.
    #[arg(long, short, value_name = "N", value_parser = value_parser!(u16).range(1..))]
    pub partitions: Option<u16>,
    /// The replication factor. Default: the cluster's default replication factor.
    #[arg(long, short, value_name = "N", value_parser = value_parser!(u8).range(1..))]
    pub replicas: Option<u8>,
    /// Run the finished jobs again, if the queue's group or its offsets were deleted.
    #[arg(long)]
    pub repeat_finished: bool,
    /// Change an existing queue without confirmation, even if that deletes unfinished jobs or dead letters.
    #[arg(long)]
    pub yes: bool,
    /// The broker to connect to.
    #[command(flatten)]
    pub at: Bootstrap,
}

/// The jobs that `flotilla queue jobs --state` selects.
#[derive(Clone, Copy, Debug)]
pub enum JobFilter {
    /// The unfinished jobs in one state.
    State(JobState),
    /// The jobs that are scheduled or retrying.
    Delayed,
    /// The held jobs, and the jobs whose dead letters await a redrive.
    Failed,
}

fn job_id(text: &str) -> Result<JobId, String> {
    text.parse().map_err(|why| format!("{why}. For a deduplication id, use --id"))
}

fn job_filter(text: &str) -> Result<JobFilter, &'static str> {
    match text.trim().to_ascii_lowercase().as_str() {
        "delayed" => Ok(JobFilter::Delayed),
        "failed" => Ok(JobFilter::Failed),
        state => state
            .parse()
            .map(JobFilter::State)
            .or(Err("use waiting, blocked, delayed, running, failed, scheduled, retrying, failing or held")),
    }
}

/// The value of `--expire-after` in milliseconds. `None` means never.
#[derive(Clone, Copy, Debug)]
pub struct Expiry(pub Option<u64>);

fn expiry(text: &str) -> Result<Expiry, UnitError> {
    if text.trim().eq_ignore_ascii_case("never") {
        Ok(Expiry(None))
    } else {
        millis(text).map(Some).map(Expiry)
    }
}

/// A duration with a unit, or 0.
fn millis(text: &str) -> Result<u64, UnitError> {
    let bare = (text.trim() == "0").then_some(Duration::from_secs(1));
    units::duration(text, bare).map(|duration| duration.as_millis() as u64)
}
