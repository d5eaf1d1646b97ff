//! Writes submitted rounds to the disk: as many as are pending, in one flush.
//!
//! A flush writes a round of the journal. The round has the metadata that has changed, and the bytes for segments, so
//! that one fdatasync is enough for all groups. The segments get these bytes later ([`Delayed`](super::delayed)). Only
//! groups with much to write are written and synced by themselves. They change their metadata later, with a mark,
//! unless they begin a segment. A round that changes metadata follows their syncs. Any other one comes first in the flush,
//! which tells [`Lanes`](crate::Lanes) that it may run beside them.
//!
//! One flush is in flight at a time. Meanwhile further rounds collect.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft_core::GroupId;

use super::Wal;
use crate::disk::fs::DiskRequest;
use crate::disk::layout;
use crate::journal::group_meta::{Change, Redo};
use crate::round::{Flush, Round};
use crate::segment::part::{LogPart, Segment};
use crate::segment::writer::{GroupWrite, Pin, SegmentWrite};

/// The most bytes of entries in one flush, on a slow disk and on a fast one. One write is always taken, whatever its size.
pub(super) const FLUSH_BYTES: usize = 4 << 20;
const FAST_FLUSH_BYTES: usize = 12 << 20;
/// A flush is as large as the disk can write in this time. A node takes a much slower one for a stalled disk.
const FLUSH_TIME: Duration = Duration::from_millis(100);
/// On a disk whose flushes usually take this long, a paced fold may not end before the journal is full.
const SLOW_FLUSH: Duration = Duration::from_millis(200);
/// A write of up to this multiple of [`Options::journaled_bytes`](crate::Options) is of medium size. It goes into the journal if
/// this many groups have one.
const MEDIUM_FACTOR: usize = 8;
const MEDIUM_GROUPS: usize = 2;
/// The most segments that one flush syncs.
const FLUSH_FILES: usize = 64;
/// The most bytes that the change of a `GroupMeta` takes in the journal besides the data, apart from rare cases.
const CHANGE_BYTES: usize = 128;

/// A group and its life on this disk.
pub(super) type Life = (GroupId, u32);

/// A round that was submitted.
#[derive(Debug, Default)]
pub(super) struct Pending {
    pub(super) round: Round,
    /// Changes of metadata, encoded. They are written before the logs of the round, because a group must have metadata
    /// first.
    pub(super) changes: Vec<u8>,
    pub(super) writes: VecDeque<GroupWrite>,
    /// Changes of metadata that need the entries of this round and of earlier ones.
    pub(super) last_changes: Vec<u8>,
    /// Logs that must be marked before `last_changes`.
    pub(super) marks: Vec<Life>,
    /// Segments that replace damaged ones once the round is durable.
    pub(super) mended: Vec<Mended>,
    /// State files and their directories that nothing needs once the round is durable, each with what keeps it while it
    /// is used.
    pub(super) pinned: Vec<Pinned>,
    /// Removals of files that nothing needs once the round is durable.
    pub(super) removals: Vec<DiskRequest>,
}

/// A removal that may be done once nothing else holds the pin.
pub(super) type Pinned = (Pin, DiskRequest);

/// A segment that replaces a damaged one as soon as it is durable.
#[derive(Debug)]
pub(super) struct Mended {
    pub(super) life: Life,
    pub(super) old: u64,
    pub(super) new: Segment,
}

/// The flush that is being executed.
#[derive(Debug)]
pub(super) struct InFlight {
    round: Round,
    bytes: usize,
    written: Vec<Written>,
    mended: Vec<Mended>,
    pinned: Vec<Pinned>,
    removals: Vec<DiskRequest>,
}

/// What a flush writes to a log.
#[derive(Debug)]
struct Written {
    life: Life,
    /// The sequence number of the last record.
    last: u64,
    /// The writes that go only into the journal. Empty if the segments are synced.
    delayed: Vec<SegmentWrite>,
    /// The part of the log that is not in the journal.
    unmarked: Option<LogPart>,
}

/// The room in a flush and in its round of the journal, in bytes.
#[derive(Clone, Copy, Debug, Default)]
struct Room {
    /// For the entries of the whole flush.
    flush: usize,
    changes: usize,
    data: usize,
    /// For the data of one group.
    group: usize,
}

