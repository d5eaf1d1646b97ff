//! A progress bar on standard error. It is shown only on a terminal.

use std::fmt::Display;
use std::io::{self, IsTerminal, Write};

/// The width of the bar, in characters.
const WIDTH: u128 = 30;

/// Draws the bar and its caption over the current line. `fill` stands for the part that is not done.
pub fn show(done: u128, total: u128, fill: &str, caption: impl Display) {
    draw(&format!("\r{} {caption}\x1b[K", bar(done, total, fill)));
}

/// Leaves the bar on the screen, and begins a new line.
pub fn finish() {
    draw("\n");
}

/// Erases the bar.
pub fn clear() {
    draw("\r\x1b[K");
}

fn bar(done: u128, total: u128, fill: &str) -> String {
    let done = (WIDTH * done / total.max(1)).min(WIDTH);
    format!("[{}{}]", "#".repeat(done as usize), fill.repeat((WIDTH - done) as usize))
}

fn draw(text: &str) {
    if io::stderr().is_terminal() {
        let _ = io::stderr().write_all(text.as_bytes());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bar_keeps_its_width() {
        assert_eq!(bar(0, 0, "-"), "[------------------------------]");
        assert_eq!(bar(1, 3, "."), "[##########....................]");
        assert_eq!(bar(4, 3, "."), "[##############################]");
    }
}
