//! The certificates with which nodes know each other.
//!
//! All nodes of a cluster have certificates of one authority. That of a node names the node's id, so it proves who is at the
//! other end, whatever its address is. Certificates of clients name no node.

use std::collections::BTreeSet;
use std::io::{self, Read};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};
use std::time::{Duration, SystemTime};

use raft_core::NodeId;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use tokio_rustls::rustls::crypto::{CryptoProvider, ring};
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, DnsName, PrivateKeyDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::{NoServerSessionStorage, ParsedCertificate, WebPkiClientVerifier};
use tokio_rustls::rustls::version::TLS13;
use tokio_rustls::rustls::{self, ClientConfig, RootCertStore, ServerConfig};
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

use limits::{explaining_verifier, unsupported, unsupported_key};

use crate::tls::expiry::CertificateExpiry;
use crate::tls::{limits, subject};

/// The file with the certificate of the authority.
pub const AUTHORITY_FILE: &str = "ca.pem";
/// How often to look for new files.
const INTERVAL: Duration = Duration::from_secs(10);
/// A certificate and its key are replaced one after the other, so a single failed reload is normal.
const REPORTED_FAILURES: u32 = 2;

/// How the host names of nodes end. The domain `internal` is reserved for private use.
pub(crate) const NODES: &str = ".flotilla.internal";

/// The host name in the certificate of a node.
pub fn node_name(node: NodeId) -> String {
    format!("node-{node}{NODES}")
}

/// The names of the files with a node's certificate and its private key.
pub fn node_files(node: NodeId) -> [String; 2] {
    [format!("node-{node}.pem"), format!("node-{node}.key")]
}

/// Who has a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Owner {
    /// A node of the cluster.
    Node,
    /// A client. This is the most specific [common name](crate::security::Subject::common_name) of the certificate's
    /// subject.
    Client(String),
}

impl Owner {
    /// The owner of a certificate that is valid. `None` if it names none.
    pub fn of(certificate: &CertificateDer<'_>) -> Option<Self> {
        let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
        let names = parsed.subject_alternative_name().ok().flatten();
        let mut names = names.iter().flat_map(|names| &names.value.general_names);
        if names.any(|name| matches!(name, GeneralName::DNSName(name) if name.ends_with(NODES))) {
            return Some(Self::Node);
        }
        subject::common_name(parsed.subject()).map(Self::Client)
    }
}

/// Whom a node takes for a node of its cluster. Such a node can read and change everything.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub enum Trust {
    /// Any process on this machine. The node then listens on a loopback address only.
    #[default]
    Machine,
    /// A process with a certificate for a node, made by the same authority. All nodes of the cluster need one.
    Certificates(Arc<Certificates>),
    /// Any process that reaches the port. Only for a network without strangers.
    Network,
    /// Any process to which your own [transport](crate::NodeBuilder::transport) gives a stream. Your connector and listener
    /// authenticate the peers. A node without a transport does not start with this.
    Transport,
}

impl Trust {
    /// The certificates, if there are any.
    pub fn certificates(&self) -> Option<&Arc<Certificates>> {
        match self {
            Self::Certificates(certificates) => Some(certificates),
            Self::Machine | Self::Network | Self::Transport => None,
        }
    }

    /// Whether a node may listen on this address.
    pub fn allows(&self, listen: SocketAddr) -> bool {
        match self {
            Self::Machine => listen.ip().to_canonical().is_loopback(),
            Self::Certificates(_) | Self::Network => true,
            Self::Transport => false,
        }
    }
}

/// Why the certificates in a directory cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CertificateError {
    /// A file cannot be read.
    #[error("cannot read {}: {why}. Use `Authority` to create the file", .file.display())]
    Read {
        /// The file.
        file: PathBuf,
        /// The system's reason.
        why: io::Error,
    },
    /// A file does not hold what its name says.
    #[error("{} does not contain a {expected} in PEM format", .file.display())]
    Format {
        /// The file.
        file: PathBuf,
        /// What it should hold.
        expected: &'static str,
    },
    /// The files do not fit together.
    #[error("cannot use the certificate of node {node} in {}: {why}", .dir.display())]
    Unfit {
        /// The node.
        node: NodeId,
        /// The directory.
        dir: PathBuf,
        /// The reason.
        why: String,
    },
}

