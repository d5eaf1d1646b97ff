//! The commands that inspect and change a running cluster, through the admin API.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context;
use clap::builder::TypedValueParser;
use clap::{Args, Subcommand};
use flotilla_ops::explain;
use flotilla_ops::flags::login::Login;
use flotilla_ops::input::address::{self, MANAGER_HTTP_PORT};
use flotilla_ops::input::units::{self, UnitError};
use manager_metadata::access::UserName;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use raft_core::NodeId;
use raft_net::HostPort;

use super::config::{self, ConfigAction};
use super::operator;
use crate::admin::{client, demotion, token};

/// The commands for a running cluster.
#[derive(Subcommand)]
#[allow(missing_docs, reason = "the structs of flags have their own")]
pub enum ClusterCommand {
    /// Show whether the cluster is healthy, and list each problem with its remedy.
    ///
    /// Exit codes: 0 healthy, 1 not healthy or no response, 2 wrong usage.
    Status(Status),
    /// List the partitions: their leaders, replicas and in-sync replicas.
    Partitions {
        #[command(flatten)]
        status: Status,
        /// List only the partitions that have no leader or are under-replicated. Exit codes: 0 if there are none, 1 if there
        /// are some.
        #[arg(long)]
        problems: bool,
    },
    /// List the brokers with their addresses, and how many partitions each broker holds and leads.
    Brokers(Status),
    /// List the ten busiest Kafka clients of each broker, with their requests and bytes in the last minute.
    Clients(Status),
    /// Print the cluster events that one manager has recorded since it started. Times are in UTC.
    Events {
        #[command(flatten)]
        status: Status,
        /// Keep printing new events until Ctrl-C.
        #[arg(long)]
        follow: bool,
    },
    /// Show which replicas and leaders the managers will move next, or why nothing moves. Rebalancing is automatic.
    Rebalance {
        #[command(flatten)]
        status: Status,
        /// Only print the plan. This flag is required, because a rebalance cannot be started manually.
        #[arg(long, required = true)]
        dry_run: bool,
    },
    /// Show or change the configs of the whole cluster: the defaults of topics and groups, limits, and the log level.
    ///
    /// Cluster configs have the same names as Kafka's broker configs. Without a subcommand, this command lists the configs
    /// that are set.
    #[command(mut_args = |flag| flag.global(true))]
    Config {
        #[command(subcommand)]
        action: Option<ConfigAction>,
        #[command(flatten)]
        status: Status,
    },
    /// Move all partitions of a broker to other brokers.
    ///
    /// The command waits until the last partition has moved. If you interrupt the command, the drain continues.
    Drain(Drain),
    /// Let other brokers lead the partitions of a broker, and delay its replacement, so that maintenance copies
    /// nothing.
    ///
    /// The command waits for the handovers. Each handover waits for the running jobs of Kafka clients, which can pause
    /// a queue for one lock duration.
    Demote(Demote),
    /// Remove a drained broker from the cluster. Its data directory can never rejoin the cluster.
    Decommission(Node),
    /// Let a broker or manager that has lost its disk continue with a new disk.
    ///
    /// First start the node with an empty data directory. After this command, the other nodes copy the data to the new disk.
    /// The old disk loses its vote, and a broker's old disk can never rejoin the cluster. To replace the disk of a manager,
    /// send the command to a different manager.
    ///
    /// The command refuses if a partition would have no majority of in-sync replicas without the old disk.
    Replace(Replace),
    /// Add a new manager as a voter.
    ///
    /// First add the new manager to the list of managers on every node, start it, and restart the other nodes. Add one
    /// manager at a time, until there are three or five. Send the command to an existing manager, not to the new manager.
    AddManager(Node),
    /// Remove a manager from the voters. Afterwards, stop the manager and delete it from the list of managers on every node.
    RemoveManager(Node),
    /// Finish the upgrade of old data directories although a broker or manager is lost.
    ///
    /// A cluster below feature level 14 serves no clients until each node has started with this version. Make sure that
    /// the lost node is stopped. After this command, the node can return only with this version.
    UpgradeWithout(Node),
    /// Turn authentication and authorization of clients on or off.
    ///
    /// With `on`, an unauthenticated client can do nothing, and a user can do only what ACLs allow (see `flotilla
    /// acl`). With `off`, every client can do whatever no ACL denies. A new cluster with certificates on a network
    /// starts with `on`. In any other cluster, first run `flotilla cluster superuser NAME`, unless you have chosen
    /// `off` before: the admin token is then enough.
    Access {
        /// Whether clients must authenticate.
        #[arg(value_name = "on|off", value_parser = ["on", "off"], ignore_case = true)]
        state: String,
        #[command(flatten)]
        to: Managers,
    },
    /// Make a user a superuser, who may do everything regardless of ACLs.
    Superuser {
        /// The name of the user: a name from `flotilla user create`, or the name in a client certificate.
        name: String,
        /// Revoke the superuser status, so that ACLs apply to the user again.
        #[arg(long)]
        undo: bool,
        /// Use the name exactly as typed, even if it looks like a list or starts with User:.
        #[arg(long)]
        literal: bool,
        #[command(flatten)]
        to: Managers,
    },
}

