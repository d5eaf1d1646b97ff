//! The chunks that a broker has loaded for its consumers.
//!
//! A chunk that no one has read yet is safe from eviction for a while. So consumers of many partitions wait for room, instead of
//! displacing each other's chunks and loading each of them many times.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use broker_core::partition::{ObjectName, RemoteRead, RemoteTier};
use broker_core::service::Loading;
use bytes::Bytes;
use parking_lot::Mutex;
use raft_core::GroupId;
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, sleep, timeout};

use crate::folder::ClusterFolder;
use crate::object::{Index, ReadError};
use crate::store::StoreError;

/// How many GETs are in flight, and how many chunks are loaded ahead of a consumer at least.
const LOADS: usize = 16;
const AHEAD: usize = 8;
/// How many of those share a GET. Stores charge for each, in time and in money.
const RUN: usize = 4;
/// How long a read waits. Its load continues for the next read, until the store completes it or finds it stalled.
const READ_TIME: Duration = Duration::from_secs(10);
/// How long a load waits for the broker to find its folder in the bucket.
const FOLDER_TIME: Duration = Duration::from_secs(60);
/// How long a chunk waits for its consumer.
const UNREAD_CHUNK_TTL: Duration = Duration::from_secs(10);
/// How long a failure is the answer, and how long it is reported.
const FAILURE_TIME: Duration = Duration::from_secs(1);
const REPORT_TIME: Duration = Duration::from_secs(60);
/// How often a read looks for room.
const ROOM_POLL: Duration = Duration::from_millis(20);
/// What an entry counts at least. That bounds their number.
const ENTRY_BYTES: usize = 64 << 10;

/// An object's index, or with a number one of its chunks.
type Key = (GroupId, ObjectName, Option<usize>);

#[derive(Clone)]
enum Piece {
    Index(Arc<Index>),
    Chunk(Bytes),
    Failed(Instant),
}

struct Entry {
    /// `None` while it is loading.
    piece: watch::Receiver<Option<Piece>>,
    bytes: usize,
    used_at: Instant,
    is_read: bool,
}

/// Serves the reads below the local start of all partitions on a broker. Cheap to clone.
#[derive(Clone)]
pub struct Cache(Arc<Shared>);

struct Shared {
    folder: watch::Receiver<Option<ClusterFolder>>,
    capacity: usize,
    entries: Mutex<HashMap<Key, Entry>>,
    permits: Semaphore,
    loaded_bytes: AtomicU64,
    failure: Mutex<Option<(Instant, ReadError)>>,
}

impl Cache {
    /// Holds at most `capacity` bytes or one chunk, and the indexes in use. `folder` is set once the broker knows its cluster.
    pub fn new(folder: watch::Receiver<Option<ClusterFolder>>, capacity: usize) -> Self {
        Self(Arc::new(Shared {
            folder,
            capacity,
            entries: Mutex::default(),
            permits: Semaphore::new(LOADS),
            loaded_bytes: AtomicU64::default(),
            failure: Mutex::default(),
        }))
    }

    /// The size of all chunks that it has ever loaded.
    pub fn loaded_bytes(&self) -> u64 {
        self.0.loaded_bytes.load(Ordering::Relaxed)
    }

    /// Why a load has failed within the last minute.
    pub fn failure(&self) -> Option<ReadError> {
        self.0.failure.lock().clone().filter(|(at, _)| at.elapsed() < REPORT_TIME).map(|(_, error)| error)
    }

