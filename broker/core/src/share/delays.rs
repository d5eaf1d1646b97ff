//! The delayed records of one share group, in a form that suits a million due times.
//!
//! The ranges are kept in the order of their offsets, in chunks that a clone shares until one side changes them. So a
//! snapshot and a new leader copy only one pointer for each chunk. Each chunk knows its totals and its earliest time,
//! so finding the next due record, counting and cancelling read the entries of one or two chunks.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{AddAssign, Range, SubAssign};
use std::sync::Arc;

use super::ledger::{ALL, count, overlap};
use super::settle::Delay;
use crate::record::Offset;

/// The most entries in a chunk, which then fills 4 KiB.
const CHUNK_ENTRIES: usize = 128;

/// Why a record waits, and until when.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Wait {
    pub(super) due_ms: i64,
    pub(super) failures: u16,
    /// Whether the last delivery has failed. Otherwise a sender, a worker or an operator has chosen the time.
    pub(super) is_backoff: bool,
}

/// The size of a set of delayed records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Totals {
    pub(super) ranges: u64,
    pub(super) records: u64,
    /// The records of which a delivery has failed.
    pub(super) failed: u64,
    /// The failed records that are in backoff.
    pub(super) in_backoff: u64,
}

/// Which delayed records an operation visits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Among {
    All,
    /// The records of which a delivery has failed. Chunks without such a record are skipped.
    Failed,
}

/// Ranges of offsets that do not overlap, each with its [`Wait`].
#[derive(Clone, Debug, Default)]
pub(super) struct Delays {
    /// By the first offset of each chunk.
    chunks: BTreeMap<Offset, Chunk>,
    /// The earliest time and the first offset of each chunk.
    by_time: BTreeSet<(i64, Offset)>,
    totals: Totals,
}

#[derive(Clone, Debug)]
struct Chunk {
    /// Sorted, and never empty.
    entries: Arc<Vec<Entry>>,
    totals: Totals,
    earliest_ms: i64,
    latest_ms: i64,
}

type Entry = (Range<Offset>, Wait);

impl Wait {
    /// The wait of a record that is scheduled or in backoff.
    pub(super) fn delayed(Delay { failures, due_ms }: Delay) -> Self {
        Self { due_ms, failures, is_backoff: failures > 0 }
    }

    /// The wait of a record that is not in backoff, although a delivery may have failed.
    pub(super) fn deferred(Delay { failures, due_ms }: Delay) -> Self {
        Self { due_ms, failures, is_backoff: false }
    }

    pub(super) fn is_deferred(self) -> bool {
        self.failures > 0 && !self.is_backoff
    }

    pub(super) fn delay(self) -> Delay {
        Delay { failures: self.failures, due_ms: self.due_ms }
    }
}

impl Delays {
    pub(super) fn totals(&self) -> Totals {
        self.totals
    }

    pub(super) fn first_offset(&self) -> Option<Offset> {
        self.chunks.first_key_value().map(|(start, _)| *start)
    }

    pub(super) fn next_due_ms(&self) -> Option<i64> {
        self.by_time.first().map(|(due_ms, _)| *due_ms)
    }

    /// The latest due time among the ranges with the highest offsets: at least one whole chunk of them.
    pub(super) fn latest_recent_ms(&self) -> Option<i64> {
        let recent = self.chunks.values().rev().take(2).flat_map(|chunk| chunk.entries.iter());
        recent.filter(|(_, wait)| wait.failures == 0).map(|(_, wait)| wait.due_ms).max()
    }

    pub(super) fn get(&self, offset: Offset) -> Option<Wait> {
        let (_, chunk) = self.chunks.range(..=offset).next_back()?;
        let (offsets, wait) = chunk.entries_from(offset).first()?;
        offsets.contains(&offset).then_some(*wait)
    }

    /// The first delayed offset among these.
    pub(super) fn first_within(&self, offsets: &Range<Offset>) -> Option<Offset> {
        let mut entries =
            self.chunks_within(offsets).flat_map(|(_, chunk)| chunk.entries_from(offsets.start));
        entries.next().map(|(first, _)| first.start.max(offsets.start)).filter(|first| *first < offsets.end)
    }

    pub(super) fn overlaps(&self, offsets: &Range<Offset>) -> bool {
        self.first_within(offsets).is_some()
    }

