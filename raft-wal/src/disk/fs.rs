//! The boundary to the disk: requests as data, and the trait that executes them.
//!
//! Nothing else in this crate touches a file. [`crate::RealFs`] executes requests with system calls; a simulator can
//! lose and tear writes that were not synced. All paths lie within the directory that was passed to
//! [`crate::Wal::open`], except while that directory and its ancestors are being created.

use std::io;
use std::ops::Range;
use std::os::fd::AsFd;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::disk::space::Space;

/// One change of the disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DiskRequest {
    /// Creates a directory in an existing one. Succeeds if it exists already.
    CreateDir {
        /// The directory.
        path: Arc<Path>,
    },
    /// Creates an empty file. Fails with `AlreadyExists` if there is one: no request ever empties a file.
    Create {
        /// The file.
        path: Arc<Path>,
    },
    /// Writes into an existing file. The log changes no byte of a segment that is durable. It overwrites only its
    /// journal.
    Write {
        /// The file.
        path: Arc<Path>,
        /// The first byte to write; at most the present length of the file.
        offset: u64,
        /// The bytes, in pieces, for one vectored write. Payloads are shared, not copied.
        data: Vec<Bytes>,
    },
    /// Reserves room for a file without writing to it, as fallocate(2) does: a shorter file is extended with zeros, and no
    /// existing byte changes, even during a write. May do nothing where the file system cannot.
    Allocate {
        /// The file.
        path: Arc<Path>,
        /// The bytes to reserve.
        bytes: u64,
    },
    /// Lets the system forget the cached bytes of a durable file. A file that was written or read in large pieces is cached
    /// in large pieces, and each small write then costs several times as much. May do nothing.
    Uncache {
        /// The file.
        path: Arc<Path>,
    },
    /// Makes the data and the length of a file durable: fdatasync(2).
    SyncData {
        /// The file.
        path: Arc<Path>,
    },
    /// Makes a directory's entries durable: fsync(2) of the directory.
    SyncDir {
        /// The directory.
        path: Arc<Path>,
    },
    /// Makes many files and directories durable, also those parts of them that were written before another request
    /// closed them. Skips those that do not exist any more.
    SyncAll {
        /// The log directory. All others are below it.
        path: Arc<Path>,
        /// The files.
        files: Vec<Arc<Path>>,
        /// The directories.
        dirs: Vec<Arc<Path>>,
    },
    /// Renames a file or a directory. A file may replace another file; a directory may not replace anything.
    Rename {
        /// The present name.
        from: Arc<Path>,
        /// The new name, in the same directory.
        to: Arc<Path>,
    },
    /// Removes a file. Succeeds if there is none, because an operator may have removed it to free space.
    RemoveFile {
        /// The file.
        path: Arc<Path>,
    },
    /// Removes a directory with all files in it. Succeeds if there is none.
    RemoveDir {
        /// The directory.
        path: Arc<Path>,
    },
}

impl DiskRequest {
    /// The path that the request changes; for a rename, the old name.
    pub fn path(&self) -> &Path {
        match self {
            Self::CreateDir { path }
            | Self::Create { path }
            | Self::Write { path, .. }
            | Self::Allocate { path, .. }
            | Self::Uncache { path }
            | Self::SyncData { path }
            | Self::SyncDir { path }
            | Self::SyncAll { path, .. }
            | Self::RemoveFile { path }
            | Self::RemoveDir { path } => path,
            Self::Rename { from, .. } => from,
        }
    }

    /// The name of the operation, for logs and errors.
    pub fn name(&self) -> &'static str {
        match self {
            Self::CreateDir { .. } => "create-dir",
            Self::Create { .. } => "create",
            Self::Write { .. } => "write",
            Self::Allocate { .. } => "allocate",
            Self::Uncache { .. } => "uncache",
            Self::SyncData { .. } => "sync-data",
            Self::SyncDir { .. } => "sync-dir",
            Self::SyncAll { .. } => "sync-all",
            Self::Rename { .. } => "rename",
            Self::RemoveFile { .. } => "remove-file",
            Self::RemoveDir { .. } => "remove-dir",
        }
    }
}

/// The identity of a file: its inode and its time of creation. A rename or a write keeps it; a copy gets a new one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Birth {
    /// The inode number.
    pub inode: u64,
    /// The time of creation, in nanoseconds since 1970. Zero if the system does not report it.
    pub nanos: u64,
}

impl Birth {
    /// Whether both may describe the same file. Without a time of creation on either side, the inode decides.
    pub(crate) fn matches(self, other: Self) -> bool {
        self.inode == other.inode && (self.nanos == other.nanos || self.nanos == 0 || other.nanos == 0)
    }
}

