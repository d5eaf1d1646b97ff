//! Decompresses the records of a batch: on the broker to check them, and on a client to read them.
//!
//! A batch that cannot be decompressed, or whose count of records is wrong, would stop every consumer at its offset.
//!
//! The check stops after [`CHECKED_BYTES`] decompressed bytes, and accepts the rest unseen. So a small batch that
//! decompresses to gigabytes of zeros costs little, and no batch is refused for being large. Topics whose batches the broker
//! rewrites are the exception.

use std::io::{self, BufRead, BufReader, Read, Write};

use super::compression::Compression;
use super::error::BatchError;
use super::scan::{Bounds, Scanned};
use super::walk::{Records, varlong};

/// The largest number of decompressed bytes that are checked. Clients fill batches up to about 1 MB, before or after
/// compression.
pub(crate) const CHECKED_BYTES: u64 = 64 << 20;

/// The beginning of snappy-java's own format. Two version numbers follow, and then the blocks.
const SNAPPY_JAVA: &[u8] = b"\x82SNAPPY\0";
const SNAPPY_JAVA_HEADER: usize = 16;
/// Snappy cannot compress better than by this factor.
const SNAPPY_EXPANSION: usize = 32;
const BLOCK_TOO_LARGE: io::ErrorKind = io::ErrorKind::FileTooLarge;

/// Checks that `bytes` decompress to exactly `count` valid records, and passes each to `visit`. Their timestamps are
/// relative to `base`. `false` means that it has stopped at its bounds.
///
/// # Errors
/// [`BatchError::Decompress`], [`BatchError::Records`], [`BatchError::RecordTooLarge`].
pub(super) fn scan(
    compression: Compression,
    bytes: &[u8],
    count: u32,
    base: i64,
    bounds: Bounds,
    visit: impl FnMut(Scanned),
) -> Result<bool, BatchError> {
    let mut rest = bytes;
    let walk = Walk { count, base, bounds, visit };
    let checked = match compression {
        Compression::None => walk.over(&mut rest),
        Compression::Gzip => walk.over(BufReader::new(flate2::bufread::GzDecoder::new(&mut rest))),
        Compression::Snappy => walk.over(Snappy::new(std::mem::take(&mut rest), CHECKED_BYTES)),
        Compression::Lz4 if has_linked_blocks(bytes) => Err((
            0,
            Stop::Decompressor(io::Error::other(
                "Java clients cannot read linked blocks: use independent blocks",
            )),
        )),
        Compression::Lz4 => {
            walk.over(BufReader::new(lz4_flex::frame::FrameDecoder::new((&mut rest).chain(CutOff))))
        }
        Compression::Zstd => match zstd::Decoder::with_buffer(&mut rest) {
            Ok(decoder) => walk.over(BufReader::new(decoder.single_frame())),
            Err(why) => Err((0, Stop::Decompressor(why))),
        },
    };
    match checked {
        // Some consumers would read on, and find records that were not checked.
        Ok(()) if !rest.is_empty() => Err(BatchError::Records { position: count }),
        Ok(()) => Ok(true),
        Err((_, Stop::Enough)) => Ok(false),
        Err((position, Stop::Record)) => Err(BatchError::Records { position }),
        Err((position, Stop::TooLarge(size))) => {
            Err(BatchError::RecordTooLarge { position, size, limit: bounds.record })
        }
        Err((_, Stop::Decompressor(why))) => {
            Err(BatchError::Decompress { compression, why: why.to_string() })
        }
    }
}