/// The rounds that a flush takes.
#[derive(Debug, Default)]
struct Draft {
    round: Round,
    room: Room,
    changes: Vec<u8>,
    groups: BTreeMap<Life, GroupDraft>,
    last_changes: Vec<u8>,
    marks: BTreeSet<Life>,
    mended: Vec<Mended>,
    pinned: Vec<Pinned>,
    removals: Vec<DiskRequest>,
    bytes: usize,
    /// The bytes of groups that go into the journal, and the number of files of all others.
    journaled: usize,
    files: usize,
}

/// What a flush writes to one group.
#[derive(Debug, Default)]
struct GroupDraft {
    new_dir: Option<Arc<Path>>,
    writes: Vec<SegmentWrite>,
    bytes: usize,
    part: Option<LogPart>,
    /// Whether it replaces a damaged segment.
    is_mending: bool,
}

impl GroupDraft {
    fn is_journaled(&self, room: Room) -> bool {
        self.bytes <= room.group && !self.is_mending
    }

    fn add(&mut self, write: GroupWrite) {
        self.new_dir = self.new_dir.take().or(write.new_dir);
        self.bytes += write.writes.iter().map(|write| write.len).sum::<usize>();
        SegmentWrite::append_all(&mut self.writes, write.writes);
        self.is_mending |= write.part.is_none();
        match (&mut self.part, write.part) {
            (Some(before), Some(part)) => before.extend(part),
            (before, part) => *before = before.take().or(part),
        }
    }
}

impl Draft {
    /// Takes rounds until one does not fit.
    fn take(&mut self, pending: &mut VecDeque<Pending>) {
        while let Some(next) = pending.front_mut() {
            if !self.changes.is_empty() && self.changes.len() + next.changes.len() > self.room.changes {
                return;
            }
            self.changes.append(&mut next.changes);
            while let Some(write) = next.writes.pop_front() {
                if !self.has_room(&write) {
                    next.writes.push_front(write);
                    return;
                }
                self.add(write);
            }
            self.last_changes.append(&mut next.last_changes);
            self.marks.extend(next.marks.drain(..));
            self.mended.append(&mut next.mended);
            self.pinned.append(&mut next.pinned);
            self.removals.append(&mut next.removals);
            self.round = next.round;
            pending.pop_front();
        }
    }

    fn has_room(&self, write: &GroupWrite) -> bool {
        let bytes: usize = write.writes.iter().map(|write| write.len).sum();
        let is_journaled = bytes <= self.room.group;
        let journaled = self.journaled + if is_journaled { bytes } else { 0 };
        let changes = self.changes.len() + (self.groups.len() + 1) * CHANGE_BYTES;
        self.groups.is_empty()
            || (self.bytes + bytes <= self.room.flush
                && self.files + write.writes.len() <= FLUSH_FILES
                && journaled <= self.room.data
                && changes <= self.room.changes)
    }

    fn add(&mut self, write: GroupWrite) {
        let group = self.groups.entry((write.group, write.life)).or_default();
        let count = |group: &GroupDraft| match group.is_journaled(self.room) {
            true => (group.bytes, 0),
            false => (0, group.writes.len()),
        };
        let before = count(group);
        self.bytes += write.writes.iter().map(|write| write.len).sum::<usize>();
        group.add(write);
        let after = count(group);
        self.journaled = self.journaled + after.0 - before.0;
        self.files = self.files + after.1 - before.1;
    }
}

/// The requests of a flush by phase, and the data for its round of the journal.
#[derive(Debug, Default)]
struct Requests {
    creates: Vec<DiskRequest>,
    writes: Vec<DiskRequest>,
    syncs: Vec<DiskRequest>,
    dirs: Vec<DiskRequest>,
    data: Vec<Bytes>,
    /// Whether the round may be durable only after the segments, because it may name what they get in this flush.
    counts_on_segments: bool,
}

impl Requests {
    /// Creates the files that begin with this flush. Returns whether there are any.
    fn create(&mut self, group: &GroupDraft) -> bool {
        let before = self.creates.len();
        self.creates.extend(group.new_dir.iter().map(|path| DiskRequest::CreateDir { path: path.clone() }));
        let new = group.writes.iter().filter(|write| write.offset == 0);
        self.creates.extend(new.map(|write| DiskRequest::Create { path: write.path.clone() }));
        self.creates.len() > before
    }

