//! The checkpoint and the journal on a disk: the term, the vote and the segments of each group, and bytes of segments.
//!
//! This decoder follows `docs/internals/formats/journal.md` and never uses the log that is being tested. It has its own
//! types, and reads only the first copy of each round, because a simulated disk damages none.

use std::path::Path;

use bytes::Bytes;
use raft_core::{Configuration, DiskId, GroupId, HardState, LogId, LogIndex, Membership, TermRuns};
use serde::Deserialize;

use crate::full::disk::SimDisk;

const HEADER_LEN: usize = 64;
const BLOCK: usize = 4096;

/// What a [`GroupMeta`] says about the log of its group.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub(crate) struct LogPart {
    pub(crate) entries: TermRuns,
    _memberships: Vec<(LogIndex, Membership)>,
    pub(crate) segments: Vec<Segment>,
    _mark: Mark,
}

/// A segment that counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
pub(crate) struct Segment {
    pub(crate) number: u64,
    pub(crate) first: LogIndex,
    pub(crate) sequence: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub(crate) struct GroupMeta {
    pub(crate) life: u32,
    /// `None` after the group was removed.
    pub(crate) genesis: Option<(Configuration, Bytes)>,
    pub(crate) hard_state: HardState,
    pub(crate) doubt: Option<LogId>,
    pub(crate) states: Vec<State>,
    pub(crate) log: LogPart,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub(crate) enum Change {
    GroupMeta(GroupId, GroupMeta),
    HardState(GroupId, HardState),
    /// The log of this life of the group has grown. The round holds some of its bytes.
    Log(GroupId, u32, LogPart, Vec<Redo>),
    Doubt(GroupId, Option<LogId>),
    Peer(DiskId, u64),
    Lock((u64, u64)),
    State(GroupId, u32, State),
    Start(GroupId, u32, LogId),
    Restart(GroupId, u32, State),
    /// A new segment has the entries of a damaged one.
    Mended(GroupId, u32, u64, Segment, Mark),
    Boot(u128),
}

/// A state file: its last entry, and the membership there.
pub(crate) type State = (LogId, Membership);
/// Segment, offset, {sequence, CRC}, highest sequence.
type Mark = (u64, u64, (u64, u32), u64);

/// Bytes of a segment that follow the changes of a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
pub(crate) struct Redo {
    segment: u64,
    offset: u64,
    len: u64,
    crc: u32,
}

/// Bytes of a segment that are durable in the journal.
#[derive(Clone, Debug)]
pub(crate) struct Journaled {
    /// The number of its round.
    pub(crate) round: u64,
    pub(crate) segment: u64,
    pub(crate) offset: u64,
    pub(crate) bytes: Vec<u8>,
}

impl Segment {
    /// No other segment of the group has it. After a restart, a segment can get the number of a deleted one.
    pub(crate) fn id(&self) -> (u64, u64) {
        (self.number, self.sequence)
    }
}

/// How much of the journal was read.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Place {
    /// The number of the next round, and where it begins unless it is at the start of a file.
    next: u64,
    file: usize,
    offset: usize,
}

impl Place {
    /// Reads everything that has become durable since the last call. Passes each change to `each`, with its bytes of
    /// segments if it is one of this group. Returns the last round in the checkpoint.
    pub(crate) fn read_on(
        &mut self,
        disk: &SimDisk,
        dir: &Path,
        group: GroupId,
        mut each: impl FnMut(Change, Vec<Journaled>),
    ) -> u64 {
        let next = self.next;
        let checkpoint = disk.durable(dir, "checkpoint", |bytes| {
            let number = number_at(bytes, 0)?;
            let changes = if number >= next { Round::at(bytes, 0)?.changes } else { Vec::new() };
            Some((number, changes))
        });
        let (checkpoint, changes) = checkpoint.flatten().unwrap_or_default();
        changes.into_iter().for_each(|change| each(change, Vec::new()));
        if checkpoint >= next && checkpoint > 0 {
            *self = Self { next: checkpoint + 1, file: 0, offset: 0 };
        }
        let journal = dir.join("journal");
        // The next round is at the present place, or it begins the other file.
        for (file, offset) in [(self.file, self.offset), (1 - self.file, 0), (self.file, 0)] {
            let mut at = offset;
            let next = |at: usize, number: u64| {
                let round = disk.durable(&journal, &file.to_string(), |bytes| {
                    let is_next = number_at(bytes, at) == Some(number) && has_whole_header(bytes, file, at);
                    is_next.then(|| Round::at(bytes, at)).flatten()
                });
                round.flatten()
            };
            while let Some(round) = next(at, self.next) {
                at = round.end;
                let Some(changes) = round.with_data(disk, dir, group) else { break };
                changes.into_iter().for_each(|(change, data)| each(change, data));
                *self = Self { next: self.next + 1, file, offset: at };
            }
        }
        checkpoint
    }
}

/// Calls `each` with the changes in the round that begins `bytes`, if it is complete.
pub(crate) fn round(bytes: &[u8], each: impl FnMut(Change)) {
    Round::at(bytes, 0).into_iter().flat_map(|round| round.changes).for_each(each);
}

/// A checkpoint as a disk would write it that does not remember removed groups. `None` if these bytes are not a whole one.
pub(crate) fn forget_removed(checkpoint: &[u8]) -> Option<Vec<u8>> {
    let len = usize::try_from(u64_at(checkpoint, 40)?).ok()?;
    let first = checkpoint.get(HEADER_LEN..BLOCK)?.iter();
    let later = checkpoint.get(BLOCK..)?.chunks(BLOCK).flat_map(|block| block.get(4..).unwrap_or_default());
    let old: Vec<u8> = first.chain(later).copied().take(len).collect();
    let (mut rest, mut kept) = (&old[..], Vec::new());
    while let Ok((change, after)) = postcard::take_from_bytes(rest) {
        if !matches!(change, Change::GroupMeta(_, GroupMeta { genesis: None, .. })) {
            kept.extend_from_slice(&rest[..rest.len() - after.len()]);
        }
        rest = after;
    }
    let mut header = checkpoint[..HEADER_LEN].to_vec();
    header[40..48].copy_from_slice(&(kept.len() as u64).to_le_bytes());
    header[48..52].copy_from_slice(&crc32fast::hash(&kept).to_le_bytes());
    // The CRC of a header covers its place: file 2 is the checkpoint.
    let place = [2_u64.to_le_bytes(), 0_u64.to_le_bytes()].concat();
    let crc = crc32fast::hash(&[&place, &header[..60]].concat());
    header[60..].copy_from_slice(&crc.to_le_bytes());
    let (first, later) = kept.split_at(kept.len().min(BLOCK - HEADER_LEN));
    let mut made = [&header, first].concat();
    for block in later.chunks(BLOCK - 4) {
        made.extend([&[0; 4], block].concat());
    }
    made.resize(made.len().next_multiple_of(BLOCK), 0);
    Some(made)
}

fn u64_at(bytes: &[u8], at: usize) -> Option<u64> {
    Some(u64::from_le_bytes(bytes.get(at..at + 8)?.try_into().ok()?))
}

/// The number of the round whose first copy begins at `at`, complete or not.
fn number_at(file: &[u8], at: usize) -> Option<u64> {
    u64_at(file.get(at..).filter(|bytes| bytes.starts_with(b"FLj\x93"))?, 8)
}

/// Whether all of a round's header was written. Otherwise its number can be new, and all else as before.
fn has_whole_header(bytes: &[u8], file: usize, at: usize) -> bool {
    let place = [(file as u64).to_le_bytes(), (at as u64).to_le_bytes()].concat();
    let header = bytes.get(at..at + HEADER_LEN);
    header.is_some_and(|header| {
        crc32fast::hash(&[&place, &header[..60]].concat()).to_le_bytes() == header[60..]
    })
}

/// The first copy of a round whose changes are intact.
struct Round {
    number: u64,
    changes: Vec<Change>,
    data: Vec<u8>,
    end: usize,
}

impl Change {
    /// Whether the round has the bytes of entries.
    pub(crate) fn has_entries(&self) -> bool {
        matches!(self, Self::Log(_, _, part, redo) if !part.entries.is_empty() && !redo.is_empty())
    }
}

impl Round {
    fn at(file: &[u8], at: usize) -> Option<Self> {
        let header = file.get(at..at + HEADER_LEN).filter(|header| header.starts_with(b"FLj\x93"))?;
        let len = |at| usize::try_from(u64_at(header, at)?).ok().filter(|len| *len <= file.len());
        let (changes, data) = (len(40)?, len(52)?);
        let mut content = Vec::with_capacity(changes + data);
        let mut end = at;
        for block in file[at..].chunks(BLOCK) {
            end += BLOCK;
            content.extend_from_slice(block.get(if content.is_empty() { HEADER_LEN } else { 4 }..)?);
            if content.len() >= changes + data {
                break;
            }
        }
        let crc = u32::from_le_bytes(header[48..52].try_into().ok()?);
        let mut bytes = content.get(..changes).filter(|changes| crc32fast::hash(changes) == crc)?;
        let second = 1 + changes.saturating_sub(BLOCK - HEADER_LEN).div_ceil(BLOCK - 4);
        let (number, end) = (u64_at(header, 8)?, end + second * BLOCK);
        let mut decoded = Vec::new();
        while let Ok((change, rest)) = postcard::take_from_bytes(bytes) {
            decoded.push(change);
            bytes = rest;
        }
        let data = content.get(changes..changes + data)?.to_vec();
        Some(Self { number, changes: decoded, data, end })
    }