/// The certificate of one node, and the authority that all nodes trust. Reads the files again when they change.
#[derive(Debug)]
pub struct Certificates {
    dir: PathBuf,
    node: NodeId,
    current: RwLock<Arc<Loaded>>,
    /// The content of [`AUTHORITY_FILE`] at the start.
    first_authorities: Vec<u8>,
    renewal: Mutex<Renewal>,
}

/// The conditions for new files, and the outcome of the latest reloads.
#[derive(Debug, Default)]
struct Renewal {
    hosts: BTreeSet<String>,
    has_new_authority: bool,
    consecutive_failures: u32,
    error: Option<Arc<CertificateError>>,
}

/// The content of the three files, and what follows from it.
struct Loaded {
    files: [Vec<u8>; 3],
    certificate: CertificateDer<'static>,
    expiry: CertificateExpiry,
    calling: Arc<ClientConfig>,
    called: Arc<ServerConfig>,
    for_clients: Arc<ServerConfig>,
}

impl std::fmt::Debug for Loaded {
    /// Without the private key.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Loaded")
    }
}

impl Certificates {
    /// Reads the certificate and the key of `node`, and the authority's certificate. Blocks on the disk.
    ///
    /// # Errors
    /// See [`CertificateError`].
    pub fn load(dir: &Path, node: NodeId) -> Result<Self, CertificateError> {
        let loaded = Loaded::new(dir, node, read(dir, node)?)?;

        Ok(Self {
            dir: dir.to_owned(),
            node,
            first_authorities: loaded.files[0].clone(),
            current: RwLock::new(Arc::new(loaded)),
            renewal: Mutex::default(),
        })
    }

    /// Declares that clients connect to this host name or IP address. While the certificate in use is valid for the
    /// host, [`reload`](Self::reload) refuses a certificate that is not.
    pub fn require_host(&self, host: &str) {
        self.renewal().hosts.insert(host.to_owned());
    }

    /// A [required host](Self::require_host) for which the certificate in use is not valid.
    pub fn missing_host(&self) -> Option<String> {
        let current = self.current();
        self.renewal().hosts.iter().find(|host| !current.is_valid_for(host)).cloned()
    }

    /// Whether the certificate in use is signed by an authority that the node did not trust at its start.
    pub fn has_new_authority(&self) -> bool {
        self.renewal().has_new_authority
    }

    /// Why the files are not in use, if [`keep_current`](Self::keep_current) has refused them at least twice in a row.
    pub fn reload_error(&self) -> Option<Arc<CertificateError>> {
        let renewal = self.renewal();
        renewal.error.clone().filter(|_| renewal.consecutive_failures >= REPORTED_FAILURES)
    }

    /// Reads the files again if they have changed. Returns whether they have. Connections that are open stay open. Blocks on
    /// the disk.
    ///
    /// # Errors
    /// See [`CertificateError`]. The node goes on with the certificates that it had.
    pub fn reload(&self) -> Result<bool, CertificateError> {
        let files = read(&self.dir, self.node)?;
        if files == self.current().files {
            return Ok(false);
        }

        let loaded = Arc::new(Loaded::new(&self.dir, self.node, files.clone())?);
        self.check_hosts(&loaded)?;

        let [_, certificate, key] = files;
        let with_first_authorities =
            Loaded::new(&self.dir, self.node, [self.first_authorities.clone(), certificate, key]);
        self.renewal().has_new_authority = with_first_authorities.is_err();

        *self.current.write().unwrap_or_else(PoisonError::into_inner) = loaded;
        Ok(true)
    }

    fn check_hosts(&self, new: &Loaded) -> Result<(), CertificateError> {
        let current = self.current();
        // No client accepts an expired certificate, and the new certificate at least lets peers connect.
        if current.expiry.node < SystemTime::now() {
            return Ok(());
        }

        let is_lost = |host: &&String| current.is_valid_for(host) && !new.is_valid_for(host);
        let Some(host) = self.renewal().hosts.iter().find(is_lost).cloned() else { return Ok(()) };

        let why = format!("it is not valid for the host {host}, to which clients connect");
        Err(CertificateError::Unfit { node: self.node, dir: self.dir.clone(), why })
    }

