//! Reads the commands that are typed at this ATM, from a terminal or from a pipe.
//!
//! Reading blocks, so it happens in a separate thread. That thread reads the next line only after the caller has
//! answered the last one, so no lines queue up.

use std::io::{self, BufRead};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use tokio::sync::{mpsc, oneshot};

use crate::command::{CommandError, MAX_LINE_BYTES};

/// A line that was typed.
#[derive(Debug)]
pub struct Typed {
    /// The text, or [`CommandError::TooLong`].
    pub line: Result<String, CommandError>,
    /// Drop this when the reply is printed. Then the next line is read.
    pub answered: oneshot::Sender<()>,
}

/// The reading thread's end of the channel.
pub struct Typing {
    lines: mpsc::Sender<Typed>,
}

/// The caller's end of the channel.
pub struct Console {
    lines: mpsc::Receiver<Typed>,
    hang_up: Arc<AtomicBool>,
}

impl Console {
    /// Runs `read` in a new thread. `read` must return soon after the flag becomes true.
    ///
    /// # Errors
    /// When the system refuses a thread.
    pub fn open(read: impl FnOnce(Typing, Arc<AtomicBool>) + Send + 'static) -> io::Result<Self> {
        let (sender, lines) = mpsc::channel(1);
        let hang_up = Arc::new(AtomicBool::new(false));
        let flag = hang_up.clone();
        std::thread::Builder::new()
            .name("console".to_owned())
            .spawn(move || read(Typing { lines: sender }, flag))?;
        Ok(Self { lines, hang_up })
    }

    /// Waits for the next line. Returns `None` at the end of the input.
    pub async fn next(&mut self) -> Option<Typed> {
        self.lines.recv().await
    }

    /// Tells the reading thread to end. Call it before you answer the last line, so that no prompt appears after it.
    pub fn hang_up(&self) {
        self.hang_up.store(true, std::sync::atomic::Ordering::Relaxed);
    }

    /// Tells the reading thread to end, and waits until it has restored the terminal.
    pub async fn close(mut self) {
        self.hang_up();
        while self.lines.recv().await.is_some() {}
    }
}

impl Typing {
    /// Sends a line to the caller and waits for the answer. Returns false when the console is closed.
    pub fn pass(&self, line: Result<String, CommandError>) -> bool {
        let (answered, wait) = oneshot::channel();
        let passed = self.lines.blocking_send(Typed { line, answered }).is_ok();
        // The caller drops its end to answer.
        let _ = wait.blocking_recv();
        passed
    }
}

/// Reads a pipe or file to its end, and passes on every line, so that the caller can number them.
pub fn read_lines(mut input: impl BufRead, typing: &Typing) -> io::Result<()> {
    while let Some(line) = read_line(&mut input)? {
        if !typing.pass(line) {
            break;
        }
    }
    Ok(())
}

/// Reads a line, but keeps at most [`MAX_LINE_BYTES`] of it. Returns `None` at the end of the input. Invalid UTF-8
/// becomes U+FFFD, which no command contains.
fn read_line(input: &mut impl BufRead) -> io::Result<Option<Result<String, CommandError>>> {
    let mut line = Vec::new();
    let (mut read_any, mut too_long) = (false, false);
    loop {
        let buffer = match input.fill_buf() {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            buffer => buffer?,
        };
        read_any |= !buffer.is_empty();
        let (part, used, ended) = match buffer.iter().position(|&byte| byte == b'\n') {
            Some(end) => (&buffer[..end], end + 1, true),
            None => (buffer, buffer.len(), buffer.is_empty()),
        };
        if line.len() + part.len() > MAX_LINE_BYTES {
            too_long = true;
        } else {
            line.extend_from_slice(part);
        }
        input.consume(used);
        if ended {
            let text = || String::from_utf8_lossy(&line).into_owned();
            return Ok(read_any.then(|| if too_long { Err(CommandError::TooLong) } else { Ok(text()) }));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all(input: &[u8]) -> Vec<Result<String, CommandError>> {
        // A small buffer, so that lines span several.
        let mut input = io::BufReader::with_capacity(7, input);
        std::iter::from_fn(|| read_line(&mut input).unwrap()).collect()
    }

    #[test]
    fn every_line_is_read_even_if_the_last_has_no_line_end() {
        let line = |text: &str| Ok(text.to_owned());
        assert_eq!(all(b""), []);
        assert_eq!(all(b"\n\n"), [line(""), line("")]);
        assert_eq!(all(b"status\nbalance alice"), [line("status"), line("balance alice")]);
        assert_eq!(all(b"\xff\n"), [line("\u{fffd}")]);
    }

    #[test]
    fn a_line_that_is_too_long_is_dropped_and_the_next_is_read() {
        let mut input = vec![b'x'; MAX_LINE_BYTES + 1];
        input.extend_from_slice(b"\nstatus\n");
        assert_eq!(all(&input), [Err(CommandError::TooLong), Ok("status".to_owned())]);
    }

    #[tokio::test]
    async fn the_next_line_is_read_after_the_last_is_answered() {
        let mut console = Console::open(|typing, _| {
            read_lines(&b"one\n\n  \ntwo\n"[..], &typing).unwrap();
        })
        .unwrap();
        for expected in ["one", "", "  ", "two"] {
            let typed = console.next().await.unwrap();
            assert_eq!(typed.line, Ok(expected.to_owned()));
            assert!(console.lines.try_recv().is_err(), "the next line must wait for the answer");
        }
        assert!(console.next().await.is_none());
    }
}
