//! Finds the log entry for an offset or a timestamp, without reading the log.
//!
//! The index is sparse: it has one mark for every 64 KiB of batches, and one after each seal or step. In a partition of more than
//! 8 MiB, new marks lie further apart, up to 1 MiB, so that a terabyte of log takes about 40 MB of memory. For the newest batches,
//! which most consumers read, the index has exact positions. It contains committed batches only, so it loses none but the oldest
//! ones.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use raft_core::LogIndex;
use serde::{Deserialize, Serialize};

use super::retention::policy::Block;
use crate::record::Offset;

/// The least and the most bytes of batches after which a mark follows. A lookup reads at most about this many bytes too many.
const SPACING_MIN: u64 = 64 * 1024;
const SPACING_MAX: u64 = 1024 * 1024;
/// Between these bounds, the spacing is the size of the partition divided by this.
const SPACING_DIVISOR: u64 = 128;
/// Number of marks that are copied together.
const PAGE: usize = 1024;
/// Number of newest batches with exact positions.
const RECENT: usize = 1024;
/// The same number in a snapshot, and on a replica that no consumer reads.
const RECENT_UNREAD: usize = 64;

/// The position of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct BatchPosition {
    /// Offset of its first record.
    pub(crate) base_offset: Offset,
    /// Index of its log entry.
    pub(crate) index: LogIndex,
}

/// The position of a batch, and the size of all committed batches before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Counted {
    place: BatchPosition,
    bytes_before: u64,
}

/// The largest timestamp of some batches, in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Latest {
    pub(crate) timestamp: i64,
    /// Offset of the first batch that has it.
    pub(crate) base_offset: Offset,
}

impl Latest {
    /// That of these batches and of later ones.
    pub(crate) fn or(self, later: Self) -> Self {
        if later.timestamp > self.timestamp { later } else { self }
    }
}

/// The batches from one position to the next mark.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Mark {
    at: Counted,
    latest: Latest,
}

/// Up to [`PAGE`] marks, and at least one.
#[derive(Clone, Debug)]
struct Page {
    marks: Vec<Mark>,
    latest: Latest,
}

/// The committed batches of a partition, by offset and by timestamp. A clone shares the marks.
#[derive(Clone, Debug, Default)]
pub(crate) struct BatchIndex {
    pages: VecDeque<Arc<Page>>,
    recent: VecDeque<Counted>,
    /// Size of all batches that were ever committed.
    bytes: u64,
    newest: Option<BatchPosition>,
}

/// An index as it is in a snapshot.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct StoredIndex {
    marks: Vec<Mark>,
    recent: VecDeque<Counted>,
    bytes: u64,
    newest: Option<BatchPosition>,
}

impl StoredIndex {
    /// Whether its positions increase, up to the newest one. Otherwise the index does not come from a partition.
    pub(crate) fn is_sound(&self) -> bool {
        let increases = |one: &Counted, next: &Counted| {
            one.place.base_offset < next.place.base_offset
                && one.place.index < next.place.index
                && one.bytes_before <= next.bytes_before
        };
        let marks = || self.marks.iter().map(|mark| mark.at);
        let newest = self.recent.back().copied();
        marks().is_sorted_by(increases)
            && self.recent.iter().copied().is_sorted_by(increases)
            && self.newest == newest.map(|at| at.place)
            && self.marks.is_empty() == newest.is_none()
            && newest.is_none_or(|at| at.bytes_before <= self.bytes)
            && marks()
                .next_back()
                .is_none_or(|at| at.bytes_before <= self.bytes && Some(at.place) <= self.newest)
    }
}

impl BatchIndex {
    /// Adds the next committed batch, which has `bytes` bytes. With `begins_block`, it gets a mark.
    pub(crate) fn note(&mut self, place: BatchPosition, bytes: u64, latest: Latest, begins_block: bool) {
        let at = Counted { place, bytes_before: self.bytes };
        let last = self.pages.back().and_then(|page| page.marks.last());
        if begins_block || last.is_none_or(|last| self.bytes - last.at.bytes_before >= self.spacing()) {
            self.push(Mark { at, latest });
        } else if let Some(page) = self.pages.back_mut().map(Arc::make_mut)
            && let Some(last) = page.marks.last_mut()
        {
            last.latest = last.latest.or(latest);
            page.latest = page.latest.or(latest);
        }
        self.bytes = self.bytes.saturating_add(bytes);
        if self.recent.len() == RECENT {
            self.recent.pop_front();
        }
        self.recent.push_back(at);
        self.newest = Some(place);
    }

    fn spacing(&self) -> u64 {
        let first = self.pages.front().and_then(|page| page.marks.first());
        let size = first.map_or(0, |first| self.bytes - first.at.bytes_before);

        (size / SPACING_DIVISOR).clamp(SPACING_MIN, SPACING_MAX)
    }

