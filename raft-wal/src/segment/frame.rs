//! The bytes of a segment: a header, then frames. `docs/internals/formats/segment.md` has drawings.
//!
//! Encoding is private. Decoding is public, so that a simulator can read its disks without trusting the rest of this
//! crate. Decoding never panics, and it allocates nothing for a length that it has not checked.
//!
//! The segment header and all frames are records. Each record has a sequence number, which rises over the life of the
//! group; the CRC of the record before it; and the highest sequence number that was known durable when it was written.
//! The CRC of a record also covers disk, group, segment number and offset. So it is wrong for bytes that were written
//! for another place.

use raft_core::{DiskId, GroupId, LogId, LogIndex, Term};
use serde::{Deserialize, Serialize};

use crate::entry::EntryKind;
use crate::error::Damage;
use crate::segment::membership::MAX_MEMBERSHIP_BYTES;

/// The length of a frame header in bytes. The payload follows it, then the next frame.
pub const FRAME_HEADER_LEN: usize = 56;
/// The length of a segment header in bytes. The first frame follows it.
pub const SEGMENT_HEADER_LEN: usize = 96;
/// The longest note of a group, inclusive.
pub const MAX_NOTE_BYTES: usize = 1024;

const SEGMENT_MAGIC: [u8; 8] = *b"FLOTLOG\0";
pub(crate) const FRAME_MAGIC: [u8; 4] = *b"FLf\x91";
const VERSION: u32 = 3;

/// The start value of all CRCs in one segment. It depends on the disk, the group with its life, and the segment number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Seed(u32);

impl Seed {
    /// The seed of segment `number` (from 1) of a group on a disk. `life` counts how often the group was created there.
    pub fn new(disk: DiskId, group: GroupId, life: u32, number: u64) -> Self {
        let mut hasher = crc32fast::Hasher::new();
        hasher.update(&disk.as_u128().to_le_bytes());
        hasher.update(&group.as_u64().to_le_bytes());
        hasher.update(&life.to_le_bytes());
        hasher.update(&number.to_le_bytes());
        Self(hasher.finalize())
    }

    fn crc(self, offset: u64, bytes: &[u8]) -> u32 {
        self.hasher().crc(offset, bytes)
    }

    pub(crate) fn hasher(self) -> SegmentHasher {
        SegmentHasher(crc32fast::Hasher::new_with_initial(self.0))
    }
}

/// Computes the CRCs of one segment. Creating a hasher looks up the CPU's features, so a read creates only one.
pub(crate) struct SegmentHasher(crc32fast::Hasher);

impl SegmentHasher {
    /// The CRC of the record at `offset`.
    #[inline]
    fn crc(&self, offset: u64, bytes: &[u8]) -> u32 {
        let mut hasher = self.0.clone();
        hasher.update(&offset.to_le_bytes());
        hasher.update(bytes);
        hasher.finalize()
    }

    /// The CRC of a payload, which does not depend on the seed.
    #[inline]
    pub(crate) fn payload_crc(&self, payload: &[u8]) -> u32 {
        let mut hasher = self.0.clone();
        hasher.reset();
        hasher.update(payload);
        hasher.finalize()
    }
}

pub(crate) fn u16_at(bytes: &[u8], at: usize) -> u16 {
    let mut out = [0; 2];
    out.copy_from_slice(&bytes[at..at + 2]);
    u16::from_le_bytes(out)
}

#[inline]
pub(crate) fn u32_at(bytes: &[u8], at: usize) -> u32 {
    let mut out = [0; 4];
    out.copy_from_slice(&bytes[at..at + 4]);
    u32::from_le_bytes(out)
}

#[inline]
pub(crate) fn u64_at(bytes: &[u8], at: usize) -> u64 {
    let mut out = [0; 8];
    out.copy_from_slice(&bytes[at..at + 8]);
    u64::from_le_bytes(out)
}

pub(crate) fn u128_at(bytes: &[u8], at: usize) -> u128 {
    let mut out = [0; 16];
    out.copy_from_slice(&bytes[at..at + 16]);
    u128::from_le_bytes(out)
}