    /// Puts bytes of segments into the journal.
    fn journal(&mut self, writes: &[SegmentWrite]) -> Vec<Redo> {
        let redo = writes.iter().map(|write| {
            let mut crc = crc32fast::Hasher::new();
            write.data.iter().for_each(|piece| crc.update(piece));
            self.data.extend(write.data.iter().cloned());
            let (segment, offset, len) = (write.segment, write.offset, write.len as u64);
            Redo { segment, offset, len, crc: crc.finalize() }
        });
        redo.collect()
    }

    /// Writes to segments, and makes that durable.
    fn write(&mut self, writes: Vec<SegmentWrite>) {
        self.syncs.extend(writes.iter().map(|write| DiskRequest::SyncData { path: write.path.clone() }));
        self.writes.extend(writes.into_iter().map(DiskRequest::from));
    }

    /// Makes the names of a group's files durable.
    fn sync_names(&mut self, dir: Arc<Path>, groups: &Arc<Path>) {
        // The directory of all groups comes last, and only once.
        if self.dirs.is_empty() {
            self.dirs.push(DiskRequest::SyncDir { path: groups.clone() });
        }
        self.dirs.insert(self.dirs.len() - 1, DiskRequest::SyncDir { path: dir });
    }

    fn in_order(self, journal: Option<Vec<DiskRequest>>) -> Vec<DiskRequest> {
        let Self { creates, writes, mut syncs, mut dirs, counts_on_segments, .. } = self;
        if writes.is_empty() && creates.is_empty() {
            return journal.unwrap_or_default();
        }
        if !counts_on_segments && creates.is_empty() && dirs.is_empty() {
            return journal.into_iter().flatten().chain(writes).chain(syncs).collect();
        }
        let mut all = if creates.is_empty() { writes } else { [creates, writes].concat() };
        all.append(&mut syncs);
        all.append(&mut dirs);
        all.extend(journal.into_iter().flatten());
        all
    }
}

impl Wal {
    /// The requests that make the submitted rounds durable, or as many of them as one flush takes. `None` if there is
    /// nothing to write, or while a flush is in flight: see [`Wal::completed`].
    ///
    /// Also `None` while a [`Maintenance`](crate::Maintenance) must make room for it.
    pub fn flush(&mut self) -> Option<Flush> {
        self.next_flush(false)
    }

    /// Whether [`Wal::mark`] has anything to record. Marks need no further marks, so an idle log soon has nothing.
    pub fn needs_mark(&self) -> bool {
        let is_unconfirmed = self.in_flight.is_none() && self.journal.has_unconfirmed();
        !self.unmarked.is_empty() || !self.peer_changes.is_empty() || is_unconfirmed
    }

    /// Lets the next flush record how far each log is durable. Recovery needs this to tell damage at the end of a log
    /// from a torn write.
    pub fn mark(&mut self) {
        self.is_mark_due |= self.needs_mark();
    }

    /// The last flush before a clean exit: it records the end of each log. If a log is damaged later, the next opening
    /// then knows which entries are lost. Call this when all flushes are completed and nothing is left to write.
    pub fn close(&mut self) -> Option<Flush> {
        self.is_mark_due = true;
        self.next_flush(self.pending.is_empty())
    }

