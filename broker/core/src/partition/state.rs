//! The positions of a partition's committed batches, shared between its state machine and its readers.
//!
//! The state machine adds a batch when it applies it. Readers hold the lock only for a lookup, and never while they
//! wait for a disk.

use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use raft_core::LogIndex;

use super::base::Base;
use super::command::BeginPass;
use super::deliveries::Deliveries;
use super::ends::ReadEnds;
use super::epochs::EpochTable;
use super::expiry::Expired;
use super::index::{BatchIndex, BatchPosition, Latest};
use super::producers::{NO_EPOCH, ProducerId, SharedProducers};
use super::retention::{Block, Retention};
use super::rows::Row;
use super::seals::Seals;
use super::step::Keep;
use super::summary::Placed;
use super::transactions::{OpenTxns, Transactions, TxnEvent};
use crate::participant::MarkerCount;
use crate::record::{BatchHeader, LeaderEpoch, Offset};
use crate::service::transaction::Txn;
use crate::service::{CompactionStatus, ProducerIdentity};
use crate::share::{Ledger, Settle};

/// The positions of a partition's committed batches, and its leader epochs.
#[derive(Debug, Default)]
pub struct PartitionState {
    inner: Mutex<Inner>,
    pub(super) read_ends: ReadEnds,
    /// Whether consumers read from this replica while it follows.
    pub followed: super::Followed,
    pub(super) producers: Arc<SharedProducers>,
    /// The open transactions after all appended entries, committed or not.
    appended: Mutex<Option<OpenTxns>>,
}

/// What a [`PartitionState`] holds. A clone shares most of it.
#[derive(Clone, Debug, Default)]
pub(super) struct Inner {
    /// The dirty batches, which are all of them unless the partition has a base.
    pub(super) index: BatchIndex,
    pub(super) epochs: EpochTable,
    /// The log start offset.
    pub(super) start: Offset,
    /// The high watermark.
    pub(super) end: Offset,
    pub(super) seals: Option<Seals>,
    pub(super) base: Option<Base>,
    pub(super) transactions: Option<Transactions>,
    pub(super) deliveries: Option<Deliveries>,
}

impl Inner {
    /// The last stable offset.
    pub(super) fn stable(&self) -> Offset {
        let unstable = self.transactions.as_ref().and_then(Transactions::first_unstable);
        unstable.map_or(self.end, |first| first.max(self.start))
    }

    /// The first offset that no pass has covered.
    pub(super) fn dirty_from(&self) -> Offset {
        self.base.as_ref().map_or(self.start, |base| base.end)
    }

    /// The end of the base, or 0. The first block of the index may begin before it.
    pub(super) fn base_end(&self) -> Offset {
        self.base.as_ref().map_or(Offset::ZERO, |base| base.end)
    }

    fn rows_from(&self, offset: Offset) -> impl Iterator<Item = &Row> {
        self.base.iter().flat_map(move |base| base.rows_from(offset))
    }

    /// The chunks and the blocks, oldest first. One without timestamps has the time of its seal or its pass instead.
    fn blocks(&self) -> impl Iterator<Item = Block> {
        let mut left = self.bytes_from(Offset::ZERO);
        let chunks = self.rows_from(Offset::ZERO).map(move |row| {
            left = left.saturating_sub(row.bytes);
            Block { end: row.to, bytes_after: left, max_timestamp: row.latest.timestamp }
        });
        chunks.chain(self.index.blocks(self.end)).map(|block| {
            if block.max_timestamp >= 0 {
                return block;
            }
            let sealed = self.seals.as_ref().and_then(|seals| seals.arrival(block.end));
            let arrival = sealed.or_else(|| self.base.as_ref()?.arrival(block.end));
            Block { max_timestamp: arrival.unwrap_or(block.max_timestamp), ..block }
        })
    }

    fn has_undated(&self, from: Offset) -> bool {
        from < self.end && self.index.has_undated(from)
    }

    /// See [`PartitionState::bytes_from`].
    pub(super) fn bytes_from(&self, offset: Offset) -> u64 {
        let dirty_from = offset.max(self.base_end());
        let dirty = if dirty_from < self.end { self.index.bytes_from(dirty_from) } else { 0 };
        self.base.as_ref().map_or(0, |base| base.bytes_from(offset)).saturating_add(dirty)
    }

    /// The first chunk or block with a record at `from` or later whose largest timestamp is at least `timestamp`.
    pub(super) fn block_from(&self, from: Offset, timestamp: i64) -> Option<Range<Offset>> {
        let row = self.rows_from(from).find(|row| row.latest.timestamp >= timestamp);
        row.map(|row| row.from..row.to).or_else(|| {
            let block = self.index.block_from(from.max(self.base_end()), timestamp, self.end)?;
            Some(block.start.max(self.base_end())..block.end)
        })
    }

    /// Forgets the dirty batches before the one that contains `offset`, and the aborted transactions that end there.
    fn forget_dirty(&mut self, offset: Offset) {
        if let Some(transactions) = &mut self.transactions {
            transactions.aborted.start_at(offset);
        }
        if offset < self.end { self.index.start_at(offset) } else { self.index.clear() }
    }

