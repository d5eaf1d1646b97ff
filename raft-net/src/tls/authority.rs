//! A private authority: it makes the certificates of a small cluster.
//!
//! Keep its key away from the nodes. A thief of it can make a certificate for any node and any user.

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::net::IpAddr;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use raft_core::NodeId;
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyPair, KeyUsagePurpose,
};
use time::{Duration, OffsetDateTime};
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::address::HostPort;
use crate::tls::certificates::{AUTHORITY_FILE, NODES, node_files, node_name, read_pem, without_boms};

/// The file with the private key of the authority.
pub const AUTHORITY_KEY_FILE: &str = "ca.key";
/// The clocks of two machines may differ by this much.
const CLOCKS: Duration = Duration::HOUR;

/// Makes certificates.
#[derive(Debug)]
pub struct Authority {
    dir: PathBuf,
    issuer: Issuer<'static, KeyPair>,
}

/// Why there is no new certificate. Existing files were not changed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AuthorityError {
    /// A file exists already. It may be in use.
    #[error("{} already exists: remove it first, or use another directory", .0.display())]
    Exists(PathBuf),
    /// A file cannot be read or written.
    #[error("cannot use {}: {why}", .file.display())]
    File {
        /// The file.
        file: PathBuf,
        /// The system's reason.
        why: io::Error,
    },
    /// The files do not hold an authority.
    #[error("{} contains no usable certificate authority: {why}", .dir.display())]
    Invalid {
        /// The directory.
        dir: PathBuf,
        /// The reason.
        why: String,
    },
    /// A name cannot be in a certificate.
    #[error("a certificate cannot contain the name '{0}'")]
    Name(String),
}

impl Authority {
    /// Makes a new authority in a directory, which is created if it does not exist. Its certificate is valid for 20 years.
    ///
    /// # Errors
    /// See [`AuthorityError`].
    pub fn create(dir: &Path) -> Result<Self, AuthorityError> {
        Self::create_with_key(dir, &dir.join(AUTHORITY_KEY_FILE))
    }

