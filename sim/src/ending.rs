//! How a command of the simulator ends, and its exit code. A code means the same for every command and both tiers.

use std::fmt;
use std::path::Path;

/// How a command ended. The discriminants are the exit codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Ending {
    /// The command did its work, and no invariant was broken.
    Clean = 0,
    /// An invariant was broken. The output names it.
    Violated = 1,
    /// The command line is wrong, or a file that it names has a mistake.
    WrongUsage = 2,
    /// No invariant was broken where one should have been, or no seed reached some rare path.
    NotReached = 3,
    /// A file or the output could not be read or written.
    NoAnswer = 4,
}

impl Ending {
    /// The part of `--help` about exit codes.
    pub const HELP: &'static str = "\
Exit codes:
  0  done, and no invariant was violated
  1  an invariant was violated; the output names it
  2  wrong usage of the command line, or a mistake in a script or table
  3  an expected violation did not occur (a mutant survived, a seed to shrink is clean), or a rare path was never reached
  4  a file or the output could not be read or written

If the output pipe is closed, `run`, `replay`, `shrink` and `bench` exit with 0, and commands that report a verdict with 4.";

    /// The ending of a run in which an invariant was broken, or no invariant was.
    pub fn of_violation(is_broken: bool) -> Self {
        if is_broken { Self::Violated } else { Self::Clean }
    }

    /// The exit code of the process.
    pub fn code(self) -> u8 {
        self as u8
    }
}

/// Why a command did not run, and what to do about it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The exit code that it leads to.
    pub ending: Ending,
    why: String,
}

impl Failure {
    /// The command line or a file has a mistake.
    pub fn usage(why: impl Into<String>) -> Self {
        Self { ending: Ending::WrongUsage, why: why.into() }
    }

    pub(crate) fn cannot_read(path: &Path, error: &std::io::Error, advice: &str) -> Self {
        Self { ending: Ending::NoAnswer, why: format!("cannot read {}: {error}; {advice}", path.display()) }
    }

    pub(crate) fn cannot_write(path: &Path, error: &std::io::Error) -> Self {
        let why = format!(
            "cannot write {}: {error}; name a file in a folder that exists and may be written to",
            path.display()
        );
        Self { ending: Ending::NoAnswer, why }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.why)
    }
}

impl std::error::Error for Failure {}
