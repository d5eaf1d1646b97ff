//! The positions of a partition's committed batches, shared between its state machine and its readers.
//!
//! The state machine adds a batch when it applies it. Readers hold the lock only for a lookup, and never while they
//! wait for a disk.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use parking_lot::{Mutex, MutexGuard};
use raft_core::LogIndex;

use super::compaction::base::Base;
use super::compaction::rows::Row;
use super::deduplication::permit::Permits;
use super::ends::ReadEnds;
use super::epochs::EpochTable;
use super::index::{BatchIndex, BatchPosition, Latest};
use super::producers::table::SharedProducers;
use super::share::deliveries::Deliveries;
use super::snapshot::Sections;
use super::summary::{BatchKind, Placed};
use super::transactions::open::{OpenTxns, Transactions, TxnEvent};
use crate::link::{CopyCuts, LinkState};
use crate::record::{LeaderEpoch, Offset};

/// The positions of a partition's committed batches, and its leader epochs. Each section adds its methods in its
/// `partition.rs`.
#[derive(Debug, Default)]
pub struct PartitionState {
    inner: Mutex<Inner>,
    pub(super) read_ends: ReadEnds,
    /// What this replica has lost to damage. Not replicated.
    pub holes: super::Holes,
    /// Whether consumers read from this replica while it follows.
    pub followed: super::Followed,
    /// How far the links have copied from this replica.
    pub links: super::LinkProgress,
    pub(crate) producers: Arc<SharedProducers>,
    /// The open transactions after all appended entries, committed or not.
    pub(crate) appended: Mutex<Option<OpenTxns>>,
    /// The replacements that this leader may append. Not replicated.
    pub(super) permits: Permits,
    /// The bytes of the batches that this replica has committed or served since it was opened.
    pub traffic: AtomicU64,
}

/// What a [`PartitionState`] holds. A clone shares most of it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Inner {
    /// The dirty batches, which are all of them unless the partition has a base.
    pub(crate) index: BatchIndex,
    pub(crate) epochs: EpochTable,
    /// The log start offset.
    pub(crate) start: Offset,
    /// The high watermark.
    pub(crate) end: Offset,
    pub(crate) sections: Sections,
    /// The state of the link after a step that is not in the log. Not replicated.
    pub(crate) link_heard: Option<LinkState>,
    /// All batches from this offset on belong to open transactions, so a copy need not wait for them. Not replicated.
    pub(crate) open_tail: Option<Offset>,
}

impl Inner {
    /// The last stable offset.
    pub(crate) fn stable(&self) -> Offset {
        let unstable = self.sections.transactions.as_ref().and_then(Transactions::first_unstable);
        let unstable = unstable.or_else(|| self.sections.cuts.as_ref().and_then(CopyCuts::first_unstable));
        unstable.map_or(self.end, |first| first.max(self.start))
    }

    /// The first offset that no pass has covered.
    pub(crate) fn dirty_from(&self) -> Offset {
        self.sections.base.as_ref().map_or(self.start, |base| base.end)
    }

    /// The end of the base, or 0. The first block of the index may begin before it.
    pub(crate) fn base_end(&self) -> Offset {
        self.sections.base.as_ref().map_or(Offset::ZERO, |base| base.end)
    }

    pub(crate) fn rows_from(&self, offset: Offset) -> impl Iterator<Item = &Row> {
        self.sections.base.iter().flat_map(move |base| base.rows_from(offset))
    }

    /// See [`PartitionState::bytes_from`].
    pub(crate) fn bytes_from(&self, offset: Offset) -> u64 {
        self.remote_bytes_from(offset).saturating_add(self.local_bytes_from(offset))
    }

    /// The same without the records that are only in the bucket.
    pub(crate) fn local_bytes_from(&self, offset: Offset) -> u64 {
        let dirty_from = offset.max(self.base_end());
        let dirty = if dirty_from < self.end { self.index.bytes_from(dirty_from) } else { 0 };
        self.sections.base.as_ref().map_or(0, |base| base.bytes_from(offset)).saturating_add(dirty)
    }

    /// The first object, chunk or block with a record at `from` or later whose largest timestamp is at least `timestamp`.
    pub(crate) fn block_from(&self, from: Offset, timestamp: i64) -> Option<Range<Offset>> {
        if let Some((object, _)) = self.remote_ranges(from).find(|(_, latest)| latest.timestamp >= timestamp)
        {
            return Some(object);
        }
        let row = self.rows_from(from).find(|row| row.latest.timestamp >= timestamp);
        row.map(|row| row.from..row.to).or_else(|| {
            let block = self.index.block_from(from.max(self.base_end()), timestamp, self.end)?;
            Some(block.start.max(self.base_end())..block.end)
        })
    }

