//! OAUTHBEARER: the client shows a token that an identity provider has signed (RFC 7628, KIP-255).
//!
//! `claims` checks a token with the provider's public `keys`. Their `source` is a file or a URL.

mod claims;
mod keys;
mod source;
#[cfg(test)]
pub(crate) mod tests;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use manager_metadata::access::UserName;
use manager_metadata::auth::LoginError;
use tokio::time::Instant;

use claims::UNKNOWN_KEY;
use keys::KeySet;
use source::KeySource;

pub use claims::TokenRules;
pub use source::FetchKeys;

/// The longest message with a token. Those of common providers have one to four kilobytes.
const MAX_BYTES: usize = 32 << 10;

/// Checks the tokens of a provider.
#[derive(Debug)]
pub struct Tokens {
    rules: TokenRules,
    source: KeySource,
}

impl Tokens {
    /// Reads the keys of the provider from a file. Blocks on the disk.
    ///
    /// # Errors
    /// If the file cannot be read, or is no JWK set with a usable key.
    pub fn open(file: &Path, rules: TokenRules) -> io::Result<Self> {
        Ok(Self { rules, source: KeySource::of_file(file)? })
    }

    /// Gets the keys of the provider from `url`, once [`Self::keep_current`] runs. The file `cache` keeps the last keys
    /// for a restart. Blocks on the disk.
    pub fn of_url(url: &str, fetch: FetchKeys, cache: PathBuf, rules: TokenRules) -> Self {
        Self { rules, source: KeySource::of_url(url, fetch, cache) }
    }

    /// Looks for new keys until it is aborted.
    pub async fn keep_current(self: Arc<Self>) {
        self.source.keep_current().await;
    }

    /// Adds why the keys cannot be renewed. Each text continues "broker 1 ".
    pub fn add_findings(&self, problems: &mut Vec<String>, notices: &mut Vec<String>) {
        let Some(why) = self.source.failure() else { return };
        let cause = format!("cannot load the keys of the identity provider ({why})");

        if self.source.keys().is_empty() {
            problems.push(format!("{cause}, so it accepts no OAuth token: check token-keys"));
        } else {
            notices.push(format!("{cause}, and still uses the previous keys: check token-keys"));
        }
    }

    /// Returns the user that shows a token in its first message, and when the login ends.
    ///
    /// # Errors
    /// [`LoginError::Invalid`], [`LoginError::Unavailable`].
    pub(crate) async fn check(self: &Arc<Self>, message: &[u8]) -> Result<(UserName, Instant), LoginError> {
        let (acts_as, token) = parse(message)?;
        let (user, end) = self.check_token(token).await?;
        if acts_as.is_some_and(|name| name != user.as_str()) {
            return Err(LoginError::Invalid("the authorization id must be empty or equal to the user name"));
        }
        Ok((user, end))
    }

    /// Returns the user of a token, and when it ends.
    ///
    /// # Errors
    /// [`LoginError::Invalid`], [`LoginError::Unavailable`].
    pub async fn check_token(self: &Arc<Self>, token: &str) -> Result<(UserName, Instant), LoginError> {
        let check = |keys: &KeySet| {
            let now = SystemTime::now().duration_since(UNIX_EPOCH).map_err(|_| LoginError::Unavailable)?;
            self.rules.check(keys, token, now)
        };

        // The provider may have begun to sign with a new key.
        let mut checked = check(&self.source.keys());
        if checked == Err(UNKNOWN_KEY) {
            self.source.refresh().await;
            checked = check(&self.source.keys());
        }

        let (user, left) =
            checked.map_err(|why| if why == UNKNOWN_KEY { self.unknown_key() } else { why })?;
        Ok((user, Instant::now() + left))
    }

    /// The error for a signature that no key confirms. Without the provider's current keys, the token may be valid.
    fn unknown_key(&self) -> LoginError {
        if self.source.keys().is_empty() {
            LoginError::Invalid(
                "the broker cannot load any key of the identity provider, so it accepts no token",
            )
        } else if self.source.is_failing() {
            LoginError::Invalid(
                "the token's key is unknown, and the broker cannot load the current keys of the identity provider",
            )
        } else {
            UNKNOWN_KEY
        }
    }
}

/// Whether a message logs a user in at a broker that knows one key.
#[cfg(any(test, feature = "testing"))]
pub(super) fn logs_in(message: &[u8]) -> bool {
    let key = br#"{"keys":[{"kty":"EC","crv":"P-256","x":"AAAA","y":"AAAA"}]}"#;
    let keys = KeySet::parse(key).expect("the key is well-formed");
    let rules = TokenRules {
        issuer: String::new(),
        audience: String::new(),
        audience_claim: "aud".to_owned(),
        user_claim: "sub".to_owned(),
    };
    parse(message).is_ok_and(|(_, token)| rules.check(&keys, token, std::time::Duration::ZERO).is_ok())
}

/// The user that the client wants to act as, if it names one, and the token (RFC 7628, section 3.1).
fn parse(message: &[u8]) -> Result<(Option<&str>, &str), LoginError> {
    let malformed = LoginError::Invalid("the OAUTHBEARER message is malformed");
    if message.len() > MAX_BYTES {
        return Err(LoginError::Invalid("the token is too long"));
    }
    let text = std::str::from_utf8(message).map_err(|_| malformed)?;
    let (header, pairs) = text.split_once('\x01').ok_or(malformed)?;
    let acts_as = header.strip_prefix("n,").and_then(|header| header.strip_suffix(',')).ok_or(malformed)?;
    let acts_as = match acts_as {
        "" => None,
        named => Some(named.strip_prefix("a=").ok_or(malformed)?),
    };
    let value = pairs.split('\x01').find_map(|pair| pair.strip_prefix("auth=")).ok_or(malformed)?;
    let (scheme, token) = value.split_once(' ').ok_or(malformed)?;
    if !scheme.eq_ignore_ascii_case("bearer") {
        return Err(malformed);
    }
    Ok((acts_as, token.trim()))
}
