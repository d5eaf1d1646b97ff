//! Recognises the formats of certificates and keys that Flotilla cannot read, so that an error can say how to convert them.

use std::io::Read;
use std::path::Path;

/// How much of a file is examined. An encrypted key may follow a chain of certificates.
const EXAMINED_BYTES: u64 = 1 << 20;

/// A format that must be converted. It is displayed with the command that does so.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyFormat {
    /// A `.p12` or `.pfx` file.
    #[error("it is a PKCS#12 file. Convert it to PEM: openssl pkcs12 -in FILE -nodes -out FILE.pem")]
    Pkcs12,
    /// A `.jks` file.
    #[error(
        "it is a Java keystore. Convert it to PKCS#12 with keytool -importkeystore -deststoretype pkcs12, and then to PEM: \
         openssl pkcs12 -in FILE -nodes -out FILE.pem"
    )]
    JavaKeystore,
    /// A binary certificate or key.
    #[error(
        "it is in the binary format DER. Convert it to PEM: openssl x509 -inform der -in FILE for a certificate, or openssl \
         pkey -inform der -in FILE for a key"
    )]
    Der,
    /// PEM with a key that needs a passphrase.
    #[error(
        "its private key is encrypted with a passphrase. Decrypt the key: openssl pkey -in FILE -out FILE.key"
    )]
    EncryptedKey,
}

impl KeyFormat {
    /// Whether the certificates in such a file can still be read.
    pub fn is_pem(self) -> bool {
        self == Self::EncryptedKey
    }
}

/// The format of a file, if it is one of these. Reads only a regular file, because a pipe has no content a second time.
pub fn of_file(file: &Path) -> Option<KeyFormat> {
    let mut bytes = Vec::new();
    let opened = file.is_file().then(|| std::fs::File::open(file))?;
    opened.ok()?.take(EXAMINED_BYTES).read_to_end(&mut bytes).ok()?;
    of(&bytes)
}

/// The format of a file with this content, if it is one of these.
pub fn of(bytes: &[u8]) -> Option<KeyFormat> {
    if let Ok(text) = super::decode(bytes) {
        let is_encrypted =
            ["BEGIN ENCRYPTED PRIVATE KEY", "Proc-Type: 4,ENCRYPTED"].iter().any(|it| text.contains(it));
        return is_encrypted.then_some(KeyFormat::EncryptedKey);
    }
    match bytes {
        [0xfe, 0xed, 0xfe, 0xed, ..] | [0xce, 0xce, 0xce, 0xce, ..] => Some(KeyFormat::JavaKeystore),
        // An ASN.1 sequence. In PKCS#12, its length is followed by the version 3.
        [0x30, length, rest @ ..] => {
            let content = rest.get(usize::from(length.saturating_sub(0x80))..)?;
            Some(if content.starts_with(&[2, 1, 3]) { KeyFormat::Pkcs12 } else { KeyFormat::Der })
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_are_recognised_by_their_content() {
        for (bytes, format) in [
            (&b"\x30\x82\x04\x00\x02\x01\x03\x30"[..], Some(KeyFormat::Pkcs12)),
            (b"\x30\x80\x02\x01\x03\x30", Some(KeyFormat::Pkcs12)),
            (b"\x30\x82\x01\x7f\x30\x82", Some(KeyFormat::Der)),
            (b"\x30\x2e\x02\x01\x00\x30", Some(KeyFormat::Der)),
            (b"\xfe\xed\xfe\xed\0\0\0\x02", Some(KeyFormat::JavaKeystore)),
            (b"-----BEGIN ENCRYPTED PRIVATE KEY-----\n", Some(KeyFormat::EncryptedKey)),
            (b"-----BEGIN RSA PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\n", Some(KeyFormat::EncryptedKey)),
            (b"-----BEGIN PRIVATE KEY-----\n", None),
            (b"0 is text", None),
            (b"\x30\xff", None),
            (b"", None),
        ] {
            assert_eq!(of(bytes), format, "{bytes:?}");
        }
    }
}
