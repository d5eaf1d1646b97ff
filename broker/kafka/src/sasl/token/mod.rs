//! OAUTHBEARER: the client shows a token that an identity provider has signed (RFC 7628, KIP-255).
//!
//! The provider's public keys are in a file, which is read again when it has changed. So brokers need no connection to
//! the provider. `keys` reads them, and `claims` checks a token.

mod claims;
mod keys;
#[cfg(test)]
pub(crate) mod tests;

use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use manager_metadata::access::UserName;
use manager_metadata::auth::LoginError;
use parking_lot::Mutex;
use tokio::time::Instant;

use keys::KeySet;

pub use claims::TokenRules;

/// The longest message with a token. Those of common providers have one to four kilobytes.
const MAX_BYTES: usize = 32 << 10;
/// The largest file with keys, in bytes.
const MAX_FILE_BYTES: u64 = 1 << 20;
/// How often the file is looked at, at most.
const INTERVAL: Duration = Duration::from_secs(10);

/// Checks the tokens of a provider.
#[derive(Debug)]
pub struct Tokens {
    rules: TokenRules,
    file: PathBuf,
    current: Mutex<Current>,
}

#[derive(Debug)]
struct Current {
    /// The content of the file when the keys were read.
    content: Arc<[u8]>,
    keys: Arc<KeySet>,
    looked: Instant,
}

impl Tokens {
    /// Reads the keys of the provider. Blocks on the disk.
    ///
    /// # Errors
    /// If the file cannot be read, or is no JWK set with a usable key.
    pub fn open(file: &Path, rules: TokenRules) -> io::Result<Self> {
        let (content, keys) = read(file)?;
        let current = Current { content, keys: Arc::new(keys), looked: Instant::now() };
        Ok(Self { rules, file: file.to_owned(), current: Mutex::new(current) })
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
        let keys = self.keys().await?;
        let now = SystemTime::now().duration_since(UNIX_EPOCH).map_err(|_| LoginError::Unavailable)?;
        let (user, left) = self.rules.check(&keys, token, now)?;
        Ok((user, Instant::now() + left))
    }

    /// The keys in the file. If it has become unreadable, those that it had.
    async fn keys(self: &Arc<Self>) -> Result<Arc<KeySet>, LoginError> {
        if !self.is_time_to_look() {
            return Ok(self.current.lock().keys.clone());
        }
        let this = self.clone();
        let read = tokio::task::spawn_blocking(move || read(&this.file));
        let read = read.await.map_err(|_| LoginError::Unavailable)?;
        let mut current = self.current.lock();
        match read {
            Ok((content, keys)) if content != current.content => {
                (current.content, current.keys) = (content, Arc::new(keys));
                tracing::info!("loaded the new keys of the identity provider");
            }
            Ok(_) => {}
            Err(why) => {
                tracing::error!(%why, "cannot reload the keys of the identity provider, so the old keys stay in use")
            }
        }
        Ok(current.keys.clone())
    }

    /// Whether this login should read the file.
    fn is_time_to_look(&self) -> bool {
        let mut current = self.current.lock();
        let is_time = current.looked.elapsed() >= INTERVAL;
        if is_time {
            current.looked = Instant::now();
        }
        is_time
    }
}

/// Whether a message logs a user in at a broker that knows one key.
#[cfg(any(test, feature = "testing"))]
pub(super) fn logs_in(message: &[u8]) -> bool {
    let key = br#"{"keys":[{"kty":"EC","crv":"P-256","x":"AAAA","y":"AAAA"}]}"#;
    let keys = KeySet::parse(key).expect("the key is well-formed");
    let rules = TokenRules { issuer: String::new(), audience: String::new(), user_claim: "sub".to_owned() };
    parse(message).is_ok_and(|(_, token)| rules.check(&keys, token, Duration::ZERO).is_ok())
}

fn read(file: &Path) -> io::Result<(Arc<[u8]>, KeySet)> {
    let failed = |why: String| io::Error::other(format!("cannot use {}: {why}", file.display()));
    let mut content = Vec::new();
    let opened = std::fs::File::open(file).map_err(|why| failed(why.to_string()))?;
    opened.take(MAX_FILE_BYTES + 1).read_to_end(&mut content).map_err(|why| failed(why.to_string()))?;
    if content.len() as u64 > MAX_FILE_BYTES {
        return Err(failed("the file is larger than 1 MiB".to_owned()));
    }
    let keys = KeySet::parse(&content).map_err(failed)?;
    Ok((content.into(), keys))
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
