//! A node as a child process of the supervisor.
//!
//! A node never outlives the supervisor, however that ends. Its standard input closes, and then it stops. On Linux the
//! system also kills it at once, even if it is paused (`PR_SET_PDEATHSIG`). The system does so when the *thread* ends that
//! started the process: see [`NodeProcess::start`].
//!
//! Each node has a process group of its own, so that Ctrl-C in a terminal reaches only the supervisor. When that ends, the
//! group is orphaned, and POSIX systems end a paused process in an orphaned group with SIGHUP.

use std::io;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::task::{Context, Poll};

use flotilla_ops::{log_queue, task};
use rustix::io::retry_on_intr;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use super::pipes::{self, Order, Report};

/// A node that runs or is paused.
pub(super) struct NodeProcess {
    child: Child,
    /// Dropped when the node should stop.
    orders: Option<mpsc::Sender<Order>>,
    reports: mpsc::Receiver<Report>,
    /// The reports so far that tell how far the node's start has come.
    reached: Vec<Report>,
    /// Passes the node's log on, and returns its last line.
    log: JoinHandle<Option<String>>,
}

/// How a process has ended.
pub(super) struct Ended {
    pub(super) status: io::Result<ExitStatus>,
    pub(super) last_line: Option<String>,
}

impl NodeProcess {
    /// Starts a node. `name` stands before each line of its log. Call this only on the main thread: the node is killed when
    /// the calling thread ends.
    pub(super) fn start(mut command: Command, name: String) -> io::Result<Self> {
        command.process_group(0).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn()?;
        let pipes = (child.stdin.take(), child.stdout.take(), child.stderr.take());
        let (Some(stdin), Some(stdout), Some(stderr)) = pipes else {
            return Err(io::Error::other("the process has no pipes"));
        };
        let mut lines = pipes::lines(stderr.into())?;
        let log = task::spawn("node log", async move {
            let mut last = None;
            while let Some(line) = pipes::next_line(&mut lines).await {
                log_queue::write(format!("{name}: {line}\n").as_bytes());
                last = Some(line);
            }
            last
        });
        let orders = Some(pipes::write_to(stdin.into())?);
        let reports = pipes::read_from(stdout.into())?;
        Ok(Self { child, orders, reports, reached: Vec::new(), log })
    }

    /// The next report. `None` after the process has ended.
    pub(super) fn poll_report(&mut self, context: &mut Context<'_>) -> Poll<Option<Report>> {
        let report = self.reports.poll_recv(context);
        if let Poll::Ready(Some(
            step @ (Report::Begun | Report::Listening | Report::Serving | Report::Ready),
        )) = report
        {
            self.reached.push(step);
        }
        report
    }

    /// Whether the node has reported this step of its start.
    pub(super) fn has_reached(&self, step: Report) -> bool {
        self.reached.contains(&step)
    }

    pub(super) fn tell(&self, order: Order) {
        if let Some(orders) = &self.orders {
            let _ = orders.try_send(order);
        }
    }

    /// Returns when the process is frozen.
    pub(super) fn pause(&self) -> io::Result<()> {
        if !self.has_reached(Report::Begun) {
            // A paused process cannot ask the system to be killed with this one.
            return Err(io::Error::other("the node has only just started: try again"));
        }
        self.signal(Signal::STOP)?;

        // The threads stop a moment after the signal. NOWAIT leaves an exit status for `ended` to collect.
        let stopped = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        retry_on_intr(|| waitid(WaitId::Pid(Pid::from_child(&self.child)), stopped))?;
        Ok(())
    }

    pub(super) fn resume(&self) -> io::Result<()> {
        self.signal(Signal::CONT)
    }

    fn signal(&self, signal: Signal) -> io::Result<()> {
        // The process keeps its number until `wait` has returned, so the signal cannot reach another one.
        Ok(kill_process(Pid::from_child(&self.child), signal)?)
    }

    /// Kills the process, and waits until it is gone.
    pub(super) fn kill(mut self) -> io::Result<()> {
        self.child.kill()?;
        self.child.wait()?;
        Ok(())
    }

    /// Lets the node finish its requests and writes, and end.
    pub(super) fn begin_stop(&mut self) {
        self.orders = None;
        let _ = self.resume();
    }

    /// Waits until the process has ended. Call this once.
    pub(super) async fn ended(&mut self) -> Ended {
        while self.reports.recv().await.is_some() {}
        let last_line = (&mut self.log).await.ok().flatten();
        Ended { status: self.child.wait(), last_line }
    }
}
