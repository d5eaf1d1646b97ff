//! Users with their passwords, and the client's side of a login with SCRAM (RFC 5802, RFC 7677), without I/O.

use std::fmt;
use std::num::NonZeroU32;

use kafka_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use kafka_protocol::protocol::StrBytes;
use manager_metadata::access::Mechanism;
use manager_metadata::auth::scram::{
    DEFAULT_ITERATIONS, SaltedPassword, escape_name, from_base64, number_in_kafka, salt, sign, stored_key,
    to_base64, xor,
};
use ring::rand::{SystemRandom, generate};

/// How often a broker may ask to hash the password. With fewer rounds, a false broker could guess the password more easily;
/// with many more, it could keep the client busy.
const ITERATIONS: std::ops::RangeInclusive<u32> = 4096..=16384;

/// The name and the password of a user. The password is never printed.
#[derive(Clone, PartialEq, Eq)]
pub struct Credentials {
    user: String,
    password: String,
}

/// Why a login failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LoginError {
    /// The broker refuses the user or the password.
    #[error("{0}")]
    Refused(String),
    /// The broker refuses the OAuth token, or accepts no tokens.
    #[error("{0}")]
    TokenRefused(String),
    /// The broker does not know the password either, so it may be a false one.
    #[error("the broker cannot prove that it belongs to the cluster")]
    FalseBroker,
    /// The source of tokens has failed.
    #[error("cannot get a token: {0}")]
    NoToken(String),
    /// This machine has no random bytes.
    #[error("cannot get random numbers from the operating system")]
    NoRandomness,
}

/// A login that has begun.
pub struct ScramLogin<'a> {
    mechanism: Mechanism,
    credentials: &'a Credentials,
    nonce: String,
    bare: String,
}

/// The client's last message, and the answer that only a true broker can give.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proof {
    /// The client-final-message.
    pub message: String,
    /// The server-final-message.
    pub expected: String,
}

impl Credentials {
    /// A user with its password.
    pub fn new(user: impl Into<String>, password: impl Into<String>) -> Self {
        Self { user: user.into(), password: password.into() }
    }

    /// The same for the user without `User:` and surrounding spaces. `None` if the name has neither.
    pub fn normalized(&self) -> Option<Self> {
        let user = flotilla_ops::input::user_of(&self.user);
        (user != self.user).then(|| Self::new(user, self.password.as_str()))
    }

    /// The message of SASL/PLAIN (RFC 4616).
    pub(super) fn plain(&self) -> String {
        format!("\0{}\0{}", self.user, self.password)
    }

    /// The part of an AlterUserScramCredentials request that gives the user this password. It contains a hash with which
    /// one can log in, and not the password itself. Takes milliseconds.
    ///
    /// # Errors
    /// [`LoginError::NoRandomness`]
    pub fn upsertion(&self, mechanism: Mechanism) -> Result<ScramCredentialUpsertion, LoginError> {
        let random = generate(&SystemRandom::new()).map_err(|_| LoginError::NoRandomness)?;
        let salt = salt(random.expose());
        let salted = SaltedPassword::new(mechanism, &self.password, &salt, DEFAULT_ITERATIONS);
        Ok(ScramCredentialUpsertion::default()
            .with_name(StrBytes::from_string(self.user.clone()))
            .with_mechanism(number_in_kafka(mechanism))
            .with_iterations(DEFAULT_ITERATIONS.get().cast_signed())
            .with_salt(salt.into())
            .with_salted_password(salted.as_bytes().to_vec().into()))
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").field("user", &self.user).finish_non_exhaustive()
    }
}

/// Random text for one login.
///
/// # Errors
/// [`LoginError::NoRandomness`]
pub fn new_nonce() -> Result<String, LoginError> {
    let random = generate::<[u8; 24]>(&SystemRandom::new()).map_err(|_| LoginError::NoRandomness)?;
    Ok(to_base64(random.expose()))
}

impl<'a> ScramLogin<'a> {
    /// Begins a login, and returns the first message.
    pub fn begin(mechanism: Mechanism, credentials: &'a Credentials, nonce: String) -> (Self, String) {
        let bare = format!("n={},r={nonce}", escape_name(&credentials.user));
        let message = format!("n,,{bare}");
        (Self { mechanism, credentials, nonce, bare }, message)
    }

    /// Answers the broker's first message. Takes milliseconds.
    ///
    /// # Errors
    /// [`LoginError::FalseBroker`] if no true broker sends such a message.
    pub fn answer(self, challenge: &str) -> Result<Proof, LoginError> {
        let (nonce, salt, iterations) = read(challenge).ok_or(LoginError::FalseBroker)?;
        if !nonce.starts_with(&self.nonce) || nonce.len() == self.nonce.len() {
            return Err(LoginError::FalseBroker);
        }
        let (mechanism, Credentials { password, .. }) = (self.mechanism, self.credentials);
        let salted = SaltedPassword::new(mechanism, password, &salt, iterations);
        let client_key = salted.client_key();
        let unsigned = format!("c={},r={nonce}", to_base64("n,,"));
        let said = format!("{},{challenge},{unsigned}", self.bare);
        let stored_key = stored_key(mechanism, client_key.as_ref());
        let signature = sign(mechanism, stored_key.as_ref(), said.as_bytes());
        let proof = xor(client_key.as_ref(), signature.as_ref());
        let verdict = sign(mechanism, salted.server_key().as_ref(), said.as_bytes());
        Ok(Proof {
            message: format!("{unsigned},p={}", to_base64(proof)),
            expected: format!("v={}", to_base64(verdict)),
        })
    }
}

/// Reads `r=NONCE,s=SALT,i=ITERATIONS`.
fn read(challenge: &str) -> Option<(&str, Vec<u8>, NonZeroU32)> {
    let (nonce, rest) = challenge.strip_prefix("r=")?.split_once(",s=")?;
    let (salt, iterations) = rest.split_once(",i=")?;
    let iterations: NonZeroU32 = iterations.parse().ok()?;
    ITERATIONS.contains(&iterations.get()).then_some((nonce, from_base64(salt)?, iterations))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The example of RFC 7677, section 3.
    const NONCE: &str = "rOprNGfwEbeRWgbNEkqO";
    const CHALLENGE: &str =
        "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096";

    fn answer(challenge: &str) -> Result<Proof, LoginError> {
        let credentials = Credentials::new("user", "pencil");
        let (login, first) = ScramLogin::begin(Mechanism::ScramSha256, &credentials, NONCE.to_owned());
        assert_eq!(first, "n,,n=user,r=rOprNGfwEbeRWgbNEkqO");
        login.answer(challenge)
    }

    #[test]
    fn the_client_says_what_rfc_7677_says() {
        let Proof { message, expected } = answer(CHALLENGE).unwrap();
        assert_eq!(
            message,
            "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,\
             p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="
        );
        assert_eq!(expected, "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");
    }

    #[test]
    fn a_false_broker_gets_no_proof() {
        let changes = [
            ("i=4096", "i=1"),
            ("i=4096", "i=4000000000"),
            ("r=rO", "r=xO"),
            ("%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0", ""),
        ];
        for (from, to) in changes {
            assert_eq!(answer(&CHALLENGE.replace(from, to)), Err(LoginError::FalseBroker), "{to}");
        }
        for challenge in ["", "r=", "e=other-error", "r=a,s=b,i=c"] {
            assert_eq!(answer(challenge), Err(LoginError::FalseBroker), "{challenge}");
        }
    }

    #[test]
    fn a_password_is_never_printed() {
        assert!(!format!("{:?}", Credentials::new("user", "pencil")).contains("pencil"));
    }
}
