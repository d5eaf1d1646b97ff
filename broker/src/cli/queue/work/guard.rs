//! The guard: one process beside each worker, which stops the commands once the worker has ended, even by SIGKILL.
//!
//! The guard is this program under another name. The worker sends it the process group of each command through a
//! socket, which the kernel closes when the worker ends.
//!
//! The guard has its own session and its own name, so a signal reaches the guard only if its sender addresses every
//! process, as systemd does by default. That tells the worker that its commands were interrupted.

use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, ExitCode, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use flotilla_ops::note;
use rustix::process::Pid;
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use uuid::Uuid;

use super::family::Family;

/// The name under which the program acts as the guard of `queue work`.
pub const JOB_GUARD: &str = "job-guard";
/// How often the guard forgets the commands that have ended.
const FORGET_EVERY: Duration = Duration::from_millis(100);
/// How long a command may take to appear in /proc, if the worker died while starting the command.
const START_WITHIN: Duration = Duration::from_millis(100);
/// Sent in place of a process group when the worker exits in an orderly way.
const FINISHED: i32 = 0;
/// Sent in place of a process group to ask whether the guard has got a signal. The answer is one byte.
const QUESTION: i32 = -1;
/// How long the guard may take to answer.
const ANSWER_WITHIN: Duration = Duration::from_secs(5);

/// The worker's handle to its guard.
pub(super) struct Guard {
    process: Child,
    socket: UnixStream,
    worker: Uuid,
    grace: Duration,
}

impl Guard {
    pub(super) fn start(worker: Uuid, grace: Duration) -> io::Result<Self> {
        let (socket, other_end) = UnixStream::pair()?;
        let process = Command::new(this_program())
            .arg0(JOB_GUARD)
            .args([worker.to_string(), grace.as_millis().to_string()])
            .stdin(OwnedFd::from(other_end))
            .stdout(Stdio::null())
            .spawn()?;

        let mut guard = Self { process, socket, worker, grace };
        guard.socket.read_exact(&mut [0])?;
        guard.socket.set_read_timeout(Some(ANSWER_WITHIN))?;
        Ok(guard)
    }

    pub(super) fn watch(&mut self, group: Pid) {
        // If the guard is gone, `revive` notices.
        let _ = self.socket.write_all(&group.as_raw_nonzero().get().to_ne_bytes());
    }

    /// Whether the guard has got a signal to stop. A signal that was sent before the call is never missed.
    pub(super) fn was_signalled(&mut self) -> bool {
        let mut answer = [0];
        let asked =
            self.socket.write_all(&QUESTION.to_ne_bytes()).and_then(|()| self.socket.read_exact(&mut answer));

        // A late answer would be taken for that of the next question.
        if asked.is_err() {
            self.discard();
        }
        answer == [1]
    }

    /// Kills the guard, so that [`revive`](Self::revive) starts a guard that has got no signal.
    pub(super) fn discard(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }

    /// Replaces a guard that was killed. The new guard finds the running commands by their mark.
    pub(super) fn revive(&mut self) -> io::Result<()> {
        if !matches!(self.process.try_wait(), Ok(None)) {
            *self = Self::start(self.worker, self.grace)?;
        }
        Ok(())
    }

    /// Blocks until the guard has stopped whatever the commands have left running.
    pub(super) fn finish(&mut self) {
        let _ = self.socket.write_all(&FINISHED.to_ne_bytes());
        let _ = self.process.wait();
    }
}

fn this_program() -> PathBuf {
    // This link survives an upgrade of the file, and gives the guard a name that `killall flotilla` does not match.
    let link = PathBuf::from("/proc/self/exe");
    if link.exists() {
        return link;
    }
    std::env::current_exe().unwrap_or_else(|_| std::env::args_os().next().unwrap_or_default().into())
}

/// Runs this process as a guard.
pub(in crate::cli) fn main() -> ExitCode {
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            note!("error: the guard of `queue work` failed: {why}");
            ExitCode::FAILURE
        }
    }
}

fn run() -> Result<(), Box<dyn std::error::Error>> {
    let argument = |at| std::env::args_os().nth(at).unwrap_or_default().to_string_lossy().into_owned();
    let worker: Uuid = argument(1).parse()?;
    let grace = Duration::from_millis(argument(2).parse().unwrap_or(u64::MAX));

    // The signals that end the worker must not end the guard.
    rustix::process::setsid()?;
    let was_signalled = Arc::new(AtomicBool::new(false));
    for signal in [SIGTERM, SIGINT, SIGHUP] {
        signal_hook::flag::register(signal, was_signalled.clone())?;
    }

    let mut socket = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    socket.set_read_timeout(Some(FORGET_EVERY))?;
    // Tells the worker that commands may start. If the worker is gone already, the next read fails too.
    let _ = socket.write_all(&[0]);

    let mut family = Family { groups: Vec::new(), mark: worker.to_string() };
    follow(&mut socket, &mut family, &was_signalled);

    // The worker was the only reader. A shell that prints "Terminated" would die of SIGPIPE before its cleanup.
    let _readers = family.open_error_pipes();
    family.stop(grace);
    Ok(())
}

/// Tracks the commands until the worker ends.
fn follow(socket: &mut UnixStream, family: &mut Family, was_signalled: &AtomicBool) {
    let mut forgotten_at = Instant::now();
    loop {
        let mut message = [0; 4];
        match socket.read_exact(&mut message).map(|()| i32::from_ne_bytes(message)) {
            Ok(QUESTION) => drop(socket.write_all(&[was_signalled.load(Ordering::SeqCst).into()])),
            Ok(..=FINISHED) => return,
            Ok(group) => family.groups.extend(Pid::from_raw(group)),
            Err(why) if why.kind() == ErrorKind::WouldBlock => {}
            Err(_) => return std::thread::sleep(START_WITHIN),
        }

        if forgotten_at.elapsed() >= FORGET_EVERY {
            family.forget_empty_groups();
            forgotten_at = Instant::now();
        }
    }
}
