//! Output of commands whose reader may have gone, as in `manager partitions 2>&1 | head -1`.
//!
//! `println!` and `eprintln!` panic on a closed pipe, so commands use [`print()`] and [`note!`](crate::note) instead.

use std::fmt::Display;
use std::io::{self, ErrorKind, Write};

/// Writes a result to standard output. A closed pipe is not an error.
///
/// # Errors
/// Any other error, such as a full disk.
pub fn print(text: impl Display) -> io::Result<()> {
    let mut out = io::stdout().lock();
    match write!(out, "{text}").and_then(|()| out.flush()) {
        Err(why) if why.kind() == ErrorKind::BrokenPipe => Ok(()),
        result => result.map_err(|why| io::Error::new(why.kind(), format!("cannot print the result: {why}"))),
    }
}

/// Writes a line to standard error like `eprintln!`, but ignores errors: there is nowhere left to report them.
#[macro_export]
macro_rules! note {
    ($($format:tt)*) => {{
        let _ = ::std::io::Write::write_fmt(&mut ::std::io::stderr(), format_args!("{}\n", format_args!($($format)*)));
    }};
}
