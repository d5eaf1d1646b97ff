//! `flotilla certs`: an authority for a small cluster.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::builder::TypedValueParser;
use clap::{Args, Subcommand};
use flotilla_ops::input::units::{self, UnitError};
use flotilla_ops::{input, output};
use raft_core::NodeId;
use raft_net::Authority;
use tokio_rustls::rustls::pki_types::ServerName;

use super::certs_copy::CopyArgs;

/// Create the TLS certificates with which nodes and clients authenticate each other.
///
/// For a small cluster, this is all that you need: your own certificate authority (CA), and a certificate for each node. Keep
/// ca.key away from the nodes. Anyone who obtains ca.key can create a certificate for any node and any user.
#[derive(Subcommand)]
pub enum CertsCommand {
    /// Create a certificate authority: the public certificate ca.pem, and the secret key ca.key, which signs certificates.
    Init(Place),
    /// Create the certificate of a node: node-ID.pem and node-ID.key. Copy these two files and ca.pem to the node.
    Node {
        /// The id of the manager, broker or ATM. For a process that runs a broker and a manager, pass both ids, for example:
        /// 1 101.
        #[arg(value_name = "ID", required = true, value_parser = clap::value_parser!(u64).map(NodeId::new))]
        id: Vec<NodeId>,
        /// The names and IP addresses at which clients reach the node, or wildcards such as *.example.com. 127.0.0.1 and
        /// localhost are always included.
        #[arg(long, value_name = "HOST,...", value_delimiter = ',', value_parser = host)]
        host: Vec<String>,
        /// Where it goes, and how long it is valid.
        #[command(flatten)]
        validity: Validity,
    },
    /// Create the certificate of a user: client-NAME.pem and client-NAME.key.
    Client {
        /// The name of the user.
        name: String,
        /// Where it goes, and how long it is valid.
        #[command(flatten)]
        validity: Validity,
    },
    /// Copy only the files that one node needs to another directory: ca.pem, node-ID.pem and node-ID.key.
    ///
    /// Only the user who runs the command can read the copies.
    Copy(CopyArgs),
}

/// The folder of an authority.
#[derive(Args)]
pub struct Place {
    /// The directory for the certificates and keys, including ca.pem and ca.key.
    #[arg(long, value_name = "DIR", default_value = "certs")]
    dir: PathBuf,
}

/// The flags for a new certificate.
#[derive(Args)]
pub struct Validity {
    #[command(flatten)]
    place: Place,
    /// How long the certificate is valid, in days or with a unit, such as 12h. Nodes load a renewed certificate
    /// automatically.
    #[arg(long, value_name = "N", default_value = "3650", value_parser = validity)]
    days: Duration,
}

fn validity(text: &str) -> Result<Duration, UnitError> {
    const DAY: Duration = Duration::from_secs(86_400);
    let time = Some(units::duration(text, Some(DAY))?);
    time.filter(|time| (DAY / 24..=3650 * DAY).contains(time)).ok_or(UnitError::Range("1 hour to 3650 days"))
}

/// No client accepts a certificate for anything else, such as `HOST:PORT`.
fn host(text: &str) -> Result<String, &'static str> {
    let text = input::trim(text);
    let name = ServerName::try_from(text.strip_prefix("*.").unwrap_or(text));
    name.map(|_| text.to_owned()).map_err(|_| "use a host name or an IP address, without a port")
}

impl CertsCommand {
    /// Runs the command, and prints its result or its error.
    pub fn run(self) -> ExitCode {
        super::report(self.make().map(|()| ExitCode::SUCCESS))
    }

    fn make(self) -> anyhow::Result<()> {
        let print = |[certificate, key]: [PathBuf; 2]| {
            output::print(format_args!("{} and {}\n", certificate.display(), key.display()))
        };
        match self {
            Self::Init(Place { dir }) => {
                Authority::create(&dir)?;
                let next = "Next, for each node: flotilla certs node ID";
                output::print(format_args!(
                    "Created a certificate authority in {}. {next}\n",
                    dir.display()
                ))?;
            }
            Self::Node { id, host, validity } => {
                let authority = Authority::open(&validity.place.dir)?;
                for id in id {
                    print(authority.node(id, &host, validity.days)?)?;
                }
            }
            Self::Client { name, validity } => {
                print(Authority::open(&validity.place.dir)?.client(input::user_of(&name), validity.days)?)?;
            }
            Self::Copy(args) => args.run()?,
        }
        Ok(())
    }
}
