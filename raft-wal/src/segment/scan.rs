//! Reads the segments of a group from start to end, and searches damaged ones for intact records.
//!
//! It reads 1 MiB at a time, and keeps only payloads that are small. So its memory does not depend on the files.

use std::io;
use std::path::Path;

use raft_core::LogIndex;
use rustix::io::Errno;

use crate::disk::fs::Fs;
use crate::disk::layout;
use crate::error::{Damage, Misplaced, SegmentName};
use crate::segment::frame::{
    self, FRAME_HEADER_LEN, FRAME_MAGIC, FrameHeader, Link, SEGMENT_HEADER_LEN, SegmentHeader,
};
use crate::segment::index::SegmentFile;

/// The size of one read, in bytes.
pub(crate) const PIECE: usize = 1024 * 1024;

/// The files in a group's directory. Those with other names are ignored.
#[derive(Debug, Default)]
pub(crate) struct Names {
    pub(crate) has_dir: bool,
    /// The numbers of the segments, sorted.
    pub(crate) segments: Vec<u64>,
    /// The last entries of the states, sorted.
    pub(crate) states: Vec<LogIndex>,
}

pub(crate) fn list(fs: &dyn Fs, group_dir: &Path) -> io::Result<Names> {
    match fs.list(group_dir) {
        Ok(names) => Ok(Names {
            has_dir: true,
            segments: names.iter().filter_map(|name| layout::parse_segment(name)).collect(),
            states: names.iter().filter_map(|name| layout::parse_state(name)).collect(),
        }),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Names::default()),
        Err(error) => Err(error),
    }
}

/// Reads the header of a segment, and checks that it belongs there.
pub(crate) fn header(
    fs: &dyn Fs,
    path: &Path,
    expected: SegmentName,
) -> io::Result<Result<SegmentHeader, Damage>> {
    let bytes = match fs.read_at(path, 0, SEGMENT_HEADER_LEN) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Err(Damage::Missing)),
        Err(error) => return damage_of(error).map(Err),
    };
    Ok(SegmentHeader::decode(&bytes).and_then(|header| {
        let SegmentHeader { disk, group, life, number, .. } = header;
        let found = SegmentName { disk, group, life, number };
        if found == expected {
            Ok(header)
        } else {
            Err(Damage::Misplaced(Box::new(Misplaced { expected, found })))
        }
    }))
}

/// The next part of a segment.
#[derive(Debug)]
pub(crate) enum Step {
    /// The segment ends here, after a whole frame.
    End,
    /// The next frame. Its CRCs are correct.
    Frame {
        header: FrameHeader,
        /// The payload, if recovery reads payloads of this kind; otherwise empty.
        payload: Vec<u8>,
    },
    /// The bytes are not the next frame.
    Bad(Damage),
}

/// Reads the frames of one segment in order.
pub(crate) struct Scanner<'a> {
    fs: &'a dyn Fs,
    file: &'a SegmentFile,
    at: u64,
    last: Link,
    /// The end of the file.
    end: u64,
    piece: Vec<u8>,
    piece_start: u64,
}

impl<'a> Scanner<'a> {
    /// Begins at the frame at `at`, which follows the record `last`.
    pub(crate) fn new(fs: &'a dyn Fs, file: &'a SegmentFile, at: u64, last: Link) -> io::Result<Self> {
        let end = fs.len(&file.path)?;
        Ok(Self { fs, file, at, last, end, piece: Vec::new(), piece_start: 0 })
    }

