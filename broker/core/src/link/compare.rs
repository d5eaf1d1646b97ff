//! Compares the committed records of a partition with those of its copy.
//!
//! Both logs are read side by side, and merged by offset. In a compacted topic, each side's cleaner has removed other records,
//! so only the last record of each key must be equal. The comparison remembers a key only while the two sides disagree on it.

use std::collections::{HashMap, VecDeque};
use std::ops::{Range, RangeInclusive};

use super::digest::RecordDigest;
use super::follow::Fetched;
use crate::record::{Batch, BatchError, Batches, Chunk, Offset};

/// How many keys a comparison remembers, in about 13 MB. If more differ, it reads the logs again for a part of the keys at a time.
const MAX_KEYS: usize = 400_000;
/// How many ranges of offsets a result names.
const NAMED_RANGES: usize = 10;
/// The bytes at the start of a batch that a copy may change: the base offset, the length and the leader epoch.
const UNCHECKED_BYTES: usize = 16;

/// One of the two logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// The partition in the source cluster.
    Source,
    /// The copy.
    Destination,
}

/// How the logs differ at an offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MismatchKind {
    /// Only this side has a record there. In a compacted topic, that is the last record of its key on this side.
    Only(Side),
    /// The key, the value, the headers or the timestamp differ.
    Altered,
}

/// The records that differ.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Mismatches {
    /// Their number.
    pub count: u64,
    /// The first ranges of their offsets.
    pub ranges: Vec<(MismatchKind, RangeInclusive<i64>)>,
}

impl Mismatches {
    fn add(&mut self, kind: MismatchKind, offset: Offset) {
        let offset = offset.as_i64();
        let has_room = self.ranges.len() < NAMED_RANGES;
        self.count += 1;

        match self.ranges.last_mut() {
            Some((last, range)) if *last == kind && *range.end() == offset - 1 => {
                *range = *range.start()..=offset
            }
            _ if has_room => self.ranges.push((kind, offset..=offset)),
            _ => {}
        }
    }
}

/// The last record of a key on one side, as an offset or as one of two markers. Three words for each key keep the table small.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Last(i64);

impl Last {
    /// The side has no record of the key, or its last one is on both sides.
    const UNKNOWN: Self = Self(-1);
    /// The last record is a tombstone.
    const DELETED: Self = Self(-2);

    fn of(record: &RecordDigest) -> Self {
        if record.is_tombstone { Self::DELETED } else { Self(record.offset.as_i64()) }
    }

    fn value(self) -> Option<Offset> {
        (self.0 >= 0).then(|| Offset::new(self.0))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// Reads the range on both sides.
    Merge,
    /// Reads what follows the range. A later record of a key allows a cleaner to remove the earlier ones.
    Tail,
    /// Reads the range again on a side that lacks a tombstone, to find out whether that side still has a value of the key.
    Recheck,
    Done,
}

/// Reads one side.
#[derive(Debug, Default)]
struct Cursor {
    /// The offsets that are left to fetch.
    unread: Range<Offset>,
    batches: VecDeque<Batch>,
    /// The rest of the last batch that was decoded.
    records: VecDeque<RecordDigest>,
}

impl Cursor {
    fn over(unread: Range<Offset>) -> Self {
        Self { unread, ..Self::default() }
    }

    fn is_empty(&self) -> bool {
        self.batches.is_empty() && self.records.is_empty()
    }

    fn needs_fetch(&self) -> bool {
        self.is_empty() && !self.unread.is_empty()
    }

    /// Decodes the next batch if the last one is used up.
    fn decode(&mut self) -> Result<(), BatchError> {
        if self.records.is_empty()
            && let Some(batch) = self.batches.pop_front()
        {
            self.records = RecordDigest::of_batch(&batch)?.into();
            self.records.retain(|record| record.offset < self.unread.end);
        }
        Ok(())
    }
}

/// The comparison of one partition. Fetch what [`Comparison::wanted`] returns for each side, until both want nothing.
#[derive(Debug)]
pub struct Comparison {
    range: Range<Offset>,
    is_compacted: bool,
    max_keys: usize,
    phase: Phase,
    cursors: [Cursor; 2],
    /// The keys whose last records may differ, by their hashes.
    keys: HashMap<u64, [Last; 2]>,
    /// This pass looks at the keys whose hash leaves the remainder `part` when divided by `parts`.
    part: u64,
    parts: u64,
    equal: u64,
    mismatches: Mismatches,
}

impl Comparison {
    /// Compares these offsets, which both sides must have.
    pub fn new(range: Range<Offset>, is_compacted: bool) -> Self {
        Self {
            cursors: [Cursor::over(range.clone()), Cursor::over(range.clone())],
            phase: if range.is_empty() { Phase::Done } else { Phase::Merge },
            range,
            is_compacted,
            max_keys: MAX_KEYS,
            keys: HashMap::new(),
            part: 0,
            parts: 1,
            equal: 0,
            mismatches: Mismatches::default(),
        }
    }

