//! The part of a log that its writer and its readers share: the terms of its entries, its segments, and the newest
//! entries.
//!
//! There is no index of places in the files. [`crate::segment::locate`] finds an entry in its segment, and readers
//! remember where they stopped. So a log takes the same memory whatever its length, and needs none to open.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use raft_core::{DiskId, GroupId, LogId, LogIndex, TermRuns};

use crate::disk::fs::Fs;
use crate::disk::layout;
use crate::entry::Entry;
use crate::segment::buffers::Buffers;
use crate::segment::frame::Seed;
use crate::segment::part::{Segment, drop_before};
use crate::segment::places::Places;

/// The approximate memory that an entry takes beyond its payload.
const ENTRY_OVERHEAD: u64 = 96;

/// What the parts of a log have in common.
pub(crate) struct Common {
    pub(crate) fs: Arc<dyn Fs>,
    pub(crate) groups: Arc<Path>,
    pub(crate) disk: DiskId,
    pub(crate) buffers: Buffers,
    /// The damaged files that readers of all groups have found since the owner of the log last looked.
    pub(crate) damage: Mutex<Vec<(GroupId, Arc<Path>)>>,
}

/// The part of a group that its writer and its readers share.
pub(crate) struct Shared {
    pub(crate) common: Arc<Common>,
    pub(crate) group: GroupId,
    index: RwLock<Index>,
    places: Mutex<Places>,
    /// Whether a reader has come since the tail cache last asked, and until when the cache remembers an earlier one.
    was_read: AtomicBool,
    read_until: AtomicU64,
}

impl std::fmt::Debug for Shared {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Shared").field("group", &self.group).finish_non_exhaustive()
    }
}

impl Shared {
    pub(crate) fn new(common: Arc<Common>, group: GroupId, index: Index) -> Arc<Self> {
        Arc::new(Self {
            common,
            group,
            index: RwLock::new(index),
            places: Mutex::default(),
            was_read: AtomicBool::new(false),
            read_until: AtomicU64::new(0),
        })
    }

    /// Tells the owner of the log that this segment file is damaged.
    pub(crate) fn report_damage(&self, file: &SegmentFile) {
        let mut reports = self.common.damage.lock().unwrap_or_else(PoisonError::into_inner);
        // Readers can find the same damage many times before the owner looks.
        if reports.iter().all(|(_, path)| *path != file.path) {
            reports.push((self.group, file.path.clone()));
        }
    }

    // No code panics in the middle of a change, so the data behind a poisoned lock is valid.
    pub(crate) fn read(&self) -> RwLockReadGuard<'_, Index> {
        self.index.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn write(&self) -> RwLockWriteGuard<'_, Index> {
        self.index.write().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn dir(&self, life: u32) -> Arc<Path> {
        layout::group_dir(&self.common.groups, self.group, life)
    }

    pub(crate) fn segment_file(&self, life: u32, number: u64) -> SegmentFile {
        let path = layout::segment_path(&self.dir(life), number);
        SegmentFile { path, seed: Seed::new(self.common.disk, self.group, life, number) }
    }

    pub(crate) fn places(&self) -> MutexGuard<'_, Places> {
        self.places.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes a reader that may want older entries than the most recent ones.
    pub(crate) fn note_reader(&self) {
        self.was_read.store(true, Ordering::Relaxed);
    }

    /// Whether the log has such a reader at the time `now` of the tail cache. A new one counts until the time `until`.
    pub(crate) fn has_reader(&self, now: u64, until: u64) -> bool {
        if self.was_read.swap(false, Ordering::Relaxed) {
            self.read_until.store(until, Ordering::Relaxed);
        }
        now < self.read_until.load(Ordering::Relaxed)
    }
}

#[derive(Clone, Debug)]
pub(crate) struct SegmentFile {
    pub(crate) path: Arc<Path>,
    pub(crate) seed: Seed,
}

/// An entry in memory, with the sequence number of its frame.
#[derive(Debug)]
struct TailEntry {
    entry: Entry,
    sequence: u64,
}