    /// The chunk of a read, or `None` after a failure.
    ///
    /// # Errors
    /// What to wait for before the next call.
    fn poll(
        &self,
        group: GroupId,
        read: RemoteRead,
        reads_ahead: bool,
    ) -> Result<Option<(Key, Bytes)>, Loading> {
        let entries = &mut *self.0.entries.lock();
        let capacity = self.0.capacity;

        let Piece::Index(index) = self.piece(entries, (group, read.object, None), None, capacity)? else {
            return Ok(None);
        };
        let number = index.chunk_at(read.from);
        let key = (group, read.object, Some(number));
        let piece = self.piece(entries, key, Some(&index), capacity);
        if piece.is_err() && entries.contains_key(&key) {
            keep_following(entries, group, read, number);
        }
        if reads_ahead {
            self.read_ahead(entries, group, &index, number + 1, AHEAD);
            let left = (number + 1 + AHEAD).saturating_sub(index.chunks.len());
            if let Some(next) = read.next.filter(|_| left > 0)
                && let Ok(Piece::Index(next)) = self.piece(entries, (group, next, None), None, capacity / 2)
            {
                self.read_ahead(entries, group, &next, next.chunk_at(index.name.to), left);
            }
        }
        Ok(if let Piece::Chunk(chunk) = piece? { Some((key, chunk)) } else { None })
    }

    /// Begins a run at each of these chunks that is not there.
    fn read_ahead(
        &self,
        entries: &mut HashMap<Key, Entry>,
        group: GroupId,
        index: &Arc<Index>,
        first: usize,
        count: usize,
    ) {
        for start in (first..index.chunks.len()).take(count) {
            let run = (start..index.chunks.len()).take(RUN).map(|number| (group, index.name, Some(number)));
            let run: Vec<Key> = run.take_while(|key| !entries.contains_key(key)).collect();
            if !run.is_empty() && !self.begin(entries, &run, Some(index), self.0.capacity / 2) {
                return;
            }
        }
    }

    /// Loads an index, or chunks that follow each other, with one GET. `false` if there is no room.
    fn begin(
        &self,
        entries: &mut HashMap<Key, Entry>,
        keys: &[Key],
        index: Option<&Arc<Index>>,
        limit: usize,
    ) -> bool {
        let size = |key: &Key| {
            let chunk = index.zip(key.2).and_then(|(index, number)| index.chunks.get(number));
            chunk.map_or(0, |chunk| chunk.bytes as usize).max(ENTRY_BYTES)
        };
        if !self.make_room(entries, keys.iter().map(size).sum(), limit) {
            return false;
        }
        let senders = keys.iter().map(|key| {
            let (sender, piece) = watch::channel(None);
            entries.insert(*key, Entry { piece, bytes: size(key), used_at: Instant::now(), is_read: false });
            sender
        });
        tokio::spawn(self.clone().load(keys[0], index.cloned(), senders.collect()));
        true
    }

    /// Begins to load a piece that is not there, if the unread ones then have at most `limit` bytes. A chunk needs its index.
    fn piece(
        &self,
        entries: &mut HashMap<Key, Entry>,
        key: Key,
        index: Option<&Arc<Index>>,
        limit: usize,
    ) -> Result<Piece, Loading> {
        let is_outdated = |entry: &Entry| matches!(*entry.piece.borrow(), Some(Piece::Failed(at)) if at.elapsed() >= FAILURE_TIME);
        if entries.get(&key).is_none_or(is_outdated) {
            entries.remove(&key);
            if !self.begin(entries, &[key], index, limit) {
                return Err(Box::pin(sleep(ROOM_POLL)));
            }
        }
        let Some(entry) = entries.get_mut(&key) else { return Ok(Piece::Failed(Instant::now())) };
        entry.used_at = Instant::now();
        let mut piece = entry.piece.clone();
        let loaded = piece.borrow().clone();
        loaded.ok_or_else(|| Box::pin(async move { drop(piece.wait_for(Option::is_some).await) }) as _)
    }

    fn make_room(&self, entries: &mut HashMap<Key, Entry>, bytes: usize, limit: usize) -> bool {
        let (mut spare, mut all, mut awaited, now) = (Vec::new(), bytes, 0, Instant::now());
        for (key, entry) in &*entries {
            all += entry.bytes;
            let is_recent = now - entry.used_at < UNREAD_CHUNK_TTL;
            match &*entry.piece.borrow() {
                None => awaited += entry.bytes,
                Some(Piece::Chunk(_)) if is_recent && !entry.is_read => awaited += entry.bytes,
                // Its chunks cannot be found without it.
                Some(Piece::Index(_)) if is_recent => {}
                Some(_) => spare.push((entry.used_at, *key)),
            }
        }
        if awaited > 0 && awaited + bytes > limit {
            return false;
        }
        while all > self.0.capacity
            && let Some(oldest) = (0..spare.len()).min_by_key(|at| spare[*at].0)
        {
            all -= entries.remove(&spare.swap_remove(oldest).1).map_or(0, |entry| entry.bytes);
        }
        true
    }

