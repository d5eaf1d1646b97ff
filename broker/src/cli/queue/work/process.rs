//! The process that runs one job: its start, its end, and what its exit status means.

use std::io::{self, Read, Write};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{ChildStderr, Command, ExitStatus, Stdio};
use std::thread;
use std::time::Duration;

use broker_client::share_consumer::{LockedJob, Verdict};
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::sync::{oneshot, watch};
use tokio::time::timeout;

use super::family::{Family, MARK};
use super::reason::Tail;
use super::stop::ignores;
use super::{input, variables};
use crate::cli::args::WorkArgs;
use crate::cli::failure::Failure;

/// How long to wait for the end of standard error after the command has ended. A child may keep the pipe open.
const DRAIN_WITHIN: Duration = Duration::from_millis(250);

pub(super) struct Process {
    family: Family,
    grace: Duration,
    exit: oneshot::Receiver<io::Result<ExitStatus>>,
    status: Option<io::Result<ExitStatus>>,
    tail: watch::Receiver<Tail>,
}

impl Process {
    /// Starts the command, and passes its process group to `started` as early as possible.
    pub(super) fn start(
        args: &WorkArgs,
        (queue, job): (&str, &LockedJob),
        mark: String,
        started: impl FnOnce(Pid),
    ) -> Result<Self, Failure> {
        let input = input::containing(job.record.value.as_deref().unwrap_or_default())
            .map_err(|why| Failure::new(format!("cannot store the input of job {}: {why}", job.id())))?;

        let mut command = Command::new(&args.command[0]);
        command.args(&args.command[1..]).stdin(input).stderr(Stdio::piped());
        variables::set(&mut command, queue, job);
        command.env(MARK, &mark);
        // Ctrl-C in a terminal must not reach the command, which is to finish its job.
        command.process_group(0);

        let failure = |why| Failure::new(format!("cannot run '{}': {why}", args.command[0].display()));
        let mut child = command.spawn().map_err(failure)?;
        let group = Pid::from_child(&child);
        started(group);

        let stderr = child.stderr.take().expect("it is piped");
        let (written, tail) = watch::channel(Tail::default());
        let (exited, exit) = oneshot::channel();
        let threads = thread::Builder::new()
            .spawn(move || forward(stderr, &written))
            .and_then(|_| thread::Builder::new().spawn(move || drop(exited.send(child.wait()))));
        if let Err(why) = threads {
            let _ = kill_process_group(group, Signal::KILL);
            return Err(failure(why));
        }
        Ok(Self { family: Family { groups: vec![group], mark }, grace: args.grace, exit, status: None, tail })
    }

    /// Whether the command is running, and ignores SIGTERM.
    pub(super) fn ignores_termination(&self) -> bool {
        self.family.groups.first().and_then(|leader| ignores(leader.as_raw_nonzero(), Signal::TERM))
            == Some(true)
    }

    /// Whether a signal that asks a process to stop has ended the command. A shell then exits with 128 plus the signal.
    pub(super) fn was_terminated(&self) -> bool {
        let Some(Ok(status)) = self.status else { return false };
        let signal = status.signal().or(status.code().map(|code| code - 128));
        [Signal::TERM, Signal::INT, Signal::HUP].iter().any(|stop| Some(stop.as_raw()) == signal)
    }

    /// Waits until the command has ended. It can be cancelled.
    pub(super) async fn ended(&mut self) {
        if self.status.is_none() {
            self.status = Some((&mut self.exit).await.unwrap_or_else(|why| Err(io::Error::other(why))));
        }
    }

    /// Stops the command and whatever the command has started.
    pub(super) async fn stop(&mut self) {
        let family = self.family.clone();
        let grace = self.grace;
        let (stopped, wait) = oneshot::channel();

        // The runtime has too few blocking threads for the grace periods of all commands.
        let _ = thread::Builder::new().spawn(move || {
            family.stop(grace);
            let _ = stopped.send(());
        });
        if wait.await.is_err() {
            self.family.clone().stop(Duration::ZERO);
        }

        self.ended().await;
        self.drain().await;
    }

    /// What the command's own exit means for the job.
    pub(super) async fn verdict(&mut self, args: &WorkArgs) -> Verdict {
        self.ended().await;
        let is_drained = self.drain().await;

        let status = self.status.as_ref().expect("it has ended");
        let code = status.as_ref().ok().and_then(ExitStatus::code);
        let reason = self.reason(&match (code, status) {
            (Some(0), _) => return Verdict::Accept,
            (Some(code), _) => format!("exit status {code}"),
            (None, Ok(status)) => format!("killed by signal {}", status.signal().unwrap_or_default()),
            (None, Err(why)) => format!("cannot wait for the command: {why}"),
        });

        // Children must not run beside the next attempt. A search of all processes is too slow for every failure.
        self.family.forget_empty_groups();
        if !is_drained || !self.family.groups.is_empty() {
            self.stop().await;
        }

        match code {
            Some(_) if code == args.postpone_status => Verdict::Postpone(args.postpone_for),
            Some(_) if code == args.reject_status => Verdict::Reject(reason),
            _ => Verdict::Release(reason),
        }
    }

    pub(super) fn reason(&self, cause: &str) -> String {
        self.tail.borrow().reason(cause)
    }

    /// Waits a moment for the end of standard error. Returns whether the end has come.
    async fn drain(&mut self) -> bool {
        timeout(DRAIN_WITHIN, self.tail.wait_for(|_| false)).await.is_ok()
    }
}

/// Copies the command's standard error to that of the worker, and keeps the tail.
fn forward(mut stderr: ChildStderr, tail: &watch::Sender<Tail>) {
    let mut buffer = [0; 8 << 10];
    while let Ok(length @ 1..) = stderr.read(&mut buffer) {
        tail.send_modify(|tail| tail.push(&buffer[..length]));
        let _ = io::stderr().write_all(&buffer[..length]);
    }
}
