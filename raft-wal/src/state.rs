//! State files: the state of a group's machine after an entry, so that the log before it can be deleted.
//!
//! The log does not read the content. A file is written and read on any thread, in chunks with a CRC each, so neither
//! needs memory for the whole state. It counts once [`crate::Batch::keep_state`] is durable. All replicas write the same
//! bytes for the same state. `docs/internals/formats/state.md` describes them.

use std::io::{self, Read, Write};
use std::path::Path;
use std::sync::Arc;

use bytes::{Buf, Bytes};
use raft_core::{GroupId, LogId, Membership};
use serde::{Deserialize, Serialize};

use crate::disk::fs::{DiskRequest, Fs};
use crate::error::StateError;
use crate::segment::frame::u32_at;
use crate::segment::writer::Pin;
use crate::state_id::{StateFile, StateId};

const MAGIC: [u8; 8] = *b"FLSTATE\0";
const VERSION: u16 = 1;
/// The bytes of content in each chunk but the last one.
const CHUNK_BYTES: usize = 64 * 1024;
const CHUNK_HEADER_LEN: u64 = 8;
/// Full chunks are written together once they have this many bytes, which is enough to bypass the page cache. The cache
/// would hand the disk the whole state at its sync, and the flushes of all groups would wait behind it.
const WRITE_BYTES: usize = 512 * 1024;

/// The first chunk of a file.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Header {
    version: u16,
    group: GroupId,
    id: StateId,
}

fn crc(nth: u64, bytes: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&nth.to_le_bytes());
    hasher.update(bytes);
    hasher.finalize()
}

/// Writes a state file. Begins it with the first write, which blocks on the disk, as all others do. If the writer is
/// dropped before [`StateWriter::finish`], the file is deleted later.
#[must_use = "a state counts only after `finish` and `Batch::keep_state`"]
pub struct StateWriter {
    fs: Arc<dyn Fs>,
    dir: Arc<Path>,
    path: Arc<Path>,
    group: GroupId,
    life: u32,
    id: StateId,
    buffer: Vec<u8>,
    chunks: u64,
    /// The headers and contents of the chunks that are not written yet, and their place in the file.
    unwritten: Vec<Bytes>,
    offset: u64,
    /// Keeps the directory.
    _pin: Pin,
}

impl std::fmt::Debug for StateWriter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StateWriter")
            .field("group", &self.group)
            .field("id", &self.id)
            .finish_non_exhaustive()
    }
}

impl StateWriter {
    /// Will write the file `path` in the directory `dir` of a group.
    pub(crate) fn new(
        fs: Arc<dyn Fs>,
        (dir, path): (Arc<Path>, Arc<Path>),
        (group, life): (GroupId, u32),
        id: StateId,
        pin: Pin,
    ) -> Self {
        Self {
            fs,
            dir,
            path,
            group,
            life,
            id,
            buffer: Vec::new(),
            chunks: 0,
            unwritten: Vec::new(),
            offset: 0,
            _pin: pin,
        }
    }

    fn begin(&mut self) -> io::Result<()> {
        self.fs.execute(&DiskRequest::CreateDir { path: self.dir.clone() })?;
        // An earlier attempt may have left a part.
        self.fs.execute(&DiskRequest::RemoveFile { path: self.path.clone() })?;
        self.fs.execute(&DiskRequest::Create { path: self.path.clone() })?;
        self.put(0, vec![Bytes::from_static(&MAGIC)])?;
        self.offset = MAGIC.len() as u64;
        let header = Header { version: VERSION, group: self.group, id: self.id.clone() };
        self.put_chunk(postcard::to_allocvec(&header).map_err(io::Error::other)?)
    }

    fn put(&self, offset: u64, data: Vec<Bytes>) -> io::Result<()> {
        self.fs.execute(&DiskRequest::Write { path: self.path.clone(), offset, data })
    }

    /// Writes a chunk. An empty one ends the file.
    fn chunk(&mut self, content: Vec<u8>) -> io::Result<()> {
        if self.chunks == 0 {
            self.begin()?;
        }
        self.put_chunk(content)
    }

    fn put_chunk(&mut self, content: Vec<u8>) -> io::Result<()> {
        let mut header = Vec::with_capacity(CHUNK_HEADER_LEN as usize);
        header.extend_from_slice(&(content.len() as u32).to_le_bytes());
        header.extend_from_slice(&crc(self.chunks, &content).to_le_bytes());
        let is_full = content.len() == CHUNK_BYTES;
        self.unwritten.extend([Bytes::from(header), Bytes::from(content)]);
        self.chunks += 1;

        let len: usize = self.unwritten.iter().map(Bytes::len).sum();
        if !is_full || len >= WRITE_BYTES {
            let data = std::mem::take(&mut self.unwritten);
            self.put(self.offset, data)?;
            self.offset += len as u64;
        }
        Ok(())
    }