impl ClusterCommand {
    /// Runs the command, and prints its result or its error.
    pub fn run(self) -> ExitCode {
        super::report(match self {
            Self::Drain(Drain { broker, undo: false, no_wait }) => drain(broker, no_wait),
            Self::Drain(Drain { broker, undo: true, .. }) => {
                let request = format!("DELETE /v1/brokers/{}/draining", broker.id);
                broker.to.tell(&request)
            }
            Self::Demote(flags) => demote(flags),
            Self::Decommission(node) => {
                let request = format!("DELETE /v1/brokers/{}", node.id);
                node.to.tell(&request)
            }
            Self::Replace(Replace { node, force }) => {
                let query = if force { "?force=true" } else { "" };
                let request = format!("PUT /v1/nodes/{}/disk{query}", node.id);
                node.to.tell(&request)
            }
            Self::AddManager(node) => {
                let request = format!("PUT /v1/managers/{}", node.id);
                node.to.tell(&request)
            }
            Self::RemoveManager(node) => {
                let request = format!("DELETE /v1/managers/{}", node.id);
                node.to.tell(&request)
            }
            Self::UpgradeWithout(node) => {
                let request = format!("PUT /v1/nodes/{}/feature-level", node.id);
                node.to.tell(&request)
            }
            Self::Access { state, to } => to.tell(&format!(
                "{} /v1/access",
                if state.eq_ignore_ascii_case("on") { "PUT" } else { "DELETE" }
            )),
            Self::Superuser { name, undo, literal, to } => superuser(&name, undo, literal, to),
            Self::Status(status) => look(status, operator::status),
            Self::Partitions { status, problems: true } => look(status, operator::problems),
            Self::Partitions { status, problems: false } => look(status, operator::partitions),
            Self::Brokers(status) => look(status, operator::brokers),
            Self::Clients(status) => look(status, operator::clients),
            Self::Events { status, follow } => {
                look(status, |managers, json| operator::events(managers, json, follow))
            }
            Self::Config { action, status } => {
                look(status, |managers, json| config::run(action, managers, json))
            }
            Self::Rebalance { status, .. } => look(status, operator::rebalance),
        })
    }
}

