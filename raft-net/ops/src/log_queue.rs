//! A server's standard error, which must not block the server if its reader stalls.
//!
//! A thread writes the lines. While its queue is full, new lines are dropped and counted. A regular file has no reader
//! to wait for, so it gets each line directly.

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::sync::{Arc, OnceLock};
use std::thread::ThreadId;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use tracing::{Level, Metadata};
use tracing_subscriber::fmt::MakeWriter;

use crate::output::NOTES;

const MAX_BYTES: usize = 1 << 20;
/// How long [`flush`] waits for the reader.
const PATIENCE: Duration = Duration::from_secs(1);

static QUEUE: OnceLock<Arc<Queue>> = OnceLock::new();

/// Sends logs and notes through the queue from now on. If that is impossible, they are still written directly.
pub fn start() {
    let Ok(output) = io::stderr().as_fd().try_clone_to_owned().map(File::from) else { return };
    if output.metadata().is_ok_and(|metadata| metadata.is_file()) {
        return;
    }

    if let Ok(queue) = Queue::start(output) {
        let _ = QUEUE.set(queue);
    }
}

/// Writes one line, including its line break. Errors are ignored, because there is nowhere left to report them.
pub fn write(line: &[u8]) {
    match QUEUE.get() {
        Some(queue) => queue.push(line),
        None => drop(io::stderr().write_all(line)),
    }
}

/// Waits until the queue is empty, as a process should before it exits. Returns false if the reader is too slow.
pub fn flush() -> bool {
    QUEUE.get().is_none_or(|queue| queue.flush())
}

/// Keeps out the lines of all other threads, so that the next line of this thread is the last one of the process.
pub(crate) fn reserve() -> impl Sized {
    if let Some(queue) = QUEUE.get() {
        queue.state.lock().owner = Some(std::thread::current().id());
    }
    io::stderr().lock()
}

/// How many lines were dropped since the process started.
pub(crate) fn dropped_lines() -> u64 {
    QUEUE.get().map_or(0, |queue| queue.state.lock().dropped)
}

#[derive(Default)]
struct Queue {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    waiting: Vec<u8>,
    is_writing: bool,
    /// Whether a flush has given up since the queue was last empty. Further flushes then do not wait.
    is_stalled: bool,
    dropped: u64,
    owner: Option<ThreadId>,
}

impl Queue {
    fn start(output: impl Write + Send + 'static) -> io::Result<Arc<Self>> {
        let queue = Arc::new(Self::default());
        let shared = queue.clone();

        std::thread::Builder::new().name("log writer".to_owned()).spawn(move || shared.write_to(output))?;
        Ok(queue)
    }

    fn push(&self, line: &[u8]) {
        let mut state = self.state.lock();
        let is_reserved = state.owner.is_some_and(|owner| owner != std::thread::current().id());
        if is_reserved || state.waiting.len() + line.len() > MAX_BYTES {
            state.dropped += 1;
            return;
        }

        state.waiting.extend_from_slice(line);
        self.changed.notify_all();
    }

    fn flush(&self) -> bool {
        let mut state = self.state.lock();
        let must_wait =
            |state: &mut State| !state.is_stalled && (state.is_writing || !state.waiting.is_empty());

        self.changed.wait_while_for(&mut state, must_wait, PATIENCE);
        state.is_stalled |= must_wait(&mut state);
        !state.is_stalled
    }

    fn write_to(&self, mut output: impl Write) {
        let mut reported = 0;
        loop {
            let (lines, dropped) = self.take();

            // Processes may share a pipe, and only a short write is never interleaved with their lines.
            for line in lines.split_inclusive(|byte| *byte == b'\n') {
                let _ = output.write_all(line);
            }

            if dropped > reported {
                tracing::warn!(
                    lines = dropped - reported,
                    "log: dropped lines, because standard error was not read in time"
                );
                reported = dropped;
            }
        }
    }

    /// Waits for lines. Returns them, and the number of dropped lines so far.
    fn take(&self) -> (Vec<u8>, u64) {
        let mut state = self.state.lock();
        state.is_writing = false;
        if state.waiting.is_empty() {
            state.is_stalled = false;
            self.changed.notify_all();
        }

        self.changed.wait_while(&mut state, |state| state.waiting.is_empty());
        state.is_writing = true;
        (std::mem::take(&mut state.waiting), state.dropped)
    }
}

/// The output of the log. tracing passes it each event as one whole line.
#[derive(Clone, Copy, Default)]
pub(crate) struct LogLines {
    flushes: bool,
}

impl MakeWriter<'_> for LogLines {
    type Writer = Self;

    fn make_writer(&self) -> Self {
        *self
    }

    /// The process may exit right after an error or a note.
    fn make_writer_for(&self, event: &Metadata<'_>) -> Self {
        Self { flushes: *event.level() == Level::ERROR || event.target() == NOTES }
    }
}

impl Write for LogLines {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        write(line);
        if self.flushes {
            flush();
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader};

    use super::*;

    #[test]
    fn without_a_reader_whole_lines_are_dropped_and_counted() {
        let (reader, writer) = io::pipe().unwrap();
        let queue = Queue::start(writer).unwrap();
        let sent = 4 * MAX_BYTES / 100;

        for number in 0..sent {
            queue.push(format!("{number:099}\n").as_bytes());
        }
        assert!(!queue.flush());
        let dropped = queue.state.lock().dropped as usize;
        assert!(dropped > sent / 4, "{dropped} of {sent}");

        let mut lines = BufReader::new(reader).lines().map(Result::unwrap);
        let kept: Vec<usize> =
            lines.by_ref().take(sent - dropped).map(|line| line.parse().unwrap()).collect();
        assert_eq!(kept[0], 0);
        assert!(kept.is_sorted_by(|earlier, later| earlier < later));

        queue.push(b"later\n");
        assert_eq!(lines.next().unwrap(), "later");
    }
}
