//! Certificates and keys in PEM, as an editor may have saved them.

use std::io;
use std::path::Path;
use std::sync::Arc;

use tokio_rustls::rustls::crypto::{CryptoProvider, ring};
use tokio_rustls::rustls::pki_types::pem::{self, PemObject};
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::{decode, key_format, read_bytes};

/// A system's bundle of authorities has about 200 kB.
const MAX_BYTES: u64 = 16 << 20;
const PRIVATE_KEY: &str = "private key";

/// All certificates of a file.
///
/// # Errors
/// If it cannot be read, or has none.
pub fn certificates(file: &Path) -> io::Result<Vec<CertificateDer<'static>>> {
    read(file, "certificate", |text| {
        CertificateDer::from_pem_slice(text)?;
        CertificateDer::pem_slice_iter(text).collect()
    })
}

/// The first private key of a file.
///
/// # Errors
/// If it cannot be read, or has none.
pub fn private_key(file: &Path) -> io::Result<PrivateKeyDer<'static>> {
    read(file, PRIVATE_KEY, PrivateKeyDer::from_pem_slice)
}

/// The cryptography that loads and uses them.
pub fn provider() -> Arc<CryptoProvider> {
    #[expect(deprecated, reason = "the alternative adds minutes of compiling C")]
    Arc::new(ring::default_provider())
}

fn read<T>(file: &Path, what: &str, parse: impl Fn(&[u8]) -> Result<T, pem::Error>) -> io::Result<T> {
    let bytes = read_bytes(file, MAX_BYTES)?;
    if let Some(format) = key_format::of(&bytes).filter(|format| what == PRIVATE_KEY || !format.is_pem()) {
        return Err(io::Error::other(format));
    }

    let text = decode(&bytes).map_err(io::Error::other)?;
    parse(text.as_bytes()).map_err(|why| match why {
        pem::Error::NoItemsFound => io::Error::other(format!("it contains no {what} in PEM format")),
        why => io::Error::other(why),
    })
}
