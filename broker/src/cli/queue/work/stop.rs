//! What makes a worker stop: signals, and a standard output without a reader.

use std::fmt::Display;
use std::os::fd::AsFd;
use std::time::Duration;

use flotilla_ops::note;
use flotilla_ops::process::{ReloadSignal, StopSignals};
use rustix::process::Signal;
use tokio::io::Interest;
use tokio::net::unix::pipe::Sender;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::cli::failure::Failure;

/// An output that reports no state in this time is full, and so still open.
const OUTPUT_STATE_WITHIN: Duration = Duration::from_millis(250);
/// How long after the signal for a command the same signal may reach the worker.
const SIGNAL_WITHIN: Duration = Duration::from_secs(1);

/// How far the worker is in stopping.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    #[default]
    Working,
    /// The worker takes no further job.
    Draining,
    /// `--stop-timeout` has passed, and the worker stops the running commands.
    Overdue,
    /// A second signal has arrived, which also stops the running commands.
    Now,
}

/// The stage, shared by all tasks of a worker.
#[derive(Clone, Default)]
pub(super) struct Stop(watch::Sender<Stage>);

impl Stop {
    pub(super) fn on_signals(limit: Option<Duration>) -> Result<Self, Failure> {
        let shared = Self::default();

        if let Some(limit) = limit {
            let stop = shared.clone();
            tokio::spawn(async move {
                stop.after(Stage::Draining, limit).await;
                stop.advance(Stage::Overdue);
            });
        }

        let mut signals = StopSignals::listen()?;
        let stop = shared.clone();
        tokio::spawn(async move {
            signals.next().await;
            stop.advance(Stage::Draining);
            note!("Finishing the running jobs. A second signal stops them, and returns them to the queue.");
            signals.next().await;
            stop.advance(Stage::Now);
        });

        // A closing terminal may send SIGHUP twice, so SIGHUP never counts as the second signal. A handler would undo
        // `nohup`.
        if ignores("self", Signal::HUP) == Some(false) {
            let mut hangup = ReloadSignal::listen()?;
            let stop = shared.clone();
            tokio::spawn(async move {
                hangup.next().await;
                stop.advance(Stage::Draining);
                note!("Finishing the running jobs after SIGHUP.");
            });
        }
        Ok(shared)
    }

    pub(super) fn stage(&self) -> Stage {
        *self.0.borrow()
    }

    pub(super) fn advance(&self, to: Stage) {
        self.0.send_modify(|stage| *stage = to.max(*stage));
    }

    /// Whether the worker is stopping, or begins to stop within a moment. Its own signal may arrive after a command's.
    pub(super) async fn is_near(&self) -> bool {
        timeout(SIGNAL_WITHIN, self.after(Stage::Draining, Duration::ZERO)).await.is_ok()
    }

    /// Ends `delay` after the worker has reached a stage.
    pub(super) async fn after(&self, stage: Stage, delay: Duration) {
        let _ = self.0.subscribe().wait_for(|reached| *reached >= stage).await;
        tokio::time::sleep(delay).await;
    }
}

/// Whether a process, named as in /proc, ignores a signal. Only Linux reports this.
pub(super) fn ignores(process: impl Display, signal: Signal) -> Option<bool> {
    let status = std::fs::read_to_string(format!("/proc/{process}/status")).ok()?;
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"))?;
    Some(u128::from_str_radix(mask.trim(), 16).ok()? >> (signal.as_raw() - 1) & 1 == 1)
}

/// Whether standard output, which the commands inherit, is a pipe without a reader or a closed terminal.
pub(super) async fn is_output_closed() -> bool {
    let output = std::io::stdout().as_fd().try_clone_to_owned();
    // The checked variant would refuse a terminal, and make the output non-blocking for the commands.
    let Ok(output) = output.and_then(Sender::from_owned_fd_unchecked) else {
        return false;
    };

    let state = timeout(OUTPUT_STATE_WITHIN, output.ready(Interest::WRITABLE)).await;
    matches!(state, Ok(Ok(state)) if state.is_write_closed())
}
