//! A listener's own certificate, and its own authority for clients. Both are read again when their files change.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

use flotilla_ops::expiry::{self, CertificateFindings};
use flotilla_ops::input::pem;
use parking_lot::Mutex;
use raft_net::{Certificates, explaining_verifier};
use tokio_rustls::rustls::client::verify_server_name;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};
use tokio_rustls::rustls::server::danger::ClientCertVerifier;
use tokio_rustls::rustls::server::{
    ClientHello, NoServerSessionStorage, ParsedCertificate, ResolvesServerCert, WebPkiClientVerifier,
};
use tokio_rustls::rustls::sign::CertifiedKey;
use tokio_rustls::rustls::{RootCertStore, ServerConfig};
use x509_parser::prelude::{FromDer, X509Certificate};

/// How often the files are read.
const INTERVAL: Duration = Duration::from_secs(10);
/// A certificate and its key are replaced one after the other, so a single failed reload is normal.
const REPORTED_FAILURES: u32 = 2;

/// The files of a listener, in PEM.
#[derive(Clone, Debug, Default)]
pub struct ListenerFiles {
    /// The certificate chain and its private key. `None` for those of the node.
    pub identity: Option<(PathBuf, PathBuf)>,
    /// The authorities that vouch for clients. `None` if no client is asked for a certificate.
    pub client_authorities: Option<PathBuf>,
    /// Whether the handshake fails for a client without a certificate.
    pub requires_certificate: bool,
}

/// The TLS of one listener.
#[derive(Debug)]
pub struct ListenerTls {
    files: ListenerFiles,
    node: Option<Arc<Certificates>>,
    host: OnceLock<String>,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    loaded: Arc<Loaded>,
    /// Why the last reload has failed, and how many reloads in a row have.
    failure: Option<(String, u32)>,
}

#[derive(Debug)]
struct Loaded {
    /// Empty if the listener uses the node's certificate.
    chain: Vec<CertificateDer<'static>>,
    authorities: Vec<CertificateDer<'static>>,
    expires: Option<SystemTime>,
    config: Arc<ServerConfig>,
}

/// Presents the node's certificate of the moment, which the node renews by itself.
#[derive(Debug)]
struct NodeCertificate(Arc<Certificates>);

impl ResolvesServerCert for NodeCertificate {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.0.for_clients().cert_resolver.resolve(hello)
    }
}

impl ListenerTls {
    /// Reads the files. Blocks on the disk.
    ///
    /// # Errors
    /// A message that names the file and the cause.
    pub fn load(files: ListenerFiles, node: Option<Arc<Certificates>>) -> Result<Self, String> {
        let node = node.filter(|_| files.identity.is_none());
        let state = State { loaded: Arc::new(Loaded::read(&files, node.as_ref())?), failure: None };

        Ok(Self { files, node, host: OnceLock::new(), state: Mutex::new(state) })
    }

    /// The files in use.
    pub fn files(&self) -> &ListenerFiles {
        &self.files
    }

    /// Looks for new files until it is aborted.
    pub async fn keep_current(self: Arc<Self>) {
        loop {
            tokio::time::sleep(INTERVAL).await;
            let this = self.clone();
            if tokio::task::spawn_blocking(move || this.reload()).await.is_err() {
                return;
            }
        }
    }

    /// Takes the new files if they are valid. Open connections stay open. Blocks on the disk.
    pub(crate) fn reload(&self) {
        let current = self.loaded();
        let read =
            Loaded::read(&self.files, self.node.as_ref()).and_then(|new| self.check_renewal(&current, new));

        let mut state = self.state.lock();
        match read {
            Ok(new) => {
                if (&new.chain, &new.authorities) != (&current.chain, &current.authorities) {
                    tracing::info!(files = ?self.files, "a listener's new certificates are in use");
                    state.loaded = Arc::new(new);
                }
                state.failure = None;
            }
            Err(why) => {
                let (last, failures) = state.failure.take().unwrap_or_default();
                if last != why {
                    tracing::error!(%why, "a listener's old certificates stay in use");
                }
                state.failure = Some((why, failures.saturating_add(1)));
            }
        }
    }

    /// Refuses a certificate that clients would reject, unless they also reject the certificate in use.
    fn check_renewal(&self, current: &Loaded, new: Loaded) -> Result<Loaded, String> {
        if current.has_expired() {
            return Ok(new);
        }
        if new.has_expired() {
            return Err("the new certificate has expired".to_owned());
        }

        match self.host.get().filter(|host| current.is_valid_for(host) && !new.is_valid_for(host)) {
            Some(host) => {
                Err(format!("the new certificate is not valid for the host {host}, to which clients connect"))
            }
            None => Ok(new),
        }
    }