    /// The oldest log entry that readers need.
    pub(super) fn first_needed(&self) -> Option<LogIndex> {
        let dirty = self.index.first().map(|place| place.index);
        dirty.into_iter().chain(self.base.as_ref().and_then(Base::first_index)).min()
    }
}

/// Where the log has the next batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Place {
    Chunk(Row),
    Dirty(LogRange),
}

/// The part of the log to read for dirty batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LogRange {
    /// The first batch to read. It may lie a little before the requested one.
    pub(super) from: BatchPosition,
    /// Log index of the newest committed batch.
    pub(super) last: LogIndex,
    /// Batches that end at or before this offset no longer count.
    pub(super) dirty_from: Offset,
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

    /// Adds a committed batch. Returns the last stable offset.
    pub(super) fn note_batch(&self, batch: &Placed) -> Offset {
        let mut inner = self.lock();
        if let (Some(transactions), Some(event)) = (&mut inner.transactions, TxnEvent::of(&batch.summary)) {
            transactions.apply(event);
        }
        let place = BatchPosition { base_offset: batch.summary.base_offset, index: batch.index };
        let follows_seal = inner.seals.as_ref().is_some_and(|seals| seals.last == place.base_offset);
        // A block that spanned chunks would pin them, and readers would scan them.
        let follows_step = inner.base.as_ref().is_some_and(|base| base.stepped_at == place.base_offset);
        let follows_settles = inner.deliveries.as_mut().is_some_and(Deliveries::take_mark);
        inner.index.note(
            place,
            batch.summary.bytes,
            batch.summary.max_timestamp,
            follows_seal || follows_step || follows_settles,
        );
        inner.end = batch.summary.end();
        inner.stable()
    }

    /// Forgets the leader epochs that have no record left.
    pub(super) fn forget_empty_epochs(&self) {
        let inner = &mut *self.lock();
        inner.epochs.start_at(inner.start);
    }

    /// Forgets the last markers of all producer ids but these.
    pub(super) fn retain_markers(&self, is_kept: impl Fn(i64) -> bool) {
        if let Some(transactions) = &mut self.lock().transactions {
            transactions.open.retain_markers(is_kept);
        }
    }

    /// Applies a step of a transaction.
    pub(super) fn note_step(&self, event: TxnEvent) {
        if let Some(transactions) = &mut self.lock().transactions {
            transactions.apply(event);
        }
    }

    /// Applies a [`UseTransactions`](super::UseTransactions). Returns whether it is the first.
    pub(super) fn use_transactions(&self, closed_max: usize) -> bool {
        let mut inner = self.lock();
        let is_first = inner.transactions.is_none();
        inner.transactions.get_or_insert_with(|| Transactions::new(closed_max));
        is_first
    }

    /// The number of committed markers. `None` before [`UseTransactions`](super::UseTransactions).
    pub fn markers(&self) -> Option<MarkerCount> {
        self.lock().transactions.as_ref().map(|transactions| transactions.open.markers())
    }

    /// Whether this producer id and epoch has an open transaction at the end of the log, so that a leader takes its batches.
    pub fn is_open(&self, producer: ProducerIdentity) -> bool {
        self.appended().as_ref().is_some_and(|open| open.is_open(producer))
    }

    /// The open transaction of a producer id, by the committed entries.
    pub fn open_transaction(&self, producer: i64) -> Option<Txn> {
        Some(self.lock().transactions.as_ref()?.open.get(producer)?.0)
    }

    /// How many aborted transactions it remembers.
    pub fn aborted_count(&self) -> usize {
        self.lock().transactions.as_ref().map_or(0, |transactions| transactions.aborted.len())
    }

    pub(super) fn appended(&self) -> MutexGuard<'_, Option<OpenTxns>> {
        self.appended.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Applies a [`Settle`] that the leader of `epoch` has appended. Returns whether that leader has made it.
    pub(super) fn settle(&self, settle: &Settle, epoch: LeaderEpoch) -> bool {
        let counts = settle.epoch == epoch;
        self.lock().deliveries.get_or_insert_default().note(settle, counts);
        counts
    }

    /// Looks at the committed delivery state of the share groups.
    pub fn ledger<T>(&self, look: impl FnOnce(&Ledger) -> T) -> T {
        match &self.lock().deliveries {
            Some(deliveries) => look(&deliveries.ledger),
            None => look(&Ledger::default()),
        }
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

    /// Applies a [`BeginPass`].
    pub(super) fn begin_pass(&self, pass: BeginPass) {
        let inner = &mut *self.lock();
        let stable = inner.stable();
        inner.base.get_or_insert_default().begin(pass, inner.start, stable);
    }

    /// Applies the step at `index`. Returns the oldest log entry that readers need now.
    pub(super) fn keep(&self, keep: Keep, chunk: &[u8], index: LogIndex) -> Option<LogIndex> {
        let inner = &mut *self.lock();
        if let Some(base) = &mut inner.base {
            base.stepped_at = inner.end;
            base.keep(keep, chunk, index);
            inner.forget_dirty(inner.base_end());
        }
        inner.first_needed()
    }

    /// How far compaction has come.
    pub fn compaction(&self) -> CompactionStatus {
        let inner = self.lock();
        let base = inner.base.as_ref();
        let totals = base.map(|base| base.totals).unwrap_or_default();
        CompactionStatus {
            dirty_bytes: inner.bytes_from(inner.dirty_from()),
            clean_bytes: base.map_or(0, |base| base.bytes_from(Offset::ZERO)),
            passes: totals.passes,
            last_pass_ms: totals.last_pass_ms,
            saved_bytes: totals.saved_bytes,
            written_bytes: totals.written_bytes,
            is_running: base.is_some_and(|base| base.running.is_some()),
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

    /// Forgets the batches before the one that contains `offset`. Returns the oldest log entry that readers need
    /// now.
    pub(super) fn start_at(&self, offset: Offset) -> Option<LogIndex> {
        let mut inner = self.lock();
        inner.start = offset;
        inner.forget_dirty(offset);
        if let Some(base) = &mut inner.base {
            base.start_at(offset);
        }
        if let Some(seals) = &mut inner.seals {
            seals.start_at(offset);
        }
        inner.first_needed()
    }

    /// Looks at the state under its lock.
    pub(super) fn with<T>(&self, look: impl FnOnce(&Inner) -> T) -> T {
        look(&self.lock())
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

    /// Where the log has the batch that contains `offset`, or else the next one. `None` at and above the high watermark.
    pub(super) fn locate(&self, offset: Offset) -> Option<Place> {
        let known = self.read_ends.at(offset);
        let inner = self.lock();
        if let Some(row) = inner.rows_from(offset).next() {
            return Some(Place::Chunk(*row));
        }
        let dirty_from = inner.base_end();
        let indexed =
            inner.index.before_offset(Some(offset.max(dirty_from)).filter(|it| *it < inner.end)?)?;
        // The index knows where the log starts now. If all records before this one were deleted, the remembered place may be
        // gone with them.
        let from = known.filter(|known| known.index > indexed.index).unwrap_or(indexed);
        Some(Place::Dirty(LogRange { from, last: inner.index.newest()?.index, dirty_from }))
    }

    /// Size of all batches from the one that contains `offset` to the high watermark. Exact for the newest 1,024 dirty
    /// batches. For older ones the result may be too large by a block or a chunk.
    pub(super) fn bytes_from(&self, offset: Offset) -> u64 {
        self.lock().bytes_from(offset)
    }

    /// Base offset of the batch with the largest timestamp, or of the first of several. `None` also if a pass has rewritten
    /// that batch, and not yet the rest of its block or chunk.
    pub(super) fn latest(&self) -> Option<Offset> {
        let inner = self.lock();
        let clean = inner.rows_from(Offset::ZERO).map(|row| (row.latest, row.from));
        let all = clean.chain(inner.index.latest().map(|latest| (latest, inner.base_end())));
        let (latest, from) = all.min_by_key(|(latest, _)| std::cmp::Reverse(latest.timestamp))?;
        (latest.base_offset >= from).then_some(latest.base_offset)
    }

    /// Like [`latest`](Self::latest), but ignores each block or chunk whose newest batch begins before `from`, or is rewritten.
    pub(super) fn latest_from(&self, from: Offset) -> Option<Offset> {
        let inner = self.lock();
        let clean = inner.rows_from(from).filter(|row| row.latest.base_offset >= from.max(row.from));
        let all = clean.map(|row| row.latest).chain(inner.index.latest_from(from.max(inner.base_end())));
        all.reduce(Latest::or).map(|latest| latest.base_offset)
    }

    /// See [`Inner::block_from`].
    pub(super) fn block_from(&self, from: Offset, timestamp: i64) -> Option<Range<Offset>> {
        self.lock().block_from(from, timestamp)
    }

    /// No record below the returned offset has a timestamp of `timestamp` (in milliseconds) or later. If no record has,
    /// it is the high watermark.
    pub(super) fn search_hint(&self, timestamp: i64) -> Offset {
        let inner = self.lock();
        inner.block_from(Offset::ZERO, timestamp).map_or(inner.end, |block| block.start)
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        // A panic while the lock was held leaves the state intact, because each change is a single step.
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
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
                records: 1,
                bytes: 100,
                max_timestamp: 5,
                numbered: None,
                kind: BatchKind::Plain,
            };
            Placed { index: LogIndex::new(index), summary }
        };
        let (state, end) = (PartitionState::default(), Offset::new(1));
        state.note_batch(&batch(0, 5));
        state.read_ends.note(Offset::ZERO, BatchPosition { base_offset: end, index: LogIndex::new(6) });
        assert_eq!(state.start_at(end), None);
        state.note_batch(&batch(1, 9));
        let (from, last) = (BatchPosition { base_offset: end, index: LogIndex::new(9) }, LogIndex::new(9));
        let range = LogRange { from, last, dirty_from: Offset::ZERO };
        assert_eq!(state.locate(end), Some(Place::Dirty(range)));
    }
}
