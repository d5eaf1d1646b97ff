//! The backup of a state on disk: the machine's stream, cut into chunks with checksums. A machine never sees a damaged byte.
//!
//! A backup of an earlier version is the bare stream. Any bytes can be such a stream, so a checked backup is recognised also if
//! its header is damaged.

use std::io::{self, Read, Write};

/// Begins and ends a checked backup.
const MARK: &[u8; 16] = b"\x89FLOTILLA-DISK-1";
/// A header with at most so many wrong bytes is a damaged one.
const WRONG_BYTES_MAX: usize = 6;
const CHUNK_BYTES: usize = 256 << 10;

/// Writes a checked backup. Without [`Writer::finish`], the result is recognised as incomplete.
pub(super) struct Writer<W> {
    to: W,
    chunk: Vec<u8>,
    /// Covers all chunks so far, so that a missing or misplaced chunk is noticed.
    crc: crc32fast::Hasher,
}

impl<W: Write> Writer<W> {
    pub(super) fn new(mut to: W) -> io::Result<Self> {
        to.write_all(MARK)?;
        Ok(Self { to, chunk: Vec::new(), crc: crc32fast::Hasher::new() })
    }

    fn write_chunk(&mut self) -> io::Result<()> {
        let len = (self.chunk.len() as u32).to_le_bytes();
        self.crc.update(&len);
        self.crc.update(&self.chunk);

        self.to.write_all(&len)?;
        self.to.write_all(&self.chunk)?;
        self.chunk.clear();
        self.to.write_all(&self.crc.clone().finalize().to_le_bytes())
    }

    pub(super) fn finish(mut self) -> io::Result<()> {
        if !self.chunk.is_empty() {
            self.write_chunk()?;
        }

        // An empty chunk ends the stream.
        self.write_chunk()?;
        self.to.write_all(MARK)?;
        self.to.flush()
    }
}

impl<W: Write> Write for Writer<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.chunk.len() == CHUNK_BYTES {
            self.write_chunk()?;
        }

        let taken = bytes.len().min(CHUNK_BYTES - self.chunk.len());
        self.chunk.extend_from_slice(&bytes[..taken]);
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Why a backup cannot be read.
#[derive(Debug)]
pub(super) enum Failure {
    Damaged,
    Io(io::Error),
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        if error.kind() == io::ErrorKind::UnexpectedEof { Self::Damaged } else { Self::Io(error) }
    }
}

/// Reads a backup of either format. It stays one chunk ahead, so a machine gets the last chunk only if the whole backup is intact.
pub(super) struct Reader<R> {
    source: Source<R>,
    current: io::Cursor<Vec<u8>>,
    next: Vec<u8>,
    /// A machine may ignore an error of [`Read::read`], so [`Reader::finish`] repeats it.
    failure: Option<Failure>,
}

enum Source<R> {
    Checked {
        from: R,
        crc: crc32fast::Hasher,
    },
    /// With the last bytes that were read.
    Bare {
        from: io::Chain<io::Cursor<Vec<u8>>, R>,
        tail: Vec<u8>,
    },
    Ended,
}

impl<R: Read> Reader<R> {
    pub(super) fn new(mut from: R) -> Result<Self, Failure> {
        let mut header = Vec::new();
        from.by_ref().take(MARK.len() as u64).read_to_end(&mut header)?;

        let right = header.iter().zip(MARK).filter(|(found, expected)| found == expected).count();
        let source = if right == MARK.len() {
            Source::Checked { from, crc: crc32fast::Hasher::new() }
        } else if right == header.len() || right + WRONG_BYTES_MAX >= MARK.len() {
            return Err(Failure::Damaged);
        } else {
            Source::Bare { from: io::Cursor::new(header).chain(from), tail: Vec::new() }
        };

        let mut reader = Self { source, current: io::Cursor::default(), next: Vec::new(), failure: None };
        reader.next = reader.source.next_chunk()?;
        reader.advance()?;
        Ok(reader)
    }

    fn advance(&mut self) -> Result<(), Failure> {
        let after_next = self.source.next_chunk()?;
        self.current = io::Cursor::new(std::mem::replace(&mut self.next, after_next));
        Ok(())
    }

    /// Checks what the machine has not read.
    pub(super) fn finish(mut self) -> Result<(), Failure> {
        self.failure.take().map_or(Ok(()), Err)?;

        while !self.next.is_empty() {
            self.advance()?;
        }
        Ok(())
    }
}

impl<R: Read> Read for Reader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.failure.is_none() && self.current.position() == self.current.get_ref().len() as u64 {
            self.failure = self.advance().err();
        }

        match self.failure {
            Some(_) => Err(io::Error::new(io::ErrorKind::InvalidData, "the backup is damaged or unreadable")),
            None => self.current.read(buffer),
        }
    }
}