impl TailEntry {
    fn cost(&self) -> u64 {
        self.entry.payload.len() as u64 + ENTRY_OVERHEAD
    }
}

#[derive(Debug, Default)]
pub(crate) struct Index {
    /// Rises each time the group is created on this disk, and when its log starts anew from a received state.
    life: u32,
    runs: TermRuns,
    /// Sorted by first entry.
    segments: Vec<Segment>,
    tail: VecDeque<TailEntry>,
    /// The sequence number of the last record that its segment file has. Later entries are only in memory and in the
    /// journal.
    in_files: u64,
    /// Entries up to this sequence number leave memory as soon as their files have them.
    released: u64,
    /// The last entry when the log was opened.
    opened_with: LogIndex,
    removed: bool,
}

impl Index {
    pub(crate) fn new(life: u32, runs: TermRuns, segments: Vec<Segment>) -> Self {
        Self { life, opened_with: runs.last_index(), runs, segments, ..Self::default() }
    }

    pub(crate) fn life(&self) -> u32 {
        self.life
    }

    pub(crate) fn runs(&self) -> &TermRuns {
        &self.runs
    }

    /// Whether this entry was appended since the log was opened.
    pub(crate) fn is_new(&self, index: LogIndex) -> bool {
        index > self.opened_with
    }

    pub(crate) fn is_removed(&self) -> bool {
        self.removed
    }

    /// Begins a segment, which holds all later entries. Returns the segments that hold no entry any more.
    pub(crate) fn begin_segment(&mut self, segment: Segment) -> Vec<Segment> {
        let keep = self.segments.partition_point(|before| before.first < segment.first);
        let dead = self.segments.split_off(keep);
        self.segments.push(segment);
        dead
    }

    /// Lets the log start after `start`, which is one of its entries. Returns the segments that hold no entry any more.
    pub(crate) fn start_after(&mut self, start: LogIndex) -> Vec<Segment> {
        self.runs.compact(start);
        drop_before(&mut self.segments, start.next())
    }

    /// Replaces the log by an empty one that starts after `start`. Returns the memory that its entries took, in bytes.
    pub(crate) fn restart(&mut self, life: u32, start: LogId) -> u64 {
        let cost = self.tail.iter().map(TailEntry::cost).sum();
        *self = Self::new(life, TermRuns::empty(start), Vec::new());
        cost
    }

    pub(crate) fn segments(&self) -> &[Segment] {
        &self.segments
    }

    /// The segment with this number, and its first and its last entry that the log still has.
    pub(crate) fn part_of(&self, number: u64) -> Option<(Segment, LogIndex, LogIndex)> {
        let nth = self.segments.iter().position(|segment| segment.number == number)?;
        let last = self.segments.get(nth + 1).map_or(self.runs.last_index(), |next| next.first.prev());
        Some((self.segments[nth], self.segments[nth].first.max(self.runs.before().index.next()), last))
    }

    /// Lets the segment `new` take the place of `old`. Returns `false` if the log does not need that any more.
    pub(crate) fn replace_segment(&mut self, old: u64, new: Segment) -> bool {
        let found = self.segments.iter_mut().find(|segment| segment.number == old);
        found.map(|segment| *segment = new).is_some()
    }

    /// The segment that holds entry `index`, and the last entry in it.
    pub(crate) fn segment_of(&self, index: LogIndex) -> Option<(Segment, LogIndex)> {
        let next = self.segments.partition_point(|segment| segment.first <= index);
        let last = self.segments.get(next).map_or(self.runs.last_index(), |next| next.first.prev());
        Some((*self.segments.get(next.checked_sub(1)?)?, last))
    }

    /// Adds an entry, and keeps it in memory. Returns the memory that it takes, in bytes.
    pub(crate) fn append(&mut self, entry: Entry, sequence: u64) -> u64 {
        self.runs.append(entry.id.term, 1);
        let entry = TailEntry { entry, sequence };
        let cost = entry.cost();
        self.tail.push_back(entry);
        cost
    }