    /// The changes, each with its bytes of segments of this group. `None` if the power was cut before all bytes had
    /// arrived, here or in the segments.
    fn with_data(self, disk: &SimDisk, dir: &Path, of: GroupId) -> Option<Vec<(Change, Vec<Journaled>)>> {
        let mut rest = &self.data[..];
        let mut all = Vec::new();
        for change in self.changes {
            let mut found = Vec::new();
            if let Change::Log(group, life, _, redo) = &change {
                for Redo { segment, offset, len, crc } in redo.iter().copied() {
                    let (bytes, after) = rest.split_at_checked(len as usize)?;
                    rest = after;
                    let name = format!("{segment:020}.seg");
                    let group_dir = dir.join("groups").join(format!("{:016x}.{life}", group.as_u64()));
                    let in_segment = || {
                        disk.durable(&group_dir, &name, |file| {
                            let bytes = file.get(offset as usize..)?.get(..len as usize)?;
                            (crc32fast::hash(bytes) == crc).then(|| bytes.to_vec())
                        })
                    };
                    let bytes = match crc32fast::hash(bytes) == crc {
                        true => bytes.to_vec(),
                        false => in_segment().flatten()?,
                    };
                    if *group == of {
                        found.push(Journaled { round: self.number, segment, offset, bytes });
                    }
                }
            }
            all.push((change, found));
        }
        Some(all)
    }
}
