//! Reads the logs of segment format version 1. No other module knows that format, and this one never writes.
//!
//! Version 1 has no journal. A group is the directory `groups/<group, 16 hex>`, and its segments hold its creation, its
//! votes and its truncations as records between the entries. `docs/internals/formats/segment.md` lists the differences.
//!
//! The reader ends a log exactly where a program of version 1 would. An unreadable record is a torn write, unless a later
//! record says that it was durable. Then it may have been acknowledged, and the log is damaged.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use raft_core::{Configuration, DiskId, GroupId, HardState, LogId, LogIndex, NodeId, ReplicaId, Term};

use super::MigrateError;
use crate::disk::fs::Fs;
use crate::disk::layout;
use crate::entry::{Entry, EntryKind};
use crate::error::Damage;
use crate::payload::Payload;

const VERSION: u32 = 1;
const SEGMENT_MAGIC: &[u8] = b"FLOTLOG\0";
const FRAME_MAGIC: &[u8] = b"FLf\x91";
const SEGMENT_HEADER_LEN: usize = 96;
const FRAME_HEADER_LEN: usize = 56;
const REPLICA_LEN: usize = 24;
/// The largest segment size plus the largest entry. The reader holds one segment in memory.
const MAX_SEGMENT_BYTES: u64 = 2 << 30;
/// The most bytes that the torn creation of a group leaves behind.
const MAX_TORN_CREATION_BYTES: u64 = 4096;

/// A change of a group. The first one is always its creation.
pub(super) enum Record {
    Create { genesis: Configuration, note: Bytes },
    HardState(HardState),
    Truncate(LogIndex),
    Entry(Entry),
}

/// Receives the records of a group, in order.
pub(super) type Sink<'a> = dyn FnMut(Record) -> Result<(), MigrateError> + 'a;

/// Passes the records of a group to `sink`. There are none if its creation was torn. Damage may be found after records
/// were passed on.
pub(super) fn read_group(
    fs: &dyn Fs,
    groups: &Path,
    disk: DiskId,
    group: GroupId,
    sink: &mut Sink<'_>,
) -> Result<(), MigrateError> {
    let dir = groups.join(format!("{:016x}", group.as_u64()));
    let names = fs.list(&dir).map_err(MigrateError::io("list", &dir))?;
    let numbers = names.iter().filter_map(|name| layout::parse_segment(name));
    let segments: Vec<Segment> =
        numbers.map(|number| Segment::find(fs, &dir, disk, group, number)).collect::<Result<_, _>>()?;

    let chain = chain(&segments);
    let mut log = Log::default();
    let (mut reached, mut bad) = (0, None);
    for (nth, (segment, header)) in chain.iter().enumerate() {
        if let Err(damage) = log.enter(header) {
            bad = Some(Bad { path: segment.path.clone(), offset: 0, damage });
            break;
        }
        reached = nth + 1;
        let end = chain.get(nth + 1).map(|(_, next)| next.previous_end);
        bad = log.read(segment, &segment.load(fs)?, end, sink)?;
        if bad.is_some() {
            break;
        }
    }
    let newest = chain.last().map_or(0, |(segment, _)| segment.number);
    let unreached = || segments.iter().find(|segment| segment.number > newest).map(|it| it.unreached(&dir));
    let Some(bad) = bad.or_else(unreached) else { return Ok(()) };

    let mut durable = log.durable;
    for segment in &segments {
        if segment.path == bad.path {
            durable = durable.max(segment.durable_from(fs, bad.offset)?);
        } else if !chain[..reached].iter().any(|(read, _)| read.number == segment.number) {
            durable = durable.max(segment.durable_from(fs, 0)?);
        }
    }
    let bytes: u64 = segments.iter().map(|segment| segment.len).sum();
    let lost_creation = !log.is_created && bytes > MAX_TORN_CREATION_BYTES;
    let is_intact = matches!(bad.damage, Damage::Unknown { .. } | Damage::Impossible { .. });
    if durable > log.sequence || lost_creation || is_intact { Err(bad.into()) } else { Ok(()) }
}

/// The first place that does not continue the log.
struct Bad {
    path: Arc<Path>,
    offset: usize,
    damage: Damage,
}

