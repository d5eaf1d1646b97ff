//! The command line: parses flags, and runs a manager until a signal stops it, asks one, or checks files.
//!
//! Exit codes: 0 done, stopped on request or healthy; 1 failed or not healthy; 2 wrong usage.

mod certs;
mod operator;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context;
use clap::builder::TypedValueParser;
use clap::{Args, CommandFactory, Parser, Subcommand};
use flotilla_ops::flags::recover::RecoverArgs;
use flotilla_ops::flags::trust::TrustArgs;
use flotilla_ops::http::guard::AllowedHost;
use flotilla_ops::input::http_address;
use flotilla_ops::note;
use flotilla_ops::process::{StopSignals, log_to_stderr};
use flotilla_ops::task::ServerRuntime;
use manager::admin::{client, token};
use manager::controller::reassign::DEFAULT_RESTORE_AFTER;
use manager::serve::{Manager, ManagerConfig};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use raft_core::NodeId;
use raft_net::{Founders, HostPort};

const EXAMPLES: &str = "\
Examples:
  Three managers on one machine, each in its own terminal:
    M=101=127.0.0.1:7101,102=127.0.0.1:7102,103=127.0.0.1:7103
    manager serve --id 101 --listen 127.0.0.1:7101 --http 127.0.0.1:8101 --managers $M --data m101
    manager serve --id 102 --listen 127.0.0.1:7102 --http 127.0.0.1:8102 --managers $M --data m102
    manager serve --id 103 --listen 127.0.0.1:7103 --http 127.0.0.1:8103 --managers $M --data m103

  Broker 3 has lost its disk and runs with an empty data directory. Give it its partitions again:
    manager replace 3 --http 127.0.0.1:8101

  Is the cluster healthy, and may I stop broker 2 now?
    manager status

  Take broker 2 out of the cluster for good, and keep all copies:
    manager drain 2
    manager decommission 2

Logs go to standard error. RUST_LOG sets the level, as in RUST_LOG=debug.";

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
    Serve(Serve),
    /// Say whether the cluster is healthy, why not, and what to do.
    ///
    /// Exit codes: 0 healthy, 1 not healthy or no answer, 2 wrong usage.
    Status(Status),
    /// List the partitions: their leaders, replicas and complete copies.
    Partitions {
        #[command(flatten)]
        status: Status,
        /// Only those without a leader or with too few copies. Exit codes: 0 if there are none, 1 if there are some.
        #[arg(long)]
        problems: bool,
    },
    /// List the brokers with their addresses, and what they hold.
    Brokers(Status),
    /// Print what has happened in the cluster, as one manager has seen it since it started. Times are in UTC.
    Events {
        #[command(flatten)]
        status: Status,
        /// Also print what happens from now on, until Ctrl-C.
        #[arg(long)]
        follow: bool,
    },
    /// Say which copies and leaders the managers move next, or why they move nothing. They do it by themselves.
    Rebalance {
        #[command(flatten)]
        status: Status,
        /// Only print it. There is no other way.
        #[arg(long, required = true)]
        dry_run: bool,
    },
    /// Move all partitions of a broker to others.
    ///
    /// Waits until the last one has moved. If you end the command before, the cluster goes on.
    Drain(Drain),
    /// Remove a broker that holds no partition any more. Its disk can never return.
    Decommission(Node),
    /// Let a broker or manager that has lost its disk continue with a new one.
    ///
    /// Start it with an empty data directory first. The others then send it their data. The old disk loses its vote, and that
    /// of a broker can never return. For a manager, ask another one.
    Replace(Node),
    /// Say whether clients of the queue must log in.
    ///
    /// With `on`, a client without a login can do nothing, and a user only what rules allow (`broker acl`). This needs a
    /// superuser, who may do everything.
    Access {
        /// Whether they must.
        #[arg(value_name = "on|off", value_parser = ["on", "off"])]
        state: String,
        #[command(flatten)]
        to: Managers,
    },
    /// Let a user do everything, whatever the rules say.
    Superuser {
        /// The user: see `broker user create`. The name in a client's certificate is one, too.
        name: String,
        /// The user may do only what rules allow again.
        #[arg(long)]
        undo: bool,
        /// Take the name exactly as typed, even if it looks like a list or starts with User:.
        #[arg(long)]
        literal: bool,
        #[command(flatten)]
        to: Managers,
    },
    /// Make the certificates with which nodes and clients know each other.
    ///
    /// For a small cluster, this is all that you need: an authority of your own, and a certificate for each node. Keep ca.key
    /// away from the nodes. A thief of it can make a certificate for any node and any user.
    #[command(subcommand)]
    Certs(certs::Command),
    /// Check the files of a manager.
    #[command(subcommand)]
    Log(LogCommand),
    #[command(flatten)]
    Manual(flotilla_ops::flags::manual::ManualCommand),
}