    /// Ends the file. Its content is durable on return, and so is its name.
    ///
    /// # Errors
    /// After an error of the disk, the process must end.
    pub fn finish(self) -> io::Result<StateFile> {
        let UnsyncedState { fs, dir, path, state, _pin } = self.finish_unsynced()?;

        fs.execute(&DiskRequest::SyncData { path })?;
        fs.execute(&DiskRequest::SyncDir { path: dir.clone() })?;
        if let Some(groups) = dir.parent() {
            fs.execute(&DiskRequest::SyncDir { path: groups.into() })?;
        }
        Ok(state)
    }

    /// Ends the file without making it durable. [`UnsyncedState::sync_all`] does that for many files at once.
    ///
    /// # Errors
    /// After an error of the disk, the process must end.
    pub fn finish_unsynced(mut self) -> io::Result<UnsyncedState> {
        if !self.buffer.is_empty() {
            let rest = std::mem::take(&mut self.buffer);
            self.chunk(rest)?;
        }
        self.chunk(Vec::new())?;

        let Self { fs, dir, path, group, life, id, _pin, .. } = self;
        Ok(UnsyncedState { fs, dir, path, state: StateFile { group, life, id }, _pin })
    }
}

/// A state file that is complete, but that a power cut can still lose.
#[must_use = "a state counts only after `sync_all` and `Batch::keep_state`"]
pub struct UnsyncedState {
    fs: Arc<dyn Fs>,
    dir: Arc<Path>,
    path: Arc<Path>,
    state: StateFile,
    /// Keeps the directory.
    _pin: Pin,
}

impl std::fmt::Debug for UnsyncedState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("UnsyncedState").field("path", &self.path).finish_non_exhaustive()
    }
}

impl UnsyncedState {
    /// Makes state files of one log durable, with their names, and returns them in the same order. Blocks on the disk.
    ///
    /// # Errors
    /// After an error of the disk, the process must end.
    pub fn sync_all(states: Vec<Self>) -> io::Result<Vec<StateFile>> {
        if let Some(first) = states.first() {
            let groups = first.dir.parent().unwrap_or(&first.dir);
            let files = states.iter().map(|state| state.path.clone()).collect();
            let dirs = states.iter().map(|state| state.dir.clone()).chain([groups.into()]).collect();

            first.fs.execute(&DiskRequest::SyncAll {
                path: groups.parent().unwrap_or(groups).into(),
                files,
                dirs,
            })?;
        }
        Ok(states.into_iter().map(|unsynced| unsynced.state).collect())
    }

    /// Pretends that the file is durable, for tests that show what a missing sync loses.
    #[cfg(feature = "memory-disk")]
    #[doc(hidden)]
    pub fn skip_sync(self) -> StateFile {
        self.state
    }
}

impl Write for StateWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let len = bytes.len().min(CHUNK_BYTES - self.buffer.len());
        self.buffer.extend_from_slice(&bytes[..len]);
        if self.buffer.len() == CHUNK_BYTES {
            let full = std::mem::replace(&mut self.buffer, Vec::with_capacity(CHUNK_BYTES));
            self.chunk(full)?;
        }
        Ok(len)
    }

    /// Does nothing. Only [`StateWriter::finish`] makes the file durable.
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A kept state, for any thread. The file stays until this and all its readers are dropped.
#[derive(Clone)]
#[doc(alias = "Snapshot")]
pub struct StoredState {
    fs: Arc<dyn Fs>,
    path: Arc<Path>,
    group: GroupId,
    last: LogId,
    pin: Pin,
}

impl std::fmt::Debug for StoredState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StoredState").field("path", &self.path).finish_non_exhaustive()
    }
}

impl StoredState {
    pub(crate) fn new(fs: Arc<dyn Fs>, path: Arc<Path>, group: GroupId, last: LogId, pin: Pin) -> Self {
        Self { fs, path, group, last, pin }
    }

    /// The last entry that the state includes.
    pub fn last(&self) -> LogId {
        self.last
    }

    /// Opens the file. Blocks on the disk.
    ///
    /// # Errors
    /// See [`StateError`].
    pub fn open(&self) -> Result<StateReader, StateError> {
        let Self { fs, path, group, last, pin } = self.clone();
        StateReader::open(fs, path, group, last, pin)
    }
}

/// Finds out which state a file holds, and reads all of it to check it.
pub(crate) fn find(
    fs: &Arc<dyn Fs>,
    path: Arc<Path>,
    group: GroupId,
    pin: &Pin,
) -> Result<StoredState, StateError> {
    let mut reader = StateReader::open_any(fs.clone(), path.clone(), group, pin.clone())?;
    while reader.next_chunk()?.is_some() {}
    Ok(StoredState::new(fs.clone(), path, group, reader.id.last, pin.clone()))
}