/// The managers to ask.
#[derive(Args, Clone)]
pub struct Managers {
    /// The HTTP addresses of managers. The command uses the first manager that can handle the request.
    #[arg(
        long,
        visible_alias = "admin",
        value_name = "HOST:PORT,...",
        value_delimiter = ',',
        value_parser = address::remote::<MANAGER_HTTP_PORT>,
        default_value = "127.0.0.1:8101,127.0.0.1:8102,127.0.0.1:8103"
    )]
    http: Vec<HostPort>,
    #[command(flatten)]
    login: Login<UserName>,
    /// The directory with the CA certificate (ca.pem), if the managers were started with --certs.
    #[arg(long, value_name = "DIR")]
    certs: Option<PathBuf>,
    /// A copy of the managers' token file, which permits everything. Without this flag, and without credentials from flags or
    /// a profile, the command looks for the token of a manager on this machine.
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// Never look for the token of a manager on this machine. A profile with an OAuth token sets this flag.
    #[arg(long, hide = true)]
    no_local_token: bool,
}

impl Managers {
    pub(super) fn open(self) -> anyhow::Result<client::Managers> {
        anyhow::ensure!(
            self.certs.is_some() || !self.login.is_typed,
            "managers accept a password only over TLS: add --certs DIR, or use --token-file in place of --user"
        );
        let managers = client::Managers::with_login(self.http, self.certs.as_deref(), &self.login)
            .map_err(|why| anyhow::anyhow!(explain::certificates(&why)))?;
        let managers = if self.no_local_token { managers.without_local_token() } else { managers };
        let Some(file) = self.token_file else { return Ok(managers) };
        let token = token::read(&file).with_context(|| format!("cannot use {}", file.display()))?;
        Ok(managers.with_token(&token))
    }

    /// Asks for a change.
    fn tell(self, request: &str) -> anyhow::Result<ExitCode> {
        operator::tell(&self.open()?, request)
    }
}

/// The flags of a command that only reads.
#[derive(Args)]
pub struct Status {
    #[command(flatten)]
    managers: Managers,
    /// Print JSON instead of text.
    #[arg(long)]
    json: bool,
}

/// The flags of a command that changes one node.
#[derive(Args)]
pub struct Node {
    /// The node id.
    #[arg(value_name = "ID", value_parser = clap::value_parser!(u64).map(NodeId::new))]
    id: NodeId,
    #[command(flatten)]
    to: Managers,
}

/// The flags of `replace`.
#[derive(Args)]
pub struct Replace {
    #[command(flatten)]
    node: Node,
    /// Give up a broker's old disk even if partitions lose their majority. These partitions then stay offline until you
    /// recover or delete them, and can lose acknowledged records.
    #[arg(long)]
    force: bool,
}

/// The flags of `drain`.
#[derive(Args)]
pub struct Drain {
    #[command(flatten)]
    broker: Node,
    /// Stop draining, and cancel the unfinished moves.
    #[arg(long)]
    undo: bool,
    /// Do not wait until the partitions have moved.
    #[arg(long)]
    no_wait: bool,
}

/// The flags of `demote`.
#[derive(Args)]
pub struct Demote {
    #[command(flatten)]
    broker: Node,
    /// How long the demotion lasts, at most 7 days.
    #[arg(long = "for", value_name = "DURATION", default_value = "1h", value_parser = demotion_time)]
    time: Duration,
    /// End the demotion now. An automatic demotion ends only when its cause is fixed.
    #[arg(long, conflicts_with = "time")]
    undo: bool,
}

fn demotion_time(text: &str) -> Result<Duration, UnitError> {
    let time = units::duration(text, None)?;
    let is_valid = (Duration::from_secs(1)..=demotion::LONGEST).contains(&time);
    is_valid.then_some(time).ok_or(UnitError::Range("1 second to 7 days"))
}

fn demote(Demote { broker: Node { id, to }, time, undo }: Demote) -> anyhow::Result<ExitCode> {
    if undo {
        return to.tell(&format!("DELETE /v1/brokers/{id}/demotion"));
    }

    let managers = to.open()?;
    operator::tell(&managers, &format!("PUT /v1/brokers/{id}/demotion?seconds={}", time.as_secs()))?;
    operator::wait_until_handed_over(&managers, id)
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
