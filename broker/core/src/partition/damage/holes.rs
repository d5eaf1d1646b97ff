//! The offsets that a running replica has lost. A read of these offsets fails, and a read of later offsets begins after the hole.

use std::io;
use std::ops::{Range, RangeInclusive};
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::RwLock;
use raft_core::LogIndex;
use raft_wal::{EntryKind, LogReader, Salvaged};

use crate::partition::index::BatchPosition;
use crate::partition::read::with_records;
use crate::partition::state::PartitionState;
use crate::record::Offset;
use crate::service::PartitionError;

/// The result of the last survey of a partition's damaged segments.
#[derive(Debug, Default)]
pub struct Holes {
    known: RwLock<Vec<Hole>>,
    /// Whether a read has failed outside the known holes.
    is_suspect: AtomicBool,
}

#[derive(Clone, Debug)]
struct Hole {
    /// Empty if the lost entries contain no records.
    offsets: Range<Offset>,
    place: Place,
}

#[derive(Clone, Copy, Debug)]
enum Place {
    /// Among the dirty batches. The next batch is at this index or after it.
    Before(LogIndex),
    /// The chunk of a compaction at this index.
    Chunk(LogIndex),
}

impl Holes {
    fn set(&self, holes: Vec<Hole>) {
        *self.known.write() = holes;
    }

    /// Forgets the holes of a log that is whole again.
    pub fn clear(&self) {
        self.set(Vec::new());
    }

    pub(crate) fn suspect(&self) {
        self.is_suspect.store(true, Ordering::Relaxed);
    }

    /// Whether a read has failed outside the known holes since the last call.
    pub fn take_suspicion(&self) -> bool {
        self.is_suspect.swap(false, Ordering::Relaxed)
    }

    /// The position after the last hole that ends at or before `offset`.
    pub(crate) fn end_before(&self, offset: Offset) -> Option<BatchPosition> {
        let end = |hole: &Hole| match hole.place {
            Place::Before(index) => Some(BatchPosition { base_offset: hole.offsets.end, index }),
            Place::Chunk(_) => None,
        };
        self.known.read().iter().filter_map(end).filter(|end| end.base_offset <= offset).max()
    }

    /// Fails if a read of `offset` that begins with the entry `first` would meet a hole.
    pub(crate) fn check(&self, offset: Offset, first: LogIndex) -> Result<(), PartitionError> {
        let is_met = |hole: &&Hole| match hole.place {
            Place::Before(index) => first < index && hole.offsets.contains(&offset),
            Place::Chunk(index) => first == index,
        };
        self.known.read().iter().find(is_met).map_or(Ok(()), |Hole { offsets, .. }| {
            Err(PartitionError::Damaged { first: offsets.start.as_i64(), last: offsets.end.as_i64() - 1 })
        })
    }
}

impl PartitionState {
    /// The retained offsets that readers cannot get, as of the last survey.
    pub fn lost_offsets(&self) -> Vec<Range<Offset>> {
        let (start, dirty_from) = self.with(|inner| (inner.start, inner.dirty_from()));
        let dirty_from = dirty_from.max(self.local_start());

        let retained = |hole: &Hole| match hole.place {
            Place::Before(_) => hole.offsets.start.max(dirty_from)..hole.offsets.end,
            Place::Chunk(_) => hole.offsets.start.max(start)..hole.offsets.end,
        };
        self.holes.known.read().iter().map(retained).filter(|offsets| !offsets.is_empty()).collect()
    }

    /// Finds the holes among the entries of these segments, which are sorted.
    pub(crate) fn survey(&self, log: &LogReader, segments: &[RangeInclusive<LogIndex>]) -> io::Result<()> {
        let inner = self.with(Clone::clone);
        let positions = inner.index.positions(inner.end);
        let mut holes = Vec::new();
        let mut next = LogIndex::ZERO;

        for segment in segments {
            // The offsets are certain only at the positions of the index, so the survey reads from one to another.
            let before = positions.range(..=segment.start()).next_back().map(|(index, _)| *index);
            let after = positions.range(segment.end().next()..).next().map(|(index, _)| *index);
            let first = before.unwrap_or(*segment.start()).max(next);
            next = after.unwrap_or(segment.end().next()).max(first);

            let mut end = positions.get(&first).copied();
            for entry in log.salvage(first).take(next.since(first) as usize) {
                let entry = entry?;
                let index = entry.id().index;
                end = positions.get(&index).copied().or(end);

                match entry {
                    Salvaged::Intact(entry) => {
                        let batch = with_records(&entry.payload).filter(|_| entry.kind == EntryKind::Batch);
                        if let Some(batch) = batch {
                            end_hole_by(&mut holes, index, batch.base_offset);
                            end = end.map(|_| batch.end);
                        }
                    }
                    Salvaged::Lost { .. } => {
                        if let Some(row) = inner.rows_from(Offset::ZERO).find(|row| row.index == index) {
                            holes.insert(0, Hole { offsets: row.from..row.to, place: Place::Chunk(index) });
                        }

                        let following =
                            positions.range(index.next()..).next().map(|(index, offset)| (*index, *offset));
                        if let Some(start) = end {
                            add_hole(
                                &mut holes,
                                index,
                                start,
                                following.unwrap_or((index.next(), inner.end)),
                            );
                        }
                    }
                }
            }
        }

        self.holes.set(holes);
        Ok(())
    }
}

/// Notes a lost entry. Until an intact batch is found, its hole reaches to the next position of the index.
fn add_hole(holes: &mut Vec<Hole>, lost: LogIndex, start: Offset, (index, end): (LogIndex, Offset)) {
    let previous = holes.pop_if(|hole| matches!(hole.place, Place::Before(next) if next >= lost));
    let start = previous.map_or(start, |hole| hole.offsets.start);
    holes.push(Hole { offsets: start..end, place: Place::Before(index) });
}

/// Shortens the last hole if it includes this intact batch.
fn end_hole_by(holes: &mut [Hole], index: LogIndex, base_offset: Offset) {
    if let Some(hole) =
        holes.last_mut().filter(|hole| matches!(hole.place, Place::Before(next) if next > index))
    {
        hole.offsets.end = base_offset;
        hole.place = Place::Before(index);
    }
}