    /// Forgets the dirty batches before the one that contains `offset`, and the aborted transactions that end there.
    pub(crate) fn forget_dirty(&mut self, offset: Offset) {
        if let Some(transactions) = &mut self.sections.transactions {
            transactions.aborted.start_at(offset);
        }
        if offset < self.end { self.index.start_at(offset) } else { self.index.clear() }
    }

    /// Forgets where the log has the records before `offset`.
    pub(crate) fn forget_local(&mut self, offset: Offset) {
        self.forget_dirty(offset);
        if let Some(base) = &mut self.sections.base {
            base.start_at(offset);
        }
        if let Some(seals) = &mut self.sections.seals {
            seals.start_at(offset);
        }
    }

    /// The oldest log entry that readers need.
    pub(crate) fn first_needed(&self) -> Option<LogIndex> {
        let dirty = self.index.first().map(|place| place.index);
        dirty.into_iter().chain(self.sections.base.as_ref().and_then(Base::first_index)).min()
    }
}

/// Where the log has the next batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    Chunk(Row),
    Dirty(LogRange),
}

/// The part of the log to read for dirty batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LogRange {
    /// The first batch to read. It may lie a little before the requested one.
    pub(crate) from: BatchPosition,
    /// Log index of the newest committed batch.
    pub(crate) last: LogIndex,
    /// Batches that end at or before this offset no longer count.
    pub(crate) dirty_from: Offset,
}

impl PartitionState {
    /// The leader epochs of the committed entries.
    pub fn epochs(&self) -> EpochTable {
        self.lock().epochs.clone()
    }

