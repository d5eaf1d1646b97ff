//! The error message of a command: what happened and why, then what to do about it.

use std::process::ExitCode;
use std::{fmt, io};

use flotilla_ops::input::AmbiguousName;
use flotilla_ops::note;
use flotilla_ops::process::SignalError;
use flotilla_ops::table::is_hidden;

/// Why a command failed.
#[derive(Debug, PartialEq, Eq)]
pub struct Failure {
    what: String,
    hint: Option<String>,
    quiet: bool,
    code: u8,
}

impl Failure {
    /// `what` says what happened and why, in one sentence without a full stop.
    pub fn new(what: impl Into<String>) -> Self {
        Self { what: what.into(), hint: None, quiet: false, code: 1 }
    }

    /// Adds what to do about it.
    pub fn hint(mut self, hint: impl Into<String>) -> Self {
        self.hint = Some(hint.into());
        self
    }

    /// Replaces the exit code 1.
    pub(super) fn code(mut self, code: u8) -> Self {
        self.code = code;
        self
    }

    /// Prints the error and returns the exit code.
    pub fn report(self) -> ExitCode {
        if self.quiet {
            return ExitCode::SUCCESS;
        }
        // Names in it may come from other clients.
        note!("Error: {}", printable(&self.what));
        if let Some(hint) = self.hint {
            note!("Hint: {}", printable(&hint));
        }
        ExitCode::from(self.code)
    }
}

pub(super) fn printable(text: &str) -> String {
    text.replace(|c| c != '\n' && is_hidden(c), "?")
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.what)
    }
}

impl From<io::Error> for Failure {
    /// An error while writing to standard output. A closed pipe is no failure: its reader (`head`, say) has seen
    /// enough.
    fn from(error: io::Error) -> Self {
        let quiet = error.kind() == io::ErrorKind::BrokenPipe;
        Self { quiet, ..Self::new(format!("cannot write the result: {error}")) }
    }
}

impl From<SignalError> for Failure {
    fn from(error: SignalError) -> Self {
        Self::new(error.to_string())
    }
}

impl From<AmbiguousName> for Failure {
    fn from(error: AmbiguousName) -> Self {
        Self::new(error.to_string())
    }
}