    /// What the status says about the listener `name`.
    pub fn findings(&self, name: &str) -> CertificateFindings {
        let mut findings = CertificateFindings::default();
        let loaded = self.loaded();

        if let Some((why, REPORTED_FAILURES..)) = &self.state.lock().failure {
            findings.problems.push(format!(
                "refuses the new files of its listener {name}, and still uses the previous files ({why}): correct the \
                 files before you restart the broker"
            ));
        }

        let subject = format!("has a certificate for its listener {name} that");
        let remedy = format!("replace the files of listener.{name}.cert and listener.{name}.key");
        match loaded.expires {
            Some(end) if loaded.has_expired() => {
                findings.problems.push(format!("{subject} expired at {}: {remedy}", expiry::show(end)));
            }
            Some(end) if end < SystemTime::now() + expiry::WARNING => {
                findings.notices.push(format!("{subject} expires at {}: {remedy}", expiry::show(end)));
            }
            _ => {}
        }

        if let Some(host) = self.host.get().filter(|host| !loaded.is_valid_for(host)) {
            findings.notices.push(format!(
                "{subject} is not valid for the advertised host {host}, so clients that verify the host cannot \
                 connect: {remedy}, or correct listener.{name}.advertise"
            ));
        }
        findings
    }

    pub(super) fn require_host(&self, host: &str) {
        match &self.node {
            Some(node) => node.require_host(host),
            None => drop(self.host.set(host.to_owned())),
        }
    }

    pub(super) fn config(&self) -> Arc<ServerConfig> {
        self.loaded().config.clone()
    }

    fn loaded(&self) -> Arc<Loaded> {
        self.state.lock().loaded.clone()
    }
}

impl Loaded {
    fn read(files: &ListenerFiles, node: Option<&Arc<Certificates>>) -> Result<Self, String> {
        let (authorities, verifier) = match &files.client_authorities {
            Some(file) => {
                let authorities = read(file, pem::certificates)?;
                let verifier = verifier(&authorities, files.requires_certificate)
                    .map_err(|why| format!("cannot use {}: {why}", file.display()))?;
                (authorities, verifier)
            }
            None => (Vec::new(), WebPkiClientVerifier::no_client_auth()),
        };
        let builder = ServerConfig::builder_with_provider(pem::provider())
            .with_safe_default_protocol_versions()
            .map_err(|why| why.to_string())?
            .with_client_cert_verifier(verifier);

        let (chain, mut config) = match (&files.identity, node) {
            (Some((certificate, key)), _) => {
                let chain = read(certificate, pem::certificates)?;
                let config =
                    builder.with_single_cert(chain.clone(), read(key, pem::private_key)?).map_err(|why| {
                        format!(
                            "cannot use {} with the key in {}: {why}",
                            certificate.display(),
                            key.display()
                        )
                    })?;
                (chain, config)
            }
            (None, Some(node)) => {
                (Vec::new(), builder.with_cert_resolver(Arc::new(NodeCertificate(node.clone()))))
            }
            (None, None) => {
                return Err(
                    "TLS needs a certificate: set cert and key for the listener, or set certs".to_owned()
                );
            }
        };

        // With a resumed session, a client could continue after its certificate has expired.
        config.send_tls13_tickets = 0;
        config.session_storage = Arc::new(NoServerSessionStorage {});

        // Clients ignore an expired cross-signature at the end of a chain, so only the first certificate counts.
        let expires = chain.first().and_then(not_after);
        Ok(Self { chain, authorities, expires, config: Arc::new(config) })
    }

    fn has_expired(&self) -> bool {
        self.expires.is_some_and(|end| end < SystemTime::now())
    }

    fn is_valid_for(&self, host: &str) -> bool {
        let parsed = self.chain.first().and_then(|certificate| ParsedCertificate::try_from(certificate).ok());
        let name = ServerName::try_from(host).ok();

        parsed.zip(name).is_some_and(|(parsed, name)| verify_server_name(&parsed, &name).is_ok())
    }
}

fn verifier(
    authorities: &[CertificateDer<'static>],
    is_mandatory: bool,
) -> Result<Arc<dyn ClientCertVerifier>, String> {
    let mut roots = RootCertStore::empty();
    for authority in authorities {
        roots.add(authority.clone()).map_err(|why| why.to_string())?;
    }

    let builder = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), pem::provider());
    let builder = if is_mandatory { builder } else { builder.allow_unauthenticated() };
    builder.build().map(explaining_verifier).map_err(|why| why.to_string())
}

fn read<T>(file: &Path, parse: fn(&Path) -> io::Result<T>) -> Result<T, String> {
    parse(file).map_err(|why| format!("cannot read {}: {why}", file.display()))
}

fn not_after(certificate: &CertificateDer<'_>) -> Option<SystemTime> {
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    let seconds = parsed.validity().not_after.timestamp().try_into().unwrap_or(0);

    SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(seconds))
}
