//! The cache, in front of a store that counts its GETs and can hang.

use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use broker_core::partition::RemoteTier;
use tokio::sync::watch;

use super::*;
use crate::Cache;
use crate::store::{Listed, Store, StoreError};

const ENTRY_BYTES: usize = 64 << 10;

#[derive(Debug)]
struct Slow {
    store: Arc<MemoryStore>,
    is_up: watch::Sender<bool>,
    gets: AtomicUsize,
}

#[async_trait]
impl Store for Slow {
    async fn get(&self, key: &str, range: Range<u64>) -> Result<Bytes, StoreError> {
        self.gets.fetch_add(1, Ordering::Relaxed);
        tokio::time::sleep(Duration::from_millis(30)).await;
        self.is_up.subscribe().wait_for(|is_up| *is_up).await.unwrap();
        self.store.get(key, range).await
    }

    async fn put(&self, _: &str, _: Vec<Bytes>) -> Result<(), StoreError> {
        unreachable!()
    }

    async fn list(&self, _: &str) -> Result<Vec<Listed>, StoreError> {
        unreachable!()
    }

    async fn delete(&self, _: &str) -> Result<(), StoreError> {
        unreachable!()
    }
}

/// Two objects with 50 chunks each, and a cache for so many pieces.
fn cached(pieces: usize) -> (Leader, Arc<Slow>, Cache) {
    let mut leader = Leader::with(Tuning { chunk_bytes: 1, ..TUNING });
    leader.policy.local_retention = EMPTY_DISKS;
    (0..2).for_each(|_| leader.upload(&"a=1 ".repeat(50)));
    let slow =
        Arc::new(Slow { store: leader.store.clone(), is_up: watch::Sender::new(true), gets: 0.into() });
    let folder = ClusterFolder { store: slow.clone(), ..leader.folder.clone() };
    (leader, slow, Cache::new(watch::channel(Some(folder)).1, pieces * ENTRY_BYTES))
}

#[tokio::test(start_paused = true)]
async fn a_consumer_finds_its_next_chunks_loaded() {
    let ((leader, slow, cache), begun) = (cached(32), tokio::time::Instant::now());
    for from in (0..100).map(Offset::new) {
        let chunk = cache.chunk(GROUP, leader.state.locate_remote(from).unwrap(), true).await;
        assert_eq!(chunk, leader.read(from).unwrap().batches.pop());
    }
    assert_eq!(
        slow.gets.load(Ordering::Relaxed),
        2 + 1 + 13 + 13,
        "indexes, the first chunk, and runs of four"
    );
    assert!(begun.elapsed() < Duration::from_millis(30 * 25), "on the paused clock");
}

#[tokio::test(start_paused = true)]
async fn more_consumers_than_fit_take_turns_and_displace_no_unread_chunk() {
    let (leader, slow, cache) = cached(12);
    let mut reads: Vec<_> =
        (0..100).map(|from| leader.state.locate_remote(Offset::new(from)).unwrap()).collect();
    while !reads.is_empty() {
        let loaded: Vec<_> = reads.extract_if(.., |read| cache.loading(GROUP, *read).is_none()).collect();
        for read in loaded {
            assert!(cache.chunk(GROUP, read, false).await.is_some());
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    assert!(slow.gets.load(Ordering::Relaxed) < 150, "{:?}", slow.gets);
}

#[tokio::test(start_paused = true)]
async fn a_store_that_hangs_or_lacks_an_object_is_a_failure_until_it_is_back() {
    let (leader, slow, cache) = cached(8);
    let [first, second] = [0, 50].map(|from| leader.state.locate_remote(Offset::new(from)).unwrap());
    slow.is_up.send_replace(false);
    assert!(cache.chunk(GROUP, first, true).await.is_none() && cache.loading(GROUP, first).is_some());
    slow.is_up.send_replace(true);
    assert!(cache.chunk(GROUP, first, false).await.is_some() && cache.failure().is_none());

    let key = leader.folder.object(GROUP, second.object);
    let object = leader.store.objects().remove(&key).unwrap();
    assert!(cache.chunk(GROUP, second, true).await.is_none() && cache.loading(GROUP, second).is_none());
    assert_eq!(cache.failure().unwrap().to_string(), format!("cannot read {key}: the object does not exist"));
    leader.store.objects().insert(key, object);
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert!(cache.chunk(GROUP, second, true).await.is_some());
}

#[tokio::test(start_paused = true)]
async fn a_slow_load_is_neither_cancelled_nor_evicted_before_its_consumer_returns() {
    let (leader, slow, cache) = cached(1);
    let [first, second, third] = [0, 1, 2].map(|from| leader.state.locate_remote(Offset::new(from)).unwrap());
    assert!(cache.chunk(GROUP, first, false).await.is_some());

    slow.is_up.send_replace(false);
    let loading = cache.loading(GROUP, second).unwrap();
    tokio::time::sleep(Duration::from_secs(600)).await;
    slow.is_up.send_replace(true);
    loading.await;

    assert!(cache.loading(GROUP, third).is_some(), "another consumer asks for room");
    assert!(cache.chunk(GROUP, second, false).await.is_some() && cache.failure().is_none());
    assert_eq!(slow.gets.load(Ordering::Relaxed), 3, "the index and two chunks");
}

#[tokio::test(start_paused = true)]
async fn a_chunk_that_overtakes_a_slow_load_is_kept_while_the_consumer_waits() {
    let (leader, slow, cache) = cached(2);
    let [first, second, other] =
        [0, 1, 40].map(|from| leader.state.locate_remote(Offset::new(from)).unwrap());
    while let Some(loading) = cache.loading(GROUP, second) {
        loading.await;
    }

    slow.is_up.send_replace(false);
    for _ in 0..60 {
        assert!(cache.loading(GROUP, first).is_some() && cache.loading(GROUP, other).is_some());
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    assert!(cache.loading(GROUP, second).is_none());
}
