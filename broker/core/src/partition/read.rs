//! One read of a partition, without I/O: which log entries it needs, and which batches it takes from them.
//!
//! A read returns either chunks of the base or dirty batches. At an offset that compaction has removed, it begins with the
//! next batch.

use std::ops::Range;

use bytes::Bytes;
use raft_core::LogIndex;
use raft_wal::{Entry, EntryKind, PackedEntry, PayloadRun};

use super::compaction::entries::Keep;
use super::compaction::rows::Row;
use super::index::BatchPosition;
use super::state::{LogRange, PartitionState, Source};
use super::step::is_step;
use super::summary::{BatchKind, BatchSummary, data_offsets};
use crate::cut::PartitionCut;
use crate::link::CopyStep;
use crate::record::{BatchHeader, Batches, Isolation, Offset};
use crate::service::transaction::AbortedTxn;
use crate::service::{CommittedRead, Fetched, Part, ReadLimit};

/// The usual least and the most bytes that are read from the log at once.
pub(super) const PIECE_MIN: usize = 64 * 1024;
const PIECE_MAX: usize = 4 * 1024 * 1024;
/// The first piece of a read that wants at most half as much, such as the lease of one job. Such reads follow each
/// other closely, and a piece of the usual size would copy each small batch hundreds of times.
const SMALL_PIECE: usize = 4 * 1024;
/// Small batches are returned together, in slices of about this size. To find the last batch, a caller parses the last slice.
const RUN_BYTES: usize = 32 * 1024;

/// The arguments for [`raft_wal::LogReader::read_from`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WantedEntries {
    /// The first entry.
    pub first: LogIndex,
    /// The last entry, inclusive.
    pub last: LogIndex,
    /// The entries may end early after this many bytes.
    pub bytes: u64,
}

/// The log lacks committed records. That must never look like a gap that compaction has left.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the log entries do not contain the records from offset {0} onward")]
pub struct MissingRecords(Offset);

/// Collects batches until a limit is reached.
#[derive(Debug)]
pub struct BatchRead<'a> {
    state: &'a PartitionState,
    asked_from: Offset,
    /// Skips batches that end at or before this offset.
    from: Offset,
    /// Stops before a batch that ends after this offset, unless that has begun before it.
    until: Offset,
    limit: ReadLimit,
    /// The least size of the next piece.
    least_piece: usize,
    /// Where to go on. `None` once the read is complete.
    place: Option<Source>,
    batches: Vec<Part>,
    bytes: usize,
    /// The place of the first batch, if that is dirty.
    first: Option<BatchPosition>,
    /// The place after the last batch, if that is dirty.
    end: Option<BatchPosition>,
}

impl<'a> BatchRead<'a> {
    /// A read from the batch that contains `from`, up to `until`: the high watermark, or the last stable offset.
    pub fn new(state: &'a PartitionState, from: Offset, until: Offset, limit: ReadLimit) -> Self {
        let (ReadLimit::AtMost(most) | ReadLimit::AtLeastOneBatch(most)) = limit;

        Self {
            state,
            asked_from: from,
            from,
            until,
            limit,
            least_piece: if most <= SMALL_PIECE / 2 { SMALL_PIECE } else { PIECE_MIN },
            place: state.locate(from),
            batches: Vec::new(),
            bytes: 0,
            first: None,
            end: None,
        }
    }

    /// The entries to pass to [`take`](Self::take) next. `None` once the read is complete.
    pub fn wanted(&self) -> Option<WantedEntries> {
        Some(match self.place? {
            Source::Chunk(row) => WantedEntries { first: row.index, last: row.index, bytes: row.bytes },
            Source::Dirty(LogRange { from, last, .. }) => {
                WantedEntries { first: from.index, last, bytes: self.piece() as u64 }
            }
        })
    }

    /// Whether the read has found a batch.
    pub(super) fn has_batches(&self) -> bool {
        self.bytes > 0
    }

