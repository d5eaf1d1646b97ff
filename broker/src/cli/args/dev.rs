//! The commands and flags of `flotilla dev`.

use std::ffi::OsString;
use std::path::PathBuf;

use broker_gateway_sqs::QueueList;
use clap::builder::RangedI64ValueParser;
use clap::{Args, Subcommand};
use flotilla_ops::flags::data_dir;
use flotilla_ops::http::guard::AllowedHost;
use flotilla_ops::input::address::{self, MANAGER_HTTP_PORT};
use raft_net::HostPort;

use super::bucket::BucketArgs;
use super::schemas::SchemaArgs;
use crate::dev::{InitialTopic, MAX_BROKERS};

/// The HTTP addresses of the managers, unless flags choose others.
pub(crate) const DEFAULT_HTTP: &str = "127.0.0.1:8101,127.0.0.1:8102,127.0.0.1:8103";

/// The flags of `flotilla dev`, or a command for the cluster that it runs.
#[derive(Clone, Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub struct DevArgs {
    /// The cluster to run.
    #[command(flatten)]
    pub cluster: ClusterArgs,
    /// Also send numbered records and read them back, and report at the end whether any were lost. You can kill nodes while
    /// the test runs.
    #[arg(long)]
    pub verify: bool,
    /// A command for a cluster that runs already.
    #[command(subcommand)]
    pub command: Option<DevCommand>,
}

/// What can be done with a node of `flotilla dev`.
#[derive(Clone, Debug, Subcommand)]
pub enum DevCommand {
    /// Kill a broker or manager with SIGKILL.
    Kill(DevNodeArgs),
    /// Restart a killed node with its existing data.
    Start(DevNodeArgs),
    /// Freeze a node with SIGSTOP.
    Pause(DevNodeArgs),
    /// Resume a paused node.
    Resume(DevNodeArgs),
    /// Disconnect a node from all other brokers and managers. Clients can still reach the node.
    Cut(DevNodeArgs),
    /// Reconnect a node that was cut off.
    Heal(DevNodeArgs),
    /// Run one node. `flotilla dev` starts each of its nodes in this way.
    #[command(hide = true)]
    Node {
        /// The node's id.
        id: u64,
        /// The ports of all nodes.
        #[arg(long, value_delimiter = ',')]
        ports: Vec<u16>,
        /// The data directory of the cluster.
        #[arg(long)]
        directory: PathBuf,
        /// The cluster to which it belongs.
        #[command(flatten)]
        cluster: Box<ClusterArgs>,
    },
}

/// One node of a running `flotilla dev`.
#[derive(Clone, Debug, Args)]
pub struct DevNodeArgs {
    /// The node's id: 1, 2 and so on for brokers, and 101 to 103 for managers.
    pub id: u64,
    /// The HTTP addresses of the managers, or the address `control` of an ephemeral cluster.
    #[arg(long, visible_alias = "admin", value_name = "HOST:PORT,...", value_delimiter = ',',
          value_parser = address::remote::<MANAGER_HTTP_PORT>, default_value = DEFAULT_HTTP)]
    pub http: Vec<HostPort>,
}

