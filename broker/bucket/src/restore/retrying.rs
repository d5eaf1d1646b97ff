//! A store for commands, which waits while the bucket is throttled or unreachable.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use tokio::time::{Instant, sleep};

use crate::store::{Listed, Store, StoreError};

/// How long one operation is repeated. A store that has never answered may only have a wrong URL, so it gets less time.
const TIMEOUT: Duration = Duration::from_secs(120);
const FIRST_TIMEOUT: Duration = Duration::from_secs(15);
/// An attempt counts at most this much against those limits, because a longer attempt has made progress before it failed.
const ATTEMPT_MAX: Duration = Duration::from_secs(10);
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// Repeats each operation while it fails with [`StoreError::Unavailable`].
#[derive(Debug)]
pub struct Retrying {
    store: Arc<dyn Store>,
    has_answered: AtomicBool,
}

impl Retrying {
    /// Wraps a store.
    pub fn new(store: Arc<dyn Store>) -> Self {
        Self { store, has_answered: AtomicBool::new(false) }
    }

    async fn run<T, F: Future<Output = Result<T, StoreError>>>(
        &self,
        attempt: impl Fn() -> F,
    ) -> Result<T, StoreError> {
        let mut waited = Duration::ZERO;
        let mut pause = PAUSE_MIN;
        loop {
            let timeout = if self.has_answered.load(Ordering::Relaxed) { TIMEOUT } else { FIRST_TIMEOUT };
            let begun = Instant::now();
            let outcome = attempt().await;
            waited += begun.elapsed().min(ATTEMPT_MAX);

            match outcome {
                Err(StoreError::Unavailable(_)) if waited < timeout => {}
                done => {
                    self.has_answered.fetch_or(done.is_ok(), Ordering::Relaxed);
                    return done;
                }
            }

            sleep(pause).await;
            waited += pause;
            pause = PAUSE_MAX.min(pause * 2);
        }
    }
}

#[async_trait]
impl Store for Retrying {
    async fn put(&self, key: &str, parts: Vec<Bytes>) -> Result<(), StoreError> {
        self.run(|| self.store.put(key, parts.clone())).await
    }

    async fn get(&self, key: &str, range: Range<u64>) -> Result<Bytes, StoreError> {
        self.run(|| self.store.get(key, range.clone())).await
    }

    async fn list(&self, folder: &str) -> Result<Vec<Listed>, StoreError> {
        self.run(|| self.store.list(folder)).await
    }

    async fn delete(&self, key: &str) -> Result<(), StoreError> {
        self.run(|| self.store.delete(key)).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::MemoryStore;

    #[tokio::test(start_paused = true)]
    async fn a_long_transfer_that_breaks_is_repeated() {
        let has_failed = AtomicBool::new(false);
        let attempt = || async {
            sleep(2 * TIMEOUT).await;
            let is_second = has_failed.swap(true, Ordering::Relaxed);
            if is_second { Ok(()) } else { Err(StoreError::Unavailable("reset".to_owned())) }
        };

        assert_eq!(Retrying::new(Arc::new(MemoryStore::default())).run(attempt).await, Ok(()));
    }
}
