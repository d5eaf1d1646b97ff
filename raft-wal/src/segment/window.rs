//! The last piece that was read from a file. Payloads are slices of it, so nothing is copied.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use rustix::io::Errno;

use crate::disk::fs::Fs;
use crate::segment::buffers::Buffers;
use crate::segment::index::SegmentFile;

#[derive(Default)]
pub(crate) struct Window {
    file: Option<SegmentFile>,
    start: u64,
    bytes: Bytes,
    /// Set if it takes only what the system has in memory.
    never_waits: Option<Buffers>,
    /// Whether it drops the system's copy of each piece before it reads the piece.
    is_from_disk: bool,
}

impl Window {
    /// A window that takes only what the system has in memory. For other bytes, it fails with `WouldBlock`.
    pub(crate) fn without_waiting(buffers: Buffers) -> Self {
        Self { never_waits: Some(buffers), ..Self::default() }
    }

    /// A window that reads from the disk, and not from the system's memory.
    pub(crate) fn from_disk() -> Self {
        Self { is_from_disk: true, ..Self::default() }
    }

    /// Checks that the reader may wait for the disk.
    pub(crate) fn may_wait(&self) -> io::Result<()> {
        if self.never_waits.is_some() { Err(Errno::AGAIN.into()) } else { Ok(()) }
    }

    /// The `len` bytes at `offset`; fewer at the end of the file. If it must read the file, it reads at least `ahead`
    /// bytes.
    pub(crate) fn get(
        &mut self,
        fs: &dyn Fs,
        file: &SegmentFile,
        offset: u64,
        len: u64,
        ahead: u64,
    ) -> io::Result<Bytes> {
        let range = self.load(fs, file, offset, len, || ahead)?;
        Ok(self.bytes.slice(range))
    }

    /// The piece that was read last.
    pub(crate) fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// The place of a file's offset in [`Window::bytes`]. The offset must be in the last piece, or at its end.
    pub(crate) fn position(&self, offset: u64) -> usize {
        (offset - self.start) as usize
    }

    /// Like [`Window::get`], but returns the place of the bytes in [`Window::bytes`], which costs no reference count.
    pub(crate) fn load(
        &mut self,
        fs: &dyn Fs,
        file: &SegmentFile,
        offset: u64,
        len: u64,
        ahead: impl FnOnce() -> u64,
    ) -> io::Result<Range<usize>> {
        let same = self.file.as_ref().is_some_and(|held| Arc::ptr_eq(&held.path, &file.path));
        let end = self.start + self.bytes.len() as u64;
        if !same || offset < self.start || offset + len > end {
            let len = len.max(ahead()) as usize;
            if self.is_from_disk {
                fs.uncache_range(&file.path, offset..offset + len as u64);
            }

            // If no payload refers to the last piece, the read reuses its buffer, which is still in the CPU's cache.
            self.bytes = Bytes::new();
            self.bytes = match &self.never_waits {
                Some(buffers) => buffers
                    .fill(len, |into| fs.try_read_into(&file.path, offset, into))
                    .ok_or(Errno::AGAIN)?,
                None => fs.read_at(&file.path, offset, len)?.into(),
            };
            self.start = offset;
            self.file = Some(file.clone());
        }
        let from = (offset - self.start) as usize;
        let to = (from + len as usize).min(self.bytes.len());
        Ok(from..to)
    }
}