impl From<Bad> for MigrateError {
    fn from(Bad { path, offset, damage }: Bad) -> Self {
        Self::Damaged { file: path.to_path_buf(), offset: offset as u64, damage }
    }
}

/// The fields that chain a segment header or a frame to the record before it.
struct Link {
    sequence: u64,
    /// The highest sequence number that was durable when the record was written.
    durable: u64,
    previous_crc: u32,
    crc: u32,
}

impl Link {
    /// Both kinds of header end with these 24 bytes.
    fn of(header: &[u8]) -> Self {
        let tail = &header[header.len() - 24..];
        Self {
            sequence: u64_at(tail, 0),
            durable: u64_at(tail, 8),
            previous_crc: u32_at(tail, 16),
            crc: u32_at(tail, 20),
        }
    }
}

struct SegmentHeader {
    next_index: LogIndex,
    /// The number of the segment that this one continues, or 0, and where that one ends.
    previous: u64,
    previous_end: u64,
    link: Link,
}

struct Segment {
    number: u64,
    path: Arc<Path>,
    len: u64,
    /// The CRC of disk, group and number, from which the CRC of each header continues.
    seed: u32,
    /// An error if the header was never written completely.
    header: Result<SegmentHeader, Damage>,
}

impl Segment {
    fn find(
        fs: &dyn Fs,
        dir: &Path,
        disk: DiskId,
        group: GroupId,
        number: u64,
    ) -> Result<Self, MigrateError> {
        let path = layout::segment_path(dir, number);
        let len = fs.len(&path).map_err(MigrateError::io("measure", &path))?;
        let bytes = fs.read_at(&path, 0, SEGMENT_HEADER_LEN).map_err(MigrateError::io("read", &path))?;
        let name = [&disk.as_u128().to_le_bytes()[..], &group.as_u64().to_le_bytes(), &number.to_le_bytes()];
        let seed = crc32fast::hash(&name.concat());
        let header = Self::decode_header(&bytes, seed);
        // A header lies within one sector, so a crash leaves it short or zeroed, but not changed.
        let is_torn = bytes.len() < SEGMENT_HEADER_LEN || bytes.iter().all(|byte| *byte == 0);
        let damage = match &header {
            Err(damage) if !is_torn => damage.clone(),
            _ if len > MAX_SEGMENT_BYTES => Damage::Short { expected: len, found: MAX_SEGMENT_BYTES },
            _ => return Ok(Self { number, path, len, seed, header }),
        };
        Err(Bad { path, offset: 0, damage }.into())
    }

    fn decode_header(bytes: &[u8], seed: u32) -> Result<SegmentHeader, Damage> {
        let header = checked_header(bytes, SEGMENT_HEADER_LEN, SEGMENT_MAGIC, seed, 0)?;
        if u32_at(header, 8) != VERSION {
            return Err(Damage::Version { expected: VERSION, found: u32_at(header, 8) });
        }
        Ok(SegmentHeader {
            next_index: LogIndex::new(u64_at(header, 48)),
            previous: u64_at(header, 56),
            previous_end: u64_at(header, 64),
            link: Link::of(header),
        })
    }

    fn load(&self, fs: &dyn Fs) -> Result<Bytes, MigrateError> {
        fs.read_at(&self.path, 0, self.len as usize)
            .map(Bytes::from)
            .map_err(MigrateError::io("read", &self.path))
    }

    fn frame_header<'a>(&self, bytes: &'a [u8], offset: usize) -> Result<&'a [u8], Damage> {
        checked_header(
            bytes.get(offset..).unwrap_or_default(),
            FRAME_HEADER_LEN,
            FRAME_MAGIC,
            self.seed,
            offset,
        )
    }

    /// The highest sequence number that any intact header from `offset` on calls durable.
    fn durable_from(&self, fs: &dyn Fs, offset: usize) -> Result<u64, MigrateError> {
        let bytes = self.load(fs)?;
        let candidates = (offset..bytes.len()).filter(|at| bytes[*at] == FRAME_MAGIC[0]);
        let frames = candidates.filter_map(|at| self.frame_header(&bytes, at).ok());
        let own = self.header.as_ref().ok().filter(|_| offset == 0).map(|header| header.link.durable);
        Ok(frames.map(|header| Link::of(header).durable).chain(own).max().unwrap_or(0))
    }

    /// Why this segment, which is newer than the last one of the chain, does not belong to it.
    fn unreached(&self, dir: &Path) -> Bad {
        let (path, damage) = match &self.header {
            Ok(header) => (layout::segment_path(dir, header.previous), Damage::Missing),
            Err(damage) => (self.path.clone(), damage.clone()),
        };
        Bad { path, offset: 0, damage }
    }
}

