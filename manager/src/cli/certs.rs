//! `manager certs`: an authority for a small cluster.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::builder::TypedValueParser;
use clap::{Args, Subcommand};
use flotilla_ops::{input, output};
use raft_core::NodeId;
use raft_net::Authority;
use tokio_rustls::rustls::pki_types::ServerName;

#[derive(Subcommand)]
pub(crate) enum Command {
    /// Make a new authority: ca.pem, which everyone may have, and ca.key, which signs.
    Init(Place),
    /// Make the certificate of a node: node-ID.pem and node-ID.key. Give the node these two files and ca.pem.
    Node {
        /// The id of the manager, broker or ATM.
        #[arg(value_name = "ID", value_parser = clap::value_parser!(u64).map(NodeId::new))]
        id: NodeId,
        /// The names and IP addresses at which clients reach the node, or wildcards such as *.example.com. 127.0.0.1 and localhost need not be named.
        #[arg(long, value_name = "HOST,...", value_delimiter = ',', value_parser = host)]
        host: Vec<String>,
        #[command(flatten)]
        validity: Validity,
    },
    /// Make the certificate of a user: client-NAME.pem and client-NAME.key.
    Client {
        /// The name of the user.
        name: String,
        #[command(flatten)]
        validity: Validity,
    },
}

#[derive(Args)]
pub(crate) struct Place {
    /// The folder with the files.
    #[arg(long, value_name = "DIR", default_value = "certs")]
    dir: PathBuf,
}

#[derive(Args)]
pub(crate) struct Validity {
    #[command(flatten)]
    place: Place,
    /// For how many days the certificate is valid. Nodes read a new one by themselves.
    #[arg(long, value_name = "N", default_value_t = 3650, value_parser = clap::value_parser!(u32).range(1..=3650))]
    days: u32,
}

impl Validity {
    fn time(&self) -> Duration {
        Duration::from_secs(u64::from(self.days) * 86_400)
    }
}

/// No client accepts a certificate for anything else, such as `HOST:PORT`.
fn host(text: &str) -> Result<String, &'static str> {
    let text = input::trim(text);
    let name = ServerName::try_from(text.strip_prefix("*.").unwrap_or(text));
    name.map(|_| text.to_owned()).map_err(|_| "use a host name or an IP address, without a port")
}

impl Command {
    pub(crate) fn run(self) -> anyhow::Result<ExitCode> {
        let [certificate, key] = match self {
            Self::Init(Place { dir }) => {
                Authority::create(&dir)?;
                let next = "Next, for each node: manager certs node ID";
                output::print(format_args!("{} has a new authority. {next}\n", dir.display()))?;
                return Ok(ExitCode::SUCCESS);
            }
            Self::Node { id, host, validity } => {
                Authority::open(&validity.place.dir)?.node(id, &host, validity.time())?
            }
            Self::Client { name, validity } => {
                Authority::open(&validity.place.dir)?.client(input::user_of(&name), validity.time())?
            }
        };
        output::print(format_args!("{} and {}\n", certificate.display(), key.display()))?;
        Ok(ExitCode::SUCCESS)
    }
}
