//! The flags of the worker that runs a command for each job.

use std::ffi::OsString;
use std::time::Duration;

use clap::{Args, value_parser};
use flotilla_ops::input::units;
use manager_metadata::configs::table::MAX_DELAY_MS;

use super::Bootstrap;

/// The flags of `flotilla queue work`.
#[derive(Clone, Debug, Args)]
pub struct WorkArgs {
    /// The queue's name. With several queues, the worker takes a job from a later queue only if no earlier queue has
    /// a job available.
    #[arg(required = true, value_name = "NAME")]
    pub names: Vec<String>,
    /// The program and its arguments, after `--`. The program gets the environment variables JOB_QUEUE, JOB_ID,
    /// JOB_IDENTITY, JOB_ATTEMPT, JOB_KEY, JOB_KEY_BASE64 and JOB_HEADER_NAME. No newline is added to the job, so in a
    /// shell use `job=$(cat)` instead of `read`.
    #[arg(last = true, required = true, value_name = "COMMAND")]
    pub command: Vec<OsString>,
    /// How many jobs run at the same time.
    #[arg(long, short, value_name = "N", default_value_t = 1, value_parser = value_parser!(u16).range(1..=256))]
    pub concurrency: u16,
    /// Exit after running this many attempts in total.
    #[arg(long, short = 'n', value_name = "N", value_parser = value_parser!(u64).range(1..))]
    pub count: Option<u64>,
    /// Stop the command if it runs longer than this, and count the attempt as failed. Default: no limit.
    #[arg(long, value_name = "DURATION", value_parser = units::seconds)]
    pub timeout: Option<Duration>,
    /// After SIGTERM or Ctrl-C, stop the commands that still run after this time. Their attempts do not count.
    /// Default: no limit.
    #[arg(long, value_name = "DURATION", value_parser = units::seconds)]
    pub stop_timeout: Option<Duration>,
    /// How long a command and its children may take to exit after SIGTERM, before they get SIGKILL. Applies after
    /// --timeout, after a lost lock, and when the worker ends.
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = units::seconds)]
    pub grace: Duration,
    /// The exit status that fails the job for good, without further attempts. The job becomes a dead letter, or is held
    /// if the queue has --on-failure hold.
    #[arg(long, value_name = "STATUS", value_parser = value_parser!(i32).range(1..=255))]
    pub reject_status: Option<i32>,
    /// The exit status that postpones the job without using up an attempt.
    #[arg(long, value_name = "STATUS", value_parser = value_parser!(i32).range(1..=255))]
    pub postpone_status: Option<i32>,
    /// How long a postponed job waits, up to 7d.
    #[arg(long, value_name = "DURATION", default_value = "1m", requires = "postpone_status", value_parser = postponement)]
    pub postpone_for: Duration,
    /// The broker to connect to.
    #[command(flatten)]
    pub at: Bootstrap,
}

fn postponement(text: &str) -> Result<Duration, String> {
    let delay = units::seconds(text).map_err(|why| why.to_string())?;
    let is_allowed = delay.as_millis() <= u128::from(MAX_DELAY_MS.unsigned_abs());
    is_allowed.then_some(delay).ok_or_else(|| "a job can be postponed by at most 7 days".to_owned())
}
