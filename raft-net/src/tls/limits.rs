//! Explains certificates that the TLS library does not support. Its own errors name neither the cause nor the remedy.

use std::sync::Arc;

use tokio_rustls::rustls::client::danger::HandshakeSignatureValid;
use tokio_rustls::rustls::pki_types::{CertificateDer, UnixTime};
use tokio_rustls::rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use tokio_rustls::rustls::{DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use x509_parser::oid_registry::OID_NIST_EC_P521;
use x509_parser::prelude::{FromDer, X509Certificate, X509Version};

/// Why a certificate in a chain is not supported, as the predicate of a sentence.
pub(super) fn unsupported(certificate: &CertificateDer<'_>) -> Option<&'static str> {
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    if parsed.version() == X509Version::V1 {
        return Some(
            "uses X.509 version 1, and only version 3 is supported: sign it with extensions, for example with `openssl x509 \
             -req -extfile FILE`",
        );
    }
    unsupported_key(certificate)
}

/// Like [`unsupported`], for a root certificate, which may be of any version.
pub(super) fn unsupported_key(certificate: &CertificateDer<'_>) -> Option<&'static str> {
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    let curve = parsed.public_key().algorithm.parameters.as_ref()?.as_oid().ok()?;
    (curve == OID_NIST_EC_P521)
        .then_some("has a P-521 key, which is not supported: use P-256, P-384, Ed25519 or RSA")
}

/// Verifies client certificates as `inner` does. If a certificate is of an unsupported kind, such as X.509 version 1,
/// the error gives the cause and the remedy.
pub fn explaining_verifier(inner: Arc<dyn ClientCertVerifier>) -> Arc<dyn ClientCertVerifier> {
    Arc::new(ExplainingVerifier(inner))
}

#[derive(Debug)]
struct ExplainingVerifier(Arc<dyn ClientCertVerifier>);

impl ClientCertVerifier for ExplainingVerifier {
    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.0.verify_client_cert(end_entity, intermediates, now).map_err(|error| {
            let cause = unsupported(end_entity).or_else(|| intermediates.iter().find_map(unsupported_key));
            cause.map_or(error, |cause| Error::General(format!("the client's certificate {cause}")))
        })
    }

    fn offer_client_auth(&self) -> bool {
        self.0.offer_client_auth()
    }

    fn client_auth_mandatory(&self) -> bool {
        self.0.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.0.root_hint_subjects()
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_verify_schemes()
    }
}