#[derive(Subcommand)]
enum LogCommand {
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

#[derive(Args, Clone)]
struct Managers {
    /// The HTTP addresses of managers. The first one that can answer does.
    #[arg(
        long,
        value_name = "HOST:PORT,...",
        value_delimiter = ',',
        value_parser = http_address,
        default_value = "127.0.0.1:8101,127.0.0.1:8102,127.0.0.1:8103"
    )]
    http: Vec<HostPort>,
    /// The folder with the certificate of the managers' authority (ca.pem), if they were started with --certs.
    #[arg(long, value_name = "DIR")]
    certs: Option<PathBuf>,
    /// A copy of the managers' token file. You need it for changes, and for everything once clients must log in, but only if
    /// none of the managers runs on this machine.
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
}

impl Managers {
    fn open(self) -> anyhow::Result<client::Managers> {
        let managers = client::Managers::new(self.http, self.certs.as_deref())?;
        let Some(file) = self.token_file else { return Ok(managers) };
        let token = token::read(&file).with_context(|| format!("cannot use {}", file.display()))?;
        Ok(managers.with_token(&token))
    }

    /// Asks for a change.
    fn tell(self, request: &str) -> anyhow::Result<ExitCode> {
        operator::tell(&self.open()?, request)
    }
}

#[derive(Args)]
struct Status {
    #[command(flatten)]
    managers: Managers,
    /// Print JSON instead of text.
    #[arg(long)]
    json: bool,
}

#[derive(Args)]
struct Node {
    /// The node id.
    #[arg(value_name = "ID", value_parser = clap::value_parser!(u64).map(NodeId::new))]
    id: NodeId,
    #[command(flatten)]
    to: Managers,
}

#[derive(Args)]
struct Drain {
    #[command(flatten)]
    broker: Node,
    /// Let the broker take partitions again.
    #[arg(long)]
    undo: bool,
    /// Do not wait until the partitions have moved.
    #[arg(long)]
    no_wait: bool,
}

#[derive(Args)]
#[command(before_help = EXAMPLES)]
struct Serve {
    /// The node id of this manager. No other manager or broker has it, and --managers lists it.
    #[arg(long, value_name = "ID", value_parser = clap::value_parser!(u64).map(NodeId::new))]
    id: NodeId,
    /// The address to listen on for other nodes.
    #[arg(long, value_name = "IP:PORT")]
    listen: SocketAddr,
    /// The address to listen on for HTTP: the console, and the commands of operators. Anyone who reaches it can read.
    #[arg(long, value_name = "IP:PORT", default_value = "127.0.0.1:8101")]
    http: SocketAddr,
    /// A file with the token that changes over HTTP need. It is created if it does not exist. Without this flag it is
    /// admin-token in the data directory.
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// All managers, including this one. Pass the same list to each of them.
    #[arg(long, value_name = "ID=HOST:PORT,...")]
    managers: Founders,
    /// The data directory. It is created if it does not exist.
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
    /// Accept a data directory that was copied. Use this once, for the newest copy, when the original will never run
    /// again.
    #[arg(long)]
    moved: bool,
    /// A broker that is away for this many seconds loses its replicas to other brokers. Use the same on all managers.
    #[arg(long, value_name = "SECONDS", default_value_t = DEFAULT_RESTORE_AFTER.as_secs(),
          value_parser = clap::value_parser!(u64).range(1..))]
    restore_after: u64,
    /// HTTP addresses of brokers (`broker serve --http`). The console then shows consumer groups.
    #[arg(long, value_name = "HOST:PORT,...", value_delimiter = ',', value_parser = http_address)]
    broker_http: Vec<HostPort>,
    /// Also accept HTTP requests for these host names, or for all names in a domain, as in *.example.com. IP addresses, names
    /// without a dot and the names in the certificate are always accepted.
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    allow_host: Vec<AllowedHost>,
    #[command(flatten)]
    trust: TrustArgs,
}

fn superuser(name: &str, undo: bool, literal: bool, to: Managers) -> anyhow::Result<ExitCode> {
    let name = utf8_percent_encode(name, NON_ALPHANUMERIC);
    let query = if literal { "?literal" } else { "" };
    to.tell(&format!("{} /v1/superusers/{name}{query}", if undo { "DELETE" } else { "PUT" }))
}

