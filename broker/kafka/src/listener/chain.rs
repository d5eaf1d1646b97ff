//! Predicts whether clients accept a listener's own certificate chain.
//!
//! A node verifies its own chain against the cluster's authority, as its peers do. The authorities that a listener's
//! clients trust are unknown, so these checks use only the chain itself.

use std::time::{Duration, SystemTime};

use flotilla_ops::expiry;
use tokio_rustls::rustls::client::verify_server_name;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};
use tokio_rustls::rustls::server::ParsedCertificate;
use x509_parser::oid_registry::OID_PKCS1_RSASSAPSS;
use x509_parser::prelude::{ASN1Time, FromDer, ParsedExtension, X509Certificate, X509Error};

/// The listener's certificate, followed by intermediates. Empty if the listener uses the node's certificate.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Chain(pub(super) Vec<CertificateDer<'static>>);

/// Identifies an authority by its name and, if the certificate contains it, by the id of its key.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Issuer {
    name: Vec<u8>,
    key_id: Option<Vec<u8>>,
}

impl Chain {
    /// Why clients reject the chain at the time `now`, as the predicate of a sentence about the certificate.
    pub(super) fn defect(&self, now: SystemTime) -> Option<String> {
        let own = self.own()?;
        if let Some(defect) = defect_of(&own, now) {
            return Some(defect);
        }
        if own.key_usage().ok().flatten().is_some_and(|usage| !usage.value.digital_signature()) {
            return Some("has a key usage without digitalSignature".to_owned());
        }

        if let Some(name) = self.false_issuer() {
            return Some(format!(
                "is followed by an intermediate certificate {name:?} that has the issuer's name, but not the \
                 issuer's key"
            ));
        }

        // One usable signer is enough for a client.
        let defects: Option<Vec<_>> = self.signers().map(|signer| defect_of(&signer, now)).collect();
        Some(format!("is signed by an intermediate certificate that {}", defects?.first()?))
    }

    /// When the certificate or its signer expires.
    pub(super) fn expires(&self) -> Option<SystemTime> {
        let own = self.own()?.validity().not_after;
        let signer = self.signers().map(|signer| signer.validity().not_after).max();

        Some(system_time(signer.map_or(own, |signer| signer.min(own))))
    }

    /// Whether the certificate is valid for this host name or IP address.
    pub(super) fn is_valid_for(&self, host: &str) -> bool {
        let parsed = self.0.first().and_then(|certificate| ParsedCertificate::try_from(certificate).ok());
        let name = ServerName::try_from(host).ok();

        parsed.zip(name).is_some_and(|(parsed, name)| verify_server_name(&parsed, &name).is_ok())
    }

    /// The name of the intermediate that has signed the certificate, if only the `earlier` chain contains it.
    pub(super) fn lost_intermediate(&self, earlier: &Self) -> Option<String> {
        let own = self.own()?;
        let was_sent = earlier.intermediates().any(|it| it.subject() == own.issuer());

        (was_sent && self.signers().next().is_none()).then(|| own.issuer().to_string())
    }

    /// The authority that clients must trust.
    pub(super) fn authority(&self) -> Option<Issuer> {
        let last = self.intermediates().last().or_else(|| self.own())?;
        let key_id = issuer_key_id(&last).map(<[u8]>::to_vec);

        Some(Issuer { name: last.issuer().as_raw().to_vec(), key_id })
    }

    /// Follows the signatures up from the certificate. Returns the first issuer's name that the chain contains only
    /// with other keys.
    fn false_issuer(&self) -> Option<String> {
        let mut signed = self.own()?;

        // Cross-signatures can form a cycle.
        for _ in 1..self.0.len() {
            let mut named = self.intermediates().filter(|it| it.subject() == signed.issuer()).peekable();
            named.peek()?;

            let Some(signer) = named.find(|it| has_signed(it, &signed)) else {
                return Some(signed.issuer().to_string());
            };
            drop(named);
            signed = signer;
        }
        None
    }

    fn own(&self) -> Option<X509Certificate<'_>> {
        self.0.first().and_then(parse)
    }

    /// Leaves out root certificates, because clients use their own copy.
    fn intermediates(&self) -> impl Iterator<Item = X509Certificate<'_>> {
        self.0.iter().skip(1).filter_map(parse).filter(|it| it.subject() != it.issuer())
    }

    /// The intermediates that have signed the certificate itself. The dates of those above them are not checked,
    /// because clients ignore an expired cross-signature at the end of a chain.
    fn signers(&self) -> impl Iterator<Item = X509Certificate<'_>> {
        let own = self.own();
        self.intermediates().filter(move |it| own.as_ref().is_some_and(|own| has_signed(it, own)))
    }
}

/// Clients accept signatures that `ring` cannot verify, such as those of P-521 or of PSS with a long salt. For these
/// signatures, the ids of the keys decide.
fn has_signed(signer: &X509Certificate<'_>, signed: &X509Certificate<'_>) -> bool {
    if signer.subject() != signed.issuer() {
        return false;
    }

    let is_pss = signed.signature_algorithm.algorithm == OID_PKCS1_RSASSAPSS;
    match signed.verify_signature(Some(signer.public_key())) {
        Ok(()) => true,
        Err(X509Error::SignatureVerificationError) if !is_pss => false,
        Err(_) => issuer_key_id(signed).zip(key_id(signer)).is_none_or(|(wanted, found)| wanted == found),
    }
}

fn key_id<'a>(certificate: &'a X509Certificate<'_>) -> Option<&'a [u8]> {
    certificate.iter_extensions().find_map(|extension| match extension.parsed_extension() {
        ParsedExtension::SubjectKeyIdentifier(id) => Some(id.0),
        _ => None,
    })
}

fn issuer_key_id<'a>(certificate: &'a X509Certificate<'_>) -> Option<&'a [u8]> {
    certificate.iter_extensions().find_map(|extension| match extension.parsed_extension() {
        ParsedExtension::AuthorityKeyIdentifier(id) => id.key_identifier.as_ref().map(|id| id.0),
        _ => None,
    })
}

fn defect_of(certificate: &X509Certificate<'_>, now: SystemTime) -> Option<String> {
    let begins = system_time(certificate.validity().not_before);
    let ends = system_time(certificate.validity().not_after);
    let usage = certificate.extended_key_usage().ok().flatten();

    if now < begins {
        Some(format!("is not valid before {}", expiry::show(begins)))
    } else if now > ends {
        Some(format!("expired at {}", expiry::show(ends)))
    } else if usage.is_some_and(|usage| !usage.value.server_auth && !usage.value.any) {
        Some("has an extended key usage without serverAuth".to_owned())
    } else {
        None
    }
}

fn parse<'a>(certificate: &'a CertificateDer<'static>) -> Option<X509Certificate<'a>> {
    X509Certificate::from_der(certificate).ok().map(|(_, parsed)| parsed)
}

/// A certificate's dates end with the year 9999, so the sum cannot overflow.
fn system_time(time: ASN1Time) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_secs(time.timestamp().try_into().unwrap_or(0))
}