/// Executes disk requests and reads files. All methods block, and several threads may call them at once.
pub trait Fs: Send + Sync {
    /// Executes the whole request: continues a short write, and repeats an interrupted call.
    ///
    /// # Errors
    /// The request may have been done in part. Do not retry it.
    fn execute(&self, request: &DiskRequest) -> io::Result<()>;

    /// Executes lists of requests that do not depend on each other. Each list keeps its order, and they may run at the same time.
    ///
    /// # Errors
    /// A request that has failed, with the reason. Others may have been done, also in part.
    fn execute_lanes<'a>(&self, lanes: Vec<&'a [DiskRequest]>) -> Result<(), (&'a DiskRequest, io::Error)> {
        lanes
            .into_iter()
            .flatten()
            .try_for_each(|request| self.execute(request).map_err(|why| (request, why)))
    }

    /// Lets the disk begin with what was just written to a file, from `offset` on. Makes nothing durable, and may do nothing.
    ///
    /// Call it if other requests come before the sync of this file. The disk then works on several files at once.
    fn start_writeback(&self, _path: &Path, _offset: u64) {}

    /// A reader near the end of a log has needed this segment, so it will probably need what is written to that log next.
    /// Must not wait for the disk, and may do nothing.
    fn note_reader(&self, _segment: &Path) {}

    /// Reads `len` bytes from `offset` on; fewer only at the end of the file.
    ///
    /// # Errors
    /// `NotFound` if there is no such file. An error of the disk means damage; one of the process, such as too many
    /// open files, does not.
    fn read_at(&self, path: &Path, offset: u64, len: usize) -> io::Result<Vec<u8>>;

    /// Like [`Fs::read_at`], if the system has these bytes in memory. `None` if it would have to wait, or cannot tell.
    fn try_read_at(&self, _path: &Path, _offset: u64, _len: usize) -> Option<Vec<u8>> {
        None
    }

    /// Like [`Fs::try_read_at`], into the caller's memory. Returns the number of bytes.
    fn try_read_into(&self, path: &Path, offset: u64, into: &mut [u8]) -> Option<usize> {
        let bytes = self.try_read_at(path, offset, into.len())?;
        into.get_mut(..bytes.len())?.copy_from_slice(&bytes);
        Some(bytes.len())
    }

    /// The open file that the last read of this path has used, so that a [`FileSpan`](crate::FileSpan) can send its
    /// bytes without a copy. Must not wait. With `None`, the default, readers get the bytes themselves.
    fn lend(&self, _path: &Path) -> Option<Arc<dyn AsFd + Send + Sync>> {
        None
    }

    /// Like [`DiskRequest::Uncache`], for at least this range of a file. Returns `false`, the default, if only that
    /// request can do it.
    fn uncache_range(&self, _path: &Path, _range: Range<u64>) -> bool {
        false
    }

    /// The names in a directory, sorted, without `.` and `..`.
    ///
    /// # Errors
    /// `NotFound` if there is no such directory.
    fn list(&self, dir: &Path) -> io::Result<Vec<String>>;

    /// The length of a file in bytes, including unsynced writes.
    ///
    /// # Errors
    /// `NotFound` if there is no such file.
    fn len(&self, path: &Path) -> io::Result<u64>;

    /// Locks the directory for one owner. Dropping the result releases the lock, and so does the end of the process.
    ///
    /// # Errors
    /// `WouldBlock` if another owner holds the lock.
    fn lock(&self, dir: &Path) -> io::Result<Box<dyn Send + Sync>>;

    /// The room on the file system that holds `dir`. `None` if that is unknown.
    ///
    /// # Errors
    /// If the system cannot tell.
    fn space(&self, _dir: &Path) -> io::Result<Option<Space>> {
        Ok(None)
    }

    /// A number that the machine has drawn when it started. `None` if it is unknown.
    ///
    /// # Errors
    /// If the system cannot tell.
    fn boot(&self) -> io::Result<Option<u128>> {
        Ok(None)
    }

    /// The identity of a file, which no copy of it has. `None` if the file system does not record it.
    ///
    /// # Errors
    /// `NotFound` if there is no such file.
    fn birth(&self, _path: &Path) -> io::Result<Option<Birth>> {
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_a_time_of_creation_the_inode_tells_a_copy() {
        let birth = |inode, nanos| Birth { inode, nanos };
        for (known, found) in [(5, 5), (5, 0), (0, 5), (0, 0)] {
            assert!(birth(1, known).matches(birth(1, found)));
            assert!(!birth(1, known).matches(birth(2, found)));
        }
        assert!(!birth(1, 5).matches(birth(1, 6)), "a copy may reuse the inode");
    }
}