    /// Looks for new files until it is aborted.
    pub async fn keep_current(self: Arc<Self>) {
        loop {
            tokio::time::sleep(INTERVAL).await;
            let certificates = self.clone();
            let reloaded = match tokio::task::spawn_blocking(move || certificates.reload()).await {
                Ok(reloaded) => reloaded,
                Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
                Err(_) => return,
            };
            self.record(reloaded);
        }
    }

    /// Logs and remembers the outcome of a reload.
    fn record(&self, reloaded: Result<bool, CertificateError>) {
        let last_error = self.renewal().error.as_ref().map(ToString::to_string);
        match &reloaded {
            Ok(true) => tracing::info!("the new certificates are in use"),
            Err(why) if Some(why.to_string()) != last_error => {
                tracing::error!(%why, "the old certificates stay in use")
            }
            _ => {}
        }

        let mut renewal = self.renewal();
        renewal.consecutive_failures =
            if reloaded.is_ok() { 0 } else { renewal.consecutive_failures.saturating_add(1) };
        renewal.error = reloaded.err().map(Arc::new);
    }

    fn renewal(&self) -> MutexGuard<'_, Renewal> {
        self.renewal.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn current(&self) -> Arc<Loaded> {
        self.current.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// When the certificates that are in use expire.
    pub fn expiry(&self) -> CertificateExpiry {
        self.current().expiry
    }

    /// How to call another node.
    pub(crate) fn calling(&self) -> Arc<ClientConfig> {
        self.current().calling.clone()
    }

    /// How to answer another node.
    pub(crate) fn called(&self) -> Arc<ServerConfig> {
        self.current().called.clone()
    }

    /// Calls a node by its host name or IP address, as a client does.
    ///
    /// # Errors
    /// If the other end has no certificate of this authority for that host.
    pub async fn call_host(&self, host: &str, stream: TcpStream) -> io::Result<TlsStream<TcpStream>> {
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        TlsConnector::from(self.calling()).connect(name, stream).await
    }

    /// Calls a node as a client does, wherever it is.
    ///
    /// # Errors
    /// If the other end has no certificate of this authority for that node.
    pub async fn call_node(&self, node: NodeId, stream: TcpStream) -> io::Result<TlsStream<TcpStream>> {
        TlsConnector::from(self.calling()).connect(server_name(node), stream).await
    }

    /// Whether the node's current certificate is valid for this host name or IP address, as a TLS client decides it. So a
    /// wildcard stands for one label.
    pub fn is_valid_for(&self, host: &str) -> bool {
        self.current().is_valid_for(host)
    }

    /// How to answer a client, which may show a certificate and need not.
    pub fn for_clients(&self) -> Arc<ServerConfig> {
        self.current().for_clients.clone()
    }
}

/// How a program that is no node calls one: it trusts the authority in this directory.
///
/// # Errors
/// See [`CertificateError`].
pub fn client_config(dir: &Path) -> Result<Arc<ClientConfig>, CertificateError> {
    let file = dir.join(AUTHORITY_FILE);
    let pem = read_pem(&file).map_err(|why| CertificateError::Read { file: file.clone(), why })?;
    let unusable = |_| CertificateError::Format { file: file.clone(), expected: "certificate" };
    let roots = authorities(&pem, &file)?;
    let config = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(unusable)?
        .with_root_certificates(roots)
        .with_no_client_auth();
    Ok(Arc::new(config))
}

fn provider() -> Arc<CryptoProvider> {
    #[expect(deprecated, reason = "the alternative adds minutes of compiling C")]
    Arc::new(ring::default_provider())
}

/// The name of a node, for a caller that expects it.
pub(crate) fn server_name(node: NodeId) -> ServerName<'static> {
    let name = DnsName::try_from(node_name(node));
    ServerName::DnsName(name.expect("a number and letters make a host name"))
}

/// Whether a certificate that is valid belongs to this node.
pub(crate) fn is_of(certificate: &CertificateDer<'_>, node: NodeId) -> bool {
    let parsed = ParsedCertificate::try_from(certificate);
    parsed.is_ok_and(|parsed| verify_server_name(&parsed, &server_name(node)).is_ok())
}

fn read(dir: &Path, node: NodeId) -> Result<[Vec<u8>; 3], CertificateError> {
    let [certificate, key] = node_files(node);
    let read = |name: &str| {
        let file = dir.join(name);
        read_pem(&file).map_err(|why| CertificateError::Read { file, why })
    };
    Ok([read(AUTHORITY_FILE)?, read(&certificate)?, read(&key)?])
}

