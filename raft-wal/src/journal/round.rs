//! The bytes of a round: a header, a list of changes, and data for segments.
//!
//! Header and changes are written twice, in different blocks, so a bad sector cannot destroy both. The data follows the
//! first copy. Each block after the first one begins with zeros, so no data can be taken for a header.
//! `docs/internals/formats/journal.md` has a drawing.

use std::ops::Range;

use bytes::Bytes;
use raft_core::DiskId;

use crate::segment::frame::{u16_at, u32_at, u64_at, u128_at};

/// Each copy begins at a multiple of this, in bytes.
pub(crate) const BLOCK: usize = 4096;
const HEADER_LEN: usize = 64;
const MAGIC: [u8; 4] = *b"FLj\x93";
pub(crate) const VERSION: u16 = 2;
/// The first bytes of each block that does not begin with a header.
const CONTINUED: [u8; 4] = [0; 4];
/// Flag: this is the second copy.
const SECOND: u16 = 1;
/// Flag: the process exited cleanly after this round.
const CLEAN: u16 = 2;

/// The file that a round is in. It is part of the CRC, so that the round does not count anywhere else.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Home {
    Journal(usize),
    Checkpoint,
}

impl Home {
    fn crc(self, offset: usize, bytes: &[u8]) -> u32 {
        let file = match self {
            Self::Journal(nth) => nth as u64,
            Self::Checkpoint => 2,
        };
        let mut hasher = crc32fast::Hasher::new();
        hasher.update(&file.to_le_bytes());
        hasher.update(&(offset as u64).to_le_bytes());
        hasher.update(bytes);
        hasher.finalize()
    }
}

/// The facts about a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Head {
    pub(crate) disk: DiskId,
    /// Counted over the life of the disk, without gaps. A round is written only when the one before it is durable.
    pub(crate) number: u64,
    /// See [`crate::Wal::marks`].
    pub(crate) marks: u64,
    /// Whether the process exited cleanly after this round.
    pub(crate) is_clean: bool,
}

/// A copy of a round whose header is intact.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Round {
    pub(crate) head: Head,
    pub(crate) version: u16,
    /// The first byte of the round, and the end of its second copy.
    pub(crate) start: usize,
    pub(crate) end: usize,
    /// The first byte of this copy.
    copy: usize,
    changes_len: usize,
    changes_crc: u32,
    data_len: usize,
}

/// The length of a header and `content` bytes after it, up to the end of the last block.
fn copy_len(content: usize) -> usize {
    let rest = content.saturating_sub(BLOCK - HEADER_LEN);
    BLOCK * (1 + rest.div_ceil(BLOCK - CONTINUED.len()))
}

/// The length of a round.
pub(crate) fn len(changes: usize, data: usize) -> usize {
    copy_len(changes + data) + copy_len(changes)
}

/// The pieces of a write, in blocks.
struct Blocks {
    out: Vec<Bytes>,
    /// The bytes that are left in the present block.
    room: usize,
}

impl Blocks {
    fn begin(&mut self, header: Bytes) {
        self.out.push(header);
        self.room = BLOCK - HEADER_LEN;
    }

    fn push(&mut self, mut bytes: Bytes) {
        while !bytes.is_empty() {
            if self.room == 0 {
                self.out.push(Bytes::from_static(&CONTINUED));
                self.room = BLOCK - CONTINUED.len();
            }
            let part = bytes.split_to(self.room.min(bytes.len()));
            self.room -= part.len();
            self.out.push(part);
        }
    }

    fn pad(&mut self) {
        static ZEROS: [u8; BLOCK] = [0; BLOCK];
        self.out.push(Bytes::from_static(&ZEROS[..std::mem::take(&mut self.room)]));
    }
}

