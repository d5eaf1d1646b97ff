//! Printing for the subcommands of `atm`.

/// Like `println!`, but ignores a closed pipe, as after `atm audit DIR | head -1`. The exit code still tells the result.
macro_rules! outln {
    ($($arguments:tt)*) => {{
        use std::io::Write as _;
        let _ = writeln!(std::io::stdout(), $($arguments)*);
    }};
}

/// Like [`outln`], for standard error.
macro_rules! errln {
    ($($arguments:tt)*) => {{
        use std::io::Write as _;
        let _ = writeln!(std::io::stderr(), $($arguments)*);
    }};
}

pub(crate) use {errln, outln};
