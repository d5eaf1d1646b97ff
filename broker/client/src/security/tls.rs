//! Whom a client trusts, and which certificate it shows.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use flotilla_ops::input::pem::{certificates, private_key, provider};
use flotilla_ops::server_verifier::ServerVerifier;
use tokio_rustls::rustls::{self, ClientConfig, RootCertStore};

/// The files of a TLS client, in PEM.
#[derive(Clone, Debug, Default)]
pub struct Tls {
    /// The authorities and the self-signed servers to trust. `None` for those of the system, or those that
    /// `SSL_CERT_FILE` or `SSL_CERT_DIR` names.
    pub authorities: Option<PathBuf>,
    /// The client's certificate chain and its private key.
    pub identity: Option<(PathBuf, PathBuf)>,
}

/// Why the files of a [`Tls`] cannot be used.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "each message says what its fields are")]
pub enum TlsError {
    #[error("cannot read {}: {why}", .file.display())]
    File { file: PathBuf, why: String },
    #[error("SSL_CERT_FILE names {}, which cannot be read: {why}", .file.display())]
    ChosenRoots { file: PathBuf, why: String },
    #[error("this system has no root certificates: install them, or specify a CA certificate")]
    NoSystemRoots,
    #[error("cannot use the certificates: {0}")]
    Unusable(#[from] rustls::Error),
}

impl Tls {
    /// Reads the files.
    ///
    /// # Errors
    /// See [`TlsError`].
    pub fn load(&self) -> Result<Arc<ClientConfig>, TlsError> {
        let builder = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(self.verifier()?));
        Ok(Arc::new(match &self.identity {
            None => builder.with_no_client_auth(),
            Some((chain, key)) => {
                builder.with_client_auth_cert(read(chain, certificates)?, read(key, private_key)?)?
            }
        }))
    }

    fn verifier(&self) -> Result<ServerVerifier, TlsError> {
        let Some(file) = &self.authorities else { return system_verifier() };

        // The system's store may contain unusable certificates, but a file that the user has chosen may not.
        let trusted = read(file, certificates)?;
        let mut roots = RootCertStore::empty();
        trusted.iter().try_for_each(|certificate| roots.add(certificate.clone()))?;

        ServerVerifier::new(trusted).ok_or(TlsError::NoSystemRoots)
    }
}

/// If `SSL_CERT_FILE` is unreadable, the certificates of `SSL_CERT_DIR` may still suffice.
fn system_verifier() -> Result<ServerVerifier, TlsError> {
    let chosen = std::env::var_os("SSL_CERT_FILE").filter(|file| !file.is_empty()).map(PathBuf::from);
    let unread = chosen.and_then(|file| {
        let why = certificates(&file).err()?.to_string();
        Some(TlsError::ChosenRoots { file, why })
    });

    match ServerVerifier::new(rustls_native_certs::load_native_certs().certs) {
        Some(verifier) => Ok(verifier.with_missing(unread.map(|why| why.to_string()))),
        None => Err(unread.unwrap_or(TlsError::NoSystemRoots)),
    }
}

fn read<T>(file: &Path, parse: fn(&Path) -> io::Result<T>) -> Result<T, TlsError> {
    parse(file).map_err(|why| TlsError::File { file: file.to_owned(), why: why.to_string() })
}