/// Decompresses the first `most` bytes, or all if there are fewer. Ends before a snappy block of more than `most` and
/// [`CHECKED_BYTES`] bytes, because such a block can only be decompressed as a whole.
///
/// # Errors
/// [`BatchError::Decompress`].
pub(super) fn decompress(compression: Compression, bytes: &[u8], most: u64) -> Result<Vec<u8>, BatchError> {
    let mut plain = Vec::new();
    let read = match compression {
        Compression::None => bytes.take(most).read_to_end(&mut plain),
        Compression::Gzip => flate2::bufread::GzDecoder::new(bytes).take(most).read_to_end(&mut plain),
        Compression::Snappy => Snappy::new(bytes, most.max(CHECKED_BYTES)).take(most).read_to_end(&mut plain),
        Compression::Lz4 => lz4_flex::frame::FrameDecoder::new(bytes).take(most).read_to_end(&mut plain),
        Compression::Zstd => zstd::Decoder::with_buffer(bytes)
            .and_then(|decoder| decoder.single_frame().take(most).read_to_end(&mut plain)),
    };
    match read {
        Ok(_) => Ok(plain),
        Err(why) if why.kind() == BLOCK_TOO_LARGE => Ok(plain),
        Err(why) => Err(BatchError::Decompress { compression, why: why.to_string() }),
    }
}

/// Decompresses all records.
///
/// # Errors
/// [`BatchError::Decompress`], also if they have more than [`CHECKED_BYTES`].
pub(super) fn decompress_all(compression: Compression, bytes: &[u8]) -> Result<Vec<u8>, BatchError> {
    let plain = decompress(compression, bytes, CHECKED_BYTES + 1)?;
    if plain.len() as u64 > CHECKED_BYTES { Err(too_long(compression)) } else { Ok(plain) }
}

/// The error for records that the broker must read, and that have more than [`CHECKED_BYTES`].
pub(super) fn too_long(compression: Compression) -> BatchError {
    let why = "they exceed 64 MiB, the limit for topics that are compacted or have a compression.type";
    BatchError::Decompress { compression, why: why.to_owned() }
}

/// Compresses records that the broker has rewritten. Only gzip and zstd have levels; `None` is the default one.
///
/// # Errors
/// [`BatchError::Decompress`].
pub(super) fn compress(
    compression: Compression,
    level: Option<i32>,
    plain: Vec<u8>,
) -> Result<Vec<u8>, BatchError> {
    let compressed = match compression {
        Compression::None => Ok(plain),
        Compression::Gzip => {
            let level = level.and_then(|level| level.try_into().ok()).map(flate2::Compression::new);
            let mut encoder = flate2::write::GzEncoder::new(Vec::new(), level.unwrap_or_default());
            encoder.write_all(&plain).and_then(|()| encoder.finish())
        }
        Compression::Snappy => snap::raw::Encoder::new().compress_vec(&plain).map_err(io::Error::from),
        Compression::Lz4 => {
            let mut encoder = lz4_flex::frame::FrameEncoder::new(Vec::new());
            encoder.write_all(&plain).and_then(|()| encoder.finish().map_err(io::Error::from))
        }
        Compression::Zstd => zstd::bulk::compress(&plain, level.unwrap_or(zstd::DEFAULT_COMPRESSION_LEVEL)),
    };
    compressed.map_err(|why| BatchError::Decompress { compression, why: why.to_string() })
}

/// Whether the blocks of an lz4 frame may refer to earlier ones. Its flags follow the magic number.
fn has_linked_blocks(frame: &[u8]) -> bool {
    const INDEPENDENT: u8 = 1 << 5;
    matches!(frame, [0x04, 0x22, 0x4d, 0x18, flags, ..] if flags & INDEPENDENT == 0)
}

/// Fails every read. It follows an lz4 frame, because the decoder takes the end of its input for an end mark.
struct CutOff;

impl Read for CutOff {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        Err(io::Error::new(io::ErrorKind::InvalidData, "the frame is truncated"))
    }
}

/// Why a walk ended before the end of the records.
enum Stop {
    /// The limit is reached.
    Enough,
    /// A record is invalid or does not match the header.
    Record,
    /// A record declares this size, which is too large.
    TooLarge(u64),
    /// The bytes cannot be decompressed.
    Decompressor(io::Error),
}

impl From<io::Error> for Stop {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::UnexpectedEof => Self::Record,
            BLOCK_TOO_LARGE => Self::Enough,
            _ => Self::Decompressor(error),
        }
    }
}