/// The segments of the log, oldest first: those through which the newest readable header leads back to the first segment.
/// If a link is missing, the newest readable header before the gap counts.
fn chain(segments: &[Segment]) -> Vec<(&Segment, &SegmentHeader)> {
    let mut chain = Vec::new();
    let mut wanted = None;
    for segment in segments.iter().rev() {
        let Ok(header) = &segment.header else { continue };
        match wanted {
            Some(number) if segment.number > number => continue,
            Some(number) if segment.number < number => chain.clear(),
            _ => {}
        }
        chain.push((segment, header));
        if header.previous == 0 {
            chain.reverse();
            return chain;
        }
        wanted = Some(header.previous);
    }
    Vec::new()
}

/// The end of the records that were read so far.
#[derive(Default)]
struct Log {
    sequence: u64,
    crc: u32,
    /// The highest sequence number that one of them calls durable.
    durable: u64,
    last_index: LogIndex,
    is_created: bool,
}

impl Log {
    fn check(&self, link: &Link) -> Result<(), Damage> {
        if link.sequence != self.sequence + 1 {
            return Err(Damage::Sequence { expected: self.sequence + 1, found: link.sequence });
        }
        if link.previous_crc != self.crc {
            return Err(Damage::Chain { expected: self.crc, found: link.previous_crc });
        }
        Ok(())
    }

    fn advance(&mut self, link: &Link) {
        (self.sequence, self.crc, self.durable) = (link.sequence, link.crc, self.durable.max(link.durable));
    }

    fn enter(&mut self, header: &SegmentHeader) -> Result<(), Damage> {
        self.check(&header.link)?;
        if header.next_index != self.last_index.next() {
            let expected = "a segment that continues after the last entry";
            return Err(Damage::Impossible { expected, index: header.next_index, term: Term::ZERO });
        }
        self.advance(&header.link);
        Ok(())
    }

    /// Reads the frames of a segment up to `end`, or to the end of its file. Returns the first bad one.
    fn read(
        &mut self,
        segment: &Segment,
        file: &Bytes,
        end: Option<u64>,
        sink: &mut Sink<'_>,
    ) -> Result<Option<Bad>, MigrateError> {
        let end = end.map_or(file.len(), |end| usize::try_from(end).unwrap_or(usize::MAX));
        let bytes = file.slice(..end.min(file.len()));
        let mut offset = SEGMENT_HEADER_LEN;
        while offset != end {
            match self.frame(segment, &bytes, offset) {
                Ok((record, next)) => {
                    record.map_or(Ok(()), &mut *sink)?;
                    offset = next;
                }
                Err(damage) => return Ok(Some(Bad { path: segment.path.clone(), offset, damage })),
            }
        }
        Ok(None)
    }

    /// The record at `offset`, and the offset of the next one. A mark, which only says what is durable, is `None`.
    fn frame(
        &mut self,
        segment: &Segment,
        bytes: &Bytes,
        offset: usize,
    ) -> Result<(Option<Record>, usize), Damage> {
        let header = segment.frame_header(bytes, offset)?;
        let link = Link::of(header);
        self.check(&link)?;
        let rest = bytes.slice(offset + FRAME_HEADER_LEN..);
        let (len, expected) = (u32_at(header, 8) as usize, u32_at(header, 12));
        if len > rest.len() {
            return Err(Damage::Short { expected: len as u64, found: rest.len() as u64 });
        }
        let payload = Payload::verify(rest.slice(..len), expected)
            .map_err(|found| Damage::PayloadCrc { expected, found })?;
        let record = self.decode(header, payload)?;
        self.advance(&link);
        Ok((record, offset + FRAME_HEADER_LEN + len))
    }