    /// Whether a batch of the read has stayed in its file.
    pub(super) fn has_spans(&self) -> bool {
        self.batches.iter().any(|part| matches!(part, Part::File(_)))
    }

    /// Whether the next entries hold batches as they were produced, and not a chunk of compacted ones.
    pub(super) fn is_dirty(&self) -> bool {
        matches!(self.place, Some(Source::Dirty(_)))
    }

    /// The offset of the next record to return.
    pub(super) fn position(&self) -> Offset {
        self.from
    }

    /// Takes batches from the entries that it has asked for.
    ///
    /// # Errors
    /// If they are other entries than the partition has applied.
    pub fn take(&mut self, entries: &[Entry]) -> Result<(), MissingRecords> {
        self.take_packed(entries.iter().map(PackedEntry::from))
    }

    /// Like [`take`](Self::take). Batches that are neighbours in one buffer become one slice.
    pub(super) fn take_packed<'e>(
        &mut self,
        entries: impl Iterator<Item = PackedEntry<'e>> + Clone,
    ) -> Result<(), MissingRecords> {
        let Some(place) = self.place else { return Ok(()) };

        // A `Peekable` would copy each entry once more.
        self.place = match (place, entries.clone().next()) {
            (Source::Chunk(row), Some(entry)) if entry.index == row.index => {
                self.take_chunk(row, &entry.payload.to_bytes())?
            }
            (Source::Dirty(range), Some(entry)) if entry.index == range.from.index => {
                let mut run = None;
                let next = self.take_dirty(range, entries, &mut run);
                self.end_run(&mut run);
                next?
            }
            _ => return Err(MissingRecords(self.from)),
        };
        Ok(())
    }

    /// Call this if the entries cannot be read. A pass may have copied their records since the lookup, and the log may have
    /// dropped them. Returns whether that is so, and the read can go on.
    pub fn relocate(&mut self) -> bool {
        let found = self.state.locate(self.from);
        let has_moved = match (self.place, found) {
            (Some(Source::Chunk(old)), Some(Source::Chunk(new))) => new.index != old.index,
            (Some(Source::Dirty(old)), Some(Source::Dirty(new))) => new.from.index > old.from.index,
            _ => true,
        };
        self.place = found.filter(|_| self.batches.is_empty());
        has_moved
    }

    /// What the next read will want first, up to `most` bytes. `None` unless this one has gone on where another had ended, was
    /// large, and leaves more than that.
    pub(super) fn next(&self, most: u64) -> Option<WantedEntries> {
        let end = self.end.filter(|end| self.bytes > 2 * PIECE_MIN && end.base_offset < self.until)?;
        self.state.read_ends.before(self.asked_from).filter(|place| place.base_offset == self.asked_from)?;
        let (ReadLimit::AtMost(limit) | ReadLimit::AtLeastOneBatch(limit)) = self.limit;
        let Source::Dirty(LogRange { last, .. }) = self.state.locate(end.base_offset)? else { return None };
        let wanted = WantedEntries { first: end.index, last, bytes: most.min(limit as u64) };
        (self.state.bytes_from(end.base_offset) > 2 * most).then_some(wanted)
    }

    /// The batches, in the order of their offsets.
    pub fn finish(self) -> Vec<Bytes> {
        self.finish_with(Vec::new()).in_memory().batches
    }

    /// The batches, and the aborted transactions among them. Chunks have none. `None` if a pass has overtaken the read, and has
    /// forgotten some of those: read again.
    pub fn finish_committed(self) -> Option<CommittedRead> {
        self.finish_fetch(Isolation::ReadCommitted).map(Fetched::in_memory)
    }

    /// Like [`finish`](Self::finish) or [`finish_committed`](Self::finish_committed), and keeps the spans.
    pub(super) fn finish_fetch(self, isolation: Isolation) -> Option<Fetched> {
        let aborted = match isolation {
            Isolation::ReadCommitted => self.aborted()?,
            Isolation::ReadUncommitted => Vec::new(),
        };
        Some(self.finish_with(aborted))
    }

    fn finish_with(self, aborted: Vec<AbortedTxn>) -> Fetched {
        if let Some(first) = self.first.filter(|_| !self.batches.is_empty()) {
            self.state.read_ends.note(first, self.end);
        }
        Fetched { parts: self.batches, aborted, spans_expire_at: None }
    }

    fn aborted(&self) -> Option<Vec<AbortedTxn>> {
        let first = self.batches.first().and_then(|first| BatchHeader::parse(first.head()).ok());
        let Some((first, end)) = first.zip(self.end) else { return Some(Vec::new()) };
        let from = Offset::new(first.base_offset).max(self.asked_from);

        self.state.with(|inner| {
            let Some(transactions) = &inner.sections.transactions else { return Some(Vec::new()) };

            // Retention moves the end of the base too, but the caller checks the log start.
            (inner.base_end() <= from.max(inner.start))
                .then(|| transactions.aborted.listed(from, end.base_offset))
        })
    }

    fn take_chunk(&mut self, row: Row, payload: &Bytes) -> Result<Option<Source>, MissingRecords> {
        let (_, chunk) = Keep::decode(payload).ok_or(MissingRecords(self.from))?;
        self.from = self.from.max(row.from);
        if !self.take_batches(payload.slice_ref(chunk), None)? {
            return Ok(None);
        }
        if self.from < row.to {
            return Err(MissingRecords(self.from));
        }
        let next = self.state.locate(self.from);
        Ok(next.filter(|next| matches!(next, Source::Chunk(row) if self.fits(row.bytes as usize))))
    }

    /// Returns whether it has come to the end of the chunk. Hides the transactions beyond `cut`.
    fn take_batches(&mut self, chunk: Bytes, cut: Option<&PartitionCut>) -> Result<bool, MissingRecords> {
        for batch in Batches::new(chunk) {
            let batch = batch.map_err(|_| MissingRecords(self.from))?;
            if batch.end_offset() > self.from {
                if batch.base_offset() >= self.until || !self.fits(batch.bytes().len()) {
                    return Ok(false);
                }
                let bytes = cut.map_or_else(|| batch.bytes().clone(), |cut| cut.filter(&batch));
                self.push(Part::Bytes(bytes), batch.end_offset());
            }
        }
        Ok(true)
    }

    /// Leaves the last batches in `run`.
    fn take_dirty<'e>(
        &mut self,
        mut range: LogRange,
        entries: impl Iterator<Item = PackedEntry<'e>>,
        run: &mut Option<PayloadRun<'e>>,
    ) -> Result<Option<Source>, MissingRecords> {
        let (piece, mut read, mut has_passed) = (self.piece(), 0, false);
        self.least_piece = PIECE_MIN;
        self.from = self.from.max(range.dirty_from);

        for entry in entries {
            let payload = entry.payload.as_slice();
            let (head, len) =
                entry.span.map_or((payload, payload.len()), |span| (span.head(), span.remaining()));
            read += len;
            range.from.index = entry.index.next();

            // An entry with another offset is one that the state machine has skipped.
            let found = (entry.kind == EntryKind::Batch).then(|| offsets_of(head, len)).flatten();
            let Some((offsets, copied_bytes)) =
                found.filter(|(offsets, _)| offsets.start == range.from.base_offset)
            else {
                has_passed |= entry.kind == EntryKind::Command || is_step(payload);
                continue;
            };
            (range.from.base_offset, has_passed) = (offsets.end, false);
            if offsets.end <= self.from {
                continue;
            }

            self.first.get_or_insert(BatchPosition { base_offset: offsets.start, index: entry.index });
            if let Some(copied_bytes) = copied_bytes {
                self.end_run(run);
                let step = entry.payload.to_bytes();
                let cut = self.state.promoted_cut();
                let is_whole = self.take_batches(step.slice(step.len() - copied_bytes..), cut.as_ref())?;
                // No place lies within a step. And no aborted transaction lies before one.
                self.end = is_whole.then_some(range.from);
                if !is_whole {
                    return Ok(None);
                }
            } else if offsets.end > self.until || !self.fits(len) {
                return Ok(None);
            } else if let Some(span) = entry.span {
                self.end_run(run);
                self.push(Part::File(span.clone()), offsets.end);
                self.end = Some(range.from);
            } else {
                self.extend_run(run, entry.payload, offsets.end);
                self.end = Some(range.from);
            }
        }

        if range.from.index > range.last {
            return if self.bytes == 0 { Err(MissingRecords(self.from)) } else { Ok(None) };
        }
        // Gigabytes of chunks or acknowledgements may follow. The next batch then begins a block, so the index knows its entry.
        if has_passed && let Some(Source::Dirty(next)) = self.state.locate(self.from) {
            let is_further = next.from.index > range.from.index;
            return Ok(Some(Source::Dirty(if is_further { next } else { range })));
        }
        // The next entry has more bytes than were left. If it cannot fit, do not read it only to drop it. But the size of a batch
        // that is skipped says nothing about the requested batch.
        let is_skipping = range.from.base_offset < self.from;
        Ok((is_skipping || self.fits(piece.saturating_sub(read) + 1)).then_some(Source::Dirty(range)))
    }

    fn push(&mut self, batch: Part, end: Offset) {
        self.bytes += batch.remaining();
        self.batches.push(batch);
        self.from = end;
    }

    #[inline]
    fn extend_run<'e>(&mut self, run: &mut Option<PayloadRun<'e>>, batch: PayloadRun<'e>, end: Offset) {
        self.bytes += batch.as_slice().len();
        self.from = end;

        let is_joined = run.as_mut().is_some_and(|run| run.as_slice().len() < RUN_BYTES && run.join(&batch));
        if !is_joined {
            self.end_run(run);
            *run = Some(batch);
        }
    }

    fn end_run(&mut self, run: &mut Option<PayloadRun<'_>>) {
        if let Some(run) = run.take() {
            self.batches.push(Part::Bytes(run.to_bytes()));
        }
    }

    fn room(&self) -> usize {
        let (ReadLimit::AtMost(most) | ReadLimit::AtLeastOneBatch(most)) = self.limit;
        most.saturating_sub(self.bytes)
    }

    fn piece(&self) -> usize {
        self.room().clamp(self.least_piece, PIECE_MAX)
    }

    fn fits(&self, bytes: usize) -> bool {
        let must_fit = matches!(self.limit, ReadLimit::AtLeastOneBatch(_)) && self.bytes == 0;
        must_fit || bytes <= self.room()
    }
}