    async fn folder(&self) -> Option<ClusterFolder> {
        let mut folder = self.0.folder.clone();
        timeout(FOLDER_TIME, folder.wait_for(Option::is_some)).await.ok()?.ok()?.clone()
    }

    async fn load(
        self,
        (group, name, number): Key,
        index: Option<Arc<Index>>,
        senders: Vec<watch::Sender<Option<Piece>>>,
    ) {
        let late = || {
            let seconds = FOLDER_TIME.as_secs();
            let why =
                StoreError::Unavailable(format!("the broker has not opened the bucket within {seconds} s"));
            ReadError::Store { key: format!("the object {group}/{name}"), why }
        };
        let loading = async {
            let folder = self.folder().await.ok_or_else(late)?;
            let _permit = self.0.permits.acquire().await;

            let Some((index, number)) = index.zip(number) else {
                return folder.index(group, name).await.map(|index| vec![Piece::Index(Arc::new(index))]);
            };
            let chunks = folder.chunks(&index, number..number + senders.len()).await?;
            self.0.loaded_bytes.fetch_add(chunks.iter().map(|it| it.len() as u64).sum(), Ordering::Relaxed);
            // Each must free its own memory when it is evicted.
            let own = |chunk: Bytes| if senders.len() > 1 { Bytes::copy_from_slice(&chunk) } else { chunk };
            Ok(chunks.into_iter().map(own).map(Piece::Chunk).collect())
        };
        let pieces = loading.await.unwrap_or_else(|error| {
            if self.failure().is_none() {
                tracing::error!(%error, "fetch: cannot read from the bucket");
            }
            *self.0.failure.lock() = Some((Instant::now(), error));
            Vec::new()
        });

        let mut pieces = pieces.into_iter();
        let mut entries = self.0.entries.lock();
        for (nth, sender) in senders.iter().enumerate() {
            // A piece waits for its consumer from now on, however long the load has taken.
            let key = (group, name, number.map(|first| first + nth));
            entries.entry(key).and_modify(|entry| entry.used_at = Instant::now());
            sender.send_replace(Some(pieces.next().unwrap_or_else(|| Piece::Failed(Instant::now()))));
        }
    }
}

/// Keeps what was loaded ahead of a consumer that waits for the chunk `number`. On a slow link, later chunks can arrive long
/// before that chunk.
fn keep_following(entries: &mut HashMap<Key, Entry>, group: GroupId, read: RemoteRead, number: usize) {
    let now = Instant::now();
    let ahead = Some(number)..Some(number + AHEAD + RUN);

    for ((_, object, chunk), entry) in entries.iter_mut().filter(|(key, it)| key.0 == group && !it.is_read) {
        if *object == read.object && ahead.contains(chunk) || Some(*object) == read.next {
            entry.used_at = now;
        }
    }
}

#[async_trait]
impl RemoteTier for Cache {
    async fn chunk(&self, group: GroupId, read: RemoteRead, reads_ahead: bool) -> Option<Bytes> {
        let waiting = async {
            loop {
                match self.poll(group, read, reads_ahead) {
                    Ok(found) => return found,
                    Err(loading) => loading.await,
                }
            }
        };
        let (key, chunk) = timeout(READ_TIME, waiting).await.ok()??;
        self.0.entries.lock().entry(key).and_modify(|entry| entry.is_read = true);
        Some(chunk)
    }

    fn loading(&self, group: GroupId, read: RemoteRead) -> Option<Loading> {
        self.poll(group, read, false).err()
    }
}