/// The arguments of [`scan`].
struct Walk<F> {
    count: u32,
    base: i64,
    bounds: Bounds,
    visit: F,
}

impl<F: FnMut(Scanned)> Walk<F> {
    /// Walks over the records. An error comes with the position of the record.
    fn over(mut self, plain: impl BufRead) -> Result<(), (u32, Stop)> {
        let (most, largest) = (self.bounds.total.min(CHECKED_BYTES), self.bounds.record);
        let mut plain = Plain { bytes: plain, taken: 0, most, largest, end: u64::MAX };
        for position in 0..self.count {
            (self.visit)(plain.record(position, self.base).map_err(|stop| (position, stop))?);
        }
        match plain.bytes.fill_buf() {
            Ok([]) => Ok(()),
            Ok(_) => Err((self.count, Stop::Record)),
            Err(error) => Err((self.count, error.into())),
        }
    }
}

/// Reads records without keeping them. `walk::Records` reads the same format, but needs all bytes in memory.
struct Plain<R> {
    bytes: R,
    /// Number of bytes read.
    taken: u64,
    /// The walk stops after this many bytes.
    most: u64,
    /// The largest size of a record.
    largest: u64,
    /// Where the current record ends.
    end: u64,
}

impl<R: BufRead> Plain<R> {
    /// Reads a record to its end.
    fn record(&mut self, position: u32, base: i64) -> Result<Scanned, Stop> {
        if let Some(record) = self.buffered_record(position, base)? {
            return Ok(record);
        }
        self.end = u64::MAX;
        let length = self.length()?.ok_or(Stop::Record)?;
        if length > self.largest {
            return Err(Stop::TooLarge(length));
        }
        self.end = self.taken + length;
        self.skip(1)?; // The attributes.
        let timestamp = base.saturating_add(self.number(10)?);
        let offset_delta = self.number(5)?;
        let key = self.length()?;
        self.skip(key.unwrap_or(0))?;
        self.skip_bytes()?; // The value.
        let headers = self.length()?.ok_or(Stop::Record)?;
        for _ in 0..headers {
            let name = self.length()?.ok_or(Stop::Record)?;
            self.skip(name)?;
            self.skip_bytes()?;
        }
        let record = Scanned { position, offset_delta, timestamp, has_key: key.is_some() };
        if self.taken == self.end { Ok(record) } else { Err(Stop::Record) }
    }

    /// Takes the next record if it is valid, within the bounds, and whole in the buffer. Most records are, and a slice is
    /// much faster to parse than a stream.
    fn buffered_record(&mut self, position: u32, base: i64) -> Result<Option<Scanned>, Stop> {
        let most = self.most.saturating_sub(self.taken).min(self.largest);
        if most == 0 {
            return Ok(None);
        }
        let buffer = self.bytes.fill_buf()?;
        if buffer.is_empty() {
            // The lz4 decoder reports the end of its frame only once.
            return Err(Stop::Record);
        }
        let mut walk = Records::new(buffer);
        let record = walk.next_whole().map(|record| Scanned::of(&record, position, base));
        let size = buffer.len() - walk.rest().len();
        let record = record.filter(|_| size as u64 <= most);
        if record.is_some() {
            self.taken += size as u64;
            self.bytes.consume(size);
        }
        Ok(record)
    }

    /// Reads a zigzag number of up to `longest` bytes: 5 for 32 bits, 10 for 64 bits.
    fn number(&mut self, longest: usize) -> Result<i64, Stop> {
        let mut bytes = [0; 10];
        for at in 0..longest {
            self.take(1)?;
            self.bytes.read_exact(&mut bytes[at..=at])?;
            if bytes[at] & 0x80 == 0 {
                return varlong(&mut &bytes[..=at]).ok_or(Stop::Record);
            }
        }
        Err(Stop::Record)
    }

    /// Reads a length of 32 bits. `None` if it is -1, which stands for null.
    fn length(&mut self) -> Result<Option<u64>, Stop> {
        match i32::try_from(self.number(5)?) {
            Ok(length @ -1..) => Ok(u64::try_from(length).ok()),
            _ => Err(Stop::Record),
        }
    }

