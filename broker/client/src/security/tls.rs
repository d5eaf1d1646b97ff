//! Whom a client trusts, and which certificate it shows.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use tokio_rustls::rustls::crypto::{CryptoProvider, ring};
use tokio_rustls::rustls::pki_types::pem::{self, PemObject};
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::{self, ClientConfig, RootCertStore};

/// The files of a TLS client, in PEM.
#[derive(Clone, Debug, Default)]
pub struct Tls {
    /// The authorities to trust. `None` for those of the system, or those that `SSL_CERT_FILE` or `SSL_CERT_DIR` names.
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
    #[error("this system has no root certificates: install them, or name an authority")]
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
            .with_root_certificates(self.roots()?);
        Ok(Arc::new(match &self.identity {
            None => builder.with_no_client_auth(),
            Some((chain, key)) => builder
                .with_client_auth_cert(certificates(chain)?, read(key, PrivateKeyDer::from_pem_slice)?)?,
        }))
    }

    fn roots(&self) -> Result<RootCertStore, TlsError> {
        let mut roots = RootCertStore::empty();
        let Some(file) = &self.authorities else {
            roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
            return if roots.is_empty() { Err(TlsError::NoSystemRoots) } else { Ok(roots) };
        };
        certificates(file)?.into_iter().try_for_each(|certificate| roots.add(certificate))?;
        Ok(roots)
    }
}

fn provider() -> Arc<CryptoProvider> {
    #[expect(
        deprecated,
        reason = "the alternative adds minutes of compiling C: see docs/operate/security.md"
    )]
    Arc::new(ring::default_provider())
}

fn certificates(file: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    read(file, |text| {
        CertificateDer::from_pem_slice(text)?;
        CertificateDer::pem_slice_iter(text).collect()
    })
}

/// Reads a file as an editor may have saved it.
fn read<T>(file: &Path, parse: impl Fn(&[u8]) -> Result<T, pem::Error>) -> Result<T, TlsError> {
    let unreadable = |why: String| TlsError::File { file: file.to_owned(), why };
    let bytes = std::fs::read(file).map_err(|why| unreadable(why.to_string()))?;
    let text = flotilla_ops::input::decode(&bytes).map_err(|why| unreadable(why.to_string()))?;
    parse(text.as_bytes()).map_err(|why| unreadable(why.to_string()))
}