/// Reads a file of certificates or a key. The limit ends a link to a device.
pub(crate) fn read_pem(file: &Path) -> io::Result<Vec<u8>> {
    const MAX_BYTES: u64 = 16 << 20;
    let mut bytes = Vec::new();
    std::fs::File::open(file)?.take(MAX_BYTES + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > MAX_BYTES {
        return Err(io::Error::other(format!("the file is larger than {MAX_BYTES} bytes")));
    }
    Ok(bytes)
}

/// Removes the UTF-8 byte order mark that some editors write. A file that was joined from several may have one at the
/// start of any line.
pub(crate) fn without_boms(pem: &[u8]) -> Vec<u8> {
    let lines = pem.split_inclusive(|byte| *byte == b'\n');
    lines.flat_map(|line| line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(line)).copied().collect()
}

fn certificates(pem: &[u8], file: &Path) -> Result<Vec<CertificateDer<'static>>, CertificateError> {
    match CertificateDer::pem_slice_iter(&without_boms(pem)).collect::<Result<Vec<_>, _>>() {
        Ok(found) if !found.is_empty() => Ok(found),
        _ => Err(CertificateError::Format { file: file.to_owned(), expected: "certificate" }),
    }
}

fn authorities(pem: &[u8], file: &Path) -> Result<Arc<RootCertStore>, CertificateError> {
    let mut roots = RootCertStore::empty();
    for authority in certificates(pem, file)? {
        let added = roots.add(authority);
        added.map_err(|_| CertificateError::Format { file: file.to_owned(), expected: "certificate" })?;
    }
    Ok(Arc::new(roots))
}