    /// Frees most of the exact positions, which only readers need.
    pub(crate) fn trim_recent(&mut self) {
        self.recent.drain(..self.recent.len().saturating_sub(RECENT_UNREAD));
        self.recent.shrink_to(2 * RECENT_UNREAD);
    }

    fn push(&mut self, mark: Mark) {
        match self.pages.back_mut().filter(|page| page.marks.len() < PAGE).map(Arc::make_mut) {
            Some(page) => {
                page.marks.push(mark);
                page.latest = page.latest.or(mark.latest);
            }
            None => self.pages.push_back(Arc::new(Page { marks: vec![mark], latest: mark.latest })),
        }
    }

    /// Forgets the batches before the one that contains `offset`, as far as marks separate them.
    pub(crate) fn start_at(&mut self, offset: Offset) {
        let marks_before =
            |page: &Page| page.marks.partition_point(|mark| mark.at.place.base_offset <= offset);
        while self.pages.get(1).is_some_and(|next| marks_before(next) > 0) {
            self.pages.pop_front();
        }
        if let Some(page) = self.pages.front_mut()
            && let Some(unneeded @ 1..) = marks_before(page).checked_sub(1)
        {
            let marks = page.marks[unneeded..].to_vec();
            let latest = marks.iter().map(|mark| mark.latest).reduce(Latest::or).unwrap_or(page.latest);
            *page = Arc::new(Page { marks, latest });
        }
        let first = self.first();
        self.recent.drain(..self.recent.partition_point(|at| Some(at.place) < first));
    }

    /// Forgets all batches.
    pub(crate) fn clear(&mut self) {
        *self = Self { bytes: self.bytes, ..Self::default() };
    }

    /// The first batch that it knows. No lookup finds an earlier one.
    pub(crate) fn first(&self) -> Option<BatchPosition> {
        self.marks().next().map(|mark| mark.at.place)
    }

    fn marks(&self) -> impl DoubleEndedIterator<Item = &Mark> {
        self.pages.iter().flat_map(|page| &page.marks)
    }

    /// Each position that it knows, including the one after the newest batch. `end` is the high watermark.
    pub(crate) fn positions(&self, end: Offset) -> std::collections::BTreeMap<LogIndex, Offset> {
        let known =
            self.marks().map(|mark| &mark.at).chain(&self.recent).map(|it| it.place).chain(self.newest());
        let after = self.newest().map(|newest| (newest.index.next(), end));
        known.map(|place| (place.index, place.base_offset)).chain(after).collect()
    }

    /// The batches between marks, oldest first. `end` is the offset after the last one.
    pub(crate) fn blocks(&self, end: Offset) -> impl Iterator<Item = Block> {
        let next = self.marks().skip(1).map(|mark| (mark.at.place.base_offset, mark.at.bytes_before));
        self.marks().zip(next.chain([(end, self.bytes)])).map(|(mark, (end, bytes_before_end))| Block {
            end,
            bytes_after: self.bytes - bytes_before_end,
            max_timestamp: mark.latest.timestamp,
        })
    }

    /// Whether a block with a record at `offset` or later has no timestamp. `offset` must be below the high watermark.
    pub(crate) fn has_undated(&self, offset: Offset) -> bool {
        let first = self.mark_before(offset).map_or(offset, |mark| mark.at.place.base_offset);
        let mut later = self.marks().rev().take_while(|mark| mark.at.place.base_offset >= first);
        later.any(|mark| mark.latest.timestamp < 0)
    }

    /// The first block with a record at `from` or later whose largest timestamp is at least `timestamp`. `end` is the
    /// high watermark.
    pub(crate) fn block_from(&self, from: Offset, timestamp: i64, end: Offset) -> Option<Range<Offset>> {
        let first = self.mark_before(from).filter(|_| from < end)?.at.place.base_offset;
        let base = |mark: &Mark| mark.at.place.base_offset;
        let pages = self.pages.iter().skip_while(|page| page.marks.last().is_some_and(|it| base(it) < first));
        let mut marks = pages.filter(|page| page.latest.timestamp >= timestamp).flat_map(|page| &page.marks);
        let start = base(marks.find(|mark| base(mark) >= first && mark.latest.timestamp >= timestamp)?);
        let page = self.pages.partition_point(|page| page.marks.last().is_some_and(|it| base(it) <= start));
        let next = self.pages.get(page).and_then(|page| page.marks.iter().map(base).find(|at| *at > start));
        Some(start..next.unwrap_or(end))
    }

