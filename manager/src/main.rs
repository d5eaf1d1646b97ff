//! The `manager` binary.
#![forbid(unsafe_code)]

fn main() -> std::process::ExitCode {
    manager::cli::main()
}
