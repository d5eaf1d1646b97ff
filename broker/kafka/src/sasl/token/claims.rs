//! Checks a token (JWT, RFC 7519) as RFC 8725 recommends. No I/O, no clock.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use manager_metadata::access::UserName;
use manager_metadata::auth::LoginError;
use serde_json::{Map, Value};

use super::keys::KeySet;

/// How far the clocks of the provider and this machine may be apart.
const CLOCK_SKEW: Duration = Duration::from_secs(30);
/// How long a login lasts at most.
const MAX_LIFETIME: Duration = Duration::from_secs(24 * 3600);

/// The error for a token whose signature no known key confirms.
pub(super) const UNKNOWN_KEY: LoginError =
    LoginError::Invalid("the token is not signed by any key of the identity provider");

/// Whose tokens are accepted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenRules {
    /// What the provider calls itself (`iss`).
    pub issuer: String,
    /// What the provider calls this cluster.
    pub audience: String,
    /// The claim that must contain the audience, usually `aud`.
    pub audience_claim: String,
    /// The claim that holds the user's name, such as `sub`.
    pub user_claim: String,
}

impl TokenRules {
    /// Returns the user of a token, and how long it is valid from `now` on, which is a time since 1970.
    ///
    /// # Errors
    /// [`LoginError::Invalid`]
    pub(super) fn check(
        &self,
        keys: &KeySet,
        token: &str,
        now: Duration,
    ) -> Result<(UserName, Duration), LoginError> {
        let malformed = LoginError::Invalid("the token is malformed");
        let (signed, signature) = token.rsplit_once('.').ok_or(malformed)?;
        let (header, claims) = signed.split_once('.').ok_or(malformed)?;
        let header = object(header).ok_or(malformed)?;
        let claims = object(claims).ok_or(malformed)?;
        let signature = URL_SAFE_NO_PAD.decode(signature).map_err(|_| malformed)?;

        // The signer names extensions without which the token must not be accepted (RFC 7515, section 4.1.11).
        if header.contains_key("crit") {
            return Err(LoginError::Invalid("the token has an unknown extension"));
        }
        let algorithm = text(&header, "alg").ok_or(malformed)?;
        check_algorithm(algorithm)?;
        if !keys.have_signed(algorithm, text(&header, "kid"), signed.as_bytes(), &signature) {
            return Err(UNKNOWN_KEY);
        }

        if text(&claims, "iss") != Some(&self.issuer) {
            return Err(LoginError::Invalid("the token is from another issuer"));
        }
        self.check_audience(&claims)?;

        let time = |name| claims.get(name).map(|time| time.as_f64().ok_or(malformed)).transpose();
        let now = now.as_secs_f64();
        let skew = CLOCK_SKEW.as_secs_f64();
        if time("nbf")?.is_some_and(|begin| begin > now + skew) {
            return Err(LoginError::Invalid("the token is not valid yet"));
        }
        let end = time("exp")?.ok_or(LoginError::Invalid("the token has no expiration time"))?;
        let left = end + skew - now;
        if left <= 0.0 {
            return Err(LoginError::Invalid("the token has expired"));
        }

        let user = text(&claims, &self.user_claim).and_then(|name| UserName::new(name).ok());
        let user = user.ok_or(LoginError::Invalid("the token does not contain a valid user name"))?;
        Ok((user, Duration::from_secs_f64(left.min(MAX_LIFETIME.as_secs_f64()))))
    }

    fn check_audience(&self, claims: &Map<String, Value>) -> Result<(), LoginError> {
        let is_for_us = match claims.get(&self.audience_claim) {
            None | Some(Value::Null) => {
                return Err(LoginError::Invalid(
                    "the token has no audience claim: check the broker's setting token-audience-claim",
                ));
            }
            Some(Value::Array(all)) => all.iter().any(|one| one.as_str() == Some(&self.audience)),
            // This claim is a list with spaces (RFC 8693, section 4.2).
            Some(Value::String(all)) if self.audience_claim == "scope" => {
                all.split(' ').any(|one| one == self.audience)
            }
            Some(one) => one.as_str() == Some(&self.audience),
        };

        if is_for_us { Ok(()) } else { Err(LoginError::Invalid("the token is for another audience")) }
    }
}

/// Refuses an algorithm that no key can verify. A message is a constant, so it names only common algorithms.
fn check_algorithm(algorithm: &str) -> Result<(), LoginError> {
    macro_rules! unsupported {
        ($subject:literal) => {
            Err(LoginError::Invalid(concat!(
                $subject,
                " is not supported: let the identity provider sign with RS256, RS384, RS512, ES256 or ES384"
            )))
        };
    }

    match algorithm {
        "RS256" | "RS384" | "RS512" | "ES256" | "ES384" => Ok(()),
        "PS256" => unsupported!("the token's algorithm PS256"),
        "PS384" => unsupported!("the token's algorithm PS384"),
        "PS512" => unsupported!("the token's algorithm PS512"),
        "ES512" => unsupported!("the token's algorithm ES512"),
        "EdDSA" => unsupported!("the token's algorithm EdDSA"),
        "HS256" => unsupported!("the token's algorithm HS256"),
        _ => unsupported!("the token's algorithm"),
    }
}

fn object(part: &str) -> Option<Map<String, Value>> {
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(part).ok()?).ok()
}

fn text<'a>(object: &'a Map<String, Value>, name: &str) -> Option<&'a str> {
    object.get(name)?.as_str()
}
