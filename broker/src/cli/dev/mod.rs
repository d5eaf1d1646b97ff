//! `flotilla dev`: runs a whole cluster on this machine, to try things out. `flotilla dev kill 2` and others break it.

mod control;
mod welcome;

use std::io::Write;
use std::path::PathBuf;
use std::process::Command;

use flotilla_ops::process::StopSignals;
use raft_core::NodeId;
use tempfile::TempDir;

use super::args::{ClusterArgs, DevArgs, DevCommand};
use super::failure::Failure;
use super::on_runtime;
use super::verify::Beside;
use crate::dev::{DevConfig, DevError, DevPorts, NodeOptions, Supervisor, local, run_node, say};

/// Runs a cluster or one of its nodes, or asks a running cluster for something.
pub(super) fn run(args: DevArgs) -> Result<(), Failure> {
    let (action, node) = match args.command {
        None => return on_runtime(run_cluster(args.cluster, args.verify)),
        Some(DevCommand::Node { id, cluster }) => {
            let data = cluster.data.clone().unwrap_or_default();
            return on_runtime(async {
                run_node(&config(&cluster, data), NodeId::new(id), options(&cluster)?).await.map_err(
                    |error| match error {
                        // The supervisor writes the node's name before each line.
                        DevError::Broker { why, .. } => Failure::new(why.to_string()),
                        DevError::Manager { why, .. } => Failure::new(why.to_string()),
                        error => error.into(),
                    },
                )
            });
        }
        Some(DevCommand::Kill(node)) => ("kill", node),
        Some(DevCommand::Start(node)) => ("start", node),
        Some(DevCommand::Pause(node)) => ("pause", node),
        Some(DevCommand::Resume(node)) => ("resume", node),
        Some(DevCommand::Cut(node)) => ("cut", node),
        Some(DevCommand::Heal(node)) => ("heal", node),
    };
    control::act(action, &node)
}

/// Reads the files that the flags name.
fn options(args: &ClusterArgs) -> Result<NodeOptions, Failure> {
    Ok(NodeOptions {
        allowed_hosts: args.allow_host.clone(),
        backup: args.bucket.load().map_err(Failure::new)?,
        schemas: args.schemas.load().map_err(Failure::new)?,
    })
}

/// Runs a cluster until SIGINT or SIGTERM, then stops it cleanly.
async fn run_cluster(args: ClusterArgs, verifies: bool) -> Result<(), Failure> {
    let mut stop = StopSignals::listen()?;
    options(&args)?;
    let program =
        std::env::current_exe().map_err(|why| Failure::new(format!("cannot find this program: {why}")))?;
    let (data, temporary) = data_dir(args.data.clone())?;
    let config = config(&args, data.clone());
    let welcome = welcome::text(&config, temporary.is_none());
    let (test, bootstrap) = (Beside::default(), bootstrap(&config));
    let flags = ClusterArgs { data: Some(data), ..args }.to_flags();
    let command = |id: NodeId| {
        let mut command = Command::new(&program);
        command.args(["dev", "node", &id.to_string()]).args(&flags);
        command
    };
    let found = test.clone();
    let mut supervisor = Supervisor::new(config, command, Box::new(move || found.found()));
    let running = async {
        supervisor.start().await?;
        let mut out = std::io::stdout().lock();
        out.write_all(welcome.as_bytes())?;
        out.flush()?;
        drop(out);
        if verifies {
            test.begin(bootstrap);
        }
        Err(supervisor.run().await.into())
    };
    let ended = tokio::select! {
        ended = running => ended,
        () = stop.next() => {
            say("Stopping.");
            Ok(())
        }
    };
    test.end();
    supervisor.stop().await;
    if let Some(temporary) = temporary {
        temporary.close().map_err(|why| Failure::new(format!("cannot remove the temporary data: {why}")))?;
    }
    ended
}

fn config(args: &ClusterArgs, data: PathBuf) -> DevConfig {
    DevConfig { ports: ports(args), data, default_partitions: args.default_partitions }
}

fn ports(args: &ClusterArgs) -> DevPorts {
    match args.base_port {
        Some(base) => DevPorts::from_base(base, args.brokers),
        None => DevPorts::from_firsts(
            args.brokers,
            args.kafka_port,
            args.peer_port,
            args.manager_port,
            args.http_port,
            args.queue_port,
        ),
    }
}

/// The Kafka addresses of all brokers.
fn bootstrap(config: &DevConfig) -> String {
    let addresses = config.ports.brokers.iter().map(|ports| local(ports.kafka).to_string());
    addresses.collect::<Vec<_>>().join(",")
}

/// The data directory. If the user named none, it is a temporary one, which is removed at the end.
fn data_dir(requested: Option<PathBuf>) -> Result<(PathBuf, Option<TempDir>), Failure> {
    if let Some(data) = requested {
        return Ok((data, None));
    }
    let temporary = tempfile::Builder::new().prefix("broker-dev-").tempdir().map_err(|why| {
        Failure::new(format!("cannot create a temporary directory: {why}")).hint("choose one with --data DIR")
    })?;
    Ok((temporary.path().to_path_buf(), Some(temporary)))
}

impl From<DevError> for Failure {
    fn from(error: DevError) -> Self {
        let failure = Failure::new(error.to_string());
        match error {
            DevError::Port(taken) => failure.hint(format!(
                "stop the process that uses it, choose other ports with {} PORT, or move all ports with \
                 --base-port PORT",
                taken.flag
            )),
            DevError::FewerBrokers { held, .. } => {
                failure.hint(format!("use --brokers {held} or more, or another directory with --data"))
            }
            DevError::Refused(_) => {
                failure.hint("use a --data directory that only `flotilla dev` has written to")
            }
            DevError::Ended(_) => failure.hint("see the log lines above for details"),
            DevError::NotReady(_) => failure.hint("run `RUST_LOG=info flotilla dev` to see why"),
            _ => failure,
        }
    }
}