    fn next_flush(&mut self, is_last: bool) -> Option<Flush> {
        let is_idle = self.pending.is_empty() && !self.is_mark_due;
        if is_idle || self.in_flight.is_some() || !self.journal.has_room() || !self.has_memory_for_round() {
            return None;
        }
        let changes = if is_last { usize::MAX } else { self.journal.max_changes() };
        let data = self.journal.max_data();
        let group = data.min(usize::try_from(self.options.journaled_bytes).unwrap_or(usize::MAX));
        let room =
            Room { flush: self.flush_bytes, changes, data, group: self.journaled_limit(group).min(data) };
        let mut draft = Draft { round: self.durable, room, ..Draft::default() };
        draft.take(&mut self.pending);
        let has_metadata =
            !(draft.changes.is_empty() && draft.last_changes.is_empty() && draft.marks.is_empty());
        let counts_on_segments = has_metadata || is_last || self.is_closed;
        let mut requests = Requests { counts_on_segments, ..Requests::default() };
        // With room for the headers of the round.
        draft.changes.reserve((draft.groups.len() + 1) * CHANGE_BYTES);
        let written = self.write_groups(&mut draft, &mut requests);
        for life in std::mem::take(&mut draft.marks) {
            self.journal_mark(life, Vec::new(), &mut draft.changes);
        }
        draft.changes.append(&mut draft.last_changes);
        let data = std::mem::take(&mut requests.data);
        let journal = self.journal_round(draft.changes, data, is_last, room.changes);
        let Draft { round, bytes, mended, pinned, removals, .. } = draft;
        self.in_flight = Some(InFlight { round, bytes, written, mended, pinned, removals });
        Some(Flush { round, requests: requests.in_order(journal) })
    }

    /// The most bytes of a group that go into the journal in the next flush. If several groups have a little more than `usual`,
    /// one sync for all is worth writing their bytes twice, unless the disk is behind already or slow.
    fn journaled_limit(&self, usual: usize) -> usize {
        let is_behind = self.unwritten_bytes >= FLUSH_BYTES || self.slow_flush_time().is_some();
        if self.unwritten_bytes <= MEDIUM_GROUPS.saturating_mul(usual) || is_behind {
            return usual;
        }
        let mut bytes = BTreeMap::new();
        for write in self.pending.iter().flat_map(|round| &round.writes) {
            *bytes.entry(write.group).or_default() +=
                write.writes.iter().map(|write| write.len).sum::<usize>();
        }
        let medium = usual + 1..=usual.saturating_mul(MEDIUM_FACTOR);
        let count = bytes.values().filter(|bytes| medium.contains(*bytes)).count();
        if count >= MEDIUM_GROUPS { *medium.end() } else { usual }
    }

    /// Writes to the segments or to the journal, and adds to the journal what opening needs.
    fn write_groups(&mut self, draft: &mut Draft, requests: &mut Requests) -> Vec<Written> {
        let mut all = Vec::new();
        for (life, group) in std::mem::take(&mut draft.groups) {
            let is_journaled = group.is_journaled(draft.room);
            let has_created = requests.create(&group);
            requests.counts_on_segments |= group.is_mending;
            let (mut redo, mut delayed) = (Vec::new(), Vec::new());
            if is_journaled {
                redo = requests.journal(&group.writes);
                delayed = group.writes;
            } else {
                // The segments may lack earlier bytes, and no write can leave a gap.
                let mut writes = match group.part {
                    Some(_) => self.delayed.of_log(life),
                    None => Vec::new(),
                };
                SegmentWrite::append_all(&mut writes, group.writes);
                requests.write(writes);
            }
            if is_journaled && has_created {
                self.unsynced_names.insert(life);
            } else if !is_journaled && (has_created | self.unsynced_names.remove(&life)) {
                let dir = layout::group_dir(&self.common.groups, life.0, life.1);
                requests.sync_names(dir, &self.common.groups);
            }
            let Some(part) = group.part else { continue };
            let mut written = Written { life, last: part.mark.link.sequence, delayed, unmarked: None };
            // A segment counts only if its metadata names it.
            if is_journaled || !part.segments.is_empty() || draft.marks.contains(&life) {
                requests.counts_on_segments |= !is_journaled;
                self.add_unmarked(life, part);
                self.journal_mark(life, redo, &mut draft.changes);
            } else {
                written.unmarked = Some(part);
            }
            all.push(written);
        }
        all
    }

    /// Adds a part of a log that is durable, or that is written before the journal's next round.
    fn add_unmarked(&mut self, life: Life, part: LogPart) {
        match self.unmarked.get_mut(&life) {
            Some(before) => before.extend(part),
            None => drop(self.unmarked.insert(life, part)),
        }
    }

    /// Adds the unmarked part of a log to a round of the journal, which has the data for `redo`. The group may have been
    /// removed since.
    fn journal_mark(&mut self, life: Life, redo: Vec<Redo>, changes: &mut Vec<u8>) {
        if let Some(part) = self.unmarked.remove(&life) {
            Change::Log(life.0, life.1, part, redo).encode(changes);
        }
    }

