//! Lets a person check a command: confirmations in a terminal, and what it has understood.

use std::io::{self, BufRead, Write};

use crate::input::units::config_in_words;
use crate::note;
use crate::table::printable;

/// Follows a warning about the records that compaction deletes.
pub const WHAT_COMPACTION_KEEPS: &str =
    "A compacted topic keeps only the last record of each key, and deletes records without a key.";

/// Says on standard error what the durations and sizes among these configs mean.
pub fn say_in_words(configs: &[(String, String)]) {
    for (name, value) in configs {
        if let Some(words) = config_in_words(name, value) {
            note!("{}={value} means {words}.", printable(name));
        }
    }
}

/// Asks in the terminal whether to delete something.
///
/// # Errors
/// If standard input cannot be read.
pub fn confirmed(what: &str) -> io::Result<bool> {
    let _ = write!(io::stderr(), "Delete {what} permanently? [y/N] ");
    let mut answer = String::new();
    io::stdin().lock().read_line(&mut answer)?;
    Ok(matches!(answer.trim().to_ascii_lowercase().as_str(), "y" | "yes"))
}
