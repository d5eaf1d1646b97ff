//! Confirmations in a terminal.

use std::io::{BufRead, Write};

use super::failure::Failure;

/// Asks in the terminal whether to delete something.
pub(super) fn confirmed(what: &str) -> Result<bool, Failure> {
    let _ = write!(std::io::stderr(), "Delete {what} for good? [y/N] ");
    let mut answer = String::new();
    std::io::stdin().lock().read_line(&mut answer)?;
    Ok(matches!(answer.trim().to_ascii_lowercase().as_str(), "y" | "yes"))
}
