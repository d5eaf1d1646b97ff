//! Checks a server's certificate against trusted certificates, which may include the server's own.
//!
//! `openssl req -x509` marks a self-signed certificate as an authority, and by default writes the host only as its
//! common name. rustls refuses such a server even if the certificate is trusted.

use std::io;
use std::sync::Arc;

use tokio_rustls::rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use tokio_rustls::rustls::client::{WebPkiServerVerifier, verify_server_name};
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::ParsedCertificate;
use tokio_rustls::rustls::{
    CertificateError, DigitallySignedStruct, Error, OtherError, RootCertStore, SignatureScheme,
};
use x509_parser::certificate::X509Certificate;
use x509_parser::parse_x509_certificate;

use crate::input::pem::provider;

/// Accepts a server whose certificate a trusted authority has issued, or whose self-signed certificate is trusted.
#[derive(Debug)]
pub struct ServerVerifier {
    chains: Arc<WebPkiServerVerifier>,
    trusted: Vec<CertificateDer<'static>>,
    /// Why some certificates that should be trusted are missing.
    missing: Option<String>,
}

impl ServerVerifier {
    /// Trusts these certificates, except for those that cannot be parsed. `None` if no certificate is left.
    pub fn new(trusted: Vec<CertificateDer<'static>>) -> Option<Self> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(trusted.iter().cloned());

        let chains = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider()).build().ok()?;
        Some(Self { chains, trusted, missing: None })
    }

    /// The same verifier, which blames an unknown issuer on `cause`, the reason why trusted certificates are missing.
    #[must_use]
    pub fn with_missing(self, cause: Option<String>) -> Self {
        Self { missing: cause, ..self }
    }

    fn unknown_issuer(&self) -> Error {
        let Some(cause) = &self.missing else { return CertificateError::UnknownIssuer.into() };
        let why = io::Error::other(format!("the server's certificate is not trusted, and {cause}"));

        Error::Other(OtherError(Arc::new(why)))
    }
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        shown: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let refusal = match self.chains.verify_server_cert(shown, intermediates, host, ocsp, now) {
            Ok(verified) => return Ok(verified),
            Err(Error::InvalidCertificate(CertificateError::UnknownIssuer)) => self.unknown_issuer(),
            Err(refusal) => refusal,
        };

        let parsed = parse_x509_certificate(shown).ok().map(|(_, certificate)| certificate);
        let Some(certificate) = parsed.filter(|parsed| parsed.subject() == parsed.issuer()) else {
            return Err(refusal);
        };
        if !self.trusted.iter().any(|trusted| trusted == shown) {
            return Err(self.unknown_issuer());
        }

        check_use(&certificate, now)?;
        if !has_only_common_name(&certificate, host) {
            verify_server_name(&ParsedCertificate::try_from(shown)?, host)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chains.verify_tls12_signature(message, shown, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chains.verify_tls13_signature(message, shown, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chains.supported_verify_schemes()
    }
}

/// Checks that a server may use the certificate at this time.
fn check_use(certificate: &X509Certificate<'_>, now: UnixTime) -> Result<(), CertificateError> {
    let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
    if now < certificate.validity().not_before.timestamp() {
        return Err(CertificateError::NotValidYet);
    }
    if now > certificate.validity().not_after.timestamp() {
        return Err(CertificateError::Expired);
    }

    match certificate.extended_key_usage().map_err(|_| CertificateError::BadEncoding)? {
        Some(usage) if !usage.value.server_auth => Err(CertificateError::InvalidPurpose),
        _ => Ok(()),
    }
}

/// Whether the certificate lists no hosts, and has this host as a common name.
fn has_only_common_name(certificate: &X509Certificate<'_>, host: &ServerName<'_>) -> bool {
    let mut names = certificate.subject().iter_common_name().filter_map(|name| name.as_str().ok());
    let lists_no_hosts = matches!(certificate.subject_alternative_name(), Ok(None));

    lists_no_hosts && names.any(|name| name.eq_ignore_ascii_case(&host.to_str()))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rcgen::{
        BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair, date_time_ymd,
    };

    use super::*;

    const YEAR: u64 = 365 * 24 * 3600;

    /// As from `openssl req -x509`, with the common name `common.example`, and valid from 2020 to 2030.
    fn self_signed(hosts: &[&str], usages: &[ExtendedKeyUsagePurpose]) -> CertificateDer<'static> {
        let hosts: Vec<String> = hosts.iter().map(ToString::to_string).collect();
        let mut params = CertificateParams::new(hosts).unwrap();
        params.distinguished_name.push(DnType::CommonName, "common.example");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.extended_key_usages = usages.to_vec();
        params.not_before = date_time_ymd(2020, 1, 1);
        params.not_after = date_time_ymd(2030, 1, 1);

        params.self_signed(&KeyPair::generate().unwrap()).unwrap().into()
    }

    fn verify(
        trusted: &CertificateDer<'static>,
        shown: &CertificateDer<'_>,
        host: &str,
        year: u64,
    ) -> Result<(), Error> {
        let verifier = ServerVerifier::new(vec![trusted.clone()]).unwrap();
        let now = UnixTime::since_unix_epoch(Duration::from_secs((year - 1970) * YEAR));

        verifier.verify_server_cert(shown, &[], &host.try_into().unwrap(), &[], now).map(drop)
    }

    #[test]
    fn a_trusted_self_signed_certificate_is_valid_for_its_hosts() {
        let listing = self_signed(&["login.example", "127.0.0.1"], &[]);
        let bare = self_signed(&[], &[]);
        let hosts = ["login.example", "127.0.0.1", "common.example", "other.example"];

        assert_eq!(
            hosts.map(|host| verify(&listing, &listing, host, 2025).is_ok()),
            [true, true, false, false]
        );
        assert_eq!(hosts.map(|host| verify(&bare, &bare, host, 2025).is_ok()), [false, false, true, false]);
    }

    #[test]
    fn a_self_signed_certificate_must_be_trusted_current_and_for_servers() {
        let own = self_signed(&["login.example"], &[]);
        let lookalike = self_signed(&["login.example"], &[]);
        let for_clients = self_signed(&["login.example"], &[ExtendedKeyUsagePurpose::ClientAuth]);

        for (trusted, shown, year, why) in [
            (&own, &lookalike, 2025, CertificateError::UnknownIssuer),
            (&own, &own, 2019, CertificateError::NotValidYet),
            (&own, &own, 2031, CertificateError::Expired),
            (&for_clients, &for_clients, 2025, CertificateError::InvalidPurpose),
        ] {
            assert_eq!(verify(trusted, shown, "login.example", year), Err(why.into()));
        }
    }
}