    /// Whether a clone still has the same chunks for these offsets.
    pub(super) fn shares(&self, other: &Self, offsets: &Range<Offset>) -> bool {
        let [own, other] =
            [self, other].map(|it| it.chunks_within(offsets).map(|(_, chunk)| Arc::as_ptr(&chunk.entries)));
        own.eq(other)
    }

    /// The delayed parts of these offsets, in ascending order. Neighbours with the same wait are one range.
    pub(super) fn within(&self, offsets: Range<Offset>, among: Among) -> impl Iterator<Item = Entry> {
        let from = offsets.start;
        let chunks = self.chunks_within(&offsets).filter(move |(_, chunk)| among.visits(chunk));
        let mut entries = chunks
            .flat_map(move |(_, chunk)| chunk.entries_from(from))
            .map(move |(range, wait)| (overlap(range, &offsets), *wait))
            .take_while(|(range, _)| !range.is_empty())
            .filter(move |(_, wait)| among.includes(*wait))
            .peekable();

        // Where a chunk ends depends on the history of a replica, and must not show in its snapshot.
        std::iter::from_fn(move || {
            let mut entry = entries.next()?;
            while let Some((next, _)) = entries.next_if(|next| continues(&entry, next)) {
                entry.0.end = next.end;
            }
            Some(entry)
        })
    }

    /// The first `most` wanted records among these offsets from the place `from` on, in the order of their times and
    /// then of their offsets. It reads only the chunks whose times overlap those of the result.
    pub(super) fn earliest(
        &self,
        offsets: &Range<Offset>,
        from: (i64, Offset),
        most: usize,
        is_wanted: impl Fn(Wait) -> bool,
    ) -> Vec<Offset> {
        let mut found = BTreeSet::new();
        let mut limit = (i64::MAX, ALL.end);

        for &(earliest_ms, start) in &self.by_time {
            if (earliest_ms, start) > limit {
                break;
            }
            let chunk = &self.chunks[&start];
            let entries = if chunk.latest_ms < from.0 { &[] } else { chunk.entries_from(offsets.start) };

            for (range, wait) in entries.iter().filter(|(_, wait)| wait.due_ms >= from.0 && is_wanted(*wait))
            {
                let Range { start, end } = overlap(range, offsets);
                let mut next = from.max((wait.due_ms, start));
                while next.1 < end && next < limit {
                    found.insert(next);
                    if found.len() > most {
                        limit = found.pop_last().unwrap_or(limit);
                    }
                    next.1 = next.1.plus(1);
                }
            }
        }
        found.into_iter().map(|(_, offset)| offset).collect()
    }

    pub(super) fn totals_within(&self, offsets: &Range<Offset>) -> Totals {
        if self.first_offset().is_none_or(|first| offsets.start <= first)
            && self.chunks.last_key_value().is_none_or(|(_, last)| last.end() <= offsets.end)
        {
            return self.totals;
        }

        let mut totals = Totals::default();
        for (start, chunk) in self.chunks_within(offsets) {
            if offsets.start <= *start && chunk.end() <= offsets.end {
                totals += chunk.totals;
                continue;
            }

            let parts = chunk.entries.iter().map(|(range, wait)| (overlap(range, offsets), *wait));
            parts.filter(|(part, _)| !part.is_empty()).for_each(|part| totals += Totals::of(&part));
        }
        totals
    }

    /// Delays records, in place of any earlier delay.
    pub(super) fn insert(&mut self, offsets: Range<Offset>, wait: Wait) {
        if offsets.is_empty() {
            return;
        }
        if self.chunks.last_key_value().is_none_or(|(_, last)| last.end() <= offsets.start) {
            return self.append((offsets, wait));
        }
        self.remove(&offsets);

        let before = self.chunks.range(..offsets.start).next_back();
        let start = before.map(|(start, _)| *start).or(self.first_offset());
        let mut entries = start.map(|start| self.detach(start)).unwrap_or_default();
        let position = entries.partition_point(|(range, _)| range.start < offsets.start);
        entries.insert(position, (offsets, wait));
        self.attach(entries);
    }

