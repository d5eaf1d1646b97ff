//! Output of commands whose reader may have gone, as in `flotilla cluster partitions 2>&1 | head -1`.
//!
//! `println!` and `eprintln!` panic on a closed pipe, so commands use [`print()`] and [`note!`](crate::note) instead.

use std::fmt::{Arguments, Display};
use std::io::{self, ErrorKind, Write};
use std::sync::atomic::{AtomicBool, Ordering};

use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::{Errno, retry_on_intr};
use tokio::sync::oneshot;

use crate::log_queue;

/// The target of notes in a log.
pub(crate) const NOTES: &str = "flotilla::note";

static ARE_NOTES_LOGGED: AtomicBool = AtomicBool::new(false);

/// Writes a result to standard output. A closed pipe is not an error.
///
/// # Errors
/// Any other error, such as a full disk.
pub fn print(text: impl Display) -> io::Result<()> {
    let mut out = io::stdout().lock();
    match write!(out, "{text}").and_then(|()| out.flush()) {
        Err(why) if why.kind() == ErrorKind::BrokenPipe => Ok(()),
        result => result.map_err(|why| io::Error::new(why.kind(), format!("cannot print the result: {why}"))),
    }
}

/// Waits until standard output is a pipe or a socket that its reader has closed. Never returns for a file.
pub async fn closed() {
    let (sender, closed) = oneshot::channel();
    std::thread::spawn(move || {
        if wait_for_hangup() == Ok(true) {
            let _ = sender.send(());
        }
    });

    if closed.await.is_err() {
        std::future::pending().await
    }
}

fn wait_for_hangup() -> Result<bool, Errno> {
    let output = io::stdout();
    let mut watched = [PollFd::new(&output, PollFlags::HUP)];

    retry_on_intr(|| poll(&mut watched, None))?;
    Ok(watched[0].revents().intersects(PollFlags::HUP | PollFlags::ERR))
}

/// Sends notes to the log from now on, so that every line on standard error has the log's format.
pub(crate) fn log_notes() {
    ARE_NOTES_LOGGED.store(true, Ordering::Relaxed);
}

pub(crate) fn are_notes_logged() -> bool {
    ARE_NOTES_LOGGED.load(Ordering::Relaxed)
}

/// See [`note!`](crate::note).
pub fn note(line: Arguments<'_>) {
    let line = line.to_string();
    if !are_notes_logged() {
        log_queue::write((line + "\n").as_bytes());
        log_queue::flush();
    } else if let Some(error) = ["Error: ", "error: "].iter().find_map(|label| line.strip_prefix(label)) {
        tracing::error!(target: NOTES, "{error}");
    } else {
        tracing::info!(target: NOTES, "{line}");
    }
}

/// Writes a line to standard error like `eprintln!`, but ignores errors: there is nowhere left to report them.
#[macro_export]
macro_rules! note {
    ($($format:tt)*) => {
        $crate::output::note(format_args!($($format)*))
    };
}
