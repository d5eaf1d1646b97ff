//! Turns operations on one group into frames, and frames into writes to its segments.
//!
//! It does no I/O and copies no payload: the headers of a round share one buffer, and payloads are passed by reference.
//! Each write to a segment begins where the one before it ended. To drop entries, the log begins a new segment.

use std::fmt::Debug;
use std::path::Path;
use std::sync::{Arc, OnceLock};

use bytes::{Bytes, BytesMut};
use raft_core::{GroupId, HardState, LogId};

use crate::batch::LogChange;
use crate::disk::fs::DiskRequest;
use crate::entry::Entry;
use crate::segment::frame::{FRAME_HEADER_LEN, FrameHeader, Link, SEGMENT_HEADER_LEN, SegmentHeader};
use crate::segment::index::{Index, SegmentFile, Shared};
use crate::segment::part::{LogPart, Mark, Segment};

/// A group as the owner of the log sees it.
#[derive(Debug)]
pub(crate) struct Group {
    pub(crate) hard_state: HardState,
    pub(crate) doubt: Option<LogId>,
    pub(crate) end: LogEnd,
    /// The state files, oldest first.
    pub(crate) states: Vec<KeptState>,
    /// The numbers of damaged segments in the middle of the log.
    pub(crate) damaged: Vec<u64>,
    /// In a box, because most groups never need it.
    pub(crate) hole_repair: Option<Box<HoleRepair>>,
    /// Files that the log does not use any more, but keeps while it is in doubt.
    pub(crate) aside: Vec<Arc<Path>>,
    /// Held while state files in the group's directory are read or written. The directory stays until then.
    pub(crate) pin: Pin,
    /// The same for the directory of the next life, where states from other replicas arrive. Empty if none has come.
    pub(crate) next_pin: OnceLock<Pin>,
    pub(crate) shared: Arc<Shared>,
}

/// Keeps files while others than the owner of the log use them.
pub(crate) type Pin = Arc<dyn Debug + Send + Sync>;

/// A new segment file with the entries of a damaged one, as far as they have arrived.
#[derive(Debug)]
pub(crate) struct HoleRepair {
    /// The number of the damaged segment.
    pub(crate) old: u64,
    pub(crate) end: LogEnd,
    pub(crate) index: Index,
    pub(crate) mark: Mark,
}

/// A state file that counts.
#[derive(Debug)]
pub(crate) struct KeptState {
    pub(crate) last: LogId,
    /// Shared with its readers. The file stays until they are dropped. Holds that of the directory.
    pub(crate) pin: Pin,
}

impl KeptState {
    /// A state in a directory with this pin.
    pub(crate) fn new(last: LogId, dir: &Pin) -> Self {
        Self { last, pin: Arc::new(dir.clone()) }
    }
}

/// The place where a log continues.
#[derive(Debug, Default)]
pub(crate) struct LogEnd {
    /// The last segment, and the offset of the next frame in it. 0 and 0 before there is one.
    pub(crate) segment: u64,
    pub(crate) offset: u64,
    /// The file of that segment. `None` if the next write must begin another one.
    pub(crate) file: Option<SegmentFile>,
    /// The number of the next segment. No file has it yet.
    pub(crate) next_segment: u64,
    pub(crate) last: Link,
    /// See [`Mark::highest`].
    pub(crate) highest: u64,
    /// The sequence number of the last durable record.
    pub(crate) durable: u64,
    /// Whether the directory of the group exists.
    pub(crate) has_dir: bool,
}

/// A write to one segment file.
#[derive(Clone, Debug)]
pub(crate) struct SegmentWrite {
    pub(crate) segment: u64,
    pub(crate) path: Arc<Path>,
    pub(crate) offset: u64,
    pub(crate) data: Vec<Bytes>,
    /// The length of `data` in bytes.
    pub(crate) len: usize,
}

impl SegmentWrite {
    /// Adds a write to those before it. One that continues the last one becomes a part of it.
    pub(crate) fn append(writes: &mut Vec<Self>, next: Self) {
        match writes.last_mut().filter(|before| before.segment == next.segment) {
            Some(before) => {
                debug_assert_eq!(before.offset + before.len as u64, next.offset);
                before.len += next.len;
                before.data.extend(next.data);
            }
            None => writes.push(next),
        }
    }

    /// The same for writes to different segments.
    pub(crate) fn append_all(writes: &mut Vec<Self>, next: Vec<Self>) {
        if writes.is_empty() {
            *writes = next;
        } else {
            next.into_iter().for_each(|write| Self::append(writes, write));
        }
    }
}

impl From<SegmentWrite> for DiskRequest {
    fn from(SegmentWrite { path, offset, data, .. }: SegmentWrite) -> Self {
        Self::Write { path, offset, data }
    }
}

/// Everything that a round writes to one group.
#[derive(Debug)]
pub(crate) struct GroupWrite {
    pub(crate) group: GroupId,
    pub(crate) life: u32,
    /// The directory, if the round creates it.
    pub(crate) new_dir: Option<Arc<Path>>,
    pub(crate) writes: Vec<SegmentWrite>,
    /// What these writes add to the log. `None` if they only give back entries.
    pub(crate) part: Option<LogPart>,
}

/// Writes to one group during one round.
pub(crate) struct GroupWriter<'a> {
    end: &'a mut LogEnd,
    shared: &'a Shared,
    index: &'a mut Index,
    arena: &'a mut BytesMut,
    segment_bytes: u64,
    writes: Vec<SegmentWrite>,
    part: LogPart,
    creates_dir: bool,
    dead: Vec<Segment>,
    has_truncated: bool,
    /// The memory that the appended and the truncated entries take, in bytes.
    added: u64,
    dropped: u64,
}