    /// Ends the delays among these offsets. Returns the number of records.
    pub(super) fn remove(&mut self, offsets: &Range<Offset>) -> u64 {
        if !self.overlaps(offsets) {
            return 0;
        }
        let records = self.totals.records;

        let covered = self.chunks.range(offsets.clone()).filter(|(_, chunk)| chunk.end() <= offsets.end);
        for start in covered.map(|(start, _)| *start).collect::<Vec<_>>() {
            self.remove_chunk(start);
        }
        self.update(offsets, Among::All, |_| None);
        records - self.totals.records
    }

    /// Changes the waits among these offsets. `None` ends a delay.
    pub(super) fn update(
        &mut self,
        offsets: &Range<Offset>,
        among: Among,
        change: impl Fn(Wait) -> Option<Wait>,
    ) {
        if !self.overlaps(offsets) {
            return;
        }
        let visited = self.chunks_within(offsets).filter(|(_, chunk)| among.visits(chunk));
        let starts: Vec<_> = visited.map(|(start, _)| *start).collect();

        // In ascending order, because attaching a chunk may merge it with the chunk before it.
        for start in starts {
            let old = self.detach(start);
            let mut entries = Vec::with_capacity(old.len() + 2);

            for (range, wait) in old {
                let changed = overlap(&range, offsets);
                if changed.is_empty() || !among.includes(wait) {
                    entries.push((range, wait));
                    continue;
                }

                let before = Some((range.start..changed.start, wait));
                let after = Some((changed.end..range.end, wait));
                let parts = [before, change(wait).map(|wait| (changed, wait)), after];
                entries.extend(parts.into_iter().flatten().filter(|(part, _)| !part.is_empty()));
            }
            self.attach(entries);
        }
    }

    /// Takes the due records of the chunk with the earliest time. The result is empty only if no record is due.
    pub(super) fn pop_due(&mut self, wall_ms: i64) -> Vec<Entry> {
        let Some(&(_, start)) = self.by_time.first().filter(|(due_ms, _)| *due_ms <= wall_ms) else {
            return Vec::new();
        };

        let mut entries = self.detach(start);
        let due = entries.extract_if(.., |(_, wait)| wait.due_ms <= wall_ms).collect();
        self.attach(entries);
        due
    }

    /// The chunks that may contain these offsets.
    fn chunks_within(&self, offsets: &Range<Offset>) -> impl Iterator<Item = (&Offset, &Chunk)> + use<'_> {
        let first = self.chunks.range(..=offsets.start).next_back();
        let first = first.map_or(offsets.start, |(start, _)| *start);
        self.chunks.range(first..if offsets.is_empty() { first } else { offsets.end })
    }

    /// Adds an entry after all others. This is the usual case, and it leaves full chunks behind.
    fn append(&mut self, entry: Entry) {
        let last = self.chunks.iter_mut().next_back();
        let Some((&start, chunk)) = last.filter(|(_, last)| last.entries.len() < CHUNK_ENTRIES) else {
            return self.add_chunk(vec![entry]);
        };

        if entry.1.due_ms < chunk.earliest_ms {
            self.by_time.remove(&(chunk.earliest_ms, start));
            chunk.earliest_ms = entry.1.due_ms;
            self.by_time.insert((chunk.earliest_ms, start));
        }

        chunk.latest_ms = chunk.latest_ms.max(entry.1.due_ms);

        let mut added = Totals::of(&entry);
        let entries = Arc::make_mut(&mut chunk.entries);
        match entries.last_mut().filter(|last| continues(last, &entry)) {
            Some((last, _)) => {
                last.end = entry.0.end;
                added.ranges = 0;
            }
            None => {
                let spare = entries.len().min(CHUNK_ENTRIES - entries.len());
                entries.reserve_exact(if entries.len() == entries.capacity() { spare } else { 0 });
                entries.push(entry);
            }
        }
        chunk.totals += added;
        self.totals += added;
    }

    fn detach(&mut self, start: Offset) -> Vec<Entry> {
        Arc::unwrap_or_clone(self.remove_chunk(start).entries)
    }

    fn remove_chunk(&mut self, start: Offset) -> Chunk {
        let chunk = self.chunks.remove(&start).expect("a chunk begins at this offset");
        self.by_time.remove(&(chunk.earliest_ms, start));
        self.totals -= chunk.totals;
        chunk
    }

    /// Adds sorted entries that lie between two chunks. Merges a few entries into the previous chunk, and splits many.
    fn attach(&mut self, mut entries: Vec<Entry>) {
        let Some((first, _)) = entries.first() else { return };
        if let Some((&start, previous)) = self.chunks.range(..first.start).next_back()
            && previous.entries.len() + entries.len() <= CHUNK_ENTRIES / 2
        {
            entries.splice(..0, self.detach(start));
        }

        entries.dedup_by(|next, entry| {
            let is_merged = continues(entry, next);
            if is_merged {
                entry.0.end = next.0.end;
            }
            is_merged
        });
        if entries.len() > CHUNK_ENTRIES {
            self.add_chunk(entries.split_off(entries.len() / 2));
        }
        self.add_chunk(entries);
    }

    fn add_chunk(&mut self, mut entries: Vec<Entry>) {
        entries.shrink_to_fit();
        let start = entries[0].0.start;
        let chunk = Chunk::new(entries);

        self.by_time.insert((chunk.earliest_ms, start));
        self.totals += chunk.totals;
        self.chunks.insert(start, chunk);
    }

    /// Checks that the entries ascend, and that all totals and times are those of the entries.
    pub(super) fn check_invariants(&self) {
        let entries = || self.chunks.values().flat_map(|chunk| chunk.entries.iter());
        assert!(entries().all(|(offsets, _)| !offsets.is_empty()), "no range is empty");
        assert!(entries().is_sorted_by(|(one, _), (next, _)| one.end <= next.start), "the ranges ascend");

        let mut totals = Totals::default();
        for (start, chunk) in &self.chunks {
            let expected = Chunk::new(chunk.entries.to_vec());
            assert_eq!(*start, chunk.entries[0].0.start, "a chunk is filed under its first offset");
            assert!(chunk.entries.len() <= CHUNK_ENTRIES, "a chunk is split when it is full");
            assert_eq!((chunk.totals, chunk.earliest_ms), (expected.totals, expected.earliest_ms));
            assert_eq!(chunk.latest_ms, expected.latest_ms);
            assert!(self.by_time.contains(&(chunk.earliest_ms, *start)), "each chunk has its time");
            totals += chunk.totals;
        }
        assert_eq!((self.totals, self.by_time.len()), (totals, self.chunks.len()));
    }
}

