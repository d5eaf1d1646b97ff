//! Checks a run of small frames with two header CRCs, instead of one for each frame.
//!
//! For a tiny payload, the header's CRC takes as long as the payload's. But the frames between two checked headers are
//! predictable: each repeats the CRC of the one before it, has the same kind and term, and has the next index and
//! sequence. Its payload's CRC confirms its length. Only `synced_through` stays unchecked, which no reader uses.
//! Recovery and the scrub check every header.

use std::ops::Range;

use crate::segment::frame::{FRAME_HEADER_LEN, FRAME_MAGIC, FrameHeader, SegmentHasher, u32_at, u64_at};

/// The limits of a run.
pub(super) struct Wanted {
    pub(super) frames: u64,
    /// For all payloads together.
    pub(super) bytes: u64,
    /// Each payload is shorter.
    pub(super) payload_len: usize,
}

/// Frames whose headers are right, and whose payloads are not checked yet.
pub(super) struct Run<'a> {
    bytes: &'a [u8],
    at: usize,
    end: usize,
    /// The header of the last frame.
    pub(super) last: FrameHeader,
}

impl<'a> Run<'a> {
    /// Finds the frames that follow the checked header `previous`. They begin at position `at` of `bytes`, which is
    /// `offset` in the file. `None` if there is no such frame, or if the header of the last one is damaged.
    pub(super) fn after(
        previous: &FrameHeader,
        bytes: &'a [u8],
        (at, offset): (usize, u64),
        hasher: &SegmentHasher,
        wanted: Wanted,
    ) -> Option<Self> {
        let mut chain = previous.crc;
        let mut room = wanted.bytes;
        let mut last_at = None;
        let mut end = at;

        for nth in 1..=wanted.frames {
            let Some(header) = bytes[end..].first_chunk::<FRAME_HEADER_LEN>() else { break };
            let len = u32_at(header, 8) as usize;
            let fits =
                len < wanted.payload_len && len as u64 <= room && end + FRAME_HEADER_LEN + len <= bytes.len();
            if !fits || !continues(header, previous, nth, chain) {
                break;
            }

            chain = u32_at(header, 52);
            room -= len as u64;
            last_at = Some(end);
            end += FRAME_HEADER_LEN + len;
        }

        let last_at = last_at?;
        let last =
            FrameHeader::decode_with(&bytes[last_at..], hasher, offset + (last_at - at) as u64).ok()?;
        Some(Self { bytes, at, end, last })
    }

    /// The place of the next payload in the bytes. `None` at the end of the run, and at a payload with a wrong CRC.
    #[inline]
    pub(super) fn next_checked(&mut self, hasher: &SegmentHasher) -> Option<Range<usize>> {
        let header = self.bytes[self.at..self.end].first_chunk::<FRAME_HEADER_LEN>()?;
        let start = self.at + FRAME_HEADER_LEN;
        let payload = start..start + u32_at(header, 8) as usize;

        (hasher.payload_crc(&self.bytes[payload.clone()]) == u32_at(header, 12)).then(|| {
            self.at = payload.end;
            payload
        })
    }
}

/// Whether this is the header of the `nth` frame after `checked`. `chain` is the CRC of the frame before it.
#[inline]
fn continues(header: &[u8; FRAME_HEADER_LEN], checked: &FrameHeader, nth: u64, chain: u32) -> bool {
    header[..4] == FRAME_MAGIC
        && u32_at(header, 4) == u32::from(checked.kind.code())
        && u64_at(header, 16) == checked.term.as_u64()
        && u64_at(header, 24) == checked.index.as_u64().wrapping_add(nth)
        && u64_at(header, 32) == checked.sequence.wrapping_add(nth)
        && u32_at(header, 48) == chain
}