    /// The round of the journal that ends the flush; `None` if it needs none.
    fn journal_round(
        &mut self,
        mut changes: Vec<u8>,
        data: Vec<Bytes>,
        is_last: bool,
        max_changes: usize,
    ) -> Option<Vec<DiskRequest>> {
        // After a clean exit, any write must take back the word that it was one.
        let has_changes = !changes.is_empty() || std::mem::take(&mut self.is_closed);
        if !std::mem::take(&mut self.is_mark_due) {
            return has_changes.then(|| self.journal.write(changes, data, true, false, false));
        }
        // The marks of other disks do not count. Otherwise idle nodes would report new marks to each other without end.
        let counts = has_changes || !self.unmarked.is_empty() || self.journal.has_unconfirmed();
        while let Some((&life, _)) = self.unmarked.first_key_value()
            && changes.len() < max_changes
        {
            self.journal_mark(life, Vec::new(), &mut changes);
        }
        self.is_mark_due = !self.unmarked.is_empty();
        self.is_closed = is_last && !self.is_mark_due;
        changes.append(&mut self.peer_changes);
        Some(self.journal.write(changes, data, has_changes, counts, self.is_closed))
    }

    /// Tells how long the flush in flight has taken. Call it before [`Wal::completed`]. Flushes then grow on a fast disk, which
    /// otherwise idles while the last requests of each one end. A fast disk also gets fewer syncs of busy logs.
    pub fn note_flush_time(&mut self, took: Duration) {
        let Some(flight) = &self.in_flight else { return };
        self.delayed.note_flush(flight.bytes, took);
        self.flush_times = [took, self.flush_times[0], self.flush_times[1]];

        // The time of a small flush is mostly latency, so it would understate the disk's rate.
        if flight.bytes < FLUSH_BYTES / 2 {
            return;
        }
        let fits = flight.bytes as u128 * FLUSH_TIME.as_nanos() / took.as_nanos().max(1);
        self.flush_bytes = fits.clamp(FLUSH_BYTES as u128, FAST_FLUSH_BYTES as u128) as usize;
    }

    /// The median time of the last three flushes, if that is 200 ms or more. So one stall does not make a disk slow.
    /// On a slow disk, the log journals fewer bytes and folds the journal at once. See [`Wal::note_flush_time`].
    pub fn slow_flush_time(&self) -> Option<Duration> {
        let mut times = self.flush_times;
        times.sort_unstable();
        Some(times[1]).filter(|median| *median >= SLOW_FLUSH)
    }

    /// All requests of the flush with this round have succeeded.
    ///
    /// # Panics
    /// If no such flush is in flight. The host would acknowledge data that was never written.
    pub fn completed(&mut self, round: Round) {
        let flight = self.in_flight.take().filter(|flight| flight.round == round);
        let Some(InFlight { bytes, written, mended, pinned, removals, .. }) = flight else {
            panic!("round {round} was reported durable, but no flush that ends with it is in flight")
        };
        for Written { life, last, delayed, unmarked } in written {
            if let Some(group) =
                self.groups.get_mut(&life.0).filter(|group| group.shared.read().life() == life.1)
            {
                group.end.durable = last;
            }
            if delayed.is_empty() {
                self.delayed.log_written(life);
                self.files_reach(life, last);
            } else {
                self.unsynced[self.journal.file()].add(life, &delayed);
                self.delayed.add(life, delayed, last);
            }
            if let Some(part) = unmarked {
                self.add_unmarked(life, part);
            }
        }
        self.journal.completed();
        self.replace_damaged(mended);
        // No write is for these directories, even if some must stay until their last reader is gone.
        let is_dir = |removal: &&DiskRequest| matches!(removal, DiskRequest::RemoveDir { .. });
        let dirs: Vec<_> = pinned.iter().map(|(_, removal)| removal).filter(is_dir).cloned().collect();
        self.delayed.drop_removed(&dirs);
        self.pinned_removals.extend(pinned);
        self.remove_files(removals);
        self.removals.flush_completed();
        self.unwritten_bytes -= bytes;
        self.durable = round;
        self.tail.evict(round);
    }
}
