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
    /// What the provider calls this cluster (`aud`).
    pub audience: String,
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
        if !keys.have_signed(algorithm, text(&header, "kid"), signed.as_bytes(), &signature) {
            return Err(UNKNOWN_KEY);
        }

        if text(&claims, "iss") != Some(&self.issuer) {
            return Err(LoginError::Invalid("the token is from another issuer"));
        }
        let is_for_us = match claims.get("aud") {
            Some(Value::Array(all)) => all.iter().any(|one| one.as_str() == Some(&self.audience)),
            one => one.and_then(Value::as_str) == Some(&self.audience),
        };
        if !is_for_us {
            return Err(LoginError::Invalid("the token is for another audience"));
        }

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
}

fn object(part: &str) -> Option<Map<String, Value>> {
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(part).ok()?).ok()
}

fn text<'a>(object: &'a Map<String, Value>, name: &str) -> Option<&'a str> {
    object.get(name)?.as_str()
}