/// The first record of a segment. It also says where the log before it ends: at `previous_end` of the segment
/// `previous`, and before the entry `next_index`. Nothing after that counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentHeader {
    /// The disk that the segment was written on.
    pub disk: DiskId,
    /// The group that the segment belongs to.
    pub group: GroupId,
    /// How often the group had been created on this disk.
    pub life: u32,
    /// The number of the segment, from 1. The numbers of a group rise, but may have gaps.
    pub number: u64,
    /// The index of the next entry. Earlier segments may hold an entry with this index, which was dropped then.
    pub next_index: LogIndex,
    /// The segment that was written before this one; 0 in the first one.
    pub previous: u64,
    /// The end of that segment, exclusive, in bytes from its start; 0 in the first one.
    pub previous_end: u64,
    /// The sequence number of this record.
    pub sequence: u64,
    /// The last record that was known durable when this one was written.
    pub synced_through: u64,
    /// The CRC of the previous record; 0 in the first one.
    pub chain: u32,
    /// The CRC of this record. Decoding sets it; encoding ignores it.
    pub crc: u32,
}

impl SegmentHeader {
    /// This record, as the next one refers to it.
    pub(crate) fn link(&self) -> Link {
        Link { sequence: self.sequence, crc: self.crc }
    }

    /// The seed of the frames in this segment.
    pub fn seed(&self) -> Seed {
        Seed::new(self.disk, self.group, self.life, self.number)
    }

    /// Encodes the header. Returns its bytes and its CRC.
    pub(crate) fn encode(&self) -> ([u8; SEGMENT_HEADER_LEN], u32) {
        let mut out = [0; SEGMENT_HEADER_LEN];
        out[0..8].copy_from_slice(&SEGMENT_MAGIC);
        out[8..12].copy_from_slice(&VERSION.to_le_bytes());
        out[12..16].copy_from_slice(&self.life.to_le_bytes());
        out[16..32].copy_from_slice(&self.disk.as_u128().to_le_bytes());
        out[32..40].copy_from_slice(&self.group.as_u64().to_le_bytes());
        out[40..48].copy_from_slice(&self.number.to_le_bytes());
        out[48..56].copy_from_slice(&self.next_index.as_u64().to_le_bytes());
        out[56..64].copy_from_slice(&self.previous.to_le_bytes());
        out[64..72].copy_from_slice(&self.previous_end.to_le_bytes());
        out[72..80].copy_from_slice(&self.sequence.to_le_bytes());
        out[80..88].copy_from_slice(&self.synced_through.to_le_bytes());
        out[88..92].copy_from_slice(&self.chain.to_le_bytes());
        let crc = self.seed().crc(0, &out[..92]);
        out[92..96].copy_from_slice(&crc.to_le_bytes());
        (out, crc)
    }

    /// Decodes the first [`SEGMENT_HEADER_LEN`] bytes of a segment file. The caller must check that disk, group and
    /// number are the expected ones.
    ///
    /// # Errors
    /// Why the bytes are not a valid header.
    pub fn decode(bytes: &[u8]) -> Result<Self, Damage> {
        let found = bytes.len() as u64;
        let Some(bytes) = bytes.get(..SEGMENT_HEADER_LEN) else {
            return Err(Damage::Short { expected: SEGMENT_HEADER_LEN as u64, found });
        };
        if bytes[..8] != SEGMENT_MAGIC {
            return Err(Damage::Magic {
                expected: u64::from_le_bytes(SEGMENT_MAGIC),
                found: u64_at(bytes, 0),
            });
        }
        let header = Self {
            disk: DiskId::new(u128_at(bytes, 16)),
            group: GroupId::from_u64(u64_at(bytes, 32)),
            life: u32_at(bytes, 12),
            number: u64_at(bytes, 40),
            next_index: LogIndex::new(u64_at(bytes, 48)),
            previous: u64_at(bytes, 56),
            previous_end: u64_at(bytes, 64),
            sequence: u64_at(bytes, 72),
            synced_through: u64_at(bytes, 80),
            chain: u32_at(bytes, 88),
            crc: u32_at(bytes, 92),
        };
        let expected = header.seed().crc(0, &bytes[..92]);
        if expected != header.crc {
            return Err(Damage::HeaderCrc { expected, found: header.crc });
        }
        if u32_at(bytes, 8) != VERSION {
            return Err(Damage::Version { expected: VERSION, found: u32_at(bytes, 8) });
        }
        Ok(header)
    }
}