/// Encodes a round for `offset` of a file, in pieces. Copies no data.
pub(crate) fn encode(
    head: &Head,
    changes: Vec<u8>,
    data: Vec<Bytes>,
    home: Home,
    offset: usize,
) -> Vec<Bytes> {
    let data_len: usize = data.iter().map(Bytes::len).sum();
    let first_len = copy_len(changes.len() + data_len);
    let changes_crc = crc32fast::hash(&changes);
    let header = |flag: u16, offset: usize| {
        let mut out = [0; HEADER_LEN];
        let flags = flag | if head.is_clean { CLEAN } else { 0 };
        out[0..4].copy_from_slice(&MAGIC);
        out[4..6].copy_from_slice(&VERSION.to_le_bytes());
        out[6..8].copy_from_slice(&flags.to_le_bytes());
        out[8..16].copy_from_slice(&head.number.to_le_bytes());
        out[16..24].copy_from_slice(&head.marks.to_le_bytes());
        out[24..40].copy_from_slice(&head.disk.as_u128().to_le_bytes());
        out[40..48].copy_from_slice(&(changes.len() as u64).to_le_bytes());
        out[48..52].copy_from_slice(&changes_crc.to_le_bytes());
        out[52..60].copy_from_slice(&(data_len as u64).to_le_bytes());
        let crc = home.crc(offset, &out[..60]);
        out[60..64].copy_from_slice(&crc.to_le_bytes());
        out
    };
    // The headers share the buffer of the changes.
    let (headers, mut buffer) = ([header(0, offset), header(SECOND, offset + first_len)], changes);
    buffer.extend_from_slice(headers.as_flattened());
    let mut changes = Bytes::from(buffer);
    let second = changes.split_off(changes.len() - HEADER_LEN);
    let first = changes.split_off(changes.len() - HEADER_LEN);
    let mut blocks = Blocks { out: Vec::with_capacity(data.len() + 6 + 2 * (data_len / BLOCK)), room: 0 };
    blocks.begin(first);
    blocks.push(changes.clone());
    data.into_iter().for_each(|piece| blocks.push(piece));
    blocks.pad();
    blocks.begin(second);
    blocks.push(changes);
    blocks.pad();
    blocks.out
}

impl Round {
    /// Decodes the header in `block`, which is at `offset` of its file. `None` if the header is not intact.
    pub(super) fn decode(block: &[u8], home: Home, offset: usize) -> Option<Self> {
        let header = block.get(..HEADER_LEN)?;
        if header[..4] != MAGIC || u32_at(header, 60) != home.crc(offset, &header[..60]) {
            return None;
        }
        let flags = u16_at(header, 6);
        // No disk counts that far, and counting on could overflow.
        let count = |at| Some(u64_at(header, at)).filter(|count| *count < 10_u64.pow(18));
        let head = Head {
            disk: DiskId::new(u128_at(header, 24)),
            number: count(8)?,
            marks: count(16)?,
            is_clean: flags & CLEAN != 0,
        };
        let len = |at| usize::try_from(u64_at(header, at)).ok().filter(|len| *len < 1 << 40);
        let (changes_len, data_len) = (len(40)?, len(52)?);
        let first_len = copy_len(changes_len + data_len);
        let start = if flags & SECOND == 0 { offset } else { offset.checked_sub(first_len)? };
        Some(Self {
            head,
            version: u16_at(header, 4),
            start,
            end: start + first_len + copy_len(changes_len),
            copy: offset,
            changes_len,
            changes_crc: u32_at(header, 48),
            data_len,
        })
    }

    /// The blocks of the file that contain the changes of this copy.
    pub(super) fn changes_blocks(&self) -> Range<usize> {
        self.copy..self.copy + copy_len(self.changes_len)
    }

    /// The blocks of the file that contain the data.
    pub(super) fn data_blocks(&self) -> Range<usize> {
        self.start..self.start + copy_len(self.changes_len + self.data_len)
    }

    /// Extracts the changes from [`Round::changes_blocks`]. `None` if their CRC is wrong.
    pub(super) fn changes(&self, blocks: &[u8]) -> Option<Vec<u8>> {
        let changes = content(blocks, 0, self.changes_len)?;
        (crc32fast::hash(&changes) == self.changes_crc).then_some(changes)
    }

    /// Extracts the data for segments from [`Round::data_blocks`], intact or not. The changes contain the CRCs.
    pub(super) fn data(&self, blocks: &[u8]) -> Bytes {
        content(blocks, self.changes_len, self.data_len).unwrap_or_default().into()
    }

    pub(super) fn has_data(&self) -> bool {
        self.data_len > 0
    }
}

