//! The bucket, as a broker reaches it, and as a command reads it.

use std::collections::BTreeMap;
use std::fmt;
use std::future::poll_fn;
use std::ops::Range;
use std::sync::Arc;
use std::task::Poll;

use async_trait::async_trait;
use broker_bucket::store::{Listed, Store, StoreError};
use broker_bucket::testing::{MemoryStore, at_once};
use bytes::Bytes;
use parking_lot::Mutex;

use super::mutant::Mutant;
use super::process::BrokerId;
use super::state::{Shared, State};
use crate::rng::Rng;

/// How late a PUT can land.
const LATE_MS: u64 = 20_000;

/// How lists omit names.
#[derive(Clone, Copy, Debug)]
pub(super) enum Omission {
    /// A list ends after its first page.
    Cut,
    /// Any name may be missing.
    Random,
}

impl Omission {
    fn apply(self, listed: &mut Vec<Listed>, rng: &mut Rng) {
        match self {
            Self::Cut => listed.truncate(rng.below(2 * listed.len() as u64 + 1) as usize),
            Self::Random => listed.retain(|_| rng.chance(850)),
        }
    }
}

/// A PUT that has failed, and is still on its way.
pub(super) struct LatePut {
    pub(super) lands_ms: i64,
    pub(super) bucket: usize,
    pub(super) by: BrokerId,
    pub(super) key: String,
    pub(super) content: Bytes,
}

/// Lets a request last into the next step.
pub(super) async fn sometimes_wait(shared: &Shared) {
    let steps = u64::from(shared.lock().rng.chance(120));
    wait(steps).await;
}

async fn wait(mut steps: u64) {
    let waiting = poll_fn(|context| {
        if steps == 0 {
            return Poll::Ready(());
        }
        steps -= 1;
        context.waker().wake_by_ref();
        Poll::Pending
    });
    waiting.await;
}

impl State {
    /// The first backup of a large topic takes many rounds. Here the topics are small, so their PUTs are slow instead.
    fn draw_stall(&mut self) -> u64 {
        let stalls = self.plan.has_late_backups && self.has_faults() && self.rng.chance(400);
        if stalls { self.rng.below(25) } else { 0 }
    }
}

/// The store of one process. Its URL can lead to another bucket in each request.
pub(super) struct BrokerStore {
    shared: Shared,
    me: BrokerId,
    /// What the process has written, for a mutant.
    written: Mutex<BTreeMap<String, Bytes>>,
}

impl fmt::Debug for BrokerStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the store of {}", self.me)
    }
}

fn failure() -> StoreError {
    StoreError::Unavailable("the simulated store fails".to_owned())
}

impl BrokerStore {
    pub(super) fn new(shared: Shared, me: BrokerId) -> Self {
        Self { shared, me, written: Mutex::default() }
    }

    /// `serve` gets the number of the bucket, and whether the request must fail.
    async fn request<T>(&self, serve: impl FnOnce(&mut State, usize, bool) -> T) -> T {
        sometimes_wait(&self.shared).await;
        let state = &mut *self.shared.lock();
        let bucket = state.machine(self.me).bucket;
        let fails = state.has_faults() && state.rng.chance(state.plan.failures);
        serve(state, bucket, fails)
    }
}

#[async_trait]
impl Store for BrokerStore {
    async fn put(&self, key: &str, parts: Vec<Bytes>) -> Result<(), StoreError> {
        if key.contains("/partitions/") {
            let steps = self.shared.lock().draw_stall();
            wait(steps).await;
        }

        let content = Bytes::from(parts.concat());
        let serve = |state: &mut State, bucket: usize, fails: bool| {
            // As in a directory, only the marker creates the folder of the cluster.
            if state.buckets[bucket].store.objects().is_empty() && !key.contains("/marker-") {
                return Err(StoreError::Refused("the folder of the cluster is missing".to_owned()));
            }
            if fails {
                let lands_ms = state.now_ms + state.rng.below(LATE_MS) as i64;
                let late = LatePut { lands_ms, bucket, by: self.me, key: key.to_owned(), content };
                state.late_puts.extend(state.rng.chance(500).then_some(late));
                return Err(failure());
            }

            if state.has(Mutant::OldEvidence) {
                self.written.lock().insert(key.to_owned(), content.clone());
            }
            state.put(bucket, self.me, key, content);
            Ok(())
        };
        self.request(serve).await
    }

    async fn get(&self, key: &str, range: Range<u64>) -> Result<Bytes, StoreError> {
        let is_probe = range.end - range.start <= 2;
        if let Some(content) = self.written.lock().get(key).filter(|_| is_probe) {
            return Ok(content.slice(range.start as usize..content.len().min(range.end as usize)));
        }

        let serve = |state: &mut State, bucket: usize, fails: bool| {
            // A broker reads a part of its claim just before it opens a session.
            if key.ends_with("-claim") && range.start > 0 {
                state.machine(self.me).claimed = bucket;
            }
            if fails { Err(failure()) } else { at_once(state.buckets[bucket].store.get(key, range)) }
        };
        self.request(serve).await
    }

    async fn list(&self, folder: &str) -> Result<Vec<Listed>, StoreError> {
        let serve = |state: &mut State, bucket: usize, fails: bool| {
            let mut listed = at_once(state.buckets[bucket].store.list(folder))?;
            if let Some(omission) = state.omission {
                omission.apply(&mut listed, &mut state.rng);
            }
            if fails { Err(failure()) } else { Ok(listed) }
        };
        self.request(serve).await
    }

    async fn delete(&self, key: &str) -> Result<(), StoreError> {
        let serve = |state: &mut State, bucket: usize, fails: bool| {
            if state.plan.refuses_deletes && key.contains("/partitions/") {
                let refusal = StoreError::Refused("the bucket refuses each DELETE".to_owned());
                return if state.has(Mutant::RefusedDeleteIgnored) { Ok(()) } else { Err(refusal) };
            }
            if fails {
                return Err(failure());
            }
            state.delete(bucket, self.me, key);
            Ok(())
        };
        self.request(serve).await
    }
}

/// The store of a restore. It never waits, and refuses every change.
pub(super) struct ReadOnly {
    pub(super) store: Arc<MemoryStore>,
    pub(super) omission: Option<(Omission, Mutex<Rng>)>,
}

impl fmt::Debug for ReadOnly {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the store of a restore")
    }
}

#[async_trait]
impl Store for ReadOnly {
    async fn put(&self, key: &str, _: Vec<Bytes>) -> Result<(), StoreError> {
        Err(StoreError::Refused(format!("a restore must not write {key}")))
    }

    async fn get(&self, key: &str, range: Range<u64>) -> Result<Bytes, StoreError> {
        self.store.get(key, range).await
    }

    async fn list(&self, folder: &str) -> Result<Vec<Listed>, StoreError> {
        let mut listed = self.store.list(folder).await?;
        if let Some((omission, rng)) = &self.omission {
            omission.apply(&mut listed, &mut rng.lock());
        }
        Ok(listed)
    }

    async fn delete(&self, key: &str) -> Result<(), StoreError> {
        Err(StoreError::Refused(format!("a restore must not delete {key}")))
    }
}