/// The longest payload of this kind, in bytes, if recovery reads such payloads; otherwise `None`.
pub(crate) fn read_max(kind: EntryKind) -> Option<usize> {
    (kind == EntryKind::Membership).then_some(MAX_MEMBERSHIP_BYTES)
}

/// The header of a frame. Each frame holds one entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FrameHeader {
    /// How to read the payload.
    pub kind: EntryKind,
    /// The length of the payload in bytes.
    pub payload_len: u32,
    /// The CRC-32 (IEEE) of the payload alone.
    pub payload_crc: u32,
    /// The term of the entry.
    pub term: Term,
    /// The index of the entry.
    pub index: LogIndex,
    /// The sequence number of this record.
    pub sequence: u64,
    /// The last record that was known durable when this one was written.
    pub synced_through: u64,
    /// The CRC of the previous record.
    pub chain: u32,
    /// The CRC of this record. Decoding sets it; encoding ignores it.
    pub crc: u32,
}

impl FrameHeader {
    /// Term and index of the entry.
    pub fn id(&self) -> LogId {
        LogId::new(self.term, self.index)
    }

    /// This record, as the next one refers to it.
    pub(crate) fn link(&self) -> Link {
        Link { sequence: self.sequence, crc: self.crc }
    }

    /// The length of header and payload together, in bytes.
    pub fn frame_len(&self) -> u64 {
        FRAME_HEADER_LEN as u64 + u64::from(self.payload_len)
    }

    /// Encodes the header for a frame at `offset` of its segment. Returns its bytes and its CRC.
    pub(crate) fn encode(&self, seed: Seed, offset: u64) -> ([u8; FRAME_HEADER_LEN], u32) {
        let mut out = [0; FRAME_HEADER_LEN];
        out[0..4].copy_from_slice(&FRAME_MAGIC);
        out[4] = self.kind.code();
        // 5 is for flags, 6..8 is reserved.
        out[8..12].copy_from_slice(&self.payload_len.to_le_bytes());
        out[12..16].copy_from_slice(&self.payload_crc.to_le_bytes());
        out[16..24].copy_from_slice(&self.term.as_u64().to_le_bytes());
        out[24..32].copy_from_slice(&self.index.as_u64().to_le_bytes());
        out[32..40].copy_from_slice(&self.sequence.to_le_bytes());
        out[40..48].copy_from_slice(&self.synced_through.to_le_bytes());
        out[48..52].copy_from_slice(&self.chain.to_le_bytes());
        let crc = seed.crc(offset, &out[..52]);
        out[52..56].copy_from_slice(&crc.to_le_bytes());
        (out, crc)
    }

    /// Decodes the header of a frame at `offset` of its segment from the first [`FRAME_HEADER_LEN`] of `bytes`. The
    /// caller must check that the record follows the one before it.
    ///
    /// # Errors
    /// Why the bytes are not a valid header. Only with [`Damage::Unknown`] is the CRC correct.
    pub fn decode(bytes: &[u8], seed: Seed, offset: u64) -> Result<Self, Damage> {
        Self::decode_with(bytes, &seed.hasher(), offset)
    }

    /// Like [`FrameHeader::decode`], for a caller that decodes many frames of a segment.
    #[inline]
    pub(crate) fn decode_with(bytes: &[u8], hasher: &SegmentHasher, offset: u64) -> Result<Self, Damage> {
        let found = bytes.len() as u64;
        let Some(bytes) = bytes.get(..FRAME_HEADER_LEN) else {
            return Err(Damage::Short { expected: FRAME_HEADER_LEN as u64, found });
        };
        if bytes[..4] != FRAME_MAGIC {
            return Err(Damage::Magic {
                expected: u64::from(u32::from_le_bytes(FRAME_MAGIC)),
                found: u64::from(u32_at(bytes, 0)),
            });
        }
        let expected = hasher.crc(offset, &bytes[..52]);
        let found = u32_at(bytes, 52);
        if expected != found {
            return Err(Damage::HeaderCrc { expected, found });
        }
        let flags = u32::from(bytes[5]) | u32::from(u16_at(bytes, 6)) << 8;
        match EntryKind::from_code(bytes[4]) {
            Some(kind) if flags == 0 => Ok(Self::fields(bytes, kind)),
            _ => Err(Damage::Unknown { kind: bytes[4], flags }),
        }
    }

