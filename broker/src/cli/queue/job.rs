//! The process that runs one job: its input, its last line of standard error, and what its exit status means.

use std::io::{self, Read, Write};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{ChildStderr, Command, ExitStatus, Stdio};
use std::thread;
use std::time::Duration;

use broker_client::share_consumer::{LockedJob, Verdict};
use broker_core::service::share::REASON_BYTES_MAX;
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::sync::{oneshot, watch};
use tokio::time::timeout;

use crate::cli::args::WorkArgs;
use crate::cli::failure::Failure;

/// The longest key that goes into the environment.
const KEY_BYTES_MAX: usize = 4_096;
/// How long to wait for the end of standard error after the command has ended. A process that it has started may keep the pipe open.
const DRAIN_WITHIN: Duration = Duration::from_millis(250);

pub(super) struct Process {
    group: Pid,
    exit: oneshot::Receiver<io::Result<ExitStatus>>,
    status: Option<io::Result<ExitStatus>>,
    last_line: watch::Receiver<LastLine>,
}

impl Process {
    pub(super) fn start(args: &WorkArgs, job: &LockedJob, id: &str) -> Result<Self, Failure> {
        let key = job.record.key.as_deref().and_then(|key| std::str::from_utf8(key).ok());
        let key = key.filter(|key| key.len() <= KEY_BYTES_MAX && !key.contains('\0'));

        let mut command = Command::new(&args.command[0]);
        command.args(&args.command[1..]).stdin(Stdio::piped()).stderr(Stdio::piped());
        command.env("JOB_QUEUE", &args.name).env("JOB_ID", id).env("JOB_ATTEMPT", job.attempt.to_string());
        command.env("JOB_KEY", key.unwrap_or_default());
        // Ctrl-C in a terminal must not reach the command, which is to finish its job.
        command.process_group(0);

        let failure = |why| Failure::new(format!("cannot run '{}': {why}", args.command[0].display()));
        let mut child = command.spawn().map_err(failure)?;
        let group = Pid::from_child(&child);
        let mut stdin = child.stdin.take().expect("it is piped");
        let stderr = child.stderr.take().expect("it is piped");
        let input = job.record.value.clone().unwrap_or_default();

        let (lines, last_line) = watch::channel(LastLine::default());
        let (exited, exit) = oneshot::channel();
        // The command need not read its input.
        let threads = thread::Builder::new()
            .spawn(move || drop(stdin.write_all(&input)))
            .and_then(|_| thread::Builder::new().spawn(move || forward(stderr, &lines)))
            .and_then(|_| thread::Builder::new().spawn(move || drop(exited.send(child.wait()))));
        if let Err(why) = threads {
            let _ = kill_process_group(group, Signal::KILL);
            return Err(failure(why));
        }
        Ok(Self { group, exit, status: None, last_line })
    }

    /// Waits until the command has ended. It can be cancelled.
    pub(super) async fn ended(&mut self) {
        if self.status.is_none() {
            self.status = Some((&mut self.exit).await.unwrap_or_else(|why| Err(io::Error::other(why))));
        }
    }

    /// What the result means for the job. With `killed_because`, it first kills the command and whatever that has started.
    pub(super) async fn verdict(mut self, args: &WorkArgs, killed_because: Option<&str>) -> Verdict {
        if killed_because.is_some() {
            let _ = kill_process_group(self.group, Signal::KILL);
        }
        self.ended().await;
        let _ = timeout(DRAIN_WITHIN, self.last_line.wait_for(|_| false)).await;

        let status = self.status.take().expect("it has ended");
        let code = status.as_ref().ok().and_then(ExitStatus::code);
        let cause = match (code, status, killed_because) {
            (Some(0), ..) => return Verdict::Accept,
            (Some(code), ..) if args.postpone_status == Some(code) => {
                return Verdict::Postpone(args.postpone_for);
            }
            (Some(code), ..) => format!("exit status {code}"),
            (None, _, Some(why)) => why.to_owned(),
            (None, Ok(status), None) => format!("killed by signal {}", status.signal().unwrap_or_default()),
            (None, Err(why), None) => format!("cannot wait for the command: {why}"),
        };

        let line = self.last_line.borrow().text();
        let reason = if line.is_empty() { cause } else { format!("{cause}: {line}") };
        if code.is_some() && code == args.reject_status {
            Verdict::Reject(reason)
        } else {
            Verdict::Release(reason)
        }
    }
}

/// Copies the command's standard error to that of the worker, and notes its last line.
fn forward(mut stderr: ChildStderr, lines: &watch::Sender<LastLine>) {
    let mut buffer = [0; 8 << 10];
    while let Ok(length @ 1..) = stderr.read(&mut buffer) {
        lines.send_modify(|last| last.push(&buffer[..length]));
        let _ = io::stderr().write_all(&buffer[..length]);
    }
}

/// The beginning of the last line that is not blank.
#[derive(Default)]
struct LastLine {
    bytes: Vec<u8>,
    is_complete: bool,
}

impl LastLine {
    fn push(&mut self, output: &[u8]) {
        for &byte in output {
            if matches!(byte, b'\n' | b'\r') {
                self.is_complete = true;
            } else if self.is_complete && !byte.is_ascii_whitespace() {
                *self = Self { bytes: vec![byte], is_complete: false };
            } else if !self.is_complete && self.bytes.len() < REASON_BYTES_MAX {
                self.bytes.push(byte);
            }
        }
    }

    fn text(&self) -> String {
        String::from_utf8_lossy(&self.bytes).trim().to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_line_is_the_beginning_of_the_last_one_with_text() {
        let last = |parts: &[&[u8]]| {
            let mut last = LastLine::default();
            parts.iter().for_each(|part| last.push(part));
            last.text()
        };

        assert_eq!(last(&[b"Traceback\r\n  File x\nValue", b"Error: no\r\n\n  \n"]), "ValueError: no");
        assert_eq!(last(&[b"10%\r20%\rdisk full"]), "disk full");
        assert_eq!(last(&[&[b'x'; 100_000], b"\n"]).len(), REASON_BYTES_MAX);
        assert_eq!(last(&[]), "");
    }
}
