//! Keeps the provider's keys current. If the file or the URL fails, the previous keys stay in use. A valid set
//! always replaces them, even if it has no usable key, because the provider has withdrawn every key that it omits.

use std::fmt;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use super::keys::KeySet;

/// The largest JWK set, in bytes.
const MAX_BYTES: u64 = 1 << 20;
/// The least time between two attempts, however many tokens with unknown keys arrive.
const INTERVAL: Duration = Duration::from_secs(10);
/// How long a key that the provider has withdrawn from its URL is still accepted.
const URL_INTERVAL: Duration = Duration::from_secs(300);
/// A login may wait this long for the provider.
const FETCH_WITHIN: Duration = Duration::from_secs(5);
/// A single failure is normal, for example while a file is replaced.
const REPORTED_FAILURES: u32 = 2;
const NO_RESPONSE: &str = "the provider has not responded yet";
const NO_USABLE_KEY: &str = "the file contains no RSA, P-256 or P-384 signing key";

/// Downloads the JWK set within the given time, or says why that has failed.
pub type FetchKeys = Box<dyn Fn(Duration) -> BoxFuture<'static, Result<Vec<u8>, String>> + Send + Sync>;

#[derive(Debug)]
pub(super) struct KeySource {
    origin: Origin,
    current: Mutex<Current>,
    /// When the last attempt has ended. Locked during an attempt.
    attempted: tokio::sync::Mutex<Option<Instant>>,
}

enum Origin {
    File(PathBuf),
    /// The file `cache` contains `heading`, and then the last keys. The heading is a line with the URL, so that the
    /// keys of one provider never count for another provider.
    Url {
        fetch: FetchKeys,
        cache: PathBuf,
        heading: String,
    },
}

impl fmt::Debug for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(file) => file.fmt(f),
            Self::Url { heading, .. } => heading.fmt(f),
        }
    }
}

#[derive(Debug, Default)]
struct Current {
    content: Vec<u8>,
    keys: Arc<KeySet>,
    /// Why the last attempt has failed, and how many attempts in a row have.
    failure: Option<(String, u32)>,
}

impl Current {
    fn parse(content: Vec<u8>) -> Result<Self, String> {
        let keys = Arc::new(KeySet::parse(&content)?);

        let failure = keys.is_empty().then(|| (NO_USABLE_KEY.to_owned(), 1));
        Ok(Self { content, keys, failure })
    }
}

impl KeySource {
    pub(super) fn of_file(file: &Path) -> io::Result<Self> {
        let usable = |current: Current| {
            if current.keys.is_empty() { Err(NO_USABLE_KEY.to_owned()) } else { Ok(current) }
        };
        let current = read(file).and_then(Current::parse).and_then(usable);
        let current =
            current.map_err(|why| io::Error::other(format!("cannot use {}: {why}", file.display())))?;

        Ok(Self::new(Origin::File(file.to_owned()), current))
    }

    pub(super) fn of_url(url: &str, fetch: FetchKeys, cache: PathBuf) -> Self {
        let heading = format!("{url}\n");
        let cached = read(&cache).unwrap_or_default();
        let current =
            cached.strip_prefix(heading.as_bytes()).and_then(|keys| Current::parse(keys.to_vec()).ok());

        Self::new(Origin::Url { fetch, cache, heading }, current.unwrap_or_default())
    }

    fn new(origin: Origin, current: Current) -> Self {
        Self { origin, current: Mutex::new(current), attempted: tokio::sync::Mutex::default() }
    }

    pub(super) fn keys(&self) -> Arc<KeySet> {
        self.current.lock().keys.clone()
    }

    /// Whether the last attempt has failed.
    pub(super) fn is_failing(&self) -> bool {
        self.current.lock().failure.is_some()
    }

    /// Why there are no keys, or why several attempts in a row have failed.
    pub(super) fn failure(&self) -> Option<String> {
        let current = self.current.lock();
        if current.keys.is_empty() {
            return Some(current.failure.as_ref().map_or(NO_RESPONSE, |(why, _)| why).to_owned());
        }

        let (why, failures) = current.failure.clone()?;
        (failures >= REPORTED_FAILURES).then_some(why)
    }

    pub(super) async fn keep_current(&self) {
        loop {
            let is_settled = matches!(self.origin, Origin::Url { .. }) && !self.is_failing();
            let interval = if is_settled { URL_INTERVAL } else { INTERVAL };
            let attempted = *self.attempted.lock().await;

            if attempted.is_none_or(|attempted| attempted.elapsed() >= interval) {
                self.refresh().await;
            }
            sleep(INTERVAL).await;
        }
    }

    /// Loads the keys again, unless that was just tried.
    pub(super) async fn refresh(&self) {
        let mut attempted = self.attempted.lock().await;
        if attempted.is_some_and(|attempted| attempted.elapsed() < INTERVAL) {
            return;
        }

        // A client that disconnects cancels the attempt, which must count all the same.
        *attempted = Some(Instant::now());
        match self.load().await.and_then(Current::parse) {
            Ok(new) => self.replace(new).await,
            Err(why) => self.note_failure(why),
        }
        *attempted = Some(Instant::now());
    }

    async fn load(&self) -> Result<Vec<u8>, String> {
        match &self.origin {
            Origin::File(file) => {
                let file = file.clone();
                spawn_blocking(move || read(&file)).await.map_err(|why| why.to_string())?
            }
            Origin::Url { fetch, .. } => fetch(FETCH_WITHIN).await,
        }
    }

    async fn replace(&self, new: Current) {
        let content = new.content.clone();
        let is_empty = new.keys.is_empty();
        if std::mem::replace(&mut *self.current.lock(), new).content == content {
            return;
        }

        if is_empty {
            tracing::error!(
                why = NO_USABLE_KEY,
                "cannot use the new keys of the identity provider, so no token is accepted"
            );
        } else {
            tracing::info!("loaded the new keys of the identity provider");
        }

        if let Origin::Url { cache, heading, .. } = &self.origin {
            let cache = cache.clone();
            let content = [heading.as_bytes(), &content].concat();
            if let Ok(Err(why)) = spawn_blocking(move || store(&cache, &content)).await {
                tracing::warn!(%why, "cannot save the keys of the identity provider, so a restart needs the provider");
            }
        }
    }

    fn note_failure(&self, why: String) {
        let mut current = self.current.lock();
        let (last, failures) = current.failure.take().unwrap_or_default();
        if last != why && current.keys.is_empty() {
            tracing::error!(%why, "cannot load the keys of the identity provider, so no token is accepted");
        } else if last != why {
            tracing::error!(%why, "cannot reload the keys of the identity provider, so the old keys stay in use");
        }

        current.failure = Some((why, failures.saturating_add(1)));
    }
}

fn read(file: &Path) -> Result<Vec<u8>, String> {
    let mut content = Vec::new();
    let opened = std::fs::File::open(file).map_err(|why| why.to_string())?;
    opened.take(MAX_BYTES + 1).read_to_end(&mut content).map_err(|why| why.to_string())?;

    if content.len() as u64 > MAX_BYTES {
        return Err("the file is larger than 1 MiB".to_owned());
    }
    Ok(content)
}

/// Replaces a file, so that a crash leaves the old content or the new content.
fn store(file: &Path, content: &[u8]) -> io::Result<()> {
    let temporary = file.with_extension("new");
    std::fs::write(&temporary, content)?;
    std::fs::File::open(&temporary)?.sync_all()?;

    std::fs::rename(temporary, file)
}