    /// Skips a length and as many bytes.
    fn skip_bytes(&mut self) -> Result<(), Stop> {
        let length = self.length()?.unwrap_or(0);
        self.skip(length)
    }

    fn skip(&mut self, mut count: u64) -> Result<(), Stop> {
        while count > 0 {
            let found = self.bytes.fill_buf()?.len();
            if found == 0 {
                return Err(Stop::Record);
            }
            let passed = count.min(found as u64);
            self.take(passed)?;
            self.bytes.consume(passed as usize);
            count -= passed;
        }
        Ok(())
    }

    /// Counts bytes that are read next.
    fn take(&mut self, count: u64) -> Result<(), Stop> {
        self.taken += count;
        if self.taken > self.end {
            Err(Stop::Record)
        } else if self.taken > self.most {
            Err(Stop::Enough)
        } else {
            Ok(())
        }
    }
}

/// Decompresses snappy. librdkafka and franz-go write a single block, snappy-java writes a format with many blocks.
struct Snappy<'a> {
    rest: &'a [u8],
    /// Size of the largest block that is decompressed, in bytes. A larger one ends with the error [`BLOCK_TOO_LARGE`].
    largest_block: u64,
    has_lengths: bool,
    block: Vec<u8>,
    at: usize,
}

impl<'a> Snappy<'a> {
    fn new(bytes: &'a [u8], largest_block: u64) -> Self {
        let has_lengths = bytes.starts_with(SNAPPY_JAVA) && bytes.len() >= SNAPPY_JAVA_HEADER;
        let rest = if has_lengths { &bytes[SNAPPY_JAVA_HEADER..] } else { bytes };
        Self { rest, largest_block, has_lengths, block: Vec::new(), at: 0 }
    }

    fn next_block(&mut self) -> io::Result<()> {
        let mut block = std::mem::take(&mut self.rest);
        if self.has_lengths {
            let cut_off = || io::Error::new(io::ErrorKind::InvalidData, "a snappy block is truncated");
            let (length, after) = block.split_first_chunk().ok_or_else(cut_off)?;
            let length = u32::from_be_bytes(*length) as usize;
            (block, self.rest) = after.split_at_checked(length).ok_or_else(cut_off)?;
        }
        let length = snap::raw::decompress_len(block)?;
        if length > block.len().saturating_mul(SNAPPY_EXPANSION) {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "a snappy block declares an impossible size",
            ));
        }
        if length as u64 > self.largest_block {
            return Err(BLOCK_TOO_LARGE.into());
        }
        self.block.resize(length, 0);
        self.at = 0;
        snap::raw::Decoder::new().decompress(block, &mut self.block)?;
        Ok(())
    }
}

impl Read for Snappy<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let read = self.fill_buf()?.read(into)?;
        self.consume(read);
        Ok(read)
    }
}