impl<R: Read> Source<R> {
    /// Empty at the end.
    fn next_chunk(&mut self) -> Result<Vec<u8>, Failure> {
        let chunk = match self {
            Self::Checked { from, crc } => checked_chunk(from, crc)?,
            Self::Bare { from, tail } => bare_chunk(from, tail)?,
            Self::Ended => Vec::new(),
        };

        if chunk.is_empty() {
            *self = Self::Ended;
        }
        Ok(chunk)
    }
}

fn checked_chunk(from: &mut impl Read, crc: &mut crc32fast::Hasher) -> Result<Vec<u8>, Failure> {
    let mut len = [0; 4];
    from.read_exact(&mut len)?;
    let bytes = u32::from_le_bytes(len) as usize;
    if bytes > CHUNK_BYTES {
        return Err(Failure::Damaged);
    }

    let mut chunk = vec![0; bytes];
    let mut stored = [0; 4];
    from.read_exact(&mut chunk)?;
    from.read_exact(&mut stored)?;
    crc.update(&len);
    crc.update(&chunk);
    if crc.clone().finalize() != u32::from_le_bytes(stored) {
        return Err(Failure::Damaged);
    }

    if chunk.is_empty() {
        let mut rest = Vec::new();
        from.take(MARK.len() as u64 + 1).read_to_end(&mut rest)?;
        if rest != MARK {
            return Err(Failure::Damaged);
        }
    }
    Ok(chunk)
}

fn bare_chunk(from: &mut impl Read, tail: &mut Vec<u8>) -> Result<Vec<u8>, Failure> {
    let mut chunk = Vec::new();
    from.take(CHUNK_BYTES as u64).read_to_end(&mut chunk)?;

    tail.extend_from_slice(&chunk[chunk.len().saturating_sub(MARK.len())..]);
    tail.drain(..tail.len().saturating_sub(MARK.len()));

    // A checked backup that has lost its whole header, or the backup of a state in memory.
    if chunk.is_empty() && (tail == MARK || tail.ends_with(super::MAGIC)) {
        return Err(Failure::Damaged);
    }
    Ok(chunk)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(state: &[u8]) -> Vec<u8> {
        let mut backup = Vec::new();
        let mut writer = Writer::new(&mut backup).unwrap();
        writer.write_all(state).unwrap();
        writer.finish().unwrap();
        backup
    }

    /// What a machine sees, and whether the backup is accepted.
    fn read(backup: &[u8]) -> (Vec<u8>, bool) {
        let Ok(mut reader) = Reader::new(backup) else { return (Vec::new(), false) };
        let mut seen = Vec::new();
        let _ = reader.read_to_end(&mut seen);
        (seen, reader.finish().is_ok())
    }

    fn long_state() -> Vec<u8> {
        (0..3 * CHUNK_BYTES + 5).map(|at| (at / 1_000) as u8).collect()
    }

    #[test]
    fn both_formats_are_read() {
        for state in [b"7".to_vec(), vec![7; CHUNK_BYTES], long_state()] {
            assert!(read(&written(&state)) == (state.clone(), true));
            assert!(read(&state) == (state, true));
        }
        assert_eq!(read(&written(b"")), (Vec::new(), true));
    }

    #[test]
    fn the_bytes_stay_as_they_are() {
        let first = crc32fast::hash(b"\x02\0\0\0ab").to_le_bytes();
        let last = crc32fast::hash(b"\x02\0\0\0ab\0\0\0\0").to_le_bytes();

        let expected =
            [b"\x89FLOTILLA-DISK-1\x02\0\0\0ab", &first[..], &[0; 4], &last, b"\x89FLOTILLA-DISK-1"];
        assert_eq!(written(b"ab"), expected.concat());
    }

    #[test]
    fn a_machine_sees_nothing_of_a_short_backup_with_any_damage() {
        let backup = written(b"a ledger");

        for at in 0..backup.len() {
            let mut flipped = backup.clone();
            flipped[at] ^= 1;
            let mut zeroed = backup.clone();
            zeroed[..=at.min(backup.len() - MARK.len() - 1)].fill(0);

            for damaged in [&flipped, &zeroed, &backup[..at], &[&backup[..], &backup[..=at]].concat()] {
                assert_eq!(read(damaged), (Vec::new(), false), "{damaged:?}");
            }
        }
    }

    #[test]
    fn a_machine_sees_only_the_intact_beginning_of_a_long_backup() {
        let state = long_state();
        let mut backup = written(&state);
        let stored_chunk = CHUNK_BYTES + 8;
        backup.drain(MARK.len() + 2 * stored_chunk..MARK.len() + 3 * stored_chunk);

        assert!(read(&backup) == (state[..CHUNK_BYTES].to_vec(), false));
    }
}