    /// The fields of a header whose CRC may be wrong. `None` if even its kind is unknown.
    pub(crate) fn guess(bytes: &[u8]) -> Option<Self> {
        let bytes = bytes.get(..FRAME_HEADER_LEN)?;
        Some(Self::fields(bytes, EntryKind::from_code(bytes[4])?))
    }

    fn fields(bytes: &[u8], kind: EntryKind) -> Self {
        Self {
            kind,
            payload_len: u32_at(bytes, 8),
            payload_crc: u32_at(bytes, 12),
            term: Term::new(u64_at(bytes, 16)),
            index: LogIndex::new(u64_at(bytes, 24)),
            sequence: u64_at(bytes, 32),
            synced_through: u64_at(bytes, 40),
            chain: u32_at(bytes, 48),
            crc: u32_at(bytes, 52),
        }
    }

    /// Checks that this record follows `previous`.
    pub(crate) fn follows(&self, previous: Link) -> Result<(), Damage> {
        let expected = previous.sequence + 1;
        if self.sequence != expected {
            return Err(Damage::Sequence { expected, found: self.sequence });
        }
        if self.chain != previous.crc {
            return Err(Damage::Chain { expected: previous.crc, found: self.chain });
        }
        Ok(())
    }
}

/// A record, as the next one refers to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct Link {
    /// The sequence number; 0 before the first record.
    pub(crate) sequence: u64,
    /// The CRC; 0 before the first record.
    pub(crate) crc: u32,
}

/// A frame and its place.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Framed<'a> {
    /// The first byte of the frame, counted from the start of the segment.
    pub offset: u64,
    /// The header.
    pub header: FrameHeader,
    /// The payload of the entry.
    pub payload: &'a [u8],
}

/// Iterates over the frames of a segment in memory. It ends at the end of the segment, or after its first error.
/// Whether an error means a torn write or damage depends on later records and segments, which it does not see.
#[derive(Clone, Debug)]
pub struct Frames<'a> {
    bytes: &'a [u8],
    seed: Seed,
    at: usize,
    last: Link,
    failed: bool,
}

impl<'a> Frames<'a> {
    /// Begins at the first frame of `segment`, a whole segment file. If another segment continues this one, cut the
    /// file at that segment's `previous_end`.
    ///
    /// # Errors
    /// When the segment header is invalid.
    pub fn new(segment: &'a [u8]) -> Result<(SegmentHeader, Self), Damage> {
        let header = SegmentHeader::decode(segment)?;
        let (seed, last) = (header.seed(), header.link());
        let frames = Self { bytes: segment, seed, at: SEGMENT_HEADER_LEN, last, failed: false };
        Ok((header, frames))
    }

    /// The end of the last valid frame, in bytes from the start of the segment.
    pub fn offset(&self) -> u64 {
        self.at as u64
    }

    fn step(&mut self) -> Result<Framed<'a>, Damage> {
        let rest = &self.bytes[self.at..];
        let header = FrameHeader::decode(rest, self.seed, self.at as u64)?;
        header.follows(self.last)?;
        let rest = &rest[FRAME_HEADER_LEN..];
        let Some(payload) = rest.get(..header.payload_len as usize) else {
            return Err(Damage::Short { expected: u64::from(header.payload_len), found: rest.len() as u64 });
        };
        let found = crc32fast::hash(payload);
        if found != header.payload_crc {
            return Err(Damage::PayloadCrc { expected: header.payload_crc, found });
        }
        let framed = Framed { offset: self.at as u64, header, payload };
        self.at += FRAME_HEADER_LEN + payload.len();
        self.last = header.link();
        Ok(framed)
    }
}

