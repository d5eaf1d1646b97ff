//! Prints a log: its entries, and whether their bytes are intact.
//!
//! It only reads, and takes no lock, so it also works while the owner runs. It then leaves out an entry that is half
//! written. The output does not depend on the machine: it has no paths and no offsets, and neither term nor vote of the
//! replica. So equal logs print the same.

use std::collections::VecDeque;
use std::fmt;
use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use raft_core::{DiskId, GroupId, LogId, LogIndex, Membership, Term};

use crate::disk::fs::Fs;
use crate::disk::layout;
use crate::entry::EntryKind;
use crate::error::{InspectError, JournalError, Unusable};
use crate::identity::Identity;
use crate::journal::group_meta::GroupMeta;
use crate::journal::group_table::GroupTable;
use crate::journal::{Folded, Redone, growth};
use crate::options::{JOURNAL_BYTES_MIN, Options};
use crate::segment::frame::{FRAME_HEADER_LEN, FrameHeader, SEGMENT_HEADER_LEN, Seed};
use crate::segment::index::SegmentFile;
use crate::segment::membership;
use crate::segment::part::Segment;
use crate::segment::scan;
use crate::segment::window::Window;
use crate::state::StoredState;
use crate::version;
use crate::wal::journal_bytes;

/// The size of one read, in bytes.
const AHEAD: u64 = 64 * 1024;
/// How often to read the table again if the owner changes it meanwhile.
const TRIES: usize = 100;

/// Whether the bytes of an entry are intact.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CrcState {
    /// Both CRCs are correct.
    Ok,
    /// The CRC of the header or of the payload is wrong.
    Bad,
}

impl fmt::Display for CrcState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Ok => "ok",
            Self::Bad => "BAD",
        })
    }
}

/// An entry on disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DumpedEntry {
    /// The index. If the header is damaged, one more than that of the entry before.
    pub index: LogIndex,
    /// The term. It may be wrong if the header is damaged.
    pub term: Term,
    /// How to read the payload.
    pub kind: EntryKind,
    /// The payload, intact or not.
    pub payload: Bytes,
    /// Whether header and payload are intact.
    pub crc: CrcState,
}

impl DumpedEntry {
    /// The membership in the entry. `None` for entries of other kinds, and if the payload does not decode.
    pub fn membership(&self) -> Option<Membership> {
        (self.kind == EntryKind::Membership).then(|| membership::decode(&self.payload)).flatten()
    }
}

/// The entries of a log in order, as [`dump`] returns them.
pub struct Dump<'a> {
    fs: Redone<'a>,
    start: LogId,
    durable: LogId,
    /// The segments that are left, beginning with the present one.
    segments: VecDeque<(SegmentFile, Segment)>,
    /// The next record, and its entry.
    offset: u64,
    index: LogIndex,
    /// The sequence number of the record before it.
    sequence: u64,
    window: Window,
}

impl fmt::Debug for Dump<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Dump").field("next", &self.index).finish_non_exhaustive()
    }
}

