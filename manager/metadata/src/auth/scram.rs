//! What both ends of a SCRAM login compute (RFC 5802, RFC 7677).
//!
//! The broker's side is `kafka::sasl` in the crate `broker`, the client's is `client::login`. As in Kafka, a password
//! counts byte by byte: SASLprep is not applied.

use std::num::NonZeroU32;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ring::rand::{SystemRandom, generate};
use ring::{digest, hmac, pbkdf2};

use crate::state::access::{CredentialError, Mechanism, ScramCredential};

/// How often a new password is hashed: the least that RFC 7677 allows, and the default of Kafka's tools.
pub const DEFAULT_ITERATIONS: NonZeroU32 = NonZeroU32::new(4096).expect("not zero");

/// A password after many rounds of a hash. It is as good as the password for a login, so it is never printed.
pub struct SaltedPassword {
    mechanism: Mechanism,
    bytes: Vec<u8>,
}

impl SaltedPassword {
    /// Hashes a password. Takes milliseconds.
    pub fn new(mechanism: Mechanism, password: &str, salt: &[u8], iterations: NonZeroU32) -> Self {
        let algorithm = match mechanism {
            Mechanism::ScramSha256 => pbkdf2::PBKDF2_HMAC_SHA256,
            Mechanism::ScramSha512 => pbkdf2::PBKDF2_HMAC_SHA512,
        };
        let mut bytes = vec![0; mechanism.key_bytes()];
        pbkdf2::derive(algorithm, iterations, salt, password.as_bytes(), &mut bytes);
        Self { mechanism, bytes }
    }

    /// Takes one that another program has computed. `None` if it has the wrong length.
    pub fn from_bytes(mechanism: Mechanism, bytes: &[u8]) -> Option<Self> {
        (bytes.len() == mechanism.key_bytes()).then(|| Self { mechanism, bytes: bytes.to_vec() })
    }

    /// The bytes themselves, for a request that sets a password.
    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// The key with which a client signs.
    pub fn client_key(&self) -> hmac::Tag {
        sign(self.mechanism, &self.bytes, b"Client Key")
    }

    /// The key with which the server signs.
    pub fn server_key(&self) -> hmac::Tag {
        sign(self.mechanism, &self.bytes, b"Server Key")
    }

    /// What the cluster stores in place of the password.
    ///
    /// # Errors
    /// See [`CredentialError`].
    pub fn credential(&self, salt: Vec<u8>, iterations: u32) -> Result<ScramCredential, CredentialError> {
        let stored_key = stored_key(self.mechanism, self.client_key().as_ref());
        let server_key = self.server_key().as_ref().to_vec();
        ScramCredential::new(self.mechanism, salt, iterations, stored_key.as_ref().to_vec(), server_key)
    }
}

/// The credential for a new password, with a random salt. `None` if the operating system provides no random numbers.
pub fn new_credential(mechanism: Mechanism, password: &str) -> Option<ScramCredential> {
    let salt = salt(generate(&SystemRandom::new()).ok()?.expose());
    let salted = SaltedPassword::new(mechanism, password, &salt, DEFAULT_ITERATIONS);

    salted.credential(salt, DEFAULT_ITERATIONS.get()).ok()
}

/// Kafka's number for a mechanism.
pub fn number_in_kafka(mechanism: Mechanism) -> i8 {
    match mechanism {
        Mechanism::ScramSha256 => 1,
        Mechanism::ScramSha512 => 2,
    }
}

/// The mechanism with this number in Kafka.
pub fn mechanism_in_kafka(number: i8) -> Option<Mechanism> {
    Mechanism::ALL.into_iter().find(|mechanism| number_in_kafka(*mechanism) == number)
}

/// The hash of a client's key. The server stores it, and cannot log in with it.
pub fn stored_key(mechanism: Mechanism, client_key: &[u8]) -> digest::Digest {
    let algorithm = match mechanism {
        Mechanism::ScramSha256 => &digest::SHA256,
        Mechanism::ScramSha512 => &digest::SHA512,
    };
    digest::digest(algorithm, client_key)
}

/// Signs a message with a key.
pub fn sign(mechanism: Mechanism, key: &[u8], message: &[u8]) -> hmac::Tag {
    let algorithm = match mechanism {
        Mechanism::ScramSha256 => hmac::HMAC_SHA256,
        Mechanism::ScramSha512 => hmac::HMAC_SHA512,
    };
    hmac::sign(&hmac::Key::new(algorithm, key), message)
}

/// Hides a client's key behind a signature, or uncovers it again.
pub fn xor(key: &[u8], signature: &[u8]) -> Vec<u8> {
    key.iter().zip(signature).map(|(key, signature)| key ^ signature).collect()
}

/// The salt for a new password. It looks like those of Kafka's tools: 130 random bits, as a number with the digits 0 to z.
pub fn salt(mut random: [u8; 17]) -> Vec<u8> {
    random[0] &= 0b11;
    let mut digits = Vec::new();
    while random.iter().any(|byte| *byte != 0) {
        let mut rest = 0;
        for byte in &mut random {
            let number = rest << 8 | u32::from(*byte);
            (*byte, rest) = ((number / 36) as u8, number % 36);
        }
        digits.push(b"0123456789abcdefghijklmnopqrstuvwxyz"[rest as usize]);
    }
    digits.reverse();
    digits
}

/// The text for bytes in a message.
pub fn to_base64(bytes: impl AsRef<[u8]>) -> String {
    STANDARD.encode(bytes)
}

/// The bytes that a text in a message stands for.
pub fn from_base64(text: &str) -> Option<Vec<u8>> {
    STANDARD.decode(text).ok()
}

/// Writes a user name so that it can stand between the commas of a message.
pub fn escape_name(name: &str) -> String {
    name.replace('=', "=3D").replace(',', "=2C")
}

/// Reads a name that [`escape_name`] has written.
pub fn unescape_name(escaped: &str) -> Option<String> {
    let mut parts = escaped.split('=');
    let mut name = parts.next()?.to_owned();
    for part in parts {
        let (character, rest) = part
            .strip_prefix("2C")
            .map(|rest| (',', rest))
            .or(part.strip_prefix("3D").map(|rest| ('=', rest)))?;
        name.push(character);
        name.push_str(rest);
    }
    Some(name)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn an_escaped_name_has_no_comma_and_can_be_read(name in ".*") {
            let escaped = escape_name(&name);
            prop_assert!(!escaped.contains(','));
            prop_assert_eq!(unescape_name(&escaped), Some(name));
        }
    }

    #[test]
    fn a_salt_is_a_number_in_base_36() {
        let mut random = [0; 17];
        random[15..].copy_from_slice(&(35 * 36 + 10u16).to_be_bytes());
        assert_eq!(salt(random), b"za");
        assert_eq!(salt([0xff; 17]).len(), 26);
    }

    #[test]
    fn a_name_with_an_unknown_escape_is_refused() {
        for escaped in ["=", "a=", "a=2c", "a=2", "==3D", "a=41"] {
            assert_eq!(unescape_name(escaped), None, "{escaped}");
        }
    }
}