/// The flags of `flotilla dev`.
#[derive(Clone, Debug, Args)]
pub struct ClusterArgs {
    /// Keep the data in this directory. Without this flag, the data is stored in a temporary directory that is removed on
    /// exit. A later run on the same directory may have more brokers, but not fewer.
    #[arg(long, value_name = "DIR", value_parser = data_dir::parse)]
    pub data: Option<PathBuf>,
    /// Run a cluster for a test, on free ports and in a temporary directory. Once the cluster is ready, print one line
    /// of JSON with its addresses. The cluster stops when the reader of that line closes the pipe.
    #[arg(long, conflicts_with_all = ["data", "base_port", "kafka_port", "peer_port", "manager_port",
                                      "http_port", "queue_port"])]
    pub ephemeral: bool,
    /// Create this topic at the start, such as users:3:cleanup.policy=compact. May be repeated.
    #[arg(long, value_name = "NAME[:PARTITIONS][:CONFIG=VALUE]")]
    pub topic: Vec<InitialTopic>,
    /// Create this queue of SQS at the start, such as mail:VisibilityTimeout=60. May be repeated.
    #[arg(long, value_name = "NAME[:ATTRIBUTE=VALUE]")]
    pub queue: Vec<QueueList>,
    /// The number of brokers. The default replication factor is 1 with a single broker, and 3 otherwise.
    #[arg(long, value_name = "N", default_value_t = 3,
          value_parser = clap::value_parser!(u16).range(1..=i64::from(MAX_BROKERS)))]
    pub brokers: u16,
    /// Kafka port of the first broker; the others get the next ports.
    #[arg(long, value_name = "PORT", default_value_t = 9092, value_parser = first_port())]
    pub kafka_port: u16,
    /// Peer port of the first broker; the others get the next ports.
    #[arg(long, value_name = "PORT", default_value_t = 7001, value_parser = first_port())]
    pub peer_port: u16,
    /// Peer port of the first manager; the others get the next ports.
    #[arg(long, value_name = "PORT", default_value_t = 7101, value_parser = first_port())]
    pub manager_port: u16,
    /// HTTP port of the first manager; the others get the next ports.
    #[arg(long, value_name = "PORT", default_value_t = 8101, value_parser = first_port())]
    pub http_port: u16,
    /// HTTP port of the first broker; the others get the next ports.
    #[arg(long, value_name = "PORT", default_value_t = 8001, value_parser = first_port())]
    pub queue_port: u16,
    /// Use consecutive ports starting at this port, in this order: Kafka ports, peer ports of the brokers, peer ports of
    /// the managers, HTTP ports of the managers, HTTP ports of the brokers. A cluster with three brokers needs 15 ports.
    #[arg(long, value_name = "PORT", value_parser = first_port(),
          conflicts_with_all = ["kafka_port", "peer_port", "manager_port", "http_port", "queue_port"])]
    pub base_port: Option<u16>,
    /// The default number of partitions for new topics.
    #[arg(long, value_name = "N", default_value_t = 6, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub default_partitions: u32,
    /// Also accept HTTP requests for these host names, for example behind a proxy or a tunnel. A pattern such as
    /// *.example.com matches all names in a domain. Anyone who can reach the console under such a name can kill nodes.
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    pub allow_host: Vec<AllowedHost>,
    /// Backups and tiered storage.
    #[command(flatten)]
    pub bucket: BucketArgs,
    /// The schemas of records.
    #[command(flatten)]
    pub schemas: SchemaArgs,
}

impl ClusterArgs {
    /// The flags that every node needs. A node gets its directory, its ports, topics and queues separately.
    pub(crate) fn to_flags(&self) -> Vec<OsString> {
        let partitions = format!("--default-partitions={}", self.default_partitions);
        let hosts = self.allow_host.iter().map(|host| format!("--allow-host={}", host.as_str()).into());

        std::iter::once(partitions.into())
            .chain(self.ephemeral.then(|| "--ephemeral".into()))
            .chain(hosts)
            .chain(self.bucket.to_flags())
            .chain(self.schemas.to_flags())
            .collect()
    }
}

/// Accepts a port if the ports of all nodes fit behind it.
fn first_port() -> RangedI64ValueParser<u16> {
    clap::value_parser!(u16).range(1..=i64::from(u16::MAX - 3 * MAX_BROKERS - 6))
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::cli::{BrokerCli, Command};

    fn parse(words: impl IntoIterator<Item = OsString>) -> DevArgs {
        match BrokerCli::try_parse_from(words).expect("valid flags").command {
            Command::Queue(crate::cli::QueueCommand::Dev(args)) => *args,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_node_gets_the_flags_of_its_cluster() {
        for line in [
            "flotilla dev",
            "flotilla dev --ephemeral --default-partitions 1",
            "flotilla dev --allow-host a.example,*.b.example",
            "flotilla dev --bucket https://store/backups --bucket-keys keys --backup-interval 90s",
            "flotilla dev --schema-registry https://a,b:8081 --schema-registry-login-file login",
        ] {
            let cluster = parse(line.split(' ').map(OsString::from)).cluster;
            let words = ["broker", "dev", "node", "2", "--directory=DIR"]
                .map(OsString::from)
                .into_iter()
                .chain(cluster.to_flags());
            let Some(DevCommand::Node { id: 2, cluster: of_node, .. }) = parse(words).command else {
                panic!("{line}: another command")
            };
            assert_eq!(format!("{of_node:?}"), format!("{cluster:?}"), "{line}");
        }
    }
}
