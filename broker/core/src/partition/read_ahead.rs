//! Reads the next piece of a log for a consumer that is behind, while the last one is on its way to it.
//!
//! The disk, the CRC and the network then work at the same time, and so do the reads of several partitions.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use raft_core::LogIndex;
use raft_wal::{PackedEntries, ReadError};
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::state::PartitionState;

/// How much of a log is read ahead, in bytes.
pub(super) const PIECE_BYTES: u64 = 1 << 20;
/// The most pieces of a broker.
const PIECES: usize = 16;
/// A piece that has waited this long for its consumer makes way for another. If newer ones did, many consumers would each drop
/// the piece of the next, and everything would be read twice.
const UNREAD_PIECE_TTL: Duration = Duration::from_secs(1);

/// The pieces of all partitions of a broker. They hold committed entries, so they never become wrong.
#[derive(Debug)]
pub struct ReadAhead {
    pieces: Mutex<VecDeque<Piece>>,
    /// The most pieces for consumers whose log is in the page cache. Such a piece gains only if another core is free.
    cached_pieces: usize,
}

/// The result of a read of the log.
#[derive(Debug)]
pub(super) struct Entries {
    pub(super) entries: PackedEntries,
    /// Whether they were not in memory or in the page cache.
    pub(super) is_from_disk: bool,
}

impl Default for ReadAhead {
    fn default() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Self { pieces: Mutex::default(), cached_pieces: (cores / 2).min(PIECES) }
    }
}

#[derive(Debug)]
struct Piece {
    partition: Weak<PartitionState>,
    first: LogIndex,
    begun: Instant,
    entries: JoinHandle<Option<Entries>>,
}

impl Piece {
    fn is(&self, partition: &Arc<PartitionState>, first: LogIndex) -> bool {
        self.first == first && self.partition.as_ptr() == Arc::as_ptr(partition)
    }
}

impl ReadAhead {
    /// Runs `read`, which returns the entries from `first` on, if there is room for its result.
    pub(super) fn begin(
        &self,
        partition: &Arc<PartitionState>,
        first: LogIndex,
        is_on_disk: bool,
        read: impl Future<Output = Result<Entries, ReadError>> + Send + 'static,
    ) {
        let mut pieces = self.pieces.lock();
        let begun = Instant::now();

        pieces.retain(|piece| begun - piece.begun < UNREAD_PIECE_TTL);
        let most = if is_on_disk { PIECES } else { self.cached_pieces };
        if pieces.len() >= most || pieces.iter().any(|piece| piece.is(partition, first)) {
            return;
        }
        // A single entry can be far larger. It is in the page cache now.
        let fits = |read: &Entries| {
            read.entries
                .iter()
                .next()
                .is_some_and(|entry| entry.payload.as_slice().len() as u64 <= 2 * PIECE_BYTES)
        };
        let entries = tokio::spawn(async move { read.await.ok().filter(fits) });
        pieces.push_back(Piece { partition: Arc::downgrade(partition), first, begun, entries });
    }

    /// The entries from `first` on. `None` if they were not read ahead, or if that has failed.
    pub(super) async fn take(&self, partition: &Arc<PartitionState>, first: LogIndex) -> Option<Entries> {
        let piece = {
            let mut pieces = self.pieces.lock();
            let at = pieces.iter().position(|piece| piece.is(partition, first))?;
            pieces.remove(at)?
        };
        piece.entries.await.ok()?
    }
}
