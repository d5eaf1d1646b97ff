//! The commands of `manager`. `flotilla cluster` and `flotilla certs` have the same ones.
//!
//! Exit codes: 0 done, stopped on request or healthy; 1 failed or not healthy; 2 wrong usage.

mod certs;
mod certs_copy;
mod cluster;
mod config;
mod log;
mod operator;
mod retention;
mod roll;
mod serve;

use std::process::ExitCode;

use clap::{CommandFactory, Parser, Subcommand};
use flotilla_ops::note;

pub use self::certs::CertsCommand;
pub use self::cluster::ClusterCommand;
pub use self::log::LogCommand;
pub use self::roll::RollArgs;

const EXAMPLES: &str = "\
Examples:
  Three managers on one machine, each in its own terminal:
    M=101=127.0.0.1:7101,102=127.0.0.1:7102,103=127.0.0.1:7103
    manager serve --id 101 --listen 127.0.0.1:7101 --http 127.0.0.1:8101 --managers $M --data m101
    manager serve --id 102 --listen 127.0.0.1:7102 --http 127.0.0.1:8102 --managers $M --data m102
    manager serve --id 103 --listen 127.0.0.1:7103 --http 127.0.0.1:8103 --managers $M --data m103

  Broker 3 has lost its disk and runs with an empty data directory. Copy its partitions to the new disk:
    manager replace 3 --http 127.0.0.1:8101

  Is the cluster healthy, and may I stop broker 2 now?
    manager status

  Remove broker 2 permanently, after moving its replicas to other brokers:
    manager drain 2
    manager decommission 2

Logs go to standard error. --log-level or RUST_LOG sets the level.";

/// The control plane of a Flotilla cluster.
#[derive(Parser)]
#[command(name = "manager", version, before_help = EXAMPLES)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run one manager until it is stopped by SIGTERM or Ctrl-C.
    #[command(before_help = EXAMPLES)]
    Serve(serve::Serve),
    #[command(flatten)]
    Cluster(ClusterCommand),
    #[command(subcommand)]
    Certs(CertsCommand),
    #[command(subcommand)]
    Log(LogCommand),
    #[command(flatten)]
    Manual(flotilla_ops::flags::manual::ManualCommand),
}

/// Runs the command line of this process.
pub fn main() -> ExitCode {
    match Cli::parse().command {
        Command::Serve(flags) => serve::serve(flags),
        Command::Cluster(command) => command.run(),
        Command::Certs(command) => command.run(),
        Command::Log(command) => command.run(),
        Command::Manual(command) => command.run(Cli::command()),
    }
}

/// Prints the error of a command, if it has one.
fn report(ended: anyhow::Result<ExitCode>) -> ExitCode {
    ended.unwrap_or_else(|error| {
        note!("error: {error:#}");
        ExitCode::FAILURE
    })
}