fn look(
    status: Status,
    show: impl FnOnce(&client::Managers, bool) -> anyhow::Result<ExitCode>,
) -> anyhow::Result<ExitCode> {
    show(&status.managers.open()?, status.json)
}

fn drain(broker: Node, no_wait: bool) -> anyhow::Result<ExitCode> {
    let (id, managers) = (broker.id, broker.to.clone());
    let begun = broker.to.tell(&format!("PUT /v1/brokers/{id}/draining"))?;
    if no_wait { Ok(begun) } else { operator::wait_until_drained(&managers.open()?, id) }
}

pub(crate) fn main() -> ExitCode {
    let ended = match Cli::parse().command {
        Command::Serve(flags) => return serve(flags),
        Command::Log(LogCommand::Verify { data_dir, json }) => return raft_net::verify_log(&data_dir, json),
        Command::Log(LogCommand::Migrate { data_dir }) => {
            return manager::migrate::run(&data_dir, manager::migrate::Role::Manager);
        }
        Command::Log(LogCommand::Recover { args, metadata_of, .. }) => return args.run(metadata_of),
        Command::Certs(command) => command.run(),
        Command::Manual(command) => return command.run(Cli::command()),
        Command::Drain(Drain { broker, undo: false, no_wait }) => drain(broker, no_wait),
        Command::Drain(Drain { broker, undo: true, .. }) => {
            let request = format!("DELETE /v1/brokers/{}/draining", broker.id);
            broker.to.tell(&request)
        }
        Command::Decommission(node) => {
            let request = format!("DELETE /v1/brokers/{}", node.id);
            node.to.tell(&request)
        }
        Command::Replace(node) => {
            let request = format!("PUT /v1/nodes/{}/disk", node.id);
            node.to.tell(&request)
        }
        Command::Access { state, to } => {
            to.tell(&format!("{} /v1/access", if state == "on" { "PUT" } else { "DELETE" }))
        }
        Command::Superuser { name, undo, literal, to } => superuser(&name, undo, literal, to),
        Command::Status(status) => look(status, operator::status),
        Command::Partitions { status, problems: true } => look(status, operator::problems),
        Command::Partitions { status, problems: false } => look(status, operator::partitions),
        Command::Brokers(status) => look(status, operator::brokers),
        Command::Events { status, follow } => {
            look(status, |managers, json| operator::events(managers, json, follow))
        }
        Command::Rebalance { status, .. } => look(status, operator::rebalance),
    };
    ended.unwrap_or_else(|error| {
        note!("error: {error:#}");
        ExitCode::FAILURE
    })
}

fn serve(flags: Serve) -> ExitCode {
    log_to_stderr(tracing::Level::INFO.into());
    raft_net::open_files::raise_limit();
    match ServerRuntime::new().context("cannot start threads").and_then(|runtime| runtime.run(run(flags))) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            note!("error: {error:#}");
            let usage = error.downcast_ref::<manager::serve::ServeError>().is_some_and(|e| e.is_usage());
            ExitCode::from(if usage { 2 } else { 1 })
        }
    }
}

async fn run(flags: Serve) -> anyhow::Result<()> {
    let mut stop = StopSignals::listen()?;
    let Serve {
        id,
        listen,
        http,
        managers,
        data,
        moved,
        restore_after,
        token_file,
        broker_http,
        allow_host,
        trust,
    } = flags;
    let (trust, scheme) = (trust.load(id)?, if trust.certs.is_some() { "https" } else { "http" });
    let restore_after = Duration::from_secs(restore_after);
    let raft = raft_core::Options::default();
    let config = ManagerConfig {
        id,
        listen,
        http,
        managers,
        dir: data.clone(),
        moved,
        restore_after,
        token_file,
        broker_http,
        trust,
        raft,
    };
    let manager = tokio::select! {
        started = manager::serve::run_with_hosts(config, allow_host, None) => started?,
        () = stop.next() => return Ok(()),
    };
    let Manager { peer_addr, http_addr, .. } = &manager;
    note!("manager {id} is ready: peers on {peer_addr}, {scheme}://{http_addr}, data in {}", data.display());
    tokio::select! {
        () = stop.next() => {}
        () = manager.ended() => anyhow::bail!("manager {id} stopped by itself: the log above says why"),
    }
    note!("manager {id} is stopping");
    manager.hand_over().await;
    tokio::select! {
        () = manager.stop() => Ok(()),
        () = stop.next() => anyhow::bail!("a second signal ended manager {id} before it had stopped"),
    }
}