impl Dump<'_> {
    /// The entry before the first one; [`LogId::ZERO`] if the log has its beginning.
    pub fn start(&self) -> LogId {
        self.start
    }

    /// The last entry that the disk remembers as durable. If the entries end before it, the log has lost its end. For a
    /// log in doubt, this is [`GroupState::doubt`](crate::GroupState::doubt).
    pub fn durable(&self) -> LogId {
        self.durable
    }

    fn next_segment(&mut self) {
        self.segments.pop_front();
        if let Some((_, segment)) = self.segments.front() {
            (self.offset, self.index) = (SEGMENT_HEADER_LEN as u64, segment.first);
            self.sequence = segment.sequence;
        }
    }

    /// The next entry; `None` after the last one.
    fn step(&mut self) -> io::Result<Option<DumpedEntry>> {
        while let Some((file, _)) = self.segments.front() {
            let (file, next) = (file.clone(), self.segments.get(1).map(|(_, next)| next.first));
            let len = self.fs.len(&file.path)?;
            if next.is_some_and(|next| self.index >= next) || self.offset >= len {
                self.next_segment();
                continue;
            }
            let offset = self.offset;
            let bytes = self.window.get(&self.fs, &file, offset, FRAME_HEADER_LEN as u64, AHEAD)?;
            let header = match FrameHeader::decode(&bytes, file.seed, offset) {
                Ok(header) if header.sequence > self.sequence && offset + header.frame_len() <= len => header,
                _ => match self.skip_damage(&file, &bytes)? {
                    Some(guess) => return self.entry(&file, offset, &guess, false).map(Some),
                    None => continue,
                },
            };
            let entry = self.entry(&file, offset, &header, true)?;
            self.offset += header.frame_len();
            (self.index, self.sequence) = (header.index.next(), header.sequence);
            let is_torn = entry.crc == CrcState::Bad && next.is_none() && self.offset == len;
            return Ok((!is_torn).then_some(entry));
        }
        Ok(None)
    }

    /// Goes on at the next intact record of the segment, or at the next segment. If exactly one record is damaged, its
    /// header is returned as well as it can be read.
    fn skip_damage(&mut self, file: &SegmentFile, bytes: &[u8]) -> io::Result<Option<FrameHeader>> {
        let mut next = None;
        scan::search(&self.fs, file, self.offset + 1, |offset, header| {
            if next.is_none() && header.sequence > self.sequence {
                next = Some((offset, header));
            }
        })?;
        let Some((offset, next)) = next else {
            self.next_segment();
            return Ok(None);
        };
        let payload_len = offset.checked_sub(self.offset + FRAME_HEADER_LEN as u64);
        let guess = FrameHeader::guess(bytes).filter(|_| next.sequence == self.sequence + 2);
        let damaged = guess.zip(payload_len).map(|(guess, len)| {
            // The next record shows how long this one is.
            FrameHeader { index: self.index, payload_len: len as u32, ..guess }
        });
        (self.offset, self.index, self.sequence) = (offset, next.index, next.sequence - 1);
        Ok(damaged)
    }

    fn entry(
        &mut self,
        file: &SegmentFile,
        offset: u64,
        header: &FrameHeader,
        is_intact: bool,
    ) -> io::Result<DumpedEntry> {
        let len = u64::from(header.payload_len);
        let payload = self.window.get(&self.fs, file, offset + FRAME_HEADER_LEN as u64, len, AHEAD)?;
        let is_intact = is_intact && crc32fast::hash(&payload) == header.payload_crc;
        let crc = if is_intact { CrcState::Ok } else { CrcState::Bad };
        Ok(DumpedEntry { index: header.index, term: header.term, kind: header.kind, payload, crc })
    }
}

impl Iterator for Dump<'_> {
    type Item = Result<DumpedEntry, InspectError>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let path = self.segments.front().map(|(file, _)| file.path.to_path_buf());
            match self.step() {
                // The first segment can begin before the start of the log.
                Ok(Some(entry)) if entry.index <= self.start.index => {}
                Ok(entry) => return entry.map(Ok),
                Err(source) => {
                    self.segments.clear();
                    return Some(Err(InspectError::Io { path: path.unwrap_or_default(), source }));
                }
            }
        }
    }
}

/// The states of a group in the log directory `dir`, oldest first. Like [`dump`], it only reads. If the owner runs, it may
/// delete a state before you have read it.
///
/// # Errors
/// See [`InspectError`].
pub fn dump_states(fs: &Arc<dyn Fs>, dir: &Path, group: GroupId) -> Result<Vec<StoredState>, InspectError> {
    let (table, _) = read_table(&**fs, dir, disk_of(&**fs, dir)?)?;
    let meta = meta_of(table, dir, group)?;
    let group_dir = layout::group_dir(&dir.join(layout::GROUPS), group, meta.life);
    let stored = |last: LogId| {
        let path = layout::state_path(&group_dir, last.index);
        StoredState::new(fs.clone(), path, group, last, Arc::new(()))
    };
    Ok(meta.states.into_iter().map(|state| stored(state.last)).collect())
}

fn meta_of(mut table: GroupTable, dir: &Path, group: GroupId) -> Result<GroupMeta, InspectError> {
    let meta = table.groups.remove(&group).filter(|meta| meta.genesis.is_some());
    meta.ok_or_else(|| InspectError::UnknownGroup { dir: dir.to_path_buf(), group })
}

