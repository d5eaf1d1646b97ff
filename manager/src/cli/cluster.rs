//! The commands that inspect and change a running cluster, through the admin API.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Context;
use clap::builder::TypedValueParser;
use clap::{Args, Subcommand};
use flotilla_ops::explain;
use flotilla_ops::flags::login::Login;
use flotilla_ops::input::address::{self, MANAGER_HTTP_PORT};
use manager_metadata::access::UserName;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use raft_core::NodeId;
use raft_net::HostPort;

use super::config::{self, ConfigAction};
use super::operator;
use crate::admin::{client, token};

/// The commands for a running cluster.
#[derive(Subcommand)]
#[allow(missing_docs, reason = "the structs of flags have their own")]
pub enum ClusterCommand {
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
    /// Show or change the configs of the whole cluster: the defaults of topics and groups, limits, and the log level.
    ///
    /// They have the names of Kafka's broker configs. Without a command, it lists those that are set.
    #[command(mut_args = |flag| flag.global(true))]
    Config {
        #[command(subcommand)]
        action: Option<ConfigAction>,
        #[command(flatten)]
        status: Status,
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
    /// Give a new manager a vote.
    ///
    /// First add it to the list of managers on every node, start it, and restart the others. Add one at a time, until there are
    /// three or five. Ask another manager than the new one.
    AddManager(Node),
    /// Take a manager's vote away. Then stop it, and take it off the list of managers on every node.
    RemoveManager(Node),
    /// Say whether clients of the queue must log in.
    ///
    /// With `on`, a client without a login can do nothing, and a user only what rules allow (`flotilla acl`). This needs a
    /// superuser, who may do everything.
    Access {
        /// Whether they must.
        #[arg(value_name = "on|off", value_parser = ["on", "off"], ignore_case = true)]
        state: String,
        #[command(flatten)]
        to: Managers,
    },
    /// Let a user do everything, whatever the rules say.
    Superuser {
        /// The user: see `flotilla user create`. The name in a client's certificate is one, too.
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
            Self::Decommission(node) => {
                let request = format!("DELETE /v1/brokers/{}", node.id);
                node.to.tell(&request)
            }
            Self::Replace(node) => {
                let request = format!("PUT /v1/nodes/{}/disk", node.id);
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
            Self::Access { state, to } => to.tell(&format!(
                "{} /v1/access",
                if state.eq_ignore_ascii_case("on") { "PUT" } else { "DELETE" }
            )),
            Self::Superuser { name, undo, literal, to } => superuser(&name, undo, literal, to),
            Self::Status(status) => look(status, operator::status),
            Self::Partitions { status, problems: true } => look(status, operator::problems),
            Self::Partitions { status, problems: false } => look(status, operator::partitions),
            Self::Brokers(status) => look(status, operator::brokers),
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
    /// The HTTP addresses of managers. The first one that can answer does.
    #[arg(
        long,
        value_name = "HOST:PORT,...",
        value_delimiter = ',',
        value_parser = address::remote::<MANAGER_HTTP_PORT>,
        default_value = "127.0.0.1:8101,127.0.0.1:8102,127.0.0.1:8103"
    )]
    http: Vec<HostPort>,
    #[command(flatten)]
    login: Login<UserName>,
    /// The folder with the certificate of the managers' authority (ca.pem), if they were started with --certs.
    #[arg(long, value_name = "DIR")]
    certs: Option<PathBuf>,
    /// A copy of the managers' token file, which permits everything. If there is neither this flag nor a login, also from
    /// a profile, the command looks for the token of a manager on this machine.
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// Never look for the token of a manager on this machine. A profile with an OAuth token sets this.
    #[arg(long, hide = true)]
    no_local_token: bool,
}

impl Managers {
    fn open(self) -> anyhow::Result<client::Managers> {
        anyhow::ensure!(
            self.certs.is_some() || !self.login.is_typed,
            "managers take a password only over TLS: add --certs DIR, or use --token-file in place of --user"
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

/// The flags of `drain`.
#[derive(Args)]
pub struct Drain {
    #[command(flatten)]
    broker: Node,
    /// Let the broker take partitions again.
    #[arg(long)]
    undo: bool,
    /// Do not wait until the partitions have moved.
    #[arg(long)]
    no_wait: bool,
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
