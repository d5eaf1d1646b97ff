//! The checked pieces of logs, for consumers that are behind.
//!
//! A consumer's next piece is read while the last one is on its way, so that the disk, the CRC and the network work at
//! the same time. And a piece is kept for a second, so that groups which catch up side by side share one check.
//!
//! A piece whose batches have stayed in their files takes hardly any memory, and is always kept. Any other piece is
//! kept only while its partition has several readers. To notice a second reader, the place of each piece is remembered
//! for that second.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use raft_core::LogIndex;
use raft_wal::{PackedEntries, ReadError};
use tokio::sync::OnceCell;
use tokio::time::Instant;

use super::read::WantedEntries;
use super::state::PartitionState;
use crate::service::{SPAN_LIFE, Sending};

/// How much of a log is read ahead, in bytes.
pub(super) const PIECE_BYTES: u64 = 1 << 20;
/// The most memory for all pieces of a broker.
const KEPT_BYTES: usize = 32 << 20;
/// The most pieces that wait for their first consumer, if they are in memory and if they are in files. Newer pieces do
/// not replace these. Otherwise many consumers would each drop the piece of the next, and everything would be read
/// twice.
const UNREAD_IN_MEMORY: usize = 16;
const UNREAD_IN_FILES: usize = 64;
/// How often the expired pieces are dropped. They may keep deleted files open.
const SWEEP_INTERVAL: Duration = Duration::from_millis(250);

/// The pieces of all partitions of a broker. They hold committed entries, so they never become wrong.
#[derive(Debug)]
pub struct ReadAhead {
    pieces: Mutex<Pieces>,
    /// The most unread pieces in memory for consumers whose log is in the page cache. Such a piece gains only if
    /// another core is free.
    cached_pieces: usize,
}

/// The result of a read of the log.
#[derive(Clone, Debug)]
pub(super) struct Entries {
    pub(super) entries: Arc<PackedEntries>,
    /// Whether they were not in memory or in the page cache.
    pub(super) is_from_disk: bool,
    /// When the read began.
    pub(super) checked_at: Instant,
}

/// What a consumer's last read was like. Its next read is probably alike.
#[derive(Clone, Copy, Default)]
pub(super) struct LastRead {
    pub(super) is_from_disk: bool,
    pub(super) has_spans: bool,
}

/// The address of a partition's state, and how its consumer sends. A piece keeps that address from being used again.
type Readers = (usize, Sending);
type Key = (Readers, LogIndex);
type Content = Arc<OnceCell<Entries>>;

#[derive(Debug, Default)]
struct Pieces {
    by_place: BTreeMap<Key, Piece>,
    by_age: VecDeque<(Instant, Key)>,
    /// When a piece was last wanted for a second time.
    shared_at: BTreeMap<Readers, Instant>,
    bytes: usize,
    /// The number of unread pieces in memory, and in files.
    unread: [usize; 2],
    has_sweeper: bool,
}

#[derive(Debug)]
struct Piece {
    _partition: Weak<PartitionState>,
    begun: Instant,
    /// `None` once only the place is remembered.
    content: Option<Content>,
    /// The entry after the last one that is known to be in the piece.
    end: LogIndex,
    /// The memory that counts in [`Pieces::bytes`]. Zero until the piece is read.
    bytes: usize,
    /// The position of the count in [`Pieces::unread`] that includes the piece.
    unread: Option<usize>,
}

impl Default for ReadAhead {
    fn default() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Self { pieces: Mutex::default(), cached_pieces: (cores / 2).min(UNREAD_IN_MEMORY) }
    }
}

impl ReadAhead {
    /// A piece that contains the first wanted entry, and may begin before it. Runs `read` if there is none.
    pub(super) async fn take(
        self: &Arc<Self>,
        (partition, sending): (&Arc<PartitionState>, Sending),
        wanted: WantedEntries,
        read: impl Future<Output = Result<Entries, ReadError>>,
    ) -> Result<Entries, ReadError> {
        let own = key(partition, sending, wanted.first);
        let (key, content) = {
            let mut pieces = self.pieces.lock();
            pieces.claim(own).unwrap_or_else(|| (own, self.add(&mut pieces, partition, own, None)))
        };

        // A response would keep more memory than it has reserved.
        if content.get().is_some_and(|kept| kept.entries.memory_bytes() as u64 > 4 * wanted.bytes) {
            return read.await;
        }

        let entries = content.get_or_try_init(|| read).await?.clone();
        self.pieces.lock().was_read(key, &entries.entries);
        Ok(entries)
    }

