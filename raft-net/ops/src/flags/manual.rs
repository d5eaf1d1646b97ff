//! The commands `completions` and `man` of `manager` and `broker`. clap generates both from the flags.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Command, Subcommand};
use clap_complete::Shell;

use crate::{note, output};

/// The commands with which a program describes itself.
#[derive(Debug, Subcommand)]
pub enum ManualCommand {
    /// Print a shell completion script.
    Completions {
        /// The shell to generate the script for.
        shell: Shell,
    },
    /// Write a man page for each command.
    Man {
        /// The directory for the man pages, such as /usr/local/share/man/man1. It is created if it does not exist.
        dir: PathBuf,
    },
}

impl ManualCommand {
    /// Describes `program`. Prints an error if that fails.
    pub fn run(self, mut program: Command) -> ExitCode {
        let written = match self {
            Self::Completions { shell } => {
                // The generator panics if it cannot write, so it writes to memory.
                let (name, mut script) = (program.get_name().to_owned(), Vec::new());
                clap_complete::generate(shell, &mut program, name, &mut script);
                output::print(String::from_utf8_lossy(&script)).map_err(|why| why.to_string())
            }
            Self::Man { dir } => std::fs::create_dir_all(&dir)
                .and_then(|()| clap_mangen::generate_to(program, &dir))
                .map_err(|why| format!("cannot write to {}: {why}. Choose another directory", dir.display())),
        };
        let Err(why) = written else { return ExitCode::SUCCESS };
        note!("error: {why}");
        ExitCode::FAILURE
    }
}