    pub(crate) fn step(&mut self) -> io::Result<Step> {
        if self.at == self.end {
            return Ok(Step::End);
        }
        let room = self.end.saturating_sub(self.at);
        let (seed, offset) = (self.file.seed, self.at);
        let header = match self.bytes(offset, (FRAME_HEADER_LEN as u64).min(room) as usize)? {
            bytes if bytes.len() == FRAME_HEADER_LEN => FrameHeader::decode(bytes, seed, offset),
            bytes => Err(Damage::Short { expected: FRAME_HEADER_LEN as u64, found: bytes.len() as u64 }),
        };
        let header = match header.and_then(|header| header.follows(self.last).map(|()| header)) {
            Ok(header) => header,
            Err(damage) => return Ok(Step::Bad(damage)),
        };
        if header.frame_len() > room {
            return Ok(Step::Bad(Damage::Short { expected: header.frame_len(), found: room }));
        }
        let read_max = frame::read_max(header.kind);
        if read_max.is_some_and(|max| header.payload_len as usize > max) {
            let expected = "a shorter payload";
            return Ok(Step::Bad(Damage::Impossible { expected, index: header.index, term: header.term }));
        }
        let mut payload = Vec::new();
        let mut hasher = crc32fast::Hasher::new();
        let mut at = self.at + FRAME_HEADER_LEN as u64;
        let end = self.at + header.frame_len();
        while at < end {
            let bytes = self.bytes(at, (end - at).min(PIECE as u64) as usize)?;
            if bytes.is_empty() {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            hasher.update(bytes);
            if read_max.is_some() {
                payload.extend_from_slice(bytes);
            }
            at += bytes.len() as u64;
        }
        let found = hasher.finalize();
        if found != header.payload_crc {
            return Ok(Step::Bad(Damage::PayloadCrc { expected: header.payload_crc, found }));
        }
        self.at = end;
        self.last = header.link();
        Ok(Step::Frame { header, payload })
    }

    /// The `len` bytes at `offset`, at most 1 MiB. Fewer at the end of the file.
    fn bytes(&mut self, offset: u64, len: usize) -> io::Result<&[u8]> {
        let held = self.piece_start..self.piece_start + self.piece.len() as u64;
        if offset < held.start || offset + len as u64 > held.end {
            self.piece = self.fs.read_at(&self.file.path, offset, PIECE)?;
            self.piece_start = offset;
        }
        let from = (offset - self.piece_start) as usize;
        let to = (from + len).min(self.piece.len());
        Ok(&self.piece[from..to])
    }
}

/// Calls `each` for every intact frame header from `from` to the end of the file. A header may begin at any byte,
/// because the frames before it may be damaged.
pub(crate) fn search(
    fs: &dyn Fs,
    file: &SegmentFile,
    from: u64,
    mut each: impl FnMut(u64, FrameHeader),
) -> io::Result<()> {
    let mut start = from;
    loop {
        let piece = fs.read_at(&file.path, start, PIECE)?;
        let mut at = 0;
        while let Some(step) = piece[at..].iter().position(|byte| *byte == FRAME_MAGIC[0]) {
            at += step;
            if let Ok(header) = FrameHeader::decode(&piece[at..], file.seed, start + at as u64) {
                each(start + at as u64, header);
            }
            at += 1;
        }
        if piece.len() < PIECE {
            return Ok(());
        }
        start += (PIECE - FRAME_HEADER_LEN + 1) as u64;
    }
}

/// Turns an error of the disk into damage. An error that says nothing about the bytes, such as too many open files, is
/// returned as it is.
pub(crate) fn damage_of(error: io::Error) -> Result<Damage, io::Error> {
    if is_damage(&error) {
        return Ok(Damage::Unreadable { errno: Errno::from_io_error(&error).map(Errno::raw_os_error) });
    }
    Err(error)
}

/// Whether an error says something about the bytes on the disk.
pub(crate) fn is_damage(error: &io::Error) -> bool {
    const NO_DAMAGE: [Errno; 11] = [
        Errno::AGAIN,
        Errno::MFILE,
        Errno::NFILE,
        Errno::NOMEM,
        Errno::ACCESS,
        Errno::PERM,
        Errno::NOSPC,
        Errno::DQUOT,
        Errno::ROFS,
        Errno::STALE,
        Errno::TIMEDOUT,
    ];
    !Errno::from_io_error(error).is_some_and(|errno| NO_DAMAGE.contains(&errno))
}
