//! Who runs a client command: a user with a password, or the owner of a client certificate.

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::Arc;

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{ArgMatches, Args, Command, FromArgMatches};
use tokio_rustls::rustls::ClientConfig;
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};

use crate::input::pem;
use crate::password::Password;
use crate::table::printable;

#[derive(Args)]
#[group(skip)]
struct Flags {
    /// Authenticate as this user, if the cluster requires it. Without --password-file, the command prompts for the password.
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// The file with the user's password.
    #[arg(long, value_name = "FILE", value_parser = Password::from_file)]
    password_file: Option<Password>,
    /// Authenticate with this client certificate, in PEM format. Requires --certs.
    #[arg(long, value_name = "FILE")]
    client_cert: Option<PathBuf>,
    /// The private key of the client certificate, in PEM format. Default: the key in the certificate's file.
    #[arg(long, value_name = "FILE")]
    client_key: Option<PathBuf>,
}

/// The flags of a login. Parsing them reads the files, and asks for a password that they lack. `N` is a user's name.
///
/// Put it before the field `certs`: clap takes the values of earlier fields out of the matches.
#[derive(Clone, Debug)]
pub struct Login<N> {
    /// The user, with the password.
    pub user: Option<(N, Password)>,
    certificate: Option<Arc<CertifiedKey>>,
    /// Whether it is on the command line, and not a default from a profile.
    pub is_typed: bool,
}

impl<N> Default for Login<N> {
    fn default() -> Self {
        Self { user: None, certificate: None, is_typed: false }
    }
}

impl<N> Login<N> {
    /// Whether there is a user or a certificate.
    pub fn is_some(&self) -> bool {
        self.user.is_some() || self.certificate.is_some()
    }

    /// `tls` with the client certificate, if there is one.
    pub fn identify(&self, mut tls: Arc<ClientConfig>) -> Arc<ClientConfig> {
        if let Some(certificate) = self.certificate.clone() {
            Arc::make_mut(&mut tls).client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(certificate));
        }
        tls
    }
}

fn certified(chain: &Path, key: &Path) -> Result<Arc<CertifiedKey>, String> {
    let unreadable = |file: &Path, why| format!("cannot read {}: {why}", file.display());
    let certified = CertifiedKey::from_der(
        pem::certificates(chain).map_err(|why| unreadable(chain, why))?,
        pem::private_key(key).map_err(|why| unreadable(key, why))?,
        &pem::provider(),
    );
    let unusable = |why| format!("{} has no usable key for {}: {why}", key.display(), chain.display());
    certified.map(Arc::new).map_err(unusable)
}

/// An error in the flags, which ends the command with exit code 2.
fn wrong_usage(why: impl Display) -> clap::Error {
    clap::Error::raw(ErrorKind::ValueValidation, format!("{why}\n"))
}

impl<N: FromStr<Err: Display>> FromArgMatches for Login<N> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let Flags { user, password_file, client_cert, client_key } = Flags::from_arg_matches(matches)?;
        // Not with clap's `requires`, for which a value from a profile does not count.
        if user.is_none() && password_file.is_some() {
            return Err(wrong_usage("--password-file needs --user NAME"));
        }
        if client_cert.is_none() && client_key.is_some() {
            return Err(wrong_usage("--client-key needs --client-cert FILE"));
        }
        if client_cert.is_some() && !matches.contains_id("certs") {
            return Err(wrong_usage("--client-cert needs --certs DIR"));
        }
        let certificate = client_cert.map(|chain| certified(&chain, client_key.as_ref().unwrap_or(&chain)));
        let log_in = |name: String| {
            let shown = printable(&name);
            let user = name.parse().map_err(|why| wrong_usage(format!("invalid user '{shown}': {why}")))?;
            let password = password_file.map_or_else(|| Password::ask(&format!("Password of {shown}")), Ok);
            Ok::<_, clap::Error>((user, password.map_err(wrong_usage)?))
        };
        let is_typed = |id: &&str| matches.value_source(id) == Some(ValueSource::CommandLine);
        Ok(Self {
            certificate: certificate.transpose().map_err(wrong_usage)?,
            user: user.map(log_in).transpose()?,
            is_typed: ["user", "client_cert"].iter().any(is_typed),
        })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|parsed| *self = parsed)
    }
}

impl<N: FromStr<Err: Display>> Args for Login<N> {
    fn augment_args(command: Command) -> Command {
        Flags::augment_args(command)
    }

    fn augment_args_for_update(command: Command) -> Command {
        Flags::augment_args_for_update(command)
    }
}