    /// The offset at which to fetch from a side, with `read_committed`.
    pub fn wanted(&self, side: Side) -> Option<Offset> {
        let cursor = &self.cursors[side as usize];
        (self.phase != Phase::Done && cursor.needs_fetch()).then_some(cursor.unread.start)
    }

    /// Takes the responses to the fetches that were wanted. Returns whether any of them has advanced.
    ///
    /// # Errors
    /// If a batch cannot be read.
    pub fn take(&mut self, responses: [Option<Fetched>; 2]) -> Result<bool, BatchError> {
        let mut has_advanced = false;
        for (cursor, fetched) in self.cursors.iter_mut().zip(responses) {
            let Some(fetched) = fetched else { continue };
            if self.phase == Phase::Tail {
                cursor.unread.end = cursor.unread.end.min(fetched.last_stable);
            }

            let chunk = Chunk::of(fetched.batches, cursor.unread.start, fetched.visibility)?;
            has_advanced |= chunk.end > cursor.unread.start || cursor.unread.is_empty();
            cursor.unread.start = chunk.end;
            for batch in chunk.batches.into_iter().flat_map(Batches::new) {
                cursor.batches.extend(Some(batch?).filter(|batch| !batch.header().is_control()));
            }
        }

        self.advance()?;
        Ok(has_advanced)
    }

    /// Continues after retention has deleted the offsets before `start` on one side.
    pub fn skip_to(&mut self, start: Offset) {
        self.range.start = self.range.start.max(start);
        self.begin_pass();
    }

    /// The offset up to which the logs are compared, for a display of the progress.
    pub fn position(&self) -> Offset {
        match (self.phase, self.part) {
            (Phase::Merge, 0) => {
                self.cursors[0].unread.start.min(self.cursors[1].unread.start).min(self.range.end)
            }
            _ => self.range.end,
        }
    }

    /// The number of equal records, and the others.
    pub fn finish(self) -> (u64, Mismatches) {
        (self.equal, self.mismatches)
    }

    fn begin_pass(&mut self) {
        self.cursors = [Cursor::over(self.range.clone()), Cursor::over(self.range.clone())];
        self.phase = if self.range.is_empty() { Phase::Done } else { Phase::Merge };
        self.keys.clear();
    }

    /// Uses the fetched records, until it needs more.
    fn advance(&mut self) -> Result<(), BatchError> {
        while self.phase != Phase::Done && !self.cursors.iter().any(Cursor::needs_fetch) {
            if self.cursors.iter().all(Cursor::is_empty) {
                self.next_phase();
            } else if self.phase != Phase::Merge {
                self.follow_keys()?;
            } else if !self.skip_equal_batches() {
                self.merge()?;
            }
        }
        Ok(())
    }

    /// Most batches of a copy have the bytes of the source. These need no decoding.
    fn skip_equal_batches(&mut self) -> bool {
        let [source, copy] = &mut self.cursors;
        let (Some(one), Some(other)) = (source.batches.front(), copy.batches.front()) else { return false };
        let is_equal = self.keys.is_empty()
            && source.records.is_empty()
            && copy.records.is_empty()
            && one.base_offset() == other.base_offset()
            && one.end_offset() <= self.range.end
            && one.bytes()[UNCHECKED_BYTES..] == other.bytes()[UNCHECKED_BYTES..];

        if is_equal {
            self.equal +=
                if self.part == 0 { u64::from(one.header().record_count.unsigned_abs()) } else { 0 };
            source.batches.pop_front();
            copy.batches.pop_front();
        }
        is_equal
    }