    fn decode(&mut self, header: &[u8], payload: Payload) -> Result<Option<Record>, Damage> {
        const GENESIS: u8 = 16;
        const HARD_STATE: u8 = 17;
        const TRUNCATE: u8 = 18;
        const MARK: u8 = 19;
        let (kind, flags) = (header[4], u32_at(header, 4) >> 8);
        let (term, index) = (Term::new(u64_at(header, 16)), LogIndex::new(u64_at(header, 24)));
        let impossible =
            Damage::Impossible { expected: "a record that can follow the ones before it", index, term };
        if flags != 0 || !matches!(kind, 1..=4 | GENESIS..=MARK) {
            return Err(Damage::Unknown { kind, flags });
        }
        if std::mem::replace(&mut self.is_created, true) == (kind == GENESIS) {
            return Err(impossible);
        }
        Ok(Some(match (kind, EntryKind::from_code(kind), payload.len()) {
            (GENESIS, ..) => decode_genesis(&payload).ok_or(impossible)?,
            (HARD_STATE, _, 0) => Record::HardState(HardState { term, vote: None }),
            (HARD_STATE, _, REPLICA_LEN) => {
                Record::HardState(HardState { term, vote: Some(replica(&payload)) })
            }
            (TRUNCATE, _, 0) if index < self.last_index => {
                self.last_index = index;
                Record::Truncate(index)
            }
            (MARK, _, 0) => return Ok(None),
            (_, Some(kind), _) if index == self.last_index.next() => {
                self.last_index = index;
                Record::Entry(Entry { id: LogId::new(term, index), kind, payload })
            }
            _ => return Err(impossible),
        }))
    }
}

/// The number of voters (1 byte), the voters with the first candidate in front, the length of the note (2 bytes), the note.
fn decode_genesis(payload: &[u8]) -> Option<Record> {
    let (count, rest) = payload.split_first()?;
    let (voters, rest) = rest.split_at_checked(usize::from(*count) * REPLICA_LEN)?;
    let (len, note) = rest.split_first_chunk()?;
    let genesis = Configuration::new(voters.chunks_exact(REPLICA_LEN).map(replica)).ok()?;
    (note.len() == usize::from(u16::from_le_bytes(*len)))
        .then(|| Record::Create { genesis, note: Bytes::copy_from_slice(note) })
}

fn replica(bytes: &[u8]) -> ReplicaId {
    let disk = u128::from(u64_at(bytes, 8)) | u128::from(u64_at(bytes, 16)) << 64;
    ReplicaId::new(NodeId::new(u64_at(bytes, 0)), DiskId::new(disk))
}

/// The first `len` bytes, if they begin with `magic` and end with the CRC of a header at `offset` of its file.
fn checked_header<'a>(
    bytes: &'a [u8],
    len: usize,
    magic: &[u8],
    seed: u32,
    offset: usize,
) -> Result<&'a [u8], Damage> {
    let header = bytes.get(..len).ok_or(Damage::Short { expected: len as u64, found: bytes.len() as u64 })?;
    if !header.starts_with(magic) {
        return Err(Damage::Magic { expected: number(magic), found: number(&header[..magic.len()]) });
    }
    let mut hasher = crc32fast::Hasher::new_with_initial(seed);
    hasher.update(&(offset as u64).to_le_bytes());
    hasher.update(&header[..len - 4]);
    let (expected, found) = (hasher.finalize(), u32_at(header, len - 4));
    if expected == found { Ok(header) } else { Err(Damage::HeaderCrc { expected, found }) }
}

/// A little-endian number of at most 8 bytes.
fn number(bytes: &[u8]) -> u64 {
    bytes.iter().rev().fold(0, |number, byte| number << 8 | u64::from(*byte))
}

fn u32_at(bytes: &[u8], at: usize) -> u32 {
    number(&bytes[at..at + 4]) as u32
}

fn u64_at(bytes: &[u8], at: usize) -> u64 {
    number(&bytes[at..at + 8])
}