impl PartialEq for Delays {
    fn eq(&self, other: &Self) -> bool {
        self.within(ALL, Among::All).eq(other.within(ALL, Among::All))
    }
}

impl Eq for Delays {}

impl Among {
    fn visits(self, chunk: &Chunk) -> bool {
        self == Self::All || chunk.totals.failed > 0
    }

    fn includes(self, wait: Wait) -> bool {
        self == Self::All || wait.failures > 0
    }
}

impl Chunk {
    fn new(entries: Vec<Entry>) -> Self {
        let mut totals = Totals::default();
        let mut earliest_ms = i64::MAX;
        let mut latest_ms = i64::MIN;
        for entry in &entries {
            totals += Totals::of(entry);
            earliest_ms = earliest_ms.min(entry.1.due_ms);
            latest_ms = latest_ms.max(entry.1.due_ms);
        }
        Self { entries: Arc::new(entries), totals, earliest_ms, latest_ms }
    }

    fn end(&self) -> Offset {
        self.entries[self.entries.len() - 1].0.end
    }

    /// The entries that end after an offset.
    fn entries_from(&self, offset: Offset) -> &[Entry] {
        &self.entries[self.entries.partition_point(|(range, _)| range.end <= offset)..]
    }
}

impl Totals {
    fn of((offsets, wait): &Entry) -> Self {
        let records = count(offsets);
        let failed = if wait.failures > 0 { records } else { 0 };
        let in_backoff = if wait.is_backoff { records } else { 0 };
        Self { ranges: 1, records, failed, in_backoff }
    }
}

impl AddAssign for Totals {
    fn add_assign(&mut self, other: Self) {
        self.ranges += other.ranges;
        self.records += other.records;
        self.failed += other.failed;
        self.in_backoff += other.in_backoff;
    }
}

impl SubAssign for Totals {
    fn sub_assign(&mut self, other: Self) {
        self.ranges -= other.ranges;
        self.records -= other.records;
        self.failed -= other.failed;
        self.in_backoff -= other.in_backoff;
    }
}