/// The bytes after the header with which `blocks` begin, without the zeros between the blocks. Skips the first `skip`
/// bytes. `None` if the blocks end too early.
fn content(blocks: &[u8], skip: usize, len: usize) -> Option<Vec<u8>> {
    let mut at = HEADER_LEN;
    let mut left = skip + len;
    if blocks.len() < at.checked_add(left)? {
        return None;
    }
    let mut out = Vec::with_capacity(left);
    while left > 0 {
        if at.is_multiple_of(BLOCK) {
            at += CONTINUED.len();
        }
        let part = blocks.get(at..)?.get(..left.min(BLOCK - at % BLOCK))?;
        out.extend_from_slice(part);
        (at, left) = (at + part.len(), left - part.len());
    }
    out.drain(..skip);
    Some(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEAD: Head = Head { disk: DiskId::new(5), number: 9, marks: 3, is_clean: true };

    fn numbers(len: usize) -> Bytes {
        (0..len).map(|n| n as u8).collect()
    }

    fn file(changes: &Bytes, data: &[Bytes], offset: usize) -> Vec<u8> {
        let round = encode(&HEAD, changes.to_vec(), data.to_vec(), Home::Journal(1), offset).concat();
        assert_eq!(round.len(), len(changes.len(), data.iter().map(Bytes::len).sum()));
        [vec![0; offset], round, vec![0; 2 * BLOCK]].concat()
    }

    /// All intact headers, of first and second copies.
    fn all(file: &[u8], home: Home) -> impl Iterator<Item = Round> {
        file.chunks(BLOCK).enumerate().filter_map(move |(nth, block)| Round::decode(block, home, nth * BLOCK))
    }

    /// The first copy whose header and changes are intact, with the changes.
    fn complete(file: &[u8], home: Home) -> Option<(Round, Vec<u8>)> {
        all(file, home).find_map(|round| Some((round, round.changes(&file[round.changes_blocks()])?)))
    }

    #[test]
    fn either_copy_of_a_round_is_enough() {
        for len in [0, 10, BLOCK - HEADER_LEN, BLOCK - HEADER_LEN + 1, BLOCK, 3 * BLOCK] {
            for data_len in [0, 100, 2 * BLOCK] {
                let (changes, data) = (numbers(len), numbers(data_len));
                let intact =
                    file(&changes, &[data.slice(..data_len / 3), data.slice(data_len / 3..)], 2 * BLOCK);
                let second = copy_len(len + data_len);
                let end = 2 * BLOCK + second + copy_len(len);
                for damaged in
                    [None, Some(0), Some(30), Some(HEADER_LEN + len / 2), Some(second), Some(second + 30)]
                {
                    let mut bytes = intact.clone();
                    damaged.into_iter().for_each(|at| bytes[2 * BLOCK + at] ^= 4);
                    let (round, found) = complete(&bytes, Home::Journal(1)).unwrap();
                    assert_eq!((round.head, round.start, round.end), (HEAD, 2 * BLOCK, end));
                    assert_eq!(found, changes, "{len} {damaged:?}");
                    if damaged != Some(HEADER_LEN + len / 2) {
                        assert_eq!(round.data(&bytes[round.data_blocks()]), data);
                    }
                }
            }
        }
    }

    #[test]
    fn a_round_counts_only_at_its_own_place() {
        let bytes = file(&numbers(7), &[], BLOCK);
        assert_eq!(all(&bytes, Home::Journal(1)).count(), 2);
        assert_eq!(all(&bytes, Home::Journal(0)).count(), 0);
        assert_eq!(all(&bytes, Home::Checkpoint).count(), 0);
        assert_eq!(all(&bytes[BLOCK..], Home::Journal(1)).count(), 0);
    }

    #[test]
    fn a_round_with_both_copies_damaged_is_not_complete() {
        let mut bytes = file(&numbers(7), &[], 0);
        bytes[HEADER_LEN] ^= 1;
        bytes[BLOCK + HEADER_LEN] ^= 1;
        assert_eq!(all(&bytes, Home::Journal(1)).count(), 2);
        assert_eq!(complete(&bytes, Home::Journal(1)), None);
        bytes[20] ^= 1;
        bytes[BLOCK + 20] ^= 1;
        assert_eq!(all(&bytes, Home::Journal(1)).count(), 0);
    }

    #[test]
    fn data_that_looks_like_a_round_is_none() {
        // A client could send the bytes of a round that fit the place at which its record arrives in the journal.
        let forged =
            |at: usize| encode(&HEAD, numbers(7).to_vec(), Vec::new(), Home::Journal(1), at).concat();
        let before = BLOCK - HEADER_LEN;
        let data = [vec![0; before], forged(BLOCK), forged(3 * BLOCK)].concat();
        let bytes = file(&Bytes::new(), &[data.into()], 0);
        assert!(all(&bytes, Home::Journal(1)).all(|round| round.start == 0));
    }
}
