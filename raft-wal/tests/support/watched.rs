//! A disk that shows each request to a test.

use std::io;
use std::path::Path;

use raft_wal::memory_disk::MemoryDisk;
use raft_wal::{DiskRequest, Fs, Space};

/// Passes each request to `execute`, which decides what reaches the disk. A `SyncAll` arrives as its single syncs.
pub struct Watched<F> {
    pub disk: MemoryDisk,
    pub execute: F,
}

impl<F: Fn(&DiskRequest) -> io::Result<()> + Send + Sync> Fs for Watched<F> {
    fn execute(&self, request: &DiskRequest) -> io::Result<()> {
        let DiskRequest::SyncAll { files, dirs, .. } = request else { return (self.execute)(request) };

        let files = files.iter().filter(|path| self.disk.len(path).is_ok());
        let dirs = dirs.iter().filter(|path| self.disk.list(path).is_ok());
        files
            .map(|path| DiskRequest::SyncData { path: path.clone() })
            .chain(dirs.map(|path| DiskRequest::SyncDir { path: path.clone() }))
            .try_for_each(|sync| (self.execute)(&sync))
    }

    fn read_at(&self, path: &Path, offset: u64, len: usize) -> io::Result<Vec<u8>> {
        self.disk.read_at(path, offset, len)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.disk.list(dir)
    }

    fn len(&self, path: &Path) -> io::Result<u64> {
        self.disk.len(path)
    }

    fn lock(&self, dir: &Path) -> io::Result<Box<dyn Send + Sync>> {
        self.disk.lock(dir)
    }

    fn space(&self, dir: &Path) -> io::Result<Option<Space>> {
        self.disk.space(dir)
    }
}

pub fn is_segment(request: &DiskRequest) -> bool {
    request.path().extension().is_some_and(|extension| extension == "seg")
}