impl BufRead for Snappy<'_> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        while self.at == self.block.len() && !self.rest.is_empty() {
            self.next_block()?;
        }
        Ok(&self.block[self.at..])
    }

    fn consume(&mut self, count: usize) {
        self.at += count;
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::record::HEADER_BYTES;
    use crate::testing::sample::{self, Sample};

    const CODECS: [(i16, Compression); 4] =
        [(1, Compression::Gzip), (2, Compression::Snappy), (3, Compression::Lz4), (4, Compression::Zstd)];

    fn check(compression: Compression, bytes: &[u8], count: u32) -> Result<bool, BatchError> {
        scan(compression, bytes, count, 0, Bounds::WIDEST, drop)
    }

    fn three_records() -> Vec<u8> {
        sample::batch(&Sample { value: vec![7; 20_000], ..Sample::default() })[HEADER_BYTES..].to_vec()
    }

    /// A record whose value is zeros. It has `bytes` bytes in all.
    fn zeros(bytes: usize) -> Vec<u8> {
        let mut plain =
            sample::batch(&Sample { value: vec![0; bytes], timestamps: vec![0], ..Sample::default() });
        let mut plain = plain.split_off(HEADER_BYTES).to_vec();
        plain.truncate(bytes);
        plain
    }

    /// Compresses as snappy-java does, in blocks of 32 KiB.
    fn in_blocks(plain: &[u8]) -> Vec<u8> {
        let mut bytes = [SNAPPY_JAVA, &[0, 0, 0, 1, 0, 0, 0, 1]].concat();
        for block in plain.chunks(32 * 1024) {
            let block = sample::compressed(2, block);
            bytes.extend((block.len() as u32).to_be_bytes());
            bytes.extend(block);
        }
        bytes
    }

    #[test]
    fn a_client_reads_every_codec_up_to_a_limit() {
        let plain = three_records();
        let length = plain.len() as u64;
        for (codec, compression) in CODECS {
            let bytes = sample::compressed(codec, &plain);
            assert_eq!(decompress(compression, &bytes, length).as_ref(), Ok(&plain), "{compression}");
            let first = decompress(compression, &bytes, length - 1).expect("a whole batch");
            assert_eq!(first, plain[..plain.len() - 1], "{compression}");
        }
        assert_eq!(decompress(Compression::Snappy, &in_blocks(&plain), length), Ok(plain));
    }

    #[test]
    fn good_records_are_accepted_in_every_codec() {
        let plain = three_records();
        for (codec, compression) in CODECS {
            assert_eq!(check(compression, &sample::compressed(codec, &plain), 3), Ok(true), "{compression}");
        }
        assert_eq!(check(Compression::Snappy, &in_blocks(&plain), 3), Ok(true));
    }

    // The broker acknowledged 500 bytes of noise that were marked as gzip and had a valid CRC. No consumer got past
    // them.
    #[test]
    fn records_that_cannot_be_decompressed_are_refused() {
        let noise: Vec<u8> = (0..500u32).map(|at| (at.wrapping_mul(2_654_435_761) >> 13) as u8).collect();
        for (codec, compression) in CODECS {
            let refused = check(compression, &noise, 3);
            assert!(matches!(refused, Err(BatchError::Decompress { .. })), "{compression}: {refused:?}");
            let whole = sample::compressed(codec, &three_records());
            let refused = check(compression, &whole[..whole.len() / 2], 3);
            assert!(refused.is_err(), "{compression}, cut in half");
        }
    }

    /// The check ended with the last record. The broker acknowledged batches that went on after it. librdkafka stopped
    /// at them, or delivered a record with a forged offset.
    #[test]
    fn the_compressed_stream_must_end_where_the_batch_ends() {
        for (codec, compression) in CODECS {
            let good = sample::compressed(codec, &three_records());
            for (what, bytes) in [
                ("junk", [&good[..], b"junk"].concat()),
                ("a second stream", good.repeat(2)),
                ("no end", good[..good.len() - 4].to_vec()),
            ] {
                assert!(check(compression, &bytes, 3).is_err(), "{compression}: {what}");
            }
        }
    }

    /// Such a frame is valid lz4, and the broker acknowledged it. Every Java consumer stopped at its offset.
    #[test]
    fn lz4_with_linked_blocks_is_refused() {
        use lz4_flex::frame::{BlockMode, FrameEncoder, FrameInfo};
        let mut encoder =
            FrameEncoder::with_frame_info(FrameInfo::new().block_mode(BlockMode::Linked), Vec::new());
        io::Write::write_all(&mut encoder, &three_records()).expect("memory takes it");
        let refused = check(Compression::Lz4, &encoder.finish().expect("memory takes it"), 3);
        assert!(refused.is_err_and(|why| why.to_string().contains("linked blocks")));
    }

    #[test]
    fn a_wrong_count_is_refused_in_every_codec() {
        for (codec, compression) in CODECS {
            let bytes = sample::compressed(codec, &three_records());
            assert_eq!(check(compression, &bytes, 4), Err(BatchError::Records { position: 3 }));
            assert_eq!(check(compression, &bytes, 2), Err(BatchError::Records { position: 2 }));
        }
    }

    #[test]
    #[ignore = "slow: .ci/run runs it"]
    fn only_the_beginning_of_a_batch_that_decompresses_to_gigabytes_is_checked() {
        let plain = zeros(256 << 20);
        let bytes = sample::compressed(4, &plain);
        assert!(bytes.len() < 100_000);
        assert_eq!(check(Compression::Zstd, &bytes, 1), Ok(false));
        // These bytes declare a snappy block of 4 GiB.
        let refused = check(Compression::Snappy, &[0xff, 0xff, 0xff, 0xff, 0x0f, 0, 0], 1);
        assert!(matches!(refused, Err(BatchError::Decompress { .. })));
    }

    /// Small batches were checked at once, without a thread of their own. But a few kilobytes can decompress to 64 MiB
    /// of zeros. A request full of such batches kept a thread busy for seconds, and the broker lost its leaderships.
    #[test]
    fn a_check_with_a_small_limit_is_short_whatever_the_batch_decompresses_to() {
        let plain = zeros(64 << 20);
        for (codec, compression) in CODECS {
            // A snappy block is always decompressed as a whole.
            let bytes = sample::compressed(codec, &plain[..if codec == 2 { 256 << 10 } else { plain.len() }]);
            assert_eq!(
                scan(compression, &bytes, 1, 0, Bounds::total(1_000), drop),
                Ok(false),
                "{compression}"
            );
        }
    }

    /// A snappy block can only be decompressed as a whole. One of 8 MiB took 256 MiB of memory.
    #[test]
    fn a_snappy_block_that_is_too_large_is_not_decompressed() {
        let bytes = sample::compressed(2, &zeros(CHECKED_BYTES as usize + 1));
        assert_eq!(check(Compression::Snappy, &bytes, 1), Ok(false));
        assert_eq!(decompress(Compression::Snappy, &bytes, 1000), Ok(Vec::new()));
        let whole = decompress(Compression::Snappy, &bytes, CHECKED_BYTES + 100).expect("a client may");
        assert_eq!(whole.len() as u64, CHECKED_BYTES + 1);
    }

    /// The broker counted the records, but did not look into them. It acknowledged a record whose key was longer than the
    /// record, and no consumer got past it.
    #[test]
    fn a_record_with_an_invalid_content_is_refused_in_every_codec() {
        // Length, attributes, timestamp, offset, key, value, headers.
        for (codec, compression) in CODECS.into_iter().chain([(0, Compression::None)]) {
            let check = |plain: &[u8]| check(compression, &sample::compressed(codec, plain), 1);
            assert_eq!(check(&[18, 0, 0, 0, 1, 1, 2, 2, b'n', 1]), Ok(true), "{compression}");
            for (what, plain) in [
                ("a key beyond the record", &[12, 0, 0, 0, 8, 1, 0][..]),
                ("a key of length -2", &[12, 0, 0, 0, 3, 1, 0]),
                ("bytes after the headers", &[14, 0, 0, 0, 1, 1, 0, 0]),
                ("a negative number of headers", &[12, 0, 0, 0, 1, 1, 1]),
                ("a header without a name", &[16, 0, 0, 0, 1, 1, 2, 1, 1]),
                ("fewer headers than it declares", &[16, 0, 0, 0, 1, 1, 4, 0, 1]),
            ] {
                let refused = check(plain);
                assert_eq!(refused, Err(BatchError::Records { position: 0 }), "{what}, {compression}");
            }
        }
    }

    proptest! {
        #[test]
        fn no_change_of_good_records_causes_a_panic(
            codec in 0usize..5,
            at in any::<proptest::sample::Index>(),
            byte in any::<u8>(),
        ) {
            let plain = three_records();
            let (compression, mut bytes) = match CODECS.get(codec) {
                Some((codec, compression)) => (*compression, sample::compressed(*codec, &plain)),
                None => (Compression::Snappy, in_blocks(&plain)),
            };
            let at = at.index(bytes.len());
            bytes[at] = byte;
            let _ = check(compression, &bytes, 3);
        }
    }
}
