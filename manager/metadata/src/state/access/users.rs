//! Users, and what their passwords are checked with.

use std::borrow::Borrow;
use std::fmt;
use std::str::FromStr;
use std::sync::{Arc, LazyLock};

use serde::{Deserialize, Serialize};

use crate::state::level::FeatureLevel;

/// The longest salt, in bytes.
const MAX_SALT_BYTES: usize = 64 << 10;
/// The longest name of a user. The name may be the whole subject of a certificate.
pub const MAX_USER_NAME_BYTES: usize = 1024;
/// The longest name that nodes can decode without [`FeatureLevel::LONG_NAMES`].
const MAX_SHORT_NAME_BYTES: usize = 255;

/// The name with which a user logs in: 1 to [`MAX_USER_NAME_BYTES`] bytes without control characters, and not `*`, which
/// stands for everyone. Cheap to clone.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct UserName(Arc<str>);

/// The name of a user is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid user name: use 1 to {MAX_USER_NAME_BYTES} bytes without control characters, and not '*'")]
pub struct UserNameError;

impl UserName {
    /// Checks a name.
    ///
    /// # Errors
    /// See [`UserNameError`].
    pub fn new(name: &str) -> Result<Self, UserNameError> {
        let is_valid = (1..=MAX_USER_NAME_BYTES).contains(&name.len())
            && name != "*"
            && !name.contains(char::is_control);
        if is_valid { Ok(Self(name.into())) } else { Err(UserNameError) }
    }

    /// The name that clients without a login have in quotas and ACLs, as in Kafka: `ANONYMOUS`.
    pub fn anonymous() -> &'static Self {
        static ANONYMOUS: LazyLock<UserName> = LazyLock::new(|| UserName("ANONYMOUS".into()));
        &ANONYMOUS
    }

    /// Whether the name may be stored or sent to other nodes only from [`FeatureLevel::LONG_NAMES`] on.
    pub fn is_long(&self) -> bool {
        self.0.len() > MAX_SHORT_NAME_BYTES
    }

    /// The name.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl Borrow<str> for UserName {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl FromStr for UserName {
    type Err = UserNameError;

    fn from_str(name: &str) -> Result<Self, UserNameError> {
        Self::new(name)
    }
}

impl TryFrom<String> for UserName {
    type Error = UserNameError;

    fn try_from(name: String) -> Result<Self, UserNameError> {
        Self::new(&name)
    }
}

impl From<UserName> for String {
    fn from(name: UserName) -> String {
        name.0.as_ref().to_owned()
    }
}

impl fmt::Display for UserName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for UserName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.0)
    }
}

/// How a user proves to know a password (RFC 5802, RFC 7677).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Mechanism {
    /// SCRAM-SHA-256
    ScramSha256,
    /// SCRAM-SHA-512
    ScramSha512,
}

impl Mechanism {
    /// All mechanisms.
    pub const ALL: [Self; 2] = [Self::ScramSha256, Self::ScramSha512];

    /// Its registered name.
    pub const fn name(self) -> &'static str {
        match self {
            Self::ScramSha256 => "SCRAM-SHA-256",
            Self::ScramSha512 => "SCRAM-SHA-512",
        }
    }

    /// The length of its keys.
    pub const fn key_bytes(self) -> usize {
        match self {
            Self::ScramSha256 => 32,
            Self::ScramSha512 => 64,
        }
    }
}

/// What a password is checked with. It does not tell the password, but an attacker who has it can try out passwords. So
/// it is never printed.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScramCredential {
    salt: Vec<u8>,
    iterations: u32,
    stored_key: Vec<u8>,
    server_key: Vec<u8>,
}

/// The parts do not make a credential.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CredentialError {
    /// Too few iterations make passwords easy to guess, and too many keep a broker busy.
    #[error("use 4096 to 16384 iterations")]
    Iterations,
    /// The salt is empty or too long.
    #[error("use a salt of 1 to {MAX_SALT_BYTES} bytes")]
    Salt,
    /// A key does not have the length of the mechanism's hash.
    #[error("a key has the wrong length")]
    Key,
}

impl ScramCredential {
    /// Puts together the parts that RFC 5802 names so.
    ///
    /// # Errors
    /// See [`CredentialError`].
    pub fn new(
        mechanism: Mechanism,
        salt: Vec<u8>,
        iterations: u32,
        stored_key: Vec<u8>,
        server_key: Vec<u8>,
    ) -> Result<Self, CredentialError> {
        let credential = Self { salt, iterations, stored_key, server_key };
        credential.check(mechanism).map(|()| credential)
    }

    pub(crate) fn check(&self, mechanism: Mechanism) -> Result<(), CredentialError> {
        if !(4096..=16384).contains(&self.iterations) {
            return Err(CredentialError::Iterations);
        }
        if !(1..=MAX_SALT_BYTES).contains(&self.salt.len()) {
            return Err(CredentialError::Salt);
        }
        let has_length = |key: &[u8]| key.len() == mechanism.key_bytes();
        if has_length(&self.stored_key) && has_length(&self.server_key) {
            Ok(())
        } else {
            Err(CredentialError::Key)
        }
    }

    /// The feature level that can store it.
    pub(crate) fn level(&self) -> FeatureLevel {
        if (8..=64).contains(&self.salt.len()) { FeatureLevel::ACCESS } else { FeatureLevel::CLUSTER_CONFIGS }
    }

    /// The salt, which the client gets.
    pub fn salt(&self) -> &[u8] {
        &self.salt
    }

    /// The number of iterations, which the client gets.
    pub fn iterations(&self) -> u32 {
        self.iterations
    }

    /// The hash of the client's key.
    pub fn stored_key(&self) -> &[u8] {
        &self.stored_key
    }

    /// The server's key.
    pub fn server_key(&self) -> &[u8] {
        &self.server_key
    }
}

impl fmt::Debug for ScramCredential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ScramCredential")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_name_can_be_printed_and_is_not_everyone() {
        let longest = "x".repeat(MAX_USER_NAME_BYTES);
        for good in ["ann", "CN=ann,O=x", "größe", " ", longest.as_str()] {
            assert!(UserName::new(good).is_ok(), "{good}");
        }
        for bad in ["", "*", "a\nb", "a\0", &format!("{longest}x")] {
            assert_eq!(UserName::new(bad), Err(UserNameError), "{bad:?}");
        }
    }

    #[test]
    fn a_credential_is_never_printed() {
        let key = || vec![77; 32];
        let credential =
            ScramCredential::new(Mechanism::ScramSha256, vec![99; 16], 4096, key(), key()).unwrap();
        let printed = format!("{credential:?}");
        assert!(!printed.contains("77") && !printed.contains("99"), "{printed}");
    }

    #[test]
    fn a_credential_fits_its_mechanism() {
        let new = |salt, iterations, key: usize| {
            ScramCredential::new(Mechanism::ScramSha512, vec![1; salt], iterations, vec![2; 64], vec![3; key])
        };
        assert!(new(16, 4096, 64).is_ok());
        assert_eq!(new(16, 4095, 64), Err(CredentialError::Iterations));
        assert_eq!(new(16, 16385, 64), Err(CredentialError::Iterations));
        assert!(new(1, 4096, 64).is_ok() && new(MAX_SALT_BYTES, 4096, 64).is_ok());
        assert_eq!(new(0, 4096, 64), Err(CredentialError::Salt));
        assert_eq!(new(MAX_SALT_BYTES + 1, 4096, 64), Err(CredentialError::Salt));
        assert_eq!(new(16, 4096, 32), Err(CredentialError::Key));
    }
}
