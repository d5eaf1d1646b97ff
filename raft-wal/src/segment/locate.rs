//! Finds an entry in a segment without an index.
//!
//! The CRC of a frame header covers its place, so a header can be recognized from any byte on. The search guesses where
//! the entry is, looks for the next frame there, and guesses again. A few reads find an entry in a segment of any size.

use std::io;

use raft_core::LogIndex;

use crate::disk::fs::Fs;
use crate::error::Damage;
use crate::segment::frame::{FRAME_HEADER_LEN, FRAME_MAGIC, FrameHeader};
use crate::segment::index::SegmentFile;
use crate::segment::places::Place;
use crate::segment::window::Window;

/// The search ends when the entry is at most this many bytes away. It then goes from frame to frame.
const NEAR: u64 = 128 * 1024;
/// The size of one read that looks for a frame, in bytes.
const PIECE: usize = 32 * 1024;

/// The reason why the way to an entry ends, and the offset of the frame at fault.
pub(crate) type Broken = (u64, Damage);

/// Finds the place of entry `wanted`. `from` is a known place before it, and `last` the last entry of the segment.
pub(crate) fn find(
    fs: &dyn Fs,
    file: &SegmentFile,
    window: &mut Window,
    from: Place,
    wanted: LogIndex,
    last: LogIndex,
) -> io::Result<Result<u64, Broken>> {
    let mut low = from;
    if wanted > low.index {
        window.may_wait()?;
        // Entry `high.index` begins at `high.offset` or after it.
        let end = fs.len(&file.path)?;
        let mut high = Place { index: last.next(), offset: end, ..from };
        let mut halves = false;
        while low.index < wanted && high.offset.saturating_sub(low.offset) > NEAR {
            let span = high.offset - low.offset;
            let (part, whole) = (wanted.since(low.index), high.index.since(low.index));
            let guess = (u128::from(span) * u128::from(part) / u128::from(whole.max(1))) as u64;
            // Every other step halves the distance, so entries of very different sizes do not matter.
            let ahead = if halves { span / 2 } else { guess.saturating_sub(NEAR / 2) };
            halves = !halves;
            let at = low.offset + ahead.clamp(1, span - 1);
            match next_frame(fs, file, at, high.offset, end)? {
                Some((offset, index)) if index <= wanted => low = Place { index, offset, ..low },
                Some((_, index)) => high = Place { index: index.min(high.index), offset: at, ..high },
                None => high.offset = at,
            }
        }
    }
    let (mut index, mut offset) = (low.index, low.offset);
    while index < wanted {
        let bytes = window.get(fs, file, offset, FRAME_HEADER_LEN as u64, PIECE as u64)?;
        let damage = match FrameHeader::decode(&bytes, file.seed, offset) {
            Ok(header) if header.index == index => {
                offset += header.frame_len();
                index = index.next();
                continue;
            }
            Ok(header) => unexpected(&header),
            Err(damage) => damage,
        };
        // The entry may lie behind the damage.
        let end = fs.len(&file.path)?;
        match next_frame(fs, file, offset + 1, end, end)? {
            Some((found, next)) if next <= wanted => (offset, index) = (found, next),
            _ => return Ok(Err((offset, damage))),
        }
    }
    Ok(Ok(offset))
}

pub(crate) fn unexpected(header: &FrameHeader) -> Damage {
    Damage::Impossible { expected: "the next entry", index: header.index, term: header.term }
}

/// The first frame that begins at `from` or after it, and before `end`: its offset and its entry.
fn next_frame(
    fs: &dyn Fs,
    file: &SegmentFile,
    from: u64,
    end: u64,
    file_end: u64,
) -> io::Result<Option<(u64, LogIndex)>> {
    let mut start = from;
    while start < end {
        let piece = fs.read_at(&file.path, start, PIECE)?;
        let starts = piece.iter().enumerate().filter(|(_, byte)| **byte == FRAME_MAGIC[0]);
        for (nth, _) in starts {
            let offset = start + nth as u64;
            if let Ok(header) = FrameHeader::decode(&piece[nth..], file.seed, offset)
                && (offset + header.frame_len() == file_end || is_followed(fs, file, offset, &header)?)
            {
                return Ok((offset < end).then_some((offset, header.index)));
            }
        }
        if piece.len() < PIECE {
            break;
        }
        start += (PIECE - FRAME_HEADER_LEN + 1) as u64;
    }
    Ok(None)
}

/// Whether another frame follows this one. A payload that looks like a frame does not pass.
fn is_followed(fs: &dyn Fs, file: &SegmentFile, offset: u64, header: &FrameHeader) -> io::Result<bool> {
    let end = offset + header.frame_len();
    let bytes = fs.read_at(&file.path, end, FRAME_HEADER_LEN)?;
    Ok(FrameHeader::decode(&bytes, file.seed, end).is_ok_and(|next| next.follows(header.link()).is_ok()))
}