    /// Drops the entries after `after`. Returns the memory that they took, in bytes.
    pub(crate) fn truncate(&mut self, after: LogIndex) -> u64 {
        self.runs.truncate(after);
        let mut cost = 0;
        while let Some(last) = self.tail.back().filter(|last| last.entry.id.index > after) {
            cost += last.cost();
            self.tail.pop_back();
        }

        self.shrink_tail();
        cost
    }

    /// Marks the group as removed. Returns the memory that its entries took, in bytes.
    pub(crate) fn remove(&mut self) -> u64 {
        self.removed = true;
        self.truncate(LogIndex::ZERO)
    }

    /// The segment files have all records up to this sequence number. Returns the memory that this frees, in bytes.
    pub(crate) fn files_reach(&mut self, sequence: u64) -> u64 {
        self.in_files = self.in_files.max(sequence);
        self.evict(self.released.min(self.in_files))
    }

    /// The last entry that its segment file has.
    pub(crate) fn last_in_files(&self) -> LogIndex {
        let written = self.tail.partition_point(|entry| entry.sequence <= self.in_files);
        self.tail.get(written).map_or(self.runs.last_index(), |first| first.entry.id.index.prev())
    }

    /// Lets the entries leave memory whose frames have sequence numbers up to `through`: now if their files have them, and
    /// otherwise when they do. Returns the memory that is free now, in bytes.
    pub(crate) fn release(&mut self, through: u64) -> u64 {
        self.released = self.released.max(through);
        self.evict(self.released.min(self.in_files))
    }

    /// Takes the entries out of memory whose frames have sequence numbers up to `through`. Returns the memory that they
    /// took, in bytes.
    pub(crate) fn evict(&mut self, through: u64) -> u64 {
        let mut cost = 0;
        while let Some(first) = self.tail.front().filter(|first| first.sequence <= through) {
            cost += first.cost();
            self.tail.pop_front();
        }

        self.shrink_tail();
        cost
    }

    /// Frees the unused slots of a tail that is less than a quarter full. The tail cache counts only entries, and it
    /// can refer to the index of a removed group for hours.
    fn shrink_tail(&mut self) {
        if self.tail.capacity() > 4 * self.tail.len() {
            self.tail.shrink_to(2 * self.tail.len());
        }
    }

    /// The entries in memory from `first` on, oldest first. Empty if `first` itself is not in memory.
    pub(crate) fn tail_from(&self, first: LogIndex) -> impl Iterator<Item = &Entry> {
        let skip = match self.tail.front() {
            Some(oldest) if oldest.entry.id.index <= first => first.since(oldest.entry.id.index) as usize,
            _ => self.tail.len(),
        };
        self.tail.range(skip.min(self.tail.len())..).map(|tail| &tail.entry)
    }

    /// The index of the oldest entry in memory.
    pub(crate) fn tail_first(&self) -> Option<LogIndex> {
        self.tail.front().map(|tail| tail.entry.id.index)
    }
}

#[cfg(test)]
mod tests {
    use raft_core::Term;

    use super::*;
    use crate::entry::EntryKind;

    fn index_with(entries: u64) -> Index {
        let mut index = Index::default();
        for number in 1..=entries {
            let id = LogId::new(Term::new(1), LogIndex::new(number));
            index.append(Entry { id, kind: EntryKind::Batch, payload: vec![7].into() }, number);
        }
        index
    }

    #[test]
    fn a_removed_group_keeps_no_slots() {
        let mut index = index_with(10_000);

        index.remove();

        assert_eq!(index.tail.capacity(), 0);
    }

    #[test]
    fn the_slots_follow_the_entries_that_remain() {
        let mut index = index_with(10_000);

        for sequence in 1..=10_000 {
            index.evict(sequence);

            assert_eq!(index.tail.len() as u64, 10_000 - sequence);
            assert!(index.tail.capacity() <= 4 * index.tail.len(), "after {sequence} entries");
        }
    }
}
