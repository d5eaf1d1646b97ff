//! Reads a damaged log entry by entry, and continues after the damage.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use raft_core::{LogId, LogIndex};

use crate::disk::fs::Fs;
use crate::entry::Entry;
use crate::payload::Payload;
use crate::segment::frame::{FRAME_HEADER_LEN, FRAME_MAGIC, FrameHeader, SEGMENT_HEADER_LEN};
use crate::segment::index::{SegmentFile, Shared};
use crate::segment::scan::{self, PIECE};

/// A disk fails to read whole blocks of this size.
const BLOCK: u64 = 4096;

/// The most bytes that a lost entry keeps of its payload.
const REMAINS: usize = 128;

/// One entry of a log that may be damaged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Salvaged {
    /// Its CRCs are correct.
    Intact(Entry),
    /// It is damaged or missing.
    Lost {
        /// Its term and index.
        id: LogId,
        /// Up to 128 bytes from the start of its payload, any of which may be wrong. Empty if their place is unknown.
        remains: Bytes,
    },
}

impl Salvaged {
    /// The term and index of the entry.
    pub fn id(&self) -> LogId {
        match self {
            Self::Intact(Entry { id, .. }) | Self::Lost { id, .. } => *id,
        }
    }
}

/// The frames of a segment file whose headers are intact.
pub(crate) struct Frames {
    fs: Arc<dyn Fs>,
    file: SegmentFile,
    len: u64,
    /// Where the search for the next header begins.
    at: u64,
    piece: Bytes,
    piece_start: u64,
}

impl Frames {
    /// A missing file has no frames.
    pub(crate) fn open(fs: Arc<dyn Fs>, file: SegmentFile) -> io::Result<Self> {
        let len = fs.len(&file.path).or_else(|error| scan::damage_of(error).map(|_| 0))?;
        Ok(Self { fs, file, len, at: SEGMENT_HEADER_LEN as u64, piece: Bytes::new(), piece_start: 0 })
    }

    /// Advances to the next intact header, and returns it.
    pub(crate) fn peek(&mut self) -> io::Result<Option<FrameHeader>> {
        while self.at < self.len {
            let bytes = self.bytes(self.at, FRAME_HEADER_LEN)?;
            if let Ok(header) = FrameHeader::decode(&bytes, self.file.seed, self.at) {
                return Ok(Some(header));
            }

            let skipped = bytes.iter().skip(1).take_while(|byte| **byte != FRAME_MAGIC[0]).count();
            self.at += 1 + skipped as u64;
        }
        Ok(None)
    }

    pub(crate) fn skip(&mut self, header: &FrameHeader) {
        self.at += header.frame_len();
    }

    /// Reads the frame whose header [`Self::peek`] has returned.
    pub(crate) fn take(&mut self, header: &FrameHeader) -> io::Result<Salvaged> {
        let bytes = self.bytes(self.at + FRAME_HEADER_LEN as u64, header.payload_len as usize)?;
        let entry = match Payload::verify(bytes, header.payload_crc) {
            Ok(payload) => Salvaged::Intact(Entry { id: header.id(), kind: header.kind, payload }),
            Err(_) => Salvaged::Lost { id: header.id(), remains: self.remains(self.at)? },
        };

        self.skip(header);
        Ok(entry)
    }

    /// Reads an entry. Each call must name a later entry than the previous call.
    fn find(&mut self, id: LogId) -> io::Result<Salvaged> {
        loop {
            let expected_at = self.at;
            match self.peek()? {
                Some(header) if header.id() == id => return self.take(&header),
                Some(header) if header.index <= id.index => self.skip(&header),
                _ if expected_at == self.at => return Ok(Salvaged::Lost { id, remains: Bytes::new() }),
                _ => return Ok(Salvaged::Lost { id, remains: self.remains(expected_at)? }),
            }
        }
    }

    fn remains(&mut self, frame: u64) -> io::Result<Bytes> {
        Ok(Bytes::copy_from_slice(&self.bytes(frame + FRAME_HEADER_LEN as u64, REMAINS)?))
    }

    /// Returns fewer bytes at the end of the file.
    fn bytes(&mut self, offset: u64, len: usize) -> io::Result<Bytes> {
        let end = self.len.min(offset + len as u64);
        if offset >= end {
            return Ok(Bytes::new());
        }

        if offset < self.piece_start || end > self.piece_start + self.piece.len() as u64 {
            self.piece = self.read(offset, end.max(offset + PIECE as u64).min(self.len))?.into();
            self.piece_start = offset;
        }
        Ok(self.piece.slice((offset - self.piece_start) as usize..(end - self.piece_start) as usize))
    }

    /// Returns zeros for the blocks that the disk cannot read.
    fn read(&self, start: u64, end: u64) -> io::Result<Vec<u8>> {
        let len = (end - start) as usize;
        let middle = (start.midpoint(end) / BLOCK).max(start / BLOCK + 1) * BLOCK;

        let mut bytes = match self.fs.read_at(&self.file.path, start, len) {
            Ok(bytes) => bytes,
            Err(error) if !scan::is_damage(&error) => return Err(error),
            Err(_) if middle < end => [self.read(start, middle)?, self.read(middle, end)?].concat(),
            Err(_) => Vec::new(),
        };
        bytes.resize(len, 0);
        Ok(bytes)
    }
}

/// See [`LogReader::salvage`](crate::LogReader::salvage).
pub(crate) struct Salvage {
    shared: Arc<Shared>,
    next: LogIndex,
    /// The number of the present segment, and its frames.
    segment: Option<(u64, Frames)>,
}

impl Salvage {
    pub(crate) fn new(shared: Arc<Shared>, first: LogIndex) -> Self {
        Self { shared, next: first, segment: None }
    }

    pub(crate) fn step(&mut self) -> io::Result<Option<Salvaged>> {
        let index = self.shared.read();
        let is_kept = !index.is_removed() && self.next > index.runs().before().index;
        let Some(term) = index.runs().term_at(self.next).filter(|_| is_kept) else { return Ok(None) };
        let id = LogId::new(term, self.next);
        self.next = self.next.next();

        if id.index > index.last_in_files() {
            return Ok(index.tail_from(id.index).next().cloned().map(Salvaged::Intact));
        }

        let Some((segment, _)) = index.segment_of(id.index) else { return Ok(None) };
        let life = index.life();
        drop(index);

        let mut frames = match self.segment.take() {
            Some((number, frames)) if number == segment.number => frames,
            _ => Frames::open(self.shared.common.fs.clone(), self.shared.segment_file(life, segment.number))?,
        };
        if frames.at == frames.len {
            // The last segment may have grown since it was opened.
            frames.len = frames.fs.len(&frames.file.path).unwrap_or(frames.len);
        }

        let entry = frames.find(id)?;
        self.segment = Some((segment.number, frames));
        Ok(Some(entry))
    }
}