fn continues((offsets, wait): &Entry, (next, next_wait): &Entry) -> bool {
    offsets.end == next.start && wait == next_wait
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use rangemap::RangeMap;

    use super::*;

    fn offsets(start: i64, length: i64) -> Range<Offset> {
        Offset::new(start)..Offset::new(start + length)
    }

    fn scattered(records: i64) -> Delays {
        let mut delays = Delays::default();
        for offset in 0..records {
            let due_ms = offset * 7_919 % records;
            delays.insert(offsets(2 * offset, 1), Wait::delayed(Delay { failures: 0, due_ms }));
        }
        delays
    }

    #[test]
    fn a_range_takes_32_bytes_and_a_clone_shares_all_chunks_that_do_not_change() {
        let original = scattered(100 * CHUNK_ENTRIES as i64);
        let slots: usize = original.chunks.values().map(|chunk| chunk.entries.capacity()).sum();
        assert_eq!(slots * size_of::<Entry>(), 100 * CHUNK_ENTRIES * 32);

        let mut clone = original.clone();
        assert_eq!(clone.pop_due(0).len(), 1);
        assert_eq!(clone.remove(&offsets(5_000, 1)), 1);

        let copied = clone.chunks.values().filter(|chunk| Arc::strong_count(&chunk.entries) == 1);
        assert_eq!(copied.count(), 2);
    }

    #[test]
    fn the_chunks_follow_the_remaining_records() {
        let mut delays = scattered(100_000);
        for wall_ms in 0..99_000 {
            assert_eq!(delays.pop_due(wall_ms).len(), 1);
        }

        assert_eq!(delays.totals().records, 1_000);
        assert!(delays.chunks.len() <= 50, "{}", delays.chunks.len());
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        #[test]
        fn delays_agree_with_a_plain_range_map(
            steps in proptest::collection::vec((0..12u8, 0..1_000i64, 0..4i64, 0..300i64, 0..2u16), 0..200),
        ) {
            let mut delays = scattered(400);
            let mut plain: RangeMap<Offset, Wait> = delays.within(ALL, Among::All).collect();

            for (step, start, length, due_ms, failures) in steps {
                let range = offsets(start, if step % 4 == 3 { 100 * length + 1 } else { length + 1 });
                let wait = Wait::delayed(Delay { failures, due_ms });
                match step {
                    0..=5 => {
                        delays.insert(range.clone(), wait);
                        plain.insert(range.clone(), wait);
                    }
                    6 | 7 => {
                        delays.remove(&range);
                        plain.remove(range.clone());
                    }
                    8 => for (due, wait) in delays.pop_due(due_ms) {
                        prop_assert!(wait.due_ms <= due_ms && plain.get(&due.start) == Some(&wait));
                        plain.remove(due);
                    },
                    _ => {
                        delays.update(&range, Among::Failed, |wait| Some(Wait { due_ms: 0, ..wait }));
                        let failed = plain.overlapping(&range).filter(|(_, wait)| wait.failures > 0);
                        let due = failed.map(|(at, wait)| (overlap(at, &range), Wait { due_ms: 0, ..*wait }));
                        plain.extend(due.collect::<Vec<_>>());
                    }
                }

                delays.check_invariants();
                let wanted = offsets(due_ms, start);
                let expected = plain.iter().map(|(at, wait)| (overlap(at, &wanted), *wait));
                let expected: Vec<_> = expected.filter(|(at, _)| !at.is_empty()).collect();
                let records: u64 = expected.iter().map(|(at, _)| count(at)).sum();

                let from = (start / 4, range.start);
                let places = expected.iter().flat_map(|(at, wait)| {
                    (0..count(at) as u32).map(move |nth| (wait.due_ms, at.start.plus(nth)))
                });
                let places: BTreeSet<_> = places.collect();
                let earliest: Vec<_> = places.range(from..).take(9).map(|(_, offset)| *offset).collect();

                prop_assert_eq!(delays.earliest(&wanted, from, 9, |_| true), earliest);
                prop_assert_eq!(delays.totals_within(&wanted).records, records);
                prop_assert_eq!(delays.first_within(&wanted), expected.first().map(|(at, _)| at.start));
                prop_assert_eq!(delays.within(wanted, Among::All).collect::<Vec<_>>(), expected);
                prop_assert_eq!(delays.next_due_ms(), plain.iter().map(|(_, wait)| wait.due_ms).min());
                prop_assert_eq!(delays.get(range.start), plain.get(&range.start).copied());
            }
        }
    }
}
