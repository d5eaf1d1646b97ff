//! SCRAM-SHA-256 and SCRAM-SHA-512 (RFC 5802, RFC 7677), without channel binding.
//!
//! ```text
//! client  n,,n=ann,r=C                  ClientFirst
//! server  r=CS,s=SALT,i=4096            Exchange::begin
//! client  c=biws,r=CS,p=PROOF           Exchange::finish
//! server  v=SIGNATURE
//! ```
//!
//! The proof signs all that was said before, with both nonces. So a recorded login is worth nothing. Unknown
//! extensions are signed and otherwise ignored (RFC 5802 §5.1). `tokenauth=true` is refused: there are no delegation tokens.

use std::fmt;

use manager_metadata::access::{Mechanism, ScramCredential, UserName};
use manager_metadata::auth::scram::{from_base64, sign, stored_key, to_base64, unescape_name, xor};
use ring::rand::{SystemRandom, generate};
use subtle::ConstantTimeEq;

use super::{LoginError, text};

/// The first message of a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ClientFirst {
    user: UserName,
    /// The part in front of `bare`, such as `n,,`.
    header: String,
    /// The part that is signed.
    bare: String,
    nonce: String,
}

/// The server's part of the nonce.
pub(crate) struct ServerNonce(pub(super) String);

/// A login that waits for the client's proof.
pub(crate) struct Exchange {
    mechanism: Mechanism,
    user: UserName,
    credential: ScramCredential,
    header: String,
    nonce: String,
    /// The signed parts of both first messages.
    said: String,
}

impl ClientFirst {
    /// Reads the message.
    ///
    /// # Errors
    /// [`LoginError::Invalid`]
    pub(crate) fn parse(message: &[u8]) -> Result<Self, LoginError> {
        let text = text(message)?;
        let invalid = LoginError::Invalid("the first SCRAM message is malformed");
        let (binding, rest) = text.split_once(',').ok_or(invalid)?;
        if binding != "n" && binding != "y" {
            return Err(LoginError::Invalid("channel binding is not supported"));
        }
        let (acts_as, bare) = rest.split_once(',').ok_or(invalid)?;
        let mut attributes = bare.split(',');
        let name = attributes.next().and_then(|name| name.strip_prefix("n=")).ok_or(invalid)?;
        let nonce = attributes.next().and_then(|nonce| nonce.strip_prefix("r=")).ok_or(invalid)?;
        if nonce.is_empty() || !nonce.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(LoginError::Invalid("the client's nonce is malformed"));
        }
        for attribute in attributes {
            let (key, value) = extension(attribute).ok_or(invalid)?;
            if key == "tokenauth" && value.eq_ignore_ascii_case("true") {
                return Err(LoginError::Invalid("delegation tokens are not supported"));
            }
        }
        if !acts_as.is_empty() && acts_as.strip_prefix("a=") != Some(name) {
            return Err(LoginError::Invalid("the authorization id must be empty or equal to the user name"));
        }
        let user = unescape_name(name).ok_or(invalid)?;
        let user = UserName::new(&user).map_err(|_| LoginError::Invalid("the user name is malformed"))?;
        let header = text[..text.len() - bare.len()].to_owned();
        Ok(Self { user, header, bare: bare.to_owned(), nonce: nonce.to_owned() })
    }

    /// Who wants to log in.
    pub(crate) fn user(&self) -> &UserName {
        &self.user
    }
}

impl ServerNonce {
    /// A nonce that is no secret.
    #[cfg(any(test, feature = "testing"))]
    pub(super) fn known(text: &str) -> Self {
        Self(text.to_owned())
    }

    /// A new one, with 24 random bytes.
    ///
    /// # Errors
    /// [`LoginError::Unavailable`] if the system has no random bytes.
    pub(crate) fn random() -> Result<Self, LoginError> {
        let random = generate::<[u8; 24]>(&SystemRandom::new()).map_err(|_| LoginError::Unavailable)?;
        Ok(Self(to_base64(random.expose())))
    }
}

impl Exchange {
    /// Answers the first message. The credential is the user's, or a decoy.
    pub(crate) fn begin(
        mechanism: Mechanism,
        first: ClientFirst,
        credential: ScramCredential,
        nonce: &ServerNonce,
    ) -> (Self, String) {
        let ClientFirst { user, header, bare, nonce: client_nonce } = first;
        let nonce = client_nonce + &nonce.0;
        let answer = format!("r={nonce},s={},i={}", to_base64(credential.salt()), credential.iterations());
        let said = format!("{bare},{answer}");
        (Self { mechanism, user, credential, header, nonce, said }, answer)
    }

    /// Checks the client's proof. Returns who has logged in, and the message that proves to the client that this is its
    /// cluster.
    ///
    /// # Errors
    /// [`LoginError::Invalid`], [`LoginError::Wrong`].
    pub(crate) fn finish(self, message: &[u8]) -> Result<(UserName, String), LoginError> {
        let invalid = LoginError::Invalid("the final SCRAM message is malformed");
        let (unsigned, proof) = text(message)?.rsplit_once(",p=").ok_or(invalid)?;
        let mut attributes = unsigned.split(',');
        let (binding, nonce) = attributes.next().zip(attributes.next()).ok_or(invalid)?;
        if attributes.any(|attribute| extension(attribute).is_none()) {
            return Err(invalid);
        }
        if binding.strip_prefix("c=") != Some(&to_base64(&self.header)) {
            return Err(LoginError::Invalid("the channel binding differs from that of the first message"));
        }
        // Before version 2.6.1, librdkafka repeats its own nonce in front.
        let repeated = nonce.strip_prefix("r=").and_then(|nonce| nonce.strip_suffix(&self.nonce));
        if !repeated.is_some_and(|repeated| self.nonce.starts_with(repeated)) {
            return Err(LoginError::Invalid("the nonce does not belong to this SCRAM exchange"));
        }
        let proof = from_base64(proof).filter(|proof| proof.len() == self.mechanism.key_bytes());
        let proof = proof.ok_or(LoginError::Invalid("the proof is malformed"))?;
        let said = format!("{},{unsigned}", self.said);
        let signature = sign(self.mechanism, self.credential.stored_key(), said.as_bytes());
        let client_key = xor(&proof, signature.as_ref());
        let is_right = stored_key(self.mechanism, &client_key).as_ref().ct_eq(self.credential.stored_key());
        if !bool::from(is_right) {
            return Err(LoginError::Wrong);
        }
        let signature = sign(self.mechanism, self.credential.server_key(), said.as_bytes());
        Ok((self.user, format!("v={}", to_base64(signature))))
    }
}

/// The key and the value of an extension. Kafka allows keys of several letters.
fn extension(attribute: &str) -> Option<(&str, &str)> {
    let is_key = |key: &str| !key.is_empty() && key.bytes().all(|byte| byte.is_ascii_alphabetic());
    attribute.split_once('=').filter(|(key, value)| is_key(key) && !value.is_empty())
}

impl fmt::Debug for Exchange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Exchange").field("user", &self.user).finish_non_exhaustive()
    }
}
