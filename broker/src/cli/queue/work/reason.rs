//! Turns the end of a command's standard error into the reason for a failure.

use broker_core::service::share::{REASON_BYTES_MAX, without_colours, without_middle};

/// Enough for a deep stack trace and the message above it.
const KEPT_BYTES: usize = 64 << 10;
/// How much of a long line is kept, if the reason must be shortened.
const LINE_BYTES: usize = 243;
const SEPARATOR: &str = " | ";

/// The last bytes of standard error.
#[derive(Default)]
pub(super) struct Tail(Vec<u8>);

impl Tail {
    pub(super) fn push(&mut self, output: &[u8]) {
        self.0.extend_from_slice(output);
        if self.0.len() > 2 * KEPT_BYTES {
            self.0.drain(..self.0.len() - KEPT_BYTES);
        }
    }

    /// One line that consists of `cause` and as much of the tail as a broker stores.
    pub(super) fn reason(&self, cause: &str) -> String {
        let text = without_colours(&String::from_utf8_lossy(&self.0));
        let mut lines: Vec<_> = text.split(['\n', '\r']).filter(|line| !line.trim().is_empty()).collect();
        let whole = lines.iter().map(|line| line.trim()).collect::<Vec<_>>().join(SEPARATOR);
        let Some(last) = lines.pop() else { return cause.to_owned() };

        let space = REASON_BYTES_MAX.saturating_sub(cause.len() + ": ".len());
        if whole.len() <= space {
            return format!("{cause}: {whole}");
        }

        // The frames of a stack trace are indented, and would displace the message. Only the first frame is kept.
        lines.dedup_by(|next, first| next.starts_with([' ', '\t']) && first.starts_with([' ', '\t']));
        lines.push(last);
        let short: Vec<_> = lines.iter().map(|line| without_middle(line.trim(), LINE_BYTES)).collect();
        format!("{cause}: {}", end_of(&short.join(SEPARATOR), space))
    }
}

/// The last `bytes` of a text, including an ellipsis if the text is longer.
fn end_of(text: &str, bytes: usize) -> String {
    if text.len() <= bytes {
        return text.to_owned();
    }

    let first = text.len() - bytes.saturating_sub('…'.len_utf8());
    format!("…{}", (first..text.len()).find_map(|at| text.get(at..)).unwrap_or_default())
}
