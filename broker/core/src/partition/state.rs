//! The positions of a partition's committed batches, shared between its state machine and its readers.
//!
//! The state machine adds a batch when it applies it. Readers hold the lock only for a lookup, and never while they
//! wait for a disk.

use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use raft_core::LogIndex;

use super::ends::ReadEnds;
use super::epochs::EpochTable;
use super::expiry::Expired;
use super::index::{BatchIndex, BatchPosition};
use super::producers::{NO_EPOCH, ProducerId, SharedProducers};
use super::retention::{Block, Retention};
use super::seals::Seals;
use super::summary::Placed;
use crate::record::{BatchHeader, LeaderEpoch, Offset};

/// The positions of a partition's committed batches, and its leader epochs.
#[derive(Debug, Default)]
pub struct PartitionState {
    inner: Mutex<Inner>,
    pub(super) read_ends: ReadEnds,
    pub(super) producers: Arc<SharedProducers>,
}

/// What a [`PartitionState`] holds. A clone shares most of it.
#[derive(Clone, Debug, Default)]
pub(super) struct Inner {
    pub(super) index: BatchIndex,
    pub(super) epochs: EpochTable,
    /// The high watermark.
    pub(super) end: Offset,
    pub(super) seals: Option<Seals>,
}

impl Inner {
    /// The blocks, oldest first. One without timestamps has the time of its seal instead.
    fn blocks(&self) -> impl Iterator<Item = Block> {
        self.index.blocks(self.end).map(|block| {
            let seals = self.seals.as_ref().filter(|_| block.max_timestamp < 0);
            let arrival = seals.and_then(|seals| seals.arrival(block.end));
            Block { max_timestamp: arrival.unwrap_or(block.max_timestamp), ..block }
        })
    }

    fn has_undated(&self, from: Offset) -> bool {
        from < self.end && self.index.has_undated(from)
    }
}