    /// Runs `read`, which returns the entries from `first` on, unless they are there or too many pieces are unread.
    pub(super) fn begin(
        self: &Arc<Self>,
        (partition, sending): (&Arc<PartitionState>, Sending),
        first: LogIndex,
        last_read: LastRead,
        read: impl Future<Output = Result<Entries, ReadError>> + Send + 'static,
    ) {
        let key = key(partition, sending, first);
        let kind = usize::from(last_read.has_spans);
        let most = match last_read {
            LastRead { has_spans: true, .. } => UNREAD_IN_FILES,
            LastRead { is_from_disk: true, .. } => UNREAD_IN_MEMORY,
            _ => self.cached_pieces,
        };

        let mut pieces = self.pieces.lock();
        if pieces.unread[kind] >= most || pieces.find(key).is_some() {
            return;
        }
        let content = self.add(&mut pieces, partition, key, Some(kind));

        let ahead = self.clone();
        tokio::spawn(async move {
            // After an error, the consumer reads by itself.
            if let Ok(entries) = content.get_or_try_init(|| read).await {
                ahead.pieces.lock().was_read(key, &entries.entries);
            }
        });
    }

    /// Adds a piece that is not read yet.
    fn add(
        self: &Arc<Self>,
        pieces: &mut Pieces,
        partition: &Arc<PartitionState>,
        key: Key,
        unread: Option<usize>,
    ) -> Content {
        if !std::mem::replace(&mut pieces.has_sweeper, true) {
            tokio::spawn(self.clone().sweep());
        }

        let content = Content::default();
        let piece = Piece {
            _partition: Arc::downgrade(partition),
            begun: Instant::now(),
            content: Some(content.clone()),
            end: key.1.next(),
            bytes: 0,
            unread,
        };

        pieces.remove(key);
        unread.inspect(|kind| pieces.unread[*kind] += 1);
        pieces.by_age.push_back((piece.begun, key));
        pieces.by_place.insert(key, piece);
        content
    }

    /// Drops the expired pieces, until none is left.
    async fn sweep(self: Arc<Self>) {
        loop {
            tokio::time::sleep(SWEEP_INTERVAL).await;

            let mut pieces = self.pieces.lock();
            let mut expired = Vec::new();
            while pieces.by_age.front().is_some_and(|(begun, _)| begun.elapsed() >= SPAN_LIFE) {
                expired.extend(pieces.remove_oldest());
            }
            pieces.shared_at.retain(|_, at| at.elapsed() < SPAN_LIFE);
            pieces.has_sweeper = !pieces.by_age.is_empty() || !pieces.shared_at.is_empty();

            // Closing a deleted file can take long, so the lock is released first.
            let has_sweeper = pieces.has_sweeper;
            drop(pieces);
            drop(expired);
            if !has_sweeper {
                return;
            }
        }
    }
}

fn key(partition: &Arc<PartitionState>, sending: Sending, first: LogIndex) -> Key {
    ((Arc::as_ptr(partition).addr(), sending), first)
}

impl Pieces {
    /// The piece that contains this entry, unless it has expired.
    fn find(&self, (readers, index): Key) -> Option<Key> {
        let (key, piece) = self.by_place.range(..=(readers, index)).next_back()?;

        (key.0 == readers && index < piece.end && piece.begun.elapsed() < SPAN_LIFE).then_some(*key)
    }

    /// Notes that a consumer wants this entry. Returns the piece that contains it, if that is kept.
    fn claim(&mut self, wanted: Key) -> Option<(Key, Content)> {
        let key = self.find(wanted)?;
        let piece = self.by_place.get_mut(&key)?;

        match piece.unread.take() {
            Some(kind) => self.unread[kind] -= 1,
            None => _ = self.shared_at.insert(key.0, Instant::now()),
        }
        Some((key, piece.content.clone()?))
    }

    /// Keeps the entries of a piece, or only their place if no other consumer is likely to want them.
    fn was_read(&mut self, key: Key, entries: &PackedEntries) {
        let Some(piece) = self.by_place.get_mut(&key) else { return };
        if piece.content.as_ref().is_none_or(|content| !content.initialized()) {
            return;
        }

        let bytes = entries.memory_bytes();
        let is_cheap = bytes <= entries.payload_bytes() / 8;
        let is_kept = is_cheap || piece.unread.is_some() || self.shared_at.contains_key(&key.0);

        self.bytes -= piece.bytes;
        piece.end = entries.indexes().end;
        piece.bytes = if is_kept { bytes } else { 0 };
        piece.content.take_if(|_| !is_kept);
        self.bytes += piece.bytes;

        while self.bytes > KEPT_BYTES {
            self.remove_oldest();
        }
    }

    fn remove_oldest(&mut self) -> Option<Piece> {
        let (begun, key) = self.by_age.pop_front()?;

        // A later piece may have replaced that one.
        self.by_place.get(&key).filter(|piece| piece.begun == begun)?;
        self.remove(key)
    }

    fn remove(&mut self, key: Key) -> Option<Piece> {
        let piece = self.by_place.remove(&key)?;

        self.bytes -= piece.bytes;
        piece.unread.inspect(|kind| self.unread[*kind] -= 1);
        Some(piece)
    }
}