/// The result of a [`GroupWriter`].
pub(crate) struct Written {
    pub(crate) writes: Vec<SegmentWrite>,
    pub(crate) part: LogPart,
    pub(crate) creates_dir: bool,
    /// Segments that hold no entry of the log any more.
    pub(crate) dead: Vec<Segment>,
    pub(crate) has_truncated: bool,
    pub(crate) added: u64,
    pub(crate) dropped: u64,
}

impl<'a> GroupWriter<'a> {
    pub(crate) fn new(
        end: &'a mut LogEnd,
        shared: &'a Shared,
        index: &'a mut Index,
        arena: &'a mut BytesMut,
        segment_bytes: u64,
    ) -> Self {
        let part = LogPart::after(index.runs().last_id(), Mark::default());
        let (writes, dead) = (Vec::new(), Vec::new());
        Self {
            end,
            shared,
            index,
            arena,
            segment_bytes,
            writes,
            part,
            creates_dir: false,
            dead,
            has_truncated: false,
            added: 0,
            dropped: 0,
        }
    }

    pub(crate) fn write(&mut self, change: LogChange) {
        match change {
            LogChange::Append(entry) => self.append(entry),
            LogChange::Truncate(after) if after >= self.index.runs().last_index() => {}
            LogChange::Truncate(after) => {
                self.has_truncated = true;
                self.dropped += self.index.truncate(after);
                self.part.truncate(self.index.runs().last_id());
                self.begin_segment();
            }
        }
    }

    /// Goes on in a new segment, so that the present one can be deleted.
    pub(crate) fn leave_segment(&mut self) {
        self.begin_segment();
    }

    /// Ends the round for this group. `None` if it has written nothing.
    pub(crate) fn finish(mut self) -> Option<Written> {
        self.flush();
        let Self { writes, part, creates_dir, dead, has_truncated, added, dropped, .. } = self;
        (!writes.is_empty()).then_some(Written {
            writes,
            part,
            creates_dir,
            dead,
            has_truncated,
            added,
            dropped,
        })
    }

    fn append(&mut self, entry: Entry) {
        let len = (FRAME_HEADER_LEN + entry.payload.len()) as u64;
        let is_full =
            self.end.offset + len > self.segment_bytes && self.end.offset > SEGMENT_HEADER_LEN as u64;
        if is_full || self.end.file.is_none() {
            self.begin_segment();
        }
        let seed = self.end.file.as_ref().expect("a segment was begun").seed;
        let header = FrameHeader {
            kind: entry.kind,
            payload_len: entry.payload.len() as u32,
            payload_crc: entry.payload.crc(),
            term: entry.id.term,
            index: entry.id.index,
            sequence: self.end.last.sequence + 1,
            synced_through: self.end.durable,
            chain: self.end.last.crc,
            crc: 0,
        };
        let (bytes, crc) = header.encode(seed, self.end.offset);
        self.record(Link { sequence: header.sequence, crc }, &bytes, entry.payload.clone().into_bytes());
        self.part.entries.append(entry.id.term, 1);
        if let Some(membership) = entry.membership() {
            self.part.memberships.push((entry.id.index, membership));
        }
        self.added += self.index.append(entry, header.sequence);
    }

    fn begin_segment(&mut self) {
        self.flush();
        let (shared, end) = (self.shared, &mut *self.end);
        let header = SegmentHeader {
            disk: shared.common.disk,
            group: shared.group,
            life: self.index.life(),
            number: end.next_segment,
            next_index: self.index.runs().last_index().next(),
            previous: end.segment,
            previous_end: end.offset,
            sequence: end.highest.max(end.last.sequence) + 1,
            synced_through: end.durable,
            chain: end.last.crc,
            crc: 0,
        };
        self.creates_dir |= !std::mem::replace(&mut end.has_dir, true);
        let file = shared.segment_file(header.life, header.number);
        (end.segment, end.offset, end.next_segment) = (header.number, 0, header.number + 1);
        let (segment, path) = (header.number, file.path.clone());
        self.writes.push(SegmentWrite { segment, path, offset: 0, data: Vec::new(), len: 0 });
        end.file = Some(file);
        let segment = Segment { number: header.number, first: header.next_index, sequence: header.sequence };
        self.dead.append(&mut self.index.begin_segment(segment));
        self.part.begin_segment(segment);
        let (bytes, crc) = header.encode();
        self.record(Link { sequence: header.sequence, crc }, &bytes, Bytes::new());
    }

    /// Writes a record at the end of the segment.
    fn record(&mut self, link: Link, header: &[u8], payload: Bytes) {
        let end = &mut *self.end;
        if self.writes.last().is_none_or(|write| write.offset + write.len as u64 != end.offset) {
            let path = end.file.as_ref().expect("a record is written to a segment").path.clone();
            let (segment, offset) = (end.segment, end.offset);
            self.writes.push(SegmentWrite { segment, path, offset, data: Vec::new(), len: 0 });
        }
        let len = header.len() + payload.len();
        (end.last, end.highest) = (link, link.sequence);
        self.part.mark = Mark { segment: end.segment, offset: end.offset, link, highest: link.sequence };
        end.offset += len as u64;
        self.arena.extend_from_slice(header);
        let write = self.writes.last_mut().expect("there is a write");
        write.len += len;
        if !payload.is_empty() {
            write.data.push(self.arena.split().freeze());
            write.data.push(payload);
        }
    }

    /// Gives the headers in the buffer to the last write.
    fn flush(&mut self) {
        if !self.arena.is_empty()
            && let Some(write) = self.writes.last_mut()
        {
            write.data.push(self.arena.split().freeze());
        }
    }
}