/// The part of the log to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LogRange {
    /// The first batch to read. It may lie a little before the requested one.
    pub(super) from: BatchPosition,
    /// Log index of the newest committed batch.
    pub(super) last: LogIndex,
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
    pub(super) fn end_of_epoch(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        let inner = self.lock();
        inner.epochs.end_of(epoch, inner.end)
    }

    pub(super) fn note_epoch(&self, epoch: LeaderEpoch) {
        let mut inner = self.lock();
        let end = inner.end;
        inner.epochs.note(epoch, end);
    }

    pub(super) fn note_batch(&self, batch: &Placed) {
        let mut inner = self.lock();
        let place = BatchPosition { base_offset: batch.summary.base_offset, index: batch.index };
        let follows_seal = inner.seals.as_ref().is_some_and(|seals| seals.last == place.base_offset);
        inner.index.note(place, batch.summary.bytes, batch.summary.max_timestamp, follows_seal);
        inner.end = batch.summary.end();
    }

    /// Applies a [`Seal`](super::Seal).
    pub(super) fn seal(&self, time_ms: i64) {
        let mut inner = self.lock();
        let end = inner.end;
        let has_undated = inner.has_undated(inner.seals.as_ref().map_or(Offset::ZERO, |seals| seals.last));
        let seals = inner.seals.get_or_insert_with(|| Seals::new(end));
        seals.last = end;
        if has_undated {
            seals.note_arrival(end, time_ms);
        }
    }

    /// The high watermark at the last [`Seal`](super::Seal); `None` if there was none.
    pub fn last_seal(&self) -> Option<Offset> {
        self.lock().seals.as_ref().map(|seals| seals.last)
    }

    /// Whether a block with a record at `from` or later has no timestamp.
    pub(super) fn has_undated(&self, from: Offset) -> bool {
        self.lock().has_undated(from)
    }

    /// Notes a batch that is about to be proposed. Returns whether it is the first that this replica sees of its
    /// producer, although its sequence is above 0. The state machine then calls it early, unless it is
    /// [admitted](Self::admit).
    pub fn lacks_predecessor(&self, batch: &BatchHeader) -> bool {
        let Some(producer) = ProducerId::new(batch.producer_id) else { return false };
        let mut producers = self.producers.lock();
        if producers.table.window(producer).is_some()
            || producers.expected.contains_key(&producer)
            || batch.producer_epoch == NO_EPOCH
        {
            return false;
        }
        if batch.base_sequence == 0 {
            producers.expect(producer, batch.producer_epoch, 0);
        }
        batch.base_sequence != 0
    }

    /// Lets an unknown producer begin with this batch, on this replica. The caller knows that no earlier batch will come.
    pub fn admit(&self, batch: &BatchHeader) {
        if let Some(producer) = ProducerId::new(batch.producer_id) {
            self.producers.lock().expect(producer, batch.producer_epoch, batch.base_sequence);
        }
    }

    /// Forgets the batches before the one that contains `offset`. Returns the log index of the first one that is left;
    /// `None` if there is none.
    pub(super) fn start_at(&self, offset: Offset) -> Option<LogIndex> {
        let mut inner = self.lock();
        if offset < inner.end {
            inner.index.start_at(offset);
        } else {
            inner.index.clear();
        }
        if let Some(seals) = &mut inner.seals {
            seals.start_at(offset);
        }
        inner.index.first().map(|place| place.index)
    }

    pub(super) fn copy(&self) -> Inner {
        self.lock().clone()
    }

    /// Replaces everything by the content of a snapshot.
    pub(super) fn restore(&self, inner: Inner) {
        *self.lock() = inner;
        self.read_ends.clear();
    }

    /// Where the partition should start at the time `now`, in milliseconds since 1970: see `Retention::start`.
    pub fn start_for(&self, retention: Retention, now: i64) -> Option<Offset> {
        retention.start(now, self.lock().blocks())
    }

    /// Like [`start_for`](Self::start_for), for a partition that starts at `start`. By time, only records before `settled`
    /// go.
    pub(super) fn expired(&self, start: Offset, retention: Retention, settled: Offset, now: i64) -> Expired {
        let inner = self.lock();
        let spare = |block: Block| match block.end > settled {
            true => Block { max_timestamp: i64::MAX, ..block },
            false => block,
        };
        let start_for = |it: Retention| it.start(now, inner.blocks().map(spare)).unwrap_or(start).max(start);
        Expired {
            certain: start_for(Retention { ms: None, ..retention }),
            until: start_for(retention),
            unchecked_until: inner.seals.as_ref().map_or(inner.end, |seals| seals.checked_from),
            oldest_ms: now.saturating_sub_unsigned(retention.ms.unwrap_or(u64::MAX)),
        }
    }

    /// The part of the log to read for the batch that contains `offset`. `None` at and above the high watermark.
    pub(super) fn range(&self, offset: Offset) -> Option<LogRange> {
        let known = self.read_ends.at(offset);
        let inner = self.lock();
        if offset >= inner.end {
            return None;
        }
        let indexed = inner.index.before_offset(offset)?;
        // The index knows where the log starts now. If all records before this one were deleted, the remembered place may be
        // gone with them.
        let from = known.filter(|known| known.index > indexed.index).unwrap_or(indexed);
        Some(LogRange { from, last: inner.index.newest()?.index })
    }

    /// Size of all batches from the one that contains `offset` to the high watermark. Exact for the newest 1,024
    /// batches. For older ones the result may be too large by 64 KiB and one batch.
    pub(super) fn bytes_from(&self, offset: Offset) -> u64 {
        let inner = self.lock();
        if offset < inner.end { inner.index.bytes_from(offset) } else { 0 }
    }

    /// Base offset of the batch with the largest timestamp, or of the first of several.
    pub(super) fn latest(&self) -> Option<Offset> {
        self.lock().index.latest()
    }

    /// See [`BatchIndex::latest_from`].
    pub(super) fn latest_from(&self, from: Offset) -> Option<Offset> {
        self.lock().index.latest_from(from)
    }

    /// See [`BatchIndex::block_from`].
    pub(super) fn block_from(&self, from: Offset, timestamp: i64) -> Option<Range<Offset>> {
        let inner = self.lock();
        inner.index.block_from(from, timestamp, inner.end)
    }

    /// No record below the returned offset has a timestamp of `timestamp` (in milliseconds) or later. If no record has,
    /// it is the high watermark.
    pub(super) fn search_hint(&self, timestamp: i64) -> Offset {
        let inner = self.lock();
        inner.index.before_timestamp(timestamp).map_or(inner.end, |place| place.base_offset)
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        // A panic while the lock was held leaves the state intact, because each change is a single step.
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::partition::summary::BatchSummary;

    /// A consumer had read up to the end, and then all records were deleted. The next ones were at the same offset, but the log
    /// no longer had the remembered entry. So every read of them failed.
    #[test]
    fn a_consumer_continues_after_a_partition_was_emptied() {
        let batch = |offset: i64, index| {
            let base_offset = Offset::new(offset);
            let summary =
                BatchSummary { base_offset, records: 1, bytes: 100, max_timestamp: 5, numbered: None };
            Placed { index: LogIndex::new(index), summary }
        };
        let (state, end) = (PartitionState::default(), Offset::new(1));
        state.note_batch(&batch(0, 5));
        state.read_ends.note(Offset::ZERO, BatchPosition { base_offset: end, index: LogIndex::new(6) });
        assert_eq!(state.start_at(end), None);
        state.note_batch(&batch(1, 9));
        assert_eq!(state.range(end).map(|range| range.from.index), Some(LogIndex::new(9)));
    }
}
