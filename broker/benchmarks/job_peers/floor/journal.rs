//! Makes entries durable, with one write and one sync for all requests that wait.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, mpsc};

use axum::body::Bytes;
use rustix::fs::{Mode, OFlags};
use tokio::sync::oneshot;

/// Direct I/O needs addresses, positions and lengths that are multiples of this.
const PAGE: usize = 4096;
/// The file has this size from the start, so that no sync changes its metadata.
const FILE_BYTES: usize = 128 << 20;

type Waiter = (Bytes, oneshot::Sender<()>);

pub struct Journal {
    disk: Arc<Disk>,
    waiters: mpsc::Sender<Waiter>,
}

struct Disk {
    ring: Mutex<Ring>,
    /// Whether the last sync of the thread served several requests.
    is_busy: AtomicBool,
}

/// A file that is overwritten from its start when it is full.
struct Ring {
    file: File,
    next: usize,
    scratch: Vec<u8>,
}

impl Journal {
    pub fn create(path: &Path) -> io::Result<Self> {
        std::fs::write(path, vec![0; FILE_BYTES])?;
        let file = File::from(rustix::fs::open(path, OFlags::WRONLY | OFlags::DIRECT, Mode::empty())?);
        file.sync_all()?;

        let ring = Mutex::new(Ring { file, next: 0, scratch: Vec::new() });
        let disk = Arc::new(Disk { ring, is_busy: AtomicBool::new(false) });
        let (waiters, arrivals) = mpsc::channel();
        let of_thread = disk.clone();
        std::thread::spawn(move || of_thread.serve(&arrivals));

        Ok(Self { disk, waiters })
    }

    /// A request without company syncs on its own thread, which saves two wake-ups.
    pub async fn append(&self, entry: Bytes) {
        if !self.disk.is_busy.load(Ordering::Relaxed)
            && let Ok(mut ring) = self.disk.ring.try_lock()
        {
            return ring.store(&[entry]);
        }

        let (waiter, stored) = oneshot::channel();
        self.waiters.send((entry, waiter)).expect("the thread runs");
        stored.await.expect("the thread runs");
    }
}

impl Disk {
    fn serve(&self, arrivals: &mpsc::Receiver<Waiter>) {
        for first in arrivals {
            let mut ring = self.ring.lock().expect("no write has failed");
            let (entries, waiters): (Vec<_>, Vec<_>) = [first].into_iter().chain(arrivals.try_iter()).unzip();
            self.is_busy.store(entries.len() > 1, Ordering::Relaxed);
            ring.store(&entries);
            drop(ring);

            for waiter in waiters {
                let _ = waiter.send(());
            }
        }
    }
}

impl Ring {
    /// Writes each entry with its checksum.
    fn store(&mut self, entries: &[Bytes]) {
        let length = entries.iter().map(|entry| entry.len() + 4).sum::<usize>().next_multiple_of(PAGE);
        self.scratch.clear();
        self.scratch.reserve(length + PAGE);
        let padding = self.scratch.as_ptr().align_offset(PAGE);

        self.scratch.resize(padding, 0);
        for entry in entries {
            self.scratch.extend(crc32c::crc32c(entry).to_be_bytes());
            self.scratch.extend_from_slice(entry);
        }
        self.scratch.resize(padding + length, 0);

        let at = if self.next + length <= FILE_BYTES { self.next } else { 0 };
        let written = self.file.write_all_at(&self.scratch[padding..], at as u64);
        written.and_then(|()| self.file.sync_data()).expect("the disk works");
        self.next = at + length;
    }
}
