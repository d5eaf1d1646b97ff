//! Prints an error in the command line.

use clap::error::{ContextKind, ContextValue, Error, ErrorKind};

/// Exits like [`Error::exit`], but does not suggest `--` for an unknown flag. A command that sends records would then
/// send the flag as a record.
pub fn exit_for_usage(mut error: Error) -> ! {
    let is_flag = matches!(
        error.get(ContextKind::InvalidArg),
        Some(ContextValue::String(word)) if word.starts_with("--")
    );

    if error.kind() == ErrorKind::UnknownArgument
        && is_flag
        && let Some(ContextValue::StyledStrs(mut tips)) = error.get(ContextKind::Suggested).cloned()
    {
        tips.retain(|tip| !tip.to_string().contains("as a value"));
        error.remove(ContextKind::Suggested);
        if !tips.is_empty() {
            error.insert(ContextKind::Suggested, ContextValue::StyledStrs(tips));
        }
    }
    error.exit()
}
