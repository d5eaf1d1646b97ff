//! The commands for the files of a manager.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Subcommand;
use flotilla_ops::flags::data_dir::{self, MANAGER};
use flotilla_ops::flags::recover::RecoverArgs;

use crate::migrate::{self, Role};

/// Check, migrate or recover the files of a manager.
#[derive(Subcommand)]
pub enum LogCommand {
    /// Check all files in a data directory. Only reads, so the manager may be running. Exit codes: 0 sound, 1 damaged, 2
    /// the directory cannot be checked.
    Verify {
        /// The data directory of a manager.
        data_dir: PathBuf,
        /// Print JSON instead of text.
        #[arg(long)]
        json: bool,
    },
    /// Convert a data directory of an earlier version to the current format.
    ///
    /// Stop all nodes of the cluster first, and migrate each directory. If the command is interrupted, run it again. Exit
    /// codes: 0 converted or already current, 1 damaged, 2 the directory cannot be migrated.
    Migrate {
        /// The data directory of a stopped manager.
        data_dir: PathBuf,
    },
    /// Let the metadata go on with the copy on this disk, after most of the managers' disks are lost for good.
    ///
    /// What only the lost disks had is lost. Stop the manager and one broker first. Without --yes, no group changes. Exit codes: 0
    /// done or shown, 1 nothing needs this disk, 2 the directory cannot be used.
    Recover {
        /// The directory, and the disks that are lost.
        #[command(flatten)]
        args: RecoverArgs,
        /// The data directory of a stopped broker, or a copy of it. The manager takes over the metadata that it lacks. Use
        /// the broker that has the newest.
        #[arg(long, value_name = "BROKER_DIR", required_unless_present = "no_broker")]
        metadata_of: Option<PathBuf>,
        /// Go on without the metadata of a broker. Brokers that know more than this disk will refuse the managers.
        #[arg(long, conflicts_with = "metadata_of")]
        no_broker: bool,
    },
}

impl LogCommand {
    /// Runs the command, and prints its result or its error.
    pub fn run(self) -> ExitCode {
        match self {
            Self::Verify { data_dir, json } => raft_net::verify_log(&data_dir::of(&data_dir, MANAGER), json),
            Self::Migrate { data_dir } => migrate::run(&data_dir::of(&data_dir, MANAGER), Role::Manager),
            Self::Recover { args, metadata_of, .. } => args.run(MANAGER, metadata_of),
        }
    }
}