    /// The leader epoch of the record at `offset`; `None` if it is not committed.
    pub fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        let inner = self.lock();
        (offset < inner.end).then(|| inner.epochs.at(offset))?
    }

    /// The end of a leader epoch: see [`EpochTable::end_of`].
    pub(crate) fn end_of_epoch(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        let inner = self.lock();
        inner.epochs.end_of(epoch, inner.end)
    }

    pub(crate) fn note_epoch(&self, epoch: LeaderEpoch) {
        let mut inner = self.lock();
        let end = inner.end;
        inner.epochs.note(epoch, end);
    }

    /// Adds a committed batch. Returns the last stable offset.
    pub(crate) fn note_batch(&self, batch: &Placed) -> Offset {
        let mut inner = self.lock();
        if let (Some(transactions), Some(event)) =
            (&mut inner.sections.transactions, TxnEvent::of(&batch.summary))
        {
            transactions.apply(event);
        }
        let place = BatchPosition { base_offset: batch.summary.base_offset, index: batch.index };
        let follows_seal = inner.sections.seals.as_ref().is_some_and(|seals| seals.last == place.base_offset);
        // A block that spanned chunks would pin them, and readers would scan them.
        let follows_step =
            inner.sections.base.as_ref().is_some_and(|base| base.stepped_at == place.base_offset);
        let follows_settles = inner.sections.deliveries.as_mut().is_some_and(Deliveries::take_mark);
        inner.index.note(
            place,
            batch.summary.bytes,
            Latest { timestamp: batch.summary.max_timestamp, base_offset: batch.summary.newest },
            follows_seal || follows_step || follows_settles,
        );
        inner.end = batch.summary.end;

        let is_open = batch.summary.kind == BatchKind::Transactional;
        inner.open_tail = is_open.then_some(inner.open_tail.unwrap_or(place.base_offset));
        // A topic becomes writable without a cut if its config is deleted by hand.
        if let Some(cuts) = inner.sections.cuts.as_mut().filter(|_| batch.summary.kind != BatchKind::Copied) {
            cuts.keep_all();
        }
        inner.stable()
    }

    /// Frees the exact positions of the index, unless consumers read from this replica.
    pub(crate) fn trim_if_unread(&self, is_leader: bool) {
        let is_read = if is_leader { !self.read_ends.is_empty() } else { self.followed.has_readers() };
        if !is_read {
            self.lock().index.trim_recent();
        }
    }

    /// Forgets the leader epochs that have no record left.
    pub(crate) fn forget_empty_epochs(&self) {
        let inner = &mut *self.lock();
        inner.epochs.start_at(inner.start);
    }

    /// Looks at the state under its lock.
    pub(crate) fn with<T>(&self, look: impl FnOnce(&Inner) -> T) -> T {
        look(&self.lock())
    }

    /// Replaces everything by the content of a snapshot.
    pub(crate) fn restore(&self, inner: Inner) {
        *self.lock() = inner;
        self.read_ends.clear();
    }

    /// Where the log has the batch that contains `offset`, or else the next one. `None` at and above the high watermark. It knows
    /// nothing below the local start, so a reader must look at that after its read.
    pub(crate) fn locate(&self, offset: Offset) -> Option<Source> {
        let known = self.read_ends.before(offset).max(self.holes.end_before(offset));
        let inner = self.lock();
        if let Some(row) = inner.rows_from(offset).next() {
            return Some(Source::Chunk(*row));
        }
        let dirty_from = inner.base_end();
        let indexed =
            inner.index.before_offset(Some(offset.max(dirty_from)).filter(|it| *it < inner.end)?)?;
        // The index knows where the log starts now. If all records before this one were deleted, the remembered place may be
        // gone with them.
        let from = known.filter(|known| known.index > indexed.index).unwrap_or(indexed);
        Some(Source::Dirty(LogRange { from, last: inner.index.newest()?.index, dirty_from }))
    }

    /// Size of all batches from the one that contains `offset` to the high watermark. Exact for up to 1,024 of the newest
    /// dirty batches. For older ones the result may be too large by a block or a chunk.
    pub(crate) fn bytes_from(&self, offset: Offset) -> u64 {
        self.lock().bytes_from(offset)
    }

    /// Size of the batches from the one that contains `offset` to the end of its block or chunk. The result may also include the
    /// earlier batches of that block or chunk.
    pub(crate) fn block_bytes(&self, offset: Offset) -> u64 {
        let inner = self.lock();
        let Some(block) = inner.block_from(offset, i64::MIN) else { return 0 };

        inner.local_bytes_from(offset).saturating_sub(inner.local_bytes_from(block.end))
    }

    /// Base offset of the batch with the largest timestamp, or of the first of several. `None` also if a pass has rewritten
    /// that batch, and not yet the rest of its block or chunk.
    pub(crate) fn latest(&self) -> Option<Offset> {
        let inner = self.lock();
        let clean = inner.rows_from(Offset::ZERO).map(|row| (row.latest, row.from));
        let remote = inner.remote_ranges(Offset::ZERO).map(|(object, latest)| (latest, object.start));
        let all = remote.chain(clean).chain(inner.index.latest().map(|latest| (latest, inner.base_end())));
        let (latest, from) = all.min_by_key(|(latest, _)| std::cmp::Reverse(latest.timestamp))?;
        (latest.base_offset >= from).then_some(latest.base_offset)
    }

    /// Like [`latest`](Self::latest), but ignores each block or chunk whose newest batch begins before `from`, or is rewritten.
    pub(crate) fn latest_from(&self, from: Offset) -> Option<Offset> {
        let inner = self.lock();
        let clean = inner.rows_from(from).filter(|row| row.latest.base_offset >= from.max(row.from));
        let remote =
            inner.remote_ranges(from).filter(|(object, it)| it.base_offset >= from.max(object.start));
        let all = remote
            .map(|(_, latest)| latest)
            .chain(clean.map(|row| row.latest))
            .chain(inner.index.latest_from(from.max(inner.base_end())));
        all.reduce(Latest::or).map(|latest| latest.base_offset)
    }

    /// See [`Inner::block_from`].
    pub(crate) fn block_from(&self, from: Offset, timestamp: i64) -> Option<Range<Offset>> {
        self.lock().block_from(from, timestamp)
    }

    /// No record below the returned offset has a timestamp of `timestamp` (in milliseconds) or later. If no record has,
    /// it is the high watermark.
    pub(crate) fn search_hint(&self, timestamp: i64) -> Offset {
        let inner = self.lock();
        inner.block_from(Offset::ZERO, timestamp).map_or(inner.end, |block| block.start)
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Inner> {
        // A panic while the lock was held leaves the state intact, because each change is a single step.
        self.inner.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::partition::summary::{BatchKind, BatchSummary};

    /// A consumer had read up to the end, and then all records were deleted. The next ones were at the same offset, but the log
    /// no longer had the remembered entry. So every read of them failed.
    #[test]
    fn a_consumer_continues_after_a_partition_was_emptied() {
        let batch = |offset: i64, index| {
            let base_offset = Offset::new(offset);
            let summary = BatchSummary {
                base_offset,
                end: base_offset.plus(1),
                newest: base_offset,
                bytes: 100,
                max_timestamp: 5,
                numbered: None,
                kind: BatchKind::Plain,
            };
            Placed { index: LogIndex::new(index), summary }
        };
        let (state, end) = (PartitionState::default(), Offset::new(1));
        state.note_batch(&batch(0, 5));
        let first = BatchPosition { base_offset: Offset::ZERO, index: LogIndex::new(5) };
        state.read_ends.note(first, Some(BatchPosition { base_offset: end, index: LogIndex::new(6) }));
        assert_eq!(state.start_at(end), None);
        state.note_batch(&batch(1, 9));
        let (from, last) = (BatchPosition { base_offset: end, index: LogIndex::new(9) }, LogIndex::new(9));
        let range = LogRange { from, last, dirty_from: Offset::ZERO };
        assert_eq!(state.locate(end), Some(Source::Dirty(range)));
    }
}
