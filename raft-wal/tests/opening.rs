//! Opening a log reads what was written last, and no old segment.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use raft_core::Configuration;
use raft_wal::memory_disk::MemoryDisk;
use raft_wal::{DiskRequest, Fs, Options, Wal};

use crate::support::turns::Turns;
use crate::support::watched::is_segment;
use crate::support::{DIR, close, command, group, mark, run};

/// Counts reads and writes.
#[derive(Default)]
struct Counting {
    disk: MemoryDisk,
    /// The bytes that are read from segments.
    bytes: AtomicU64,
    all_bytes: AtomicU64,
    largest_read: AtomicU64,
    segment_writes: AtomicU64,
}

impl Fs for Counting {
    fn execute(&self, request: &DiskRequest) -> io::Result<()> {
        self.segment_writes
            .fetch_add(u64::from(is_segment(request) && request.name() == "write"), Ordering::Relaxed);
        self.disk.execute(request)
    }

    fn read_at(&self, path: &Path, offset: u64, len: usize) -> io::Result<Vec<u8>> {
        let read = self.disk.read_at(path, offset, len)?;
        if path.extension().is_some_and(|extension| extension == "seg") {
            self.bytes.fetch_add(read.len() as u64, Ordering::Relaxed);
        }
        self.all_bytes.fetch_add(read.len() as u64, Ordering::Relaxed);
        self.largest_read.fetch_max(read.len() as u64, Ordering::Relaxed);
        Ok(read)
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
}

#[test]
fn only_the_records_after_the_mark_are_read() {
    const GROUPS: u32 = 4;
    const ENTRIES: u64 = 20_000;
    let disk = MemoryDisk::new();
    let options = Options { segment_bytes: 256 * 1024, ..Options::default() };
    let open = |fs: Arc<dyn Fs>| Wal::open(fs, Path::new(DIR), options.clone()).unwrap();
    let (mut wal, _) = open(Arc::new(disk.clone()));
    for number in 1..=GROUPS {
        run(&mut wal, &disk, |batch| batch.create(group(number), &Configuration::none(), Bytes::new()));
        run(&mut wal, &disk, |batch| {
            (1..=ENTRIES).for_each(|n| batch.append(group(number), command(1, n, vec![0; 100])));
        });
    }
    mark(&mut wal, &disk);
    // After the mark, one group writes 10 entries more.
    run(&mut wal, &disk, |batch| {
        (1..=10).for_each(|n| batch.append(group(1), command(1, ENTRIES + n, vec![0; 100])));
    });
    drop(wal);

    let counting = Arc::new(Counting { disk, ..Counting::default() });
    let (_wal, states) = open(counting.clone());
    assert_eq!(states[0].runs.last_index().as_u64(), ENTRIES + 10);
    let (read, whole) = (counting.bytes.load(Ordering::Relaxed), u64::from(GROUPS) * ENTRIES * 156);
    println!("read {read} of {whole} bytes");
    assert!(read < 10 * 1024, "{read} of {whole} bytes");
}

#[test]
fn a_large_journal_is_read_in_pieces_and_after_a_clean_exit_only_in_part() {
    const MIB: u64 = 1 << 20;
    let disk = MemoryDisk::new();
    let options = Options { journal_bytes: MIB, ..Options::default() };
    let (mut wal, _) = Wal::open(Arc::new(disk.clone()), Path::new(DIR), options.clone()).unwrap();
    let mut turns = Turns::new(&mut wal, &disk, 4, 4, 1000);
    while wal.journal_bytes().0 < MIB {
        assert!(turns.flush(&mut wal, &disk));
    }
    close(wal, &disk);
    for file in ["journal/0", "journal/1"] {
        disk.tamper(&Path::new(DIR).join(file), |bytes| bytes.extend(vec![0; 40 << 20]));
    }

    let counting = Arc::new(Counting { disk, ..Counting::default() });
    let (wal, _) = Wal::open(counting.clone(), Path::new(DIR), options).unwrap();
    assert!(counting.largest_read.load(Ordering::Relaxed) <= MIB);
    assert!(counting.all_bytes.load(Ordering::Relaxed) <= 40 * MIB, "the files have 82 MiB");
    assert!(counting.segment_writes.load(Ordering::Relaxed) <= 2 * 4, "one for each log and file");
    assert!(turns.are_in(&wal));
}