/// Reads a state, on any thread. Blocks on the disk. The file is kept until the reader is dropped.
pub struct StateReader {
    fs: Arc<dyn Fs>,
    path: Arc<Path>,
    id: StateId,
    /// What is left of the present chunk.
    chunk: Bytes,
    /// The chunks that were read, with the header.
    chunks: u64,
    /// Where the next chunk begins.
    offset: u64,
    /// Where the first chunk of the content begins.
    content: u64,
    is_complete: bool,
    /// Keeps the file.
    _pin: Pin,
}

impl std::fmt::Debug for StateReader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StateReader").field("path", &self.path).field("id", &self.id).finish_non_exhaustive()
    }
}

impl StateReader {
    pub(crate) fn open(
        fs: Arc<dyn Fs>,
        path: Arc<Path>,
        group: GroupId,
        last: LogId,
        pin: Pin,
    ) -> Result<Self, StateError> {
        let reader = Self::open_any(fs, path, group, pin)?;
        if reader.id.last == last { Ok(reader) } else { Err(reader.damaged_at(MAGIC.len() as u64)) }
    }

    /// Opens the file of a state whose last entry is not known yet.
    pub(crate) fn open_any(
        fs: Arc<dyn Fs>,
        path: Arc<Path>,
        group: GroupId,
        pin: Pin,
    ) -> Result<Self, StateError> {
        let start = MAGIC.len() as u64;
        let id = StateId { last: LogId::ZERO, membership: Membership::default() };
        let mut reader = Self {
            fs,
            path,
            id,
            chunk: Bytes::new(),
            chunks: 0,
            offset: 0,
            content: 0,
            is_complete: false,
            _pin: pin,
        };
        if reader.read_at(0, MAGIC.len())? != MAGIC[..] {
            return Err(reader.damaged());
        }
        reader.offset = start;
        let header = reader.next_chunk()?.unwrap_or_default();
        match postcard::from_bytes::<Header>(&header) {
            Ok(found) if (found.version, found.group) == (VERSION, group) => {
                reader.id = found.id;
                reader.content = reader.offset;
                Ok(reader)
            }
            _ => Err(reader.damaged_at(start)),
        }
    }

    /// The entry and the membership that the state belongs to.
    pub fn id(&self) -> &StateId {
        &self.id
    }

    fn damaged(&self) -> StateError {
        self.damaged_at(self.offset)
    }

    fn damaged_at(&self, offset: u64) -> StateError {
        StateError::Damaged { path: self.path.to_path_buf(), offset }
    }

    fn read_at(&self, offset: u64, len: usize) -> Result<Vec<u8>, StateError> {
        let read = self.fs.read_at(&self.path, offset, len);
        read.map_err(|source| StateError::Io { path: self.path.to_path_buf(), source })
    }

    /// Continues at this byte of the content.
    ///
    /// # Errors
    /// See [`StateError`]. The content may end earlier.
    pub fn seek(&mut self, byte: u64) -> Result<(), StateError> {
        // All chunks of the content have the same length, except the last.
        let (nth, within) = (byte / CHUNK_BYTES as u64, byte % CHUNK_BYTES as u64);
        let offset =
            nth.checked_mul(CHUNK_HEADER_LEN + CHUNK_BYTES as u64).map(|at| at.saturating_add(self.content));
        self.offset = offset.ok_or_else(|| self.damaged())?;
        self.chunks = 1 + nth;
        self.is_complete = false;
        self.chunk = Bytes::new();
        if within > 0 {
            self.chunk = self.next_chunk()?.unwrap_or_default();
            self.chunk.advance(self.chunk.len().min(within as usize));
        }
        Ok(())
    }

    /// The next chunk of the content, with its CRC checked; `None` after the last one.
    ///
    /// # Errors
    /// See [`StateError`]. The state is useless then.
    pub fn next_chunk(&mut self) -> Result<Option<Bytes>, StateError> {
        if self.is_complete {
            return Ok(None);
        }
        let bytes = Bytes::from(self.read_at(self.offset, CHUNK_HEADER_LEN as usize + CHUNK_BYTES)?);
        let header = bytes.get(..CHUNK_HEADER_LEN as usize).ok_or_else(|| self.damaged())?;
        let (len, expected) = (u32_at(header, 0) as usize, u32_at(header, 4));
        let end = CHUNK_HEADER_LEN as usize + len;
        if len > CHUNK_BYTES || end > bytes.len() {
            return Err(self.damaged());
        }
        let content = bytes.slice(CHUNK_HEADER_LEN as usize..end);
        if crc(self.chunks, &content) != expected {
            return Err(self.damaged());
        }
        self.offset += end as u64;
        self.chunks += 1;
        self.is_complete = content.is_empty();
        Ok((!self.is_complete).then_some(content))
    }
}

impl Read for StateReader {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if self.chunk.is_empty() {
            self.chunk = self.next_chunk().map_err(io::Error::other)?.unwrap_or_default();
        }
        let len = out.len().min(self.chunk.len());
        self.chunk.copy_to_slice(&mut out[..len]);
        Ok(len)
    }
}
