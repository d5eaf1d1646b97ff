//! Lets a person check a command: confirmations in a terminal, and what it has understood.

use std::io::{BufRead, Write};

use flotilla_ops::input::units::config_in_words;
use flotilla_ops::note;
use flotilla_ops::table::printable;

use super::failure::Failure;

/// Says on standard error what the durations and sizes among these configs mean.
pub(super) fn say_in_words(configs: &[(String, String)]) {
    for (name, value) in configs {
        if let Some(words) = config_in_words(name, value) {
            note!("{}={value} means {words}.", printable(name));
        }
    }
}

/// Asks in the terminal whether to delete something.
pub(super) fn confirmed(what: &str) -> Result<bool, Failure> {
    let _ = write!(std::io::stderr(), "Delete {what} for good? [y/N] ");
    let mut answer = String::new();
    std::io::stdin().lock().read_line(&mut answer)?;
    Ok(matches!(answer.trim().to_ascii_lowercase().as_str(), "y" | "yes"))
}
