//! `flotilla`: the server and all commands in one program.
//!
//! The commands for the queue are those of [`broker::cli`], and the ones under `cluster` those of [`manager::cli`]. This crate
//! adds what only the one program has:
//!
//! | module | holds |
//! |---|---|
//! | [`settings`] | each setting of a server once, as its flag, its variable and its key in the config file |
//! | [`layers`] | file, environment and flags, in this order |
//! | [`kafka_variables`] | the variables of Kafka's container images, as an optional lowest layer |
//! | [`elasticmq`] | the queues and the port in a config file of ElasticMQ |
//! | [`plan`] | the nodes that the settings describe, with all derived defaults |
//! | [`serve`], [`reload`] | runs them, and reads the settings again at SIGHUP |
//! | [`ephemeral`] | free ports and a temporary directory, for the node of a test |
//! | [`profile`], [`target`] | addresses and credentials for the commands that are clients |
//! | [`subject`] | `--topic` and `--group` as Kafka's tools take them |
#![forbid(unsafe_code)]

mod data_marker;
mod elasticmq;
mod ephemeral;
mod file;
mod kafka_variables;
mod layers;
mod listeners;
mod plan;
mod profile;
mod reload;
mod serve;
mod settings;
mod subject;
mod target;
mod unknown;

use std::path::PathBuf;
use std::process::ExitCode;

use broker::cli::QueueCommand;
use broker::dev::InitialTopic;
use clap::{ArgMatches, Args, CommandFactory, FromArgMatches, Parser, Subcommand};
use flotilla_ops::flags::manual::ManualCommand;
use flotilla_ops::{note, output};
use manager::cli::{CertsCommand, ClusterCommand, LogCommand, RollArgs};

use crate::kafka_variables::KafkaVariables;
use crate::layers::{ConfigArgs, Environment, Layers};
use crate::listeners::Described;
use crate::plan::Plan;
use crate::reload::Reloader;

#[global_allocator]
static ALLOCATOR: broker::allocator::Allocator = broker::allocator::Allocator;

const EXAMPLES: &str = "\
Examples:
  flotilla dev                                     run a local test cluster
  flotilla serve                                   run a durable single node on 127.0.0.1:9092
  flotilla serve --ephemeral                       run a temporary node on free ports, for a test
  flotilla serve --config flotilla.toml            run a node of a cluster
  flotilla topic create orders -p 6 -c retention.ms=7d
  echo 'ann:paid' | flotilla produce orders -K :
  flotilla consume orders --last 10 -f '%D %k=%v\\n'
  flotilla group list                              list consumer groups and their lag
  flotilla cluster status                          show the cluster's health, and how to fix problems";

/// The exit code for wrong usage, as in clap.
const USAGE: u8 = 2;

/// A durable, replicated queue for Kafka clients.
#[derive(Parser)]
#[command(name = "flotilla", version = env!("VERSION_WITH_COMMIT"), before_help = EXAMPLES)]
struct Cli {
    /// Use the cluster addresses and credentials from this profile in ~/.config/flotilla/profiles.toml. Default:
    /// FLOTILLA_PROFILE, or else the profile `default`.
    #[arg(long, value_name = "NAME", global = true, display_order = 1000)]
    profile: Option<String>,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run a broker, a manager or both, until SIGTERM or Ctrl-C. Without any settings, run a single-node cluster on this
    /// machine.
    ///
    /// Each flag can also be set in the config file or as an environment variable. For example, --default-replicas is the
    /// key default-replicas and the variable FLOTILLA_DEFAULT_REPLICAS. A variable overrides the file, and a flag overrides
    /// both.
    ///
    /// The config file and the environment can also set cluster configs, such as log.retention.ms or
    /// FLOTILLA_NUM_PARTITIONS: see `flotilla cluster config`. SIGHUP reloads the config file.
    Serve(Serve),
    /// Check the settings of `serve`.
    #[command(subcommand)]
    Config(ConfigCommand),
    #[command(flatten)]
    Queue(Box<QueueCommand>),
    /// Show the health of the cluster, and add, replace and remove nodes. These commands connect to any manager.
    #[command(subcommand)]
    Cluster(Cluster),
    #[command(subcommand)]
    Certs(CertsCommand),
    #[command(flatten)]
    Manual(ManualCommand),
}

#[derive(Args)]
struct Serve {
    /// Run a single node for a test, on free ports and in a temporary directory that is removed when the node stops.
    /// Once the node is ready, print one line of JSON with the fields kafka, gateway, admin and data. The node stops
    /// when the reader of that line closes the pipe. This flag has no variable and no key in the config file.
    #[arg(long, conflicts_with = "data")]
    ephemeral: bool,
    /// With --ephemeral: create this topic at the start, such as users:3:cleanup.policy=compact. May be repeated.
    #[arg(long, value_name = "NAME[:PARTITIONS][:CONFIG=VALUE]", requires = "ephemeral")]
    topic: Vec<InitialTopic>,
    #[command(flatten)]
    config: ConfigArgs,
}

