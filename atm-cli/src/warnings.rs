//! Keeps the warnings of the Raft libraries away from the prompt, until the person at the ATM types `status`.
//!
//! The ATM reports the same events in its own words, such as "ATM 2 is unreachable." Errors appear at once.

use std::collections::VecDeque;
use std::io::{self, Write};

use parking_lot::Mutex;
use tracing::{Level, Metadata};
use tracing_subscriber::fmt::writer::MakeWriterExt;

use crate::prompt::{self, LogLines};

/// Older warnings are dropped.
const MAX_HELD: usize = 10;

static HELD: Mutex<VecDeque<String>> = Mutex::new(VecDeque::new());

/// Starts the log of an ATM whose standard error is the screen of the prompt.
///
/// # Panics
/// If the process already has a log.
pub fn log_beside_prompt() {
    let is_held = |event: &Metadata<'_>| {
        prompt::has_started() && *event.level() == Level::WARN && event.target().starts_with("raft_")
    };
    let writer = (|| Holder).with_filter(is_held).or_else(|| LogLines);

    let format = tracing_subscriber::fmt().with_target(false).with_ansi(false);
    format.with_max_level(Level::WARN).with_writer(writer).init();
}

/// Removes and returns the held warnings, the oldest first.
pub(crate) fn take() -> VecDeque<String> {
    std::mem::take(&mut HELD.lock())
}

/// Each write must be one whole warning.
struct Holder;

impl Write for Holder {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let mut held = HELD.lock();
        if held.len() == MAX_HELD {
            held.pop_front();
        }

        held.push_back(String::from_utf8_lossy(line).trim_end().to_owned());
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
