//! The flags of all commands that are Kafka clients.

use std::path::Path;
use std::sync::Arc;

use broker_client::security::{Credentials, Login, Security};
use clap::Args;
use flotilla_ops::input::address::{self, AddressError, KAFKA_PORT};
use manager_metadata::access::UserName;
use raft_net::{CertificateError, HostPort, client_config};
use tokio_rustls::rustls::ClientConfig;

use crate::cli::password::Password;

/// The broker to connect to, and the output format.
#[derive(Clone, Debug, Args)]
pub struct Bootstrap {
    /// Kafka address of any broker. If you give several, separated by commas, the first that answers is used.
    #[arg(long, short, visible_aliases = ["bootstrap-server", "brokers"], value_name = "HOST:PORT,...",
          default_value = "127.0.0.1:9092", value_parser = addresses)]
    pub bootstrap: String,
    /// The folder with the certificate of the brokers' authority (ca.pem), if they were started with --certs.
    #[arg(long, value_name = "DIR", value_parser = authority)]
    pub certs: Option<Arc<ClientConfig>>,
    /// Log in as this user, if the cluster asks for it.
    #[arg(long, value_name = "NAME", requires = "password_file")]
    pub user: Option<UserName>,
    /// The file with the user's password.
    #[arg(long, value_name = "FILE", requires = "user", value_parser = Password::from_file)]
    pub password_file: Option<Password>,
    /// Print JSON instead of text.
    #[arg(long)]
    pub json: bool,
}

impl Bootstrap {
    /// How to connect to the brokers.
    pub(in crate::cli) fn security(&self) -> Security {
        let login = self.user.as_ref().zip(self.password_file.as_ref());
        let login =
            login.map(|(user, password)| Login::Scram(Credentials::new(user.as_str(), password.as_str())));
        Security { tls: self.certs.clone(), login }
    }

    /// What to say about an empty list. Users see only what rules allow.
    pub(in crate::cli) fn none(&self, things: &str) -> String {
        let which = if self.user.is_some() { "that you may see" } else { "yet" };
        format!("There are no {things} {which}.")
    }
}

/// Reads the certificate of an authority.
fn authority(dir: &str) -> Result<Arc<ClientConfig>, CertificateError> {
    client_config(Path::new(dir))
}

/// The list as `HOST:PORT,HOST:PORT`.
pub(super) fn addresses(text: &str) -> Result<String, AddressError> {
    Ok(address::list::<KAFKA_PORT>(text)?.iter().map(HostPort::to_string).collect::<Vec<_>>().join(","))
}