#[derive(Subcommand)]
enum ConfigCommand {
    /// Print the settings that `serve` would use with the same flags, and the source of each value. No node is started.
    ///
    /// Exit codes: 0 valid, 2 not valid.
    Check(Check),
}

#[derive(Args)]
struct Check {
    #[command(flatten)]
    config: ConfigArgs,
    /// Print JSON instead of TOML.
    #[arg(long)]
    json: bool,
}

#[derive(Subcommand)]
enum Cluster {
    #[command(flatten)]
    Running(ClusterCommand),
    #[command(subcommand)]
    Log(LogCommand),
    /// Replace the outdated pods of a cluster in Kubernetes, and wait until the cluster is available. The Helm chart
    /// runs this command.
    #[command(hide = true)]
    Roll(RollArgs),
}

fn main() -> ExitCode {
    broker::allocator::allow_requested_huge_pages();
    // The image has links with these names, in place of two more programs.
    let called = std::env::args_os().next().map(PathBuf::from).unwrap_or_default();
    match called.file_name().and_then(|name| name.to_str()) {
        Some("broker" | broker::cli::JOB_GUARD) => broker::cli::main(),
        Some("manager") => manager::cli::main(),
        _ => run().unwrap_or_else(|why| {
            note!("error: {why}");
            ExitCode::from(USAGE)
        }),
    }
}

/// The error is that of a setting or a profile.
fn run() -> Result<ExitCode, String> {
    let environment = layers::environment();
    let program = Cli::command();
    let args = subject::as_argument(&program, std::env::args_os().collect());
    let args = profile::of_source(args, &environment)?;
    let (program, doubts) = profile::apply(program, args.iter().cloned(), &environment)?;
    let matches =
        program.try_get_matches_from(args).unwrap_or_else(|error| broker::cli::exit_for_usage(error));
    doubts.check(leaf(&matches))?;
    Ok(match Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit()).command {
        Command::Serve(Serve { ephemeral, topic, config }) => {
            let read = || read_layers(&config, leaf(&matches), &environment);
            let started = read()?;
            started.print_notes();

            let settings = started.settings()?;
            let topics = [topic, started.topics.clone()].concat();
            let default_log_level = ephemeral::default_log_level().filter(|_| ephemeral);
            let reloader = Reloader { started, read: Box::new(read), default_log_level };

            if ephemeral {
                ephemeral::run(settings, topics, &reloader)?
            } else {
                let ready = settings.kafka_variables.then(|| kafka_variables::ready_line(settings.id));
                let mut plan = Plan::new(settings)?;
                plan.topics = topics;
                serve::run(plan, &reloader, ready)
            }
        }
        Command::Config(ConfigCommand::Check(Check { config, json })) => {
            let mut layers = read_layers(&config, leaf(&matches), &environment)?;
            layers.print_notes();

            let plan = Plan::new(layers.settings()?)?;
            layers.explain_cluster_configs();
            layers.add_defaults(plan.derived());
            layers.add_memory(flotilla_ops::memory::Memory::detect());

            for warning in plan.listeners.iter().filter_map(Described::warning).chain(plan.key_warning()) {
                note!("{warning}");
            }
            for dir in plan.open_directories() {
                note!(
                    "Warning: other accounts can read {}. The node closes the directory when it starts, so run \
                     programs that read the directory as its owner or as root.",
                    dir.display()
                );
            }
            for text in plan.access_notes() {
                note!("{text}");
            }
            if let Some(text) = plan.denials_note() {
                note!("{text}");
            }
            let shown = if json { layers.to_json(&plan.listeners) } else { layers.to_toml(&plan.listeners) };
            output::print(shown).map_err(|why| why.to_string())?;
            ExitCode::SUCCESS
        }
        Command::Queue(command) => command.run(),
        Command::Cluster(Cluster::Running(command)) => command.run(),
        Command::Cluster(Cluster::Log(command)) => command.run(),
        Command::Cluster(Cluster::Roll(args)) => args.run(),
        Command::Certs(command) => command.run(),
        Command::Manual(command) => command.run(Cli::command()),
    })
}

fn read_layers(config: &ConfigArgs, flags: &ArgMatches, environment: &Environment) -> Result<Layers, String> {
    let mut layers = Layers::read(config, flags, environment)?;
    layers.add_kafka_variables(KafkaVariables::new(layers::variables()))?;
    Ok(layers)
}

/// The matches of the innermost command.
fn leaf(matches: &ArgMatches) -> &ArgMatches {
    matches.subcommand().map_or(matches, |(_, inner)| leaf(inner))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_commands_are_consistent() {
        Cli::command().debug_assert();
    }
}
