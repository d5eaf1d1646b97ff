//! The disk of this machine for tests: it counts reads, and hangs or fails on request.

use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Condvar, Mutex};

use raft_wal::{DiskRequest, Fs, RealFs};

#[derive(Default)]
pub(crate) struct TestDisk {
    real: RealFs,
    /// How often a file was read.
    pub(crate) reads: AtomicU64,
    is_dead: AtomicBool,
    is_stalled: Mutex<bool>,
    changed: Condvar,
}

impl TestDisk {
    /// Fails all requests from now on. For the process, that is like a crash.
    pub(crate) fn kill(&self) {
        self.is_dead.store(true, Ordering::SeqCst);
    }

    /// While the disk is stalled, requests wait.
    pub(crate) fn stall(&self, is_stalled: bool) {
        *self.is_stalled.lock().unwrap() = is_stalled;
        self.changed.notify_all();
    }
}

impl Fs for TestDisk {
    fn execute(&self, request: &DiskRequest) -> io::Result<()> {
        drop(self.changed.wait_while(self.is_stalled.lock().unwrap(), |is_stalled| *is_stalled).unwrap());
        if self.is_dead.load(Ordering::SeqCst) {
            return Err(io::Error::other("killed"));
        }
        self.real.execute(request)
    }

    fn read_at(&self, path: &Path, offset: u64, len: usize) -> io::Result<Vec<u8>> {
        self.reads.fetch_add(1, Ordering::Relaxed);
        self.real.read_at(path, offset, len)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.real.list(dir)
    }

    fn len(&self, path: &Path) -> io::Result<u64> {
        self.real.len(path)
    }

    fn lock(&self, dir: &Path) -> io::Result<Box<dyn Send + Sync>> {
        self.real.lock(dir)
    }
}