/// Whether a read needs only the header of this entry, so that the entry can stay in its file.
pub(super) fn needs_only_header(entry: &[u8]) -> bool {
    data_offsets(entry, entry.len()).is_some()
}

/// The offsets of the records in an entry of `len` bytes. For a link's step, also the size of the batches at its end.
/// `head` is the whole entry, unless the read [needs only the header](needs_only_header).
#[inline(always)]
fn offsets_of(head: &[u8], len: usize) -> Option<(Range<Offset>, Option<usize>)> {
    match data_offsets(head, len) {
        Some(offsets) => Some((offsets, None)),
        None => offsets_of_marker_or_step(head),
    }
}

#[cold]
fn offsets_of_marker_or_step(entry: &[u8]) -> Option<(Range<Offset>, Option<usize>)> {
    let summary = with_records(entry)?;
    let copied_bytes = (summary.kind == BatchKind::Copied).then_some(summary.bytes as usize);

    Some((summary.base_offset..summary.end, copied_bytes))
}

/// Summarises a batch, or a link's step with a chunk.
pub(super) fn with_records(entry: &[u8]) -> Option<BatchSummary> {
    BatchSummary::of(entry).or_else(|| {
        let (step, chunk) = CopyStep::decode(entry).filter(|(_, chunk)| !chunk.is_empty())?;
        step.summary(chunk)
    })
}
