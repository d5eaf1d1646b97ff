//! The storage: one file of records. A checkpoint replaces the file.
//!
//! Each record is in a frame: the length, a CRC-32 of the length, a CRC-32 of the record, and the record. The three
//! numbers have four bytes each, little-endian.
//!
//! The replica hands out one write at a time, so a crash can tear only the last frame, which was never acknowledged.
//! A bad frame before a good frame is damage, and the journal does not open. Damage to the last frame looks like a torn
//! write: a storage that must detect such damage needs a second copy of each frame's header.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};

use raft_core::durable::Record;

const HEADER_BYTES: usize = 12;

pub(crate) struct Journal {
    directory: PathBuf,
    file: File,
}

impl Journal {
    pub(crate) fn path(directory: &Path) -> PathBuf {
        directory.join("journal")
    }

    /// Creates a journal with its first record. Refuses to overwrite a journal.
    pub(crate) fn create(directory: &Path, first: &Record<u64>) -> io::Result<()> {
        if Self::path(directory).try_exists()? {
            let message = format!("{} already contains a journal", directory.display());
            return Err(io::Error::new(ErrorKind::AlreadyExists, message));
        }

        fs::create_dir_all(directory)?;
        File::open(directory.join(".."))?.sync_all()?;
        replace(directory, &encode(first)?).map(drop)
    }

    /// Reads all records, and cuts off a torn frame at the end.
    pub(crate) fn open(directory: &Path) -> io::Result<(Self, Vec<Record<u64>>)> {
        let path = Self::path(directory);
        let with_path =
            |error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", path.display()));
        let mut file = File::options().read(true).append(true).open(&path).map_err(with_path)?;
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes)?;

        let mut records = Vec::new();
        let mut end = 0;
        while let Some(payload) = frame(&bytes[end..]) {
            records.push(postcard::from_bytes(payload).map_err(io::Error::other)?);
            end += HEADER_BYTES + payload.len();
        }

        // The first frame arrives by a rename, so it cannot be torn.
        if end == 0 || (end..bytes.len()).any(|offset| frame(&bytes[offset..]).is_some()) {
            let message = format!("the record at byte {end} is damaged");
            return Err(with_path(io::Error::new(ErrorKind::InvalidData, message)));
        }
        file.set_len(end as u64)?;
        file.sync_all()?;
        // The process may have been killed between a rename and the fsync of the directory.
        File::open(directory)?.sync_all()?;
        Ok((Self { directory: directory.into(), file }, records))
    }

    /// Returns when the record is durable.
    pub(crate) fn store(&mut self, record: &Record<u64>) -> io::Result<()> {
        let frame = encode(record)?;
        if record.is_checkpoint() {
            self.file = replace(&self.directory, &frame)?;
            return Ok(());
        }
        self.file.write_all(&frame)?;
        self.file.sync_data()
    }
}

/// Replaces the journal atomically with a file that contains one frame.
fn replace(directory: &Path, frame: &[u8]) -> io::Result<File> {
    let temporary = directory.join("journal.new");
    let mut file = File::create(&temporary)?;
    file.write_all(frame)?;
    file.sync_all()?;

    fs::rename(temporary, Journal::path(directory))?;
    File::open(directory)?.sync_all()?;
    Ok(file)
}

pub(crate) fn encode(record: &Record<u64>) -> io::Result<Vec<u8>> {
    let payload = postcard::to_stdvec(record).map_err(io::Error::other)?;
    let length = u32::try_from(payload.len()).map_err(io::Error::other)?.to_le_bytes();
    let checksums = [crc32fast::hash(&length), crc32fast::hash(&payload)].map(u32::to_le_bytes);
    Ok([&length, checksums.as_flattened(), &payload].concat())
}

/// The payload of the frame at the start of `bytes`, if that frame is complete and intact.
fn frame(bytes: &[u8]) -> Option<&[u8]> {
    let (length, rest) = bytes.split_first_chunk::<4>()?;
    let (length_checksum, rest) = rest.split_first_chunk()?;
    let (checksum, rest) = rest.split_first_chunk()?;
    if crc32fast::hash(length) != u32::from_le_bytes(*length_checksum) {
        return None;
    }

    let payload = rest.get(..u32::from_le_bytes(*length) as usize)?;
    (crc32fast::hash(payload) == u32::from_le_bytes(*checksum)).then_some(payload)
}