    /// Merges the next batch of each side, until one of the two is used up.
    fn merge(&mut self) -> Result<(), BatchError> {
        self.cursors.iter_mut().try_for_each(Cursor::decode)?;

        loop {
            let is_waiting = |cursor: &Cursor| {
                cursor.records.is_empty() && !(cursor.batches.is_empty() && cursor.unread.is_empty())
            };
            if self.cursors.iter().any(is_waiting) {
                return Ok(());
            }
            let offsets = self.cursors.iter().filter_map(|cursor| Some(cursor.records.front()?.offset));
            let Some(offset) = offsets.min() else { return Ok(()) };

            let records = self.cursors.each_mut().map(|cursor| {
                let is_next = cursor.records.front().is_some_and(|record| record.offset == offset);
                if is_next { cursor.records.pop_front() } else { None }
            });
            match records {
                [Some(source), Some(copy)] => self.on_both_sides(&source, &copy),
                [Some(source), None] => self.on_one_side(Side::Source, &source),
                [None, Some(copy)] => self.on_one_side(Side::Destination, &copy),
                [None, None] => unreachable!("one side has this offset"),
            }

            if self.keys.len() > self.max_keys {
                self.split_keys();
                return Ok(());
            }
        }
    }

    fn on_both_sides(&mut self, source: &RecordDigest, copy: &RecordDigest) {
        if let Some(key) = source.key {
            self.keys.remove(&key);
        }

        // A later pass sees the same records again.
        if self.part > 0 {
            return;
        }
        if source == copy {
            self.equal += 1;
        } else {
            self.mismatches.add(MismatchKind::Altered, source.offset);
        }
    }

    fn on_one_side(&mut self, side: Side, record: &RecordDigest) {
        if !self.is_compacted {
            return self.mismatches.add(MismatchKind::Only(side), record.offset);
        }

        // A cleaner may remove any record without a key.
        if let Some(key) = record.key.filter(|key| key % self.parts == self.part) {
            self.keys.entry(key).or_insert([Last::UNKNOWN; 2])[side as usize] = Last::of(record);
        }
    }

    /// Starts again, with fewer keys in each pass.
    fn split_keys(&mut self) {
        self.parts *= 4;
        self.part = 0;
        self.equal = 0;
        self.mismatches = Mismatches::default();
        self.begin_pass();
    }

    /// Applies the next batch of each side to the keys that may differ.
    fn follow_keys(&mut self) -> Result<(), BatchError> {
        for (side, cursor) in self.cursors.iter_mut().enumerate() {
            cursor.decode()?;
            for record in cursor.records.drain(..) {
                let Some(key) = record.key else { continue };
                if self.phase == Phase::Tail {
                    self.keys.remove(&key);
                } else if let Some(last) = self.keys.get_mut(&key) {
                    last[side] = Last::of(&record);
                }
            }
        }
        Ok(())
    }

    fn next_phase(&mut self) {
        self.keys.retain(|_, last| *last != [Last::DELETED; 2]);

        match self.phase {
            Phase::Merge if !self.keys.is_empty() => {
                let tail = self.range.end..Offset::new(i64::MAX);
                self.cursors = [Cursor::over(tail.clone()), Cursor::over(tail)];
                self.phase = Phase::Tail;
            }
            Phase::Tail => {
                for side in 0..2 {
                    let lacks_tombstone =
                        |last: &[Last; 2]| last[side] == Last::UNKNOWN && last[1 - side] == Last::DELETED;
                    if self.keys.values().any(lacks_tombstone) {
                        self.cursors[side] = Cursor::over(self.range.clone());
                    }
                }
                self.phase = Phase::Recheck;
            }
            _ => self.end_pass(),
        }
    }

    /// Each key that still has a value on one side differs. The newer of its two records stands for it.
    fn end_pass(&mut self) {
        let mut different: Vec<(Offset, Side)> = Vec::new();
        for [source, copy] in self.keys.values() {
            let values =
                [source.value().map(|at| (at, Side::Source)), copy.value().map(|at| (at, Side::Destination))];
            different.extend(values.into_iter().flatten().max_by_key(|(offset, _)| *offset));
        }
        different.sort_unstable_by_key(|(offset, _)| *offset);
        for (offset, side) in different {
            self.mismatches.add(MismatchKind::Only(side), offset);
        }

        self.part += 1;
        if self.part < self.parts {
            self.begin_pass();
        } else {
            self.phase = Phase::Done;
        }
    }
}

#[cfg(test)]
mod tests;
