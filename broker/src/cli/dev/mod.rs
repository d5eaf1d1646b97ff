//! `flotilla dev`: runs a whole cluster on this machine, to try things out. `flotilla dev kill 2` and others break it.

mod control;
mod ephemeral;
mod welcome;

use std::cell::Cell;
use std::io::Write;
use std::path::PathBuf;
use std::process::Command;

use broker_gateway_sqs::InitialQueues;
use flotilla_ops::process::StopSignals;
use manager::admin::dev::DevControl;
use raft_core::NodeId;
use tempfile::TempDir;

use self::ephemeral::Ephemeral;
use super::args::{ClusterArgs, DevArgs, DevCommand};
use super::failure::Failure;
use super::verify::Beside;
use super::{fixture, on_runtime};
use crate::dev::{
    DevConfig, DevError, DevPorts, FIRST_BROKER, InitialTopic, NodeOptions, Starts, Supervisor, run_node, say,
};

/// Runs a cluster or one of its nodes, or asks a running cluster for something.
pub(super) fn run(args: DevArgs) -> Result<(), Failure> {
    let (action, node) = match args.command {
        None => return on_runtime(run_cluster(args.cluster, args.verify)),
        Some(DevCommand::Node { id, ports, directory, cluster }) => {
            let ports =
                DevPorts::from_list(&ports).ok_or_else(|| Failure::new("--ports lists too few ports"))?;
            return on_runtime(async {
                run_node(&config(&cluster, ports, directory), NodeId::new(id), options(&cluster)?)
                    .await
                    .map_err(|error| match error {
                        // The supervisor writes the node's name before each line.
                        DevError::Broker { why, .. } => Failure::new(why.to_string()),
                        DevError::Manager { why, .. } => Failure::new(why.to_string()),
                        DevError::Ended(why) => Failure::new(why),
                        error => error.into(),
                    })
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
    let queues: Vec<_> = args.queue.iter().flat_map(|list| list.queues.clone()).collect();

    Ok(NodeOptions {
        allowed_hosts: args.allow_host.clone(),
        backup: args.bucket.load().map_err(Failure::new)?,
        schemas: args.schemas.load().map_err(Failure::new)?,
        topics: args.topic.clone(),
        queues: InitialQueues::new(&queues, args.ephemeral).map_err(Failure::new)?,
        is_emulator: args.ephemeral,
        journal_bytes: args.ephemeral.then_some(fixture::JOURNAL_BYTES),
    })
}

/// Runs a cluster until SIGINT or SIGTERM, or until its test ends. Then stops the cluster cleanly.
async fn run_cluster(args: ClusterArgs, verifies: bool) -> Result<(), Failure> {
    let mut stop = StopSignals::listen()?;
    options(&args)?;

    let (control, asked) = DevControl::new();
    let mut temporary = None;
    let mut ephemeral = None;
    let (config, welcome, starts) = if args.ephemeral {
        let acquired = ephemeral.insert(Ephemeral::acquire(args.brokers, control).await?);
        let config = config(&args, acquired.ports.clone(), acquired.directory.path().to_owned());
        (config, acquired.addresses(), Starts::WhenServing)
    } else {
        let data = match args.data.clone() {
            Some(data) => data,
            None => temporary.insert(temporary_directory()?).path().to_owned(),
        };
        let config = config(&args, ports(&args), data);
        let welcome = welcome::text(&config, temporary.is_none());
        (config, welcome, Starts::AtOnce)
    };

    let test = Beside::default();
    let found = test.clone();
    let bootstrap = config.ports.bootstrap();
    let command = node_command(&args, &config)?;
    let mut supervisor = Supervisor::new(config, command, Box::new(move || found.found()), starts, asked);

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
        () = fixture::test_ended(), if args.ephemeral => Ok(()),
    };

    test.end();
    let stopped = supervisor.stop().await;
    if let Some(ephemeral) = ephemeral {
        ephemeral.directory.remove();
    }
    if let Some(temporary) = temporary {
        temporary.close().map_err(|why| Failure::new(format!("cannot remove the temporary data: {why}")))?;
    }
    ended.and(stopped.map_err(Failure::from))
}

/// Makes the command line of each node.
fn node_command(
    args: &ClusterArgs,
    config: &DevConfig,
) -> Result<impl Fn(NodeId) -> Command + use<>, Failure> {
    let program =
        std::env::current_exe().map_err(|why| Failure::new(format!("cannot find this program: {why}")))?;

    let mut flags = args.to_flags();
    flags.extend(config.ports.to_list().iter().map(|port| format!("--ports={port}").into()));
    flags.extend(["--directory".into(), config.data.clone().into()]);

    // Only the first process of one broker creates topics and queues, so that a restart does not bring them back.
    let queues = args.queue.iter().map(|list| format!("--queue={}", list.typed).into());
    let initial = Cell::new(args.topic.iter().map(InitialTopic::to_flag).chain(queues).collect::<Vec<_>>());

    Ok(move |id: NodeId| {
        let mut command = Command::new(&program);
        command.args(["dev", "node", &id.to_string()]).args(&flags);
        if id.as_u64() == FIRST_BROKER {
            command.args(initial.take());
        }
        command
    })
}

fn config(args: &ClusterArgs, ports: DevPorts, data: PathBuf) -> DevConfig {
    DevConfig { ports, data, default_partitions: args.default_partitions }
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

fn temporary_directory() -> Result<TempDir, Failure> {
    tempfile::Builder::new().prefix("broker-dev-").tempdir().map_err(|why| {
        Failure::new(format!("cannot create a temporary directory: {why}")).hint("choose one with --data DIR")
    })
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