/// Says why peers would reject a node's own certificate. `roots` is the content of [`AUTHORITY_FILE`].
fn explain_rejection(error: &rustls::Error, intermediates: &[CertificateDer<'_>], roots: &[u8]) -> String {
    use rustls::CertificateError::{
        Expired, ExpiredContext, InvalidPurpose, InvalidPurposeContext, NotValidYet, NotValidYetContext,
    };
    let general = format!("the authority in {AUTHORITY_FILE} has not signed it, or it has expired: {error}");
    match error {
        rustls::Error::InvalidCertificate(InvalidPurpose | InvalidPurposeContext { .. }) => format!(
            "nodes connect to each other, so its extended key usage, and that of each intermediate, must allow both serverAuth \
             and clientAuth: {error}"
        ),
        rustls::Error::InvalidCertificate(
            Expired | ExpiredContext { .. } | NotValidYet | NotValidYetContext { .. },
        ) => general,
        _ => {
            let roots = certificates(roots, Path::new(AUTHORITY_FILE)).unwrap_or_default();
            let cause =
                intermediates.iter().find_map(unsupported).or_else(|| roots.iter().find_map(unsupported_key));
            cause.map_or(general, |cause| format!("the certificate of an authority {cause} ({error})"))
        }
    }
}

impl Loaded {
    fn new(dir: &Path, node: NodeId, files: [Vec<u8>; 3]) -> Result<Self, CertificateError> {
        let unfit = |why: String| CertificateError::Unfit { node, dir: dir.to_owned(), why };
        let [names_certificate, names_key] = node_files(node).map(|name| dir.join(name));
        let roots = authorities(&files[0], &dir.join(AUTHORITY_FILE))?;
        let chain = certificates(&files[1], &names_certificate)?;
        if let Some(cause) = unsupported(&chain[0]) {
            return Err(unfit(format!("it {cause}")));
        }
        if !is_of(&chain[0], node) {
            return Err(unfit(format!("it was not issued for {}", node_name(node))));
        }
        let parsed = ParsedCertificate::try_from(&chain[0]).map_err(|why| unfit(why.to_string()))?;
        let algorithms = provider().signature_verification_algorithms.all;
        let (others, now) = (&chain[1..], UnixTime::now());
        verify_server_cert_signed_by_trust_anchor(&parsed, &roots, others, now, algorithms)
            .map_err(|why| unfit(explain_rejection(&why, others, &files[0])))?;
        let mut signers = certificates(&files[0], &dir.join(AUTHORITY_FILE))?;
        signers.retain(|authority| {
            let mut alone = RootCertStore::empty();
            alone.add(authority.clone()).is_ok()
                && verify_server_cert_signed_by_trust_anchor(&parsed, &alone, others, now, algorithms).is_ok()
        });
        let expiry = CertificateExpiry::of(&chain, &signers);
        let expiry = expiry.ok_or_else(|| unfit("its validity period cannot be read".to_owned()))?;
        let key = || {
            PrivateKeyDer::from_pem_slice(&without_boms(&files[2]))
                .map_err(|_| CertificateError::Format { file: names_key.clone(), expected: "private key" })
        };
        let provider = provider();
        let failed = |why: rustls::Error| unfit(why.to_string());

        let mut calling = ClientConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&[&TLS13])
            .map_err(failed)?
            .with_root_certificates(roots.clone())
            .with_client_auth_cert(chain.clone(), key()?)
            .map_err(failed)?;
        // A connection lives for days. Each one proves anew who is at its ends.
        calling.resumption = rustls::client::Resumption::disabled();

        let verifier = WebPkiClientVerifier::builder_with_provider(roots, provider.clone());
        let nodes_only = verifier.clone().build().map_err(|why| unfit(why.to_string()))?;
        // Peers check this whenever this node calls them, which may be weeks from now.
        nodes_only
            .verify_client_cert(&chain[0], others, now)
            .map_err(|why| unfit(explain_rejection(&why, others, &files[0])))?;
        let anyone = verifier.allow_unauthenticated().build().map_err(|why| unfit(why.to_string()))?;
        let mut called = ServerConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&[&TLS13])
            .map_err(failed)?
            .with_client_cert_verifier(nodes_only)
            .with_single_cert(chain.clone(), key()?)
            .map_err(failed)?;
        called.send_tls13_tickets = 0;
        let mut for_clients = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(failed)?
            .with_client_cert_verifier(explaining_verifier(anyone))
            .with_single_cert(chain.clone(), key()?)
            .map_err(failed)?;
        // A client could go on with a certificate that has expired.
        for_clients.send_tls13_tickets = 0;
        for_clients.session_storage = Arc::new(NoServerSessionStorage {});
        let (calling, called, for_clients) = (Arc::new(calling), Arc::new(called), Arc::new(for_clients));
        Ok(Self { files, certificate: chain[0].clone(), expiry, calling, called, for_clients })
    }

    fn is_valid_for(&self, host: &str) -> bool {
        let parsed = ParsedCertificate::try_from(&self.certificate).ok();
        let name = ServerName::try_from(host).ok();
        parsed.zip(name).is_some_and(|(parsed, name)| verify_server_name(&parsed, &name).is_ok())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tls::authority::Authority;

    const NODE: NodeId = NodeId::new(1);

    fn issue(dir: &Path, host: &str) {
        for name in node_files(NODE) {
            let _ = std::fs::remove_file(dir.join(name));
        }
        Authority::open(dir).unwrap().node(NODE, &[host.to_owned()], Duration::from_secs(86_400)).unwrap();
    }

    fn create(dir: &Path) -> Certificates {
        Authority::create(dir).unwrap();
        issue(dir, "a.example");
        Certificates::load(dir, NODE).unwrap()
    }

    #[test]
    fn a_renewal_that_loses_a_required_host_is_refused_and_reported_at_the_second_attempt() {
        let dir = tempfile::tempdir().unwrap();
        let certificates = create(dir.path());
        certificates.require_host("a.example");
        let attempt = || {
            certificates.record(certificates.reload());
            certificates.reload_error().map(|error| error.to_string())
        };

        issue(dir.path(), "b.example");
        assert_eq!(attempt(), None);
        assert!(attempt().unwrap().contains("not valid for the host a.example"));
        assert_eq!(certificates.missing_host(), None);

        issue(dir.path(), "a.example");
        assert_eq!(attempt(), None);
        assert!(!certificates.has_new_authority());
    }

    #[test]
    fn neither_a_new_authority_nor_a_host_that_was_always_missing_prevents_a_renewal() {
        let top = tempfile::tempdir().unwrap();
        let certificates = create(top.path());
        certificates.require_host("b.example");

        for file in std::fs::read_dir(top.path()).unwrap() {
            std::fs::remove_file(file.unwrap().path()).unwrap();
        }
        create(top.path());

        assert!(certificates.reload().unwrap());
        assert!(certificates.has_new_authority());
        assert_eq!(certificates.missing_host().as_deref(), Some("b.example"));
    }
}