impl<'a> Iterator for Frames<'a> {
    type Item = Result<Framed<'a>, Damage>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.failed || self.at == self.bytes.len() {
            return None;
        }
        let result = self.step();
        self.failed = result.is_err();
        Some(result)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn seed() -> Seed {
        Seed::new(DiskId::new(1), GroupId::new(2, 3), 1, 4)
    }

    fn kinds() -> impl Strategy<Value = EntryKind> {
        let all = [EntryKind::Noop, EntryKind::Command, EntryKind::Batch, EntryKind::Membership];
        proptest::sample::select(all.to_vec())
    }

    prop_compose! {
        fn headers()(
            kind in kinds(),
            (payload_len, payload_crc, chain) in any::<(u32, u32, u32)>(),
            (term, index, sequence, synced_through) in any::<(u64, u64, u64, u64)>(),
        ) -> FrameHeader {
            let (term, index) = (Term::new(term), LogIndex::new(index));
            FrameHeader { kind, payload_len, payload_crc, term, index, sequence, synced_through, chain, crc: 0 }
        }
    }

    prop_compose! {
        fn segment_headers()(
            (disk, group, life, number, next_index) in any::<(u128, u64, u32, u64, u64)>(),
            (previous, previous_end, sequence, synced_through, chain) in any::<(u64, u64, u64, u64, u32)>(),
        ) -> SegmentHeader {
            let (disk, group) = (DiskId::new(disk), GroupId::from_u64(group));
            let next_index = LogIndex::new(next_index);
            SegmentHeader {
                disk, group, life, number, next_index, previous, previous_end, sequence, synced_through, chain,
                crc: 0,
            }
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn a_frame_header_decodes_only_at_its_own_place(
            header in headers(),
            offset in any::<u32>(),
            bit in 0..FRAME_HEADER_LEN * 8,
        ) {
            let offset = u64::from(offset);
            let (mut bytes, crc) = header.encode(seed(), offset);
            let decoded = FrameHeader::decode(&bytes, seed(), offset);
            prop_assert_eq!(decoded, Ok(FrameHeader { crc, ..header }));
            prop_assert!(FrameHeader::decode(&bytes, seed(), offset + 1).is_err());
            let elsewhere = Seed::new(DiskId::new(1), GroupId::new(2, 3), 1, 5);
            prop_assert!(FrameHeader::decode(&bytes, elsewhere, offset).is_err());
            bytes[bit / 8] ^= 1 << (bit % 8);
            prop_assert!(FrameHeader::decode(&bytes, seed(), offset).is_err());
        }

        #[test]
        fn a_segment_header_with_a_flipped_bit_does_not_decode(
            header in segment_headers(),
            bit in 0..SEGMENT_HEADER_LEN * 8,
        ) {
            let (mut bytes, crc) = header.encode();
            prop_assert_eq!(SegmentHeader::decode(&bytes), Ok(SegmentHeader { crc, ..header }));
            bytes[bit / 8] ^= 1 << (bit % 8);
            prop_assert!(SegmentHeader::decode(&bytes).is_err());
        }

        #[test]
        fn arbitrary_bytes_never_panic(
            bytes in proptest::collection::vec(any::<u8>(), 0..400),
            header in segment_headers(),
            kind in kinds(),
        ) {
            let _ = SegmentHeader::decode(&bytes);
            let _ = FrameHeader::decode(&bytes, seed(), 0);
            // After a valid header, and as the payload of a valid frame.
            let header = SegmentHeader { sequence: header.sequence % (1 << 60), ..header };
            let (head, chain) = header.encode();
            let mut segment = head.to_vec();
            let frame = FrameHeader {
                kind,
                payload_len: bytes.len() as u32,
                payload_crc: crc32fast::hash(&bytes),
                term: Term::new(1),
                index: LogIndex::new(1),
                sequence: header.sequence + 1,
                synced_through: 0,
                chain,
                crc: 0,
            };
            segment.extend_from_slice(&frame.encode(header.seed(), SEGMENT_HEADER_LEN as u64).0);
            segment.extend_from_slice(&bytes);
            segment.extend_from_slice(&bytes);
            let (_, frames) = Frames::new(&segment).unwrap();
            for framed in frames {
                let _ = framed;
            }
        }
    }
}