    /// Like [`latest`](Self::latest), but ignores each block whose newest batch begins before `from`.
    pub(crate) fn latest_from(&self, from: Offset) -> Option<Latest> {
        let counts = |latest: &Latest| latest.base_offset >= from;
        let of_page = |page: &Arc<Page>| {
            let of_marks = || page.marks.iter().map(|mark| mark.latest).filter(counts).reduce(Latest::or);
            Some(page.latest).filter(counts).or_else(of_marks)
        };
        self.pages.iter().filter_map(of_page).reduce(Latest::or)
    }

    /// The newest committed batch.
    pub(crate) fn newest(&self) -> Option<BatchPosition> {
        self.newest
    }

    /// The batch with the largest timestamp, or the first of several.
    pub(crate) fn latest(&self) -> Option<Latest> {
        self.pages.iter().map(|page| page.latest).reduce(Latest::or)
    }

    /// Where to start reading to find the batch that contains `offset`: at this batch or a little before it. `None` if
    /// no batch is committed.
    pub(crate) fn before_offset(&self, offset: Offset) -> Option<BatchPosition> {
        self.counted_before(offset).map(|at| at.place)
    }

    /// Size of all committed batches from the one that contains `offset`. Exact for the newest batches. For older ones
    /// the result may be too large by [`SPACING_MAX`] and one batch.
    pub(crate) fn bytes_from(&self, offset: Offset) -> u64 {
        self.counted_before(offset).map_or(0, |at| self.bytes - at.bytes_before)
    }

    fn counted_before(&self, offset: Offset) -> Option<Counted> {
        if self.recent.front().is_some_and(|oldest| oldest.place.base_offset <= offset) {
            let after = self.recent.partition_point(|at| at.place.base_offset <= offset);
            return self.recent.get(after - 1).copied();
        }
        self.mark_before(offset).map(|mark| mark.at)
    }

    /// The last mark at or before `offset`, or else the first one.
    fn mark_before(&self, offset: Offset) -> Option<&Mark> {
        let is_before = |mark: &Mark| mark.at.place.base_offset <= offset;
        let after = self.pages.partition_point(|page| page.marks.first().is_some_and(is_before));
        let page = self.pages.get(after.saturating_sub(1))?;
        let after = page.marks.partition_point(is_before);
        page.marks.get(after.saturating_sub(1))
    }

    /// The content for a snapshot, which is the same on a leader and on its followers.
    pub(crate) fn store(&self) -> StoredIndex {
        let mut trimmed = self.clone();
        trimmed.trim_recent();

        let Self { recent, bytes, newest, .. } = trimmed;
        StoredIndex { marks: self.marks().copied().collect(), recent, bytes, newest }
    }

