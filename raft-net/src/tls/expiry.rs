//! When the certificates of a node expire.

use std::time::{Duration, SystemTime};

use tokio_rustls::rustls::pki_types::CertificateDer;
use x509_parser::prelude::{FromDer, X509Certificate};

/// The last moments at which the certificates of a node are valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CertificateExpiry {
    /// That of its own certificate, or of an intermediate one if that is earlier. Afterwards no new connection succeeds.
    pub node: SystemTime,
    /// That of the authority which has signed it. Nodes ignore this date, but many clients do not.
    pub authority: SystemTime,
}

impl CertificateExpiry {
    /// `signers` are the authorities that vouch for `chain`. An authority that was renewed with its key counts once.
    pub(super) fn of(chain: &[CertificateDer<'_>], signers: &[CertificateDer<'_>]) -> Option<Self> {
        let node = chain.iter().filter_map(not_after).min()?;
        Some(Self { node, authority: signers.iter().filter_map(not_after).max().unwrap_or(node) })
    }
}

fn not_after(certificate: &CertificateDer<'_>) -> Option<SystemTime> {
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    let seconds = parsed.validity().not_after.timestamp().try_into().unwrap_or(0);
    SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(seconds))
}
