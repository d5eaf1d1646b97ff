//! The reason that a worker gives for a failure, as it is stored and shown.

/// The longest reason of a failure, in bytes. It stays in the replicated state until its dead letter is written.
pub const REASON_BYTES_MAX: usize = 512;

const ELLIPSIS: &str = "…";

/// A reason without colour codes, and within [`REASON_BYTES_MAX`].
pub(super) fn as_stored(reason: &str) -> String {
    without_middle(&without_colours(reason), REASON_BYTES_MAX)
}

/// A text without the escape sequences that control a terminal.
pub fn without_colours(text: &str) -> String {
    anstream::adapter::strip_str(text).to_string()
}

/// Shortens a text to `bytes`, with an ellipsis in the middle. The error is at the start of some stack traces, and at
/// the end of others.
pub fn without_middle(text: &str, bytes: usize) -> String {
    if text.len() <= bytes {
        return text.to_owned();
    }

    let kept = bytes.saturating_sub(ELLIPSIS.len());
    let start = (0..=kept / 2).rev().find_map(|at| text.get(..at)).unwrap_or_default();
    let end =
        (text.len() - (kept - start.len())..text.len()).find_map(|at| text.get(at..)).unwrap_or_default();
    format!("{start}{ELLIPSIS}{end}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_reason_keeps_both_ends_and_no_colours() {
        assert_eq!(as_stored("\x1b[1;31mKeyError\x1b[0m: 'to'\n"), "KeyError: 'to'\n");
        assert_eq!(as_stored(&"x".repeat(REASON_BYTES_MAX)).len(), REASON_BYTES_MAX);

        let long = as_stored(&format!("Traceback {} KeyError", "é".repeat(900)));
        assert!(
            long.starts_with("Traceback é") && long.contains("é…é") && long.ends_with("é KeyError"),
            "{long}"
        );
        assert!((REASON_BYTES_MAX - 1..=REASON_BYTES_MAX).contains(&long.len()));
    }
}