    /// Like [`Self::create`], but stores the private key in `key_file`, so that nodes can be given the whole directory.
    ///
    /// # Errors
    /// See [`AuthorityError`].
    pub fn create_with_key(dir: &Path, key_file: &Path) -> Result<Self, AuthorityError> {
        let invalid =
            |why: rcgen::Error| AuthorityError::Invalid { dir: dir.to_owned(), why: why.to_string() };
        // Two files that do not belong together would make certificates that no node accepts.
        let files = [key_file.to_owned(), dir.join(AUTHORITY_FILE)];
        if let Some(existing) = files.iter().find(|file| file.exists()) {
            return Err(AuthorityError::Exists(existing.clone()));
        }
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, "Flotilla");
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        valid_for(&mut params, Duration::days(20 * 365));
        let key = KeyPair::generate().map_err(invalid)?;
        let secret = key.serialize_pem();
        let issuer = CertifiedIssuer::self_signed(params, key).map_err(invalid)?;
        fs::create_dir_all(dir).map_err(|why| AuthorityError::File { file: dir.to_owned(), why })?;
        write(&files[0], &secret, 0o600)?;
        write(&files[1], &issuer.pem(), 0o644)?;
        Self::open_with_key(dir, key_file)
    }

    /// The authority in a directory. If `ca.pem` holds several, it is the one whose key is there.
    ///
    /// # Errors
    /// See [`AuthorityError`].
    pub fn open(dir: &Path) -> Result<Self, AuthorityError> {
        Self::open_with_key(dir, &dir.join(AUTHORITY_KEY_FILE))
    }

    /// Like [`Self::open`], for an authority whose private key is in `key_file`.
    ///
    /// # Errors
    /// See [`AuthorityError`].
    pub fn open_with_key(dir: &Path, key_file: &Path) -> Result<Self, AuthorityError> {
        let read = |file: PathBuf| {
            let text = read_pem(&file).and_then(|bytes| String::from_utf8(bytes).map_err(io::Error::other));
            text.map_err(|why| AuthorityError::File { file, why })
        };
        let invalid = |why: String| AuthorityError::Invalid { dir: dir.to_owned(), why };
        let certificates = read(dir.join(AUTHORITY_FILE))?;
        let key = read(key_file.to_owned())?;
        let key =
            KeyPair::from_pem(key.trim_start_matches('\u{feff}')).map_err(|why| invalid(why.to_string()))?;
        let has_key = |der: &CertificateDer<'_>| {
            X509Certificate::from_der(der)
                .is_ok_and(|(_, it)| it.public_key().subject_public_key.data == key.public_key_raw())
        };
        let certificate = CertificateDer::pem_slice_iter(&without_boms(certificates.as_bytes()))
            .map_while(Result::ok)
            .find(has_key)
            .ok_or_else(|| {
                let name = key_file.file_name().unwrap_or_default().display();
                invalid(format!("{AUTHORITY_FILE} has no certificate for {name}"))
            })?;
        let issuer = Issuer::from_ca_cert_der(&certificate, key).map_err(|why| invalid(why.to_string()))?;
        Ok(Self { dir: dir.to_owned(), issuer })
    }

    /// Makes the certificate and the key of a node. `hosts` are the names and addresses at which clients on other
    /// machines reach it. Returns the files.
    ///
    /// # Errors
    /// See [`AuthorityError`].
    pub fn node(
        &self,
        node: NodeId,
        hosts: &[String],
        valid: std::time::Duration,
    ) -> Result<[PathBuf; 2], AuthorityError> {
        // With the name of another node, or a wildcard for it, this one could pass for that node.
        let is_of_node = |host: &&String| host.trim_end_matches('.').to_ascii_lowercase().ends_with(NODES);
        if let Some(host) = hosts.iter().find(is_of_node) {
            return Err(AuthorityError::Name(host.clone()));
        }
        let here = ["localhost", "127.0.0.1", "::1"].map(str::to_owned);
        let names = [&[node_name(node)][..], &here, hosts].concat();
        self.issue(names, &format!("node-{node}"), node_files(node), valid)
    }

    /// Makes the certificate and the key of a client, which is then the user with this name. Returns the files.
    ///
    /// # Errors
    /// See [`AuthorityError`].
    pub fn client(&self, name: &str, valid: std::time::Duration) -> Result<[PathBuf; 2], AuthorityError> {
        let is_file_name = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.' | '@');
        if name.is_empty() || !name.chars().all(is_file_name) {
            return Err(AuthorityError::Name(name.to_owned()));
        }
        self.issue(Vec::new(), name, ["pem", "key"].map(|kind| format!("client-{name}.{kind}")), valid)
    }

    fn issue(
        &self,
        hosts: Vec<String>,
        name: &str,
        files: [String; 2],
        valid: std::time::Duration,
    ) -> Result<[PathBuf; 2], AuthorityError> {
        // TLS clients ignore a wildcard with fewer than two labels after it.
        let is_name = |host: &str| {
            let domain = host.strip_prefix("*.").filter(|domain| domain.contains('.'));
            HostPort::new(domain.unwrap_or(host), 1).is_ok()
        };
        if let Some(bad) = hosts.iter().find(|host| host.parse::<IpAddr>().is_err() && !is_name(host)) {
            return Err(AuthorityError::Name(bad.clone()));
        }
        let invalid =
            |why: rcgen::Error| AuthorityError::Invalid { dir: self.dir.clone(), why: why.to_string() };
        let is_node = !hosts.is_empty();
        let mut params = CertificateParams::new(hosts).map_err(invalid)?;
        params.distinguished_name = rcgen::DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, name);
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        if is_node {
            params.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
        }
        params.use_authority_key_identifier_extension = true;
        valid_for(&mut params, valid.try_into().unwrap_or(Duration::days(365)));
        let key = KeyPair::generate().map_err(invalid)?;
        let certificate = params.signed_by(&key, &self.issuer).map_err(invalid)?;
        let files = files.map(|name| self.dir.join(name));
        write(&files[1], &key.serialize_pem(), 0o600)?;
        write(&files[0], &certificate.pem(), 0o644)?;
        Ok(files)
    }
}

fn valid_for(params: &mut CertificateParams, time: Duration) {
    let now = OffsetDateTime::now_utc();
    (params.not_before, params.not_after) = (now - CLOCKS, now + time);
}

/// Writes a file that does not exist yet. Only its owner can read a key.
fn write(file: &Path, text: &str, mode: u32) -> Result<(), AuthorityError> {
    let mut options = OpenOptions::new();
    let opened = options.write(true).create_new(true).mode(mode).open(file);
    opened.and_then(|mut opened| opened.write_all(text.as_bytes())).map_err(|why| match why.kind() {
        io::ErrorKind::AlreadyExists => AuthorityError::Exists(file.to_owned()),
        _ => AuthorityError::File { file: file.to_owned(), why },
    })
}