    /// The index from a snapshot.
    pub(crate) fn restore(stored: StoredIndex) -> Self {
        let StoredIndex { marks, recent, bytes, newest } = stored;
        let mut index = Self { recent, bytes, newest, ..Self::default() };
        marks.into_iter().for_each(|mark| index.push(mark));
        index
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Such an index came with a snapshot. The next lookup subtracted a larger size from a smaller one.
    #[test]
    fn an_index_that_contradicts_itself_is_not_sound() {
        let mut index = BatchIndex::default();
        for at in 1..4 {
            index.note(
                BatchPosition { base_offset: Offset::new(at * 10), index: LogIndex::new(at as u64) },
                100,
                Latest { timestamp: 0, base_offset: Offset::new(at * 10) },
                false,
            );
        }
        assert!(index.store().is_sound());
        assert!(!StoredIndex { bytes: 150, ..index.store() }.is_sound());
        assert!(!StoredIndex { newest: None, ..index.store() }.is_sound());
        let mut stored = index.store();
        stored.recent.swap(0, 1);
        assert!(!stored.is_sound());
    }

    #[test]
    fn a_snapshot_has_no_position_of_a_deleted_block() {
        let mut index = BatchIndex::default();
        for at in 0..100 {
            let place = BatchPosition { base_offset: Offset::new(at), index: LogIndex::new(at as u64 + 1) };
            index.note(place, 100, Latest { timestamp: 0, base_offset: place.base_offset }, at % 10 == 0);
        }
        index.start_at(Offset::new(95));
        let stored = index.store();
        assert!(stored.is_sound());
        assert_eq!((stored.marks.len(), stored.recent.len()), (1, 10));
        assert_eq!(index.bytes_from(Offset::new(95)), 500);
    }

    fn filled(batches: u64, bytes: u64, begins_block: impl Fn(u64) -> bool) -> BatchIndex {
        let mut index = BatchIndex::default();
        for at in 0..batches {
            let place = BatchPosition { base_offset: Offset::new(at as i64), index: LogIndex::new(at + 1) };
            index.note(
                place,
                bytes,
                Latest { timestamp: 0, base_offset: place.base_offset },
                begins_block(at),
            );
        }
        index
    }

    #[test]
    fn a_terabyte_in_partitions_of_a_gigabyte_takes_at_most_64_mb() {
        for batch_bytes in [1_000, 16_384, 100_000] {
            let index = filled(1_000_000_000 / batch_bytes, batch_bytes, |_| false);
            let marks: usize = index.pages.iter().map(|page| page.marks.capacity()).sum();

            let bytes_for_a_terabyte = marks * size_of::<Mark>() * 1_000;
            assert!(
                bytes_for_a_terabyte <= 64_000_000,
                "{bytes_for_a_terabyte} with batches of {batch_bytes}"
            );
        }
    }

    #[test]
    fn a_small_partition_has_small_blocks_and_a_large_one_still_ends_a_block_at_each_seal() {
        let ends = |index: &BatchIndex| -> Vec<i64> {
            index.blocks(Offset::new(i64::MAX)).map(|block| block.end.as_i64()).collect()
        };
        assert_eq!(ends(&filled(128, 65_536, |_| false)).len(), 128);

        let sealed = ends(&filled(10_000, 65_536, |at| at == 9_001 || at == 9_002));
        assert!(sealed.ends_with(&[9_994, i64::MAX]) && sealed.contains(&9_001) && sealed.contains(&9_002));
    }

    #[test]
    fn a_follower_keeps_few_exact_positions_and_has_the_snapshot_of_its_leader() {
        let leader = filled(2_000, 100, |_| false);
        let mut follower = leader.clone();
        follower.trim_recent();

        assert_eq!(leader.bytes_from(Offset::new(1_000)), 100_000);
        assert_eq!(follower.bytes_from(Offset::new(1_936)), 6_400);
        assert!(follower.recent.capacity() <= 128);
        assert_eq!(postcard::to_allocvec(&follower.store()), postcard::to_allocvec(&leader.store()));
    }

    proptest! {
        #[test]
        fn a_lookup_never_starts_behind_the_batch_that_a_full_scan_finds(
            batches in proptest::collection::vec((1u32..5, 1u64..100_000, -1i64..50), 1..3000),
            offsets in proptest::collection::vec(0i64..6000, 10),
            times in proptest::collection::vec(-2i64..60, 10),
            start in 0i64..3000,
        ) {
            let mut index = BatchIndex::default();
            let mut all = Vec::new();
            let mut next = Offset::ZERO;
            for (at, (records, bytes, time)) in (1..).zip(&batches) {
                let place = BatchPosition { base_offset: next, index: LogIndex::new(at * 2) };
                index.note(place, *bytes, Latest { timestamp: *time, base_offset: place.base_offset }, at % 7 == 0);
                all.push((place, next.plus(*records), *time, *bytes));
                next = next.plus(*records);
            }
            // Retention drops whole blocks, and a snapshot has the rest.
            let start = Offset::new(start);
            if start < next {
                index.start_at(start);
            }
            index = BatchIndex::restore(index.store());
            let first = index.first();
            prop_assert!(first.is_some_and(|first| first.base_offset <= start || start >= next));
            all.retain(|(place, ..)| Some(place.index) >= first.map(|first| first.index));
            let offsets = offsets.into_iter().filter(|offset| *offset >= start.as_i64());
            let ends: Vec<Offset> = index.blocks(next).map(|block| block.end).collect();
            prop_assert!(ends.is_sorted() && ends.last() == Some(&next));

            prop_assert_eq!(index.newest(), all.last().map(|(place, ..)| *place));
            let latest = all.iter().rev().max_by_key(|(_, _, time, _)| *time).map(|(place, ..)| place.base_offset);
            prop_assert_eq!(index.latest().map(|it| it.base_offset), latest);
            for offset in offsets.map(Offset::new).filter(|o| *o < next) {
                let holder = all.iter().find(|(_, end, ..)| offset < *end).map(|(place, ..)| place.index);
                let found = index.before_offset(offset).map(|place| place.index);
                prop_assert!(found.is_some() && found <= holder);
                let following = all.iter().filter(|(_, end, ..)| offset < *end);
                let bytes: u64 = following.clone().map(|(.., bytes)| bytes).sum();
                let more = index.bytes_from(offset) - bytes;
                let is_recent = following.count() <= RECENT_UNREAD;
                let allowed = if is_recent { 0 } else { SPACING_MAX + 100_000 };
                prop_assert!(more <= allowed);
            }
            for time in times {
                let first = all.iter().find(|(_, _, max, _)| *max >= time).map(|(place, ..)| place.base_offset);
                let found = index.block_from(Offset::ZERO, time, next).map(|block| block.start);
                prop_assert_eq!(found.is_some(), first.is_some());
                prop_assert!(found <= first);
                let ends = index.blocks(next).filter(|it| it.end > start && it.max_timestamp >= time);
                let block = index.block_from(start, time, next);
                prop_assert_eq!(block.map(|block| block.end), ends.map(|block| block.end).next());
            }
        }
    }
}
