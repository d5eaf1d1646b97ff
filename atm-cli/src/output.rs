//! Printing for the subcommands of `atm`.

/// Like `println!`, but ignores a closed pipe, as after `atm audit DIR | head -1`. The exit code still tells the result.
macro_rules! outln {
    ($($arguments:tt)*) => {{
        use std::io::Write as _;
        let _ = writeln!(std::io::stdout(), $($arguments)*);
    }};
}

pub(crate) use outln;
