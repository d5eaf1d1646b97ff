//! Payloads that were checked and have stayed in their file, so that the kernel can send them without a copy.
//!
//! A span keeps its file open. The bytes of a log are never overwritten, and truncation and repair make new files. So a
//! span refers to the same bytes even after its entry has left the log.

use std::fmt;
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use rustix::buffer::spare_capacity;
use rustix::io::{Errno, pread};

use crate::segment::frame::FrameHeader;
use crate::segment::index::{SegmentFile, Shared};

/// A smaller payload is cheaper to copy than to send with a system call of its own.
pub(super) const SPAN_BYTES: usize = 16 << 10;
const HEAD_BYTES: usize = 64;

/// A payload in a file, from [`LogReader::read_spans`](crate::LogReader::read_spans). Cheap to clone.
///
/// The check has read the payload into the page cache. If the system evicts it, [`send_to`](Self::send_to) waits for
/// the disk and sends bytes that were not checked. So send a span at once, or else [`load`](Self::load) it. A span also
/// keeps the disk space of a deleted file in use.
#[derive(Clone)]
pub struct FileSpan {
    payload: Arc<Checked>,
    /// How many bytes of the payload were [skipped](Self::advance).
    skipped: usize,
}

// `PackedEntries` promises both traits, and contains spans. A span's shared parts are immutable, and the log's locks
// guard a report of damage, so a panic leaves nothing half changed.
impl UnwindSafe for FileSpan {}
impl RefUnwindSafe for FileSpan {}

struct Checked {
    source: Arc<Source>,
    offset: u64,
    len: usize,
    crc: u32,
    head: [u8; HEAD_BYTES],
}

struct Source {
    open: Arc<dyn AsFd + Send + Sync>,
    file: SegmentFile,
    log: Weak<Shared>,
}

impl FileSpan {
    /// The first 64 bytes of the whole payload.
    pub fn head(&self) -> &[u8] {
        &self.payload.head
    }

    /// The number of bytes that are left.
    pub fn remaining(&self) -> usize {
        self.payload.len - self.skipped
    }

    /// Skips so many bytes, or all that are left.
    pub fn advance(&mut self, bytes: usize) {
        self.skipped += bytes.min(self.remaining());
    }

    /// Sends the remaining bytes, as far as the socket takes them, and returns their number. Returns 0 if another
    /// program has shortened the file.
    ///
    /// # Errors
    /// Those of sendfile(2), such as `WouldBlock`. `Unsupported` on other systems than Linux.
    pub fn send_to(&self, socket: BorrowedFd<'_>) -> io::Result<usize> {
        let offset = self.payload.offset + self.skipped as u64;
        send_file(socket, self.payload.source.open.as_fd(), offset, self.remaining())
    }

    /// Reads the payload again, checks it, and returns the remaining bytes. Blocks on the disk.
    ///
    /// # Errors
    /// If the payload cannot be read, or is damaged. The log then reports the damage, as after any other read.
    pub fn load(&self) -> io::Result<Bytes> {
        let Checked { source, crc, .. } = &*self.payload;
        let bytes = self.read_whole()?;
        if bytes.len() == self.payload.len && crc32fast::hash(&bytes) == *crc {
            return Ok(Bytes::from(bytes).slice(self.skipped..));
        }

        source.log.upgrade().inspect(|log| log.report_damage(&source.file));
        let why = format!("{} is damaged at offset {}", source.file.path.display(), self.payload.offset);
        Err(io::Error::new(io::ErrorKind::InvalidData, why))
    }

    /// Shorter only at the end of the file.
    fn read_whole(&self) -> io::Result<Vec<u8>> {
        let Checked { source, offset, len, .. } = &*self.payload;
        let mut bytes = Vec::with_capacity(*len);

        while bytes.len() < *len {
            let next = offset + bytes.len() as u64;
            match pread(source.open.as_fd(), spare_capacity(&mut bytes), next) {
                Ok(0) => break,
                Ok(_) | Err(Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }

        bytes.truncate(*len);
        Ok(bytes)
    }
}

impl PartialEq for FileSpan {
    /// Whether both come from the same read, and have the same bytes left.
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.payload, &other.payload) && self.skipped == other.skipped
    }
}

impl Eq for FileSpan {}

impl fmt::Debug for FileSpan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let offset = self.payload.offset + self.skipped as u64;
        write!(
            f,
            "{} bytes at offset {offset} of {}",
            self.remaining(),
            self.payload.source.file.path.display()
        )
    }
}

#[cfg(target_os = "linux")]
fn send_file(socket: BorrowedFd<'_>, file: BorrowedFd<'_>, mut offset: u64, len: usize) -> io::Result<usize> {
    Ok(rustix::fs::sendfile(socket, file, Some(&mut offset), len)?)
}

#[cfg(not(target_os = "linux"))]
fn send_file(_socket: BorrowedFd<'_>, _file: BorrowedFd<'_>, _offset: u64, _len: usize) -> io::Result<usize> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Makes the spans of one read.
pub(super) struct SpanMaker {
    log: Arc<Shared>,
    accepts: fn(&[u8]) -> bool,
    /// The file of the last span.
    source: Option<Arc<Source>>,
}

impl SpanMaker {
    pub(super) fn new(log: Arc<Shared>, accepts: fn(&[u8]) -> bool) -> Self {
        Self { log, accepts, source: None }
    }

    /// A span for a checked payload at this offset. `None` if the reader needs the bytes, or if the disk lends no file.
    pub(super) fn make(
        &mut self,
        file: &SegmentFile,
        offset: u64,
        header: &FrameHeader,
        payload: &[u8],
    ) -> Option<FileSpan> {
        if payload.len() < SPAN_BYTES || !(self.accepts)(payload) {
            return None;
        }

        if self.source.as_ref().is_none_or(|source| !Arc::ptr_eq(&source.file.path, &file.path)) {
            let open = self.log.common.fs.lend(&file.path)?;
            self.source = Some(Arc::new(Source { open, file: file.clone(), log: Arc::downgrade(&self.log) }));
        }

        let source = self.source.clone()?;
        let head = *payload.first_chunk()?;
        let checked = Checked { source, offset, len: payload.len(), crc: header.payload_crc, head };
        Some(FileSpan { payload: Arc::new(checked), skipped: 0 })
    }
}