/// The disk that this directory belongs to.
pub(crate) fn disk_of(fs: &dyn Fs, dir: &Path) -> Result<DiskId, InspectError> {
    let refuse = |reason| InspectError::Identity { path: dir.join(layout::IDENTITY), reason };
    match Identity::load(fs, dir).map_err(refuse)? {
        Some(identity) => Ok(identity.disk),
        None => Err(InspectError::NoIdentity { dir: dir.to_path_buf() }),
    }
}

/// Reads the metadata of all groups, also while their owner changes it. The segments are to be read through the result.
pub(crate) fn read_table<'a>(
    fs: &'a dyn Fs,
    dir: &Path,
    disk: DiskId,
) -> Result<(GroupTable, Redone<'a>), InspectError> {
    let has_groups = fs.list(&dir.join(layout::GROUPS)).is_ok_and(|names| !names.is_empty());
    let mut folded = Folded::of_disk(fs, dir, disk);
    if folded.is_err() && version::needs_migration(fs, dir) {
        return Err(InspectError::NeedsMigration { dir: dir.to_path_buf() });
    }
    for _ in 0..TRIES {
        if folded.is_ok() {
            break;
        }
        folded = Folded::of_disk(fs, dir, disk);
    }
    let refuse = |Unusable { path, reason }| InspectError::Journal { path, reason };
    let Folded { table, data, is_unused, .. } = folded.map_err(refuse)?;
    let has_cluster = || matches!(Identity::load(fs, dir), Ok(Some(Identity { cluster: Some(_), .. })));
    let zeroed = (is_unused && has_groups && has_cluster()).then_some(0);
    if let Some(file) = zeroed.or_else(|| cut_short(fs, dir)) {
        let path = layout::journal_path(dir, file).to_path_buf();
        return Err(InspectError::Journal { path, reason: JournalError::Damaged });
    }
    let redone = Redone::new(fs, dir, &table, data).map_err(refuse)?;
    Ok((table, redone))
}

/// A file of the journal that has lost its end. The options of the owner are not known here, and a large round makes a file
/// grow. So the other file proves it only if it has the default length, or if the journal has recorded its first length.
fn cut_short(fs: &dyn Fs, dir: &Path) -> Option<usize> {
    let len = |file| fs.len(&layout::journal_path(dir, file)).ok();
    let lens = [len(0)?, len(1)?];
    let default = journal_bytes(fs, dir, &Options::default()).ok();
    let least = match growth::first_len(fs, dir).ok()? {
        Some(first_len) => default.map(|default| default.min(first_len).min(lens[0].max(lens[1]))),
        None => default.filter(|default| lens.contains(default)),
    };
    let least = least.unwrap_or(0).max(JOURNAL_BYTES_MIN);
    lens.iter().position(|len| *len < least)
}

/// Reads the log of a group in the log directory `dir`, durable or not. Returns its entries in order.
///
/// Damaged entries are [`CrcState::Bad`]. Where even the header is unrecognizable, indexes are missing.
///
/// # Errors
/// See [`InspectError`]. Each entry may also be an error.
pub fn dump<'a>(fs: &'a dyn Fs, dir: &Path, group: GroupId) -> Result<Dump<'a>, InspectError> {
    let disk = disk_of(fs, dir)?;
    let (table, fs) = read_table(fs, dir, disk)?;
    let meta = meta_of(table, dir, group)?;
    let group_dir = layout::group_dir(&dir.join(layout::GROUPS), group, meta.life);
    let start = meta.log.entries.before();
    let durable = meta.log.entries.last_id().max(meta.doubt.unwrap_or(LogId::ZERO));
    let segments = meta.log.segments.into_iter().map(|segment| {
        let path = layout::segment_path(&group_dir, segment.number);
        (SegmentFile { path, seed: Seed::new(disk, group, meta.life, segment.number) }, segment)
    });
    let mut dump = Dump {
        fs,
        start,
        durable,
        segments: segments.collect(),
        offset: 0,
        index: LogIndex::ZERO,
        sequence: 0,
        window: Window::default(),
    };
    if let Some((_, first)) = dump.segments.front() {
        (dump.offset, dump.index, dump.sequence) = (SEGMENT_HEADER_LEN as u64, first.first, first.sequence);
    }
    Ok(dump)
}
