//! What reads cost: packed entries, the bytes read from files, the places of readers, and the order of eviction.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use raft_core::{Configuration, LogIndex};
use raft_wal::memory_disk::MemoryDisk;
use raft_wal::{DiskRequest, Fs, Options, PayloadRun, ReadError, Wal};

use crate::support::{DIR, command, group, group_dir, mark, run};

/// A disk whose files are all in the page cache.
#[derive(Default)]
struct Cached {
    disk: MemoryDisk,
    read_bytes: AtomicUsize,
    noted_readers: AtomicUsize,
}

impl Fs for Cached {
    fn execute(&self, request: &DiskRequest) -> io::Result<()> {
        self.disk.execute(request)
    }

    fn read_at(&self, path: &Path, offset: u64, len: usize) -> io::Result<Vec<u8>> {
        let bytes = self.disk.read_at(path, offset, len)?;
        self.read_bytes.fetch_add(bytes.len(), Ordering::Relaxed);
        Ok(bytes)
    }

    fn try_read_at(&self, path: &Path, offset: u64, len: usize) -> Option<Vec<u8>> {
        self.read_at(path, offset, len).ok()
    }

    fn note_reader(&self, _segment: &Path) {
        self.noted_readers.fetch_add(1, Ordering::Relaxed);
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

fn open(fs: &Arc<Cached>, tail_cache_bytes: u64) -> Wal {
    let options =
        Options { tail_cache_bytes, journal_bytes: 64 << 10, journaled_bytes: 0, ..Options::default() };
    Wal::open(fs.clone(), Path::new(DIR), options).unwrap().0
}

/// Groups 1 and 2. The first has entries with payloads of these lengths.
fn log(lens: &[usize], tail_cache_bytes: u64) -> (Arc<Cached>, Wal) {
    let fs = Arc::new(Cached::default());
    let mut wal = open(&fs, tail_cache_bytes);
    run(&mut wal, &*fs, |batch| {
        (1..=2).for_each(|number| batch.create(group(number), &Configuration::none(), Bytes::new()));
        (1..)
            .zip(lens)
            .for_each(|(index, len)| batch.append(group(1), command(1, index, vec![index as u8; *len])));
    });
    (fs, wal)
}

fn index(index: u64) -> LogIndex {
    LogIndex::new(index)
}

#[test]
fn a_packed_read_has_the_same_entries_and_joins_small_neighbours() {
    for tail_cache_bytes in [0, 1 << 20] {
        let (_, wal) = log(&[100, 0, 4095, 4096, 7, 8, 20_000, 20_000, 1], tail_cache_bytes);
        let reader = wal.reader(group(1)).unwrap();
        for (first, max_bytes) in [(1, 0), (1, 4200), (3, 10_000), (1, u64::MAX), (10, 5)] {
            let plain = reader.read_from(index(first), index(9), max_bytes).unwrap();
            let packed = reader.read_packed(index(first), index(9), max_bytes).unwrap();
            let found = packed.iter().map(|entry| (entry.index, entry.kind, entry.payload.to_bytes()));
            assert!(found.eq(plain.iter().map(|entry| (
                entry.id.index,
                entry.kind,
                (*entry.payload).clone()
            ))));
            assert_eq!(packed.payload_bytes(), plain.iter().map(|entry| entry.payload.len()).sum());
        }

        let packed = reader.try_read_packed(index(1), index(9), u64::MAX).unwrap();
        let mut runs: Vec<PayloadRun<'_>> = Vec::new();
        for entry in packed.iter() {
            if !runs.last_mut().is_some_and(|run| run.join(&entry.payload)) {
                runs.push(entry.payload);
            }
        }
        let lens: Vec<usize> = runs.iter().map(|run| run.as_slice().len()).collect();
        assert_eq!(lens, [4195, 4096, 15, 20_000, 20_000, 1]);
    }
}

#[test]
fn a_packed_read_returns_no_entry_with_a_flipped_bit() {
    // The second frame begins after the segment's header and the first frame.
    for byte in 96 + 66..96 + 2 * 66 {
        let (fs, wal) = log(&[10; 3], 0);
        fs.disk.tamper(&fs.disk.files(&group_dir(1))[0], |bytes| bytes[byte] ^= 1);
        let reader = wal.reader(group(1)).unwrap();

        // Between two checked headers, a reader does not need the field `synced_through`.
        let is_unused = (40..48).contains(&(byte - 96 - 66));
        let packed = reader.read_packed(index(1), index(3), 1000).unwrap();
        let payloads: Vec<_> = packed.iter().map(|entry| entry.payload.as_slice()).collect();
        assert_eq!(payloads, [[1; 10], [2; 10], [3; 10]][..if is_unused { 3 } else { 1 }], "byte {byte}");
        assert!(matches!(reader.read_packed(index(2), index(3), 1000), Err(ReadError::Damaged { .. })));
    }
}

/// Entries of these lengths in real files, and the path of their segment.
#[cfg(target_os = "linux")]
fn batches_on_disk(dir: &Path, lens: &[usize]) -> (Wal, std::path::PathBuf) {
    let fs = Arc::new(raft_wal::RealFs::new());
    let options =
        Options { tail_cache_bytes: 0, journal_bytes: 64 << 10, journaled_bytes: 0, ..Options::default() };
    let mut wal = Wal::open(fs.clone(), dir, options).unwrap().0;
    run(&mut wal, &*fs, |batch| {
        batch.create(group(1), &Configuration::none(), Bytes::new());
        for (index, len) in (1..).zip(lens) {
            let entry = command(1, index, vec![index as u8; *len]);
            batch.append(group(1), raft_wal::Entry { kind: raft_wal::EntryKind::Batch, ..entry });
        }
    });

    let first_in = |dir: &Path| std::fs::read_dir(dir).unwrap().next().unwrap().unwrap().path();
    (wal, first_in(&first_in(&dir.join("groups"))))
}

#[cfg(target_os = "linux")]
#[test]
fn a_span_is_checked_when_it_is_read_and_when_it_is_loaded_and_outlasts_its_file() {
    use std::os::unix::fs::FileExt;

    let dir = tempfile::tempdir().unwrap();
    let (mut wal, path) = batches_on_disk(dir.path(), &[20_000, 20_000, 16_383, 20_000]);
    let reader = wal.reader(group(1)).unwrap();
    let read = |first| reader.read_spans(index(first), index(4), u64::MAX, |payload| payload[0] != 4);

    let packed = read(1).unwrap();
    let spans: Vec<_> = packed.iter().filter_map(|entry| entry.span).collect();
    let in_memory: Vec<_> = packed.iter().map(|entry| entry.payload.as_slice().len()).collect();
    assert_eq!(in_memory, [0, 0, 16_383, 20_000]);
    assert_eq!(spans[1].head(), [2; 64]);

    std::fs::File::options().write(true).open(&path).unwrap().write_at(&[9], 30_000).unwrap();
    assert_eq!(spans[1].load().unwrap_err().kind(), io::ErrorKind::InvalidData);
    assert_eq!(wal.take_damage_reports().into_iter().collect::<Vec<_>>(), [group(1)]);
    assert_eq!(read(1).unwrap().iter().count(), 1);
    assert!(matches!(read(2), Err(ReadError::Damaged { .. })));

    drop(wal);
    std::fs::remove_file(path).unwrap();
    let mut rest = spans[0].clone();
    rest.advance(5);
    assert_eq!(rest.load().unwrap(), [1; 19_995][..]);
}

/// Only one of these entries fits into a read of 1 MiB.
#[test]
fn reads_take_little_more_from_a_file_than_they_return() {
    const LEN: usize = (512 << 10) + 61;
    let (fs, wal) = log(&[LEN; 20], 0);
    let reader = wal.reader(group(1)).unwrap();
    fs.read_bytes.store(0, Ordering::Relaxed);
    for first in 1..=20 {
        assert_eq!(reader.try_read_from(index(first), index(20), 1 << 20).unwrap().len(), 1);
    }

    let read = fs.read_bytes.load(Ordering::Relaxed);
    assert!(read < 20 * LEN * 11 / 10, "{read} bytes");
}

#[test]
fn readers_do_not_take_each_others_places() {
    let (_, wal) = log(&[100; 200], 0);
    let reader = wal.reader(group(1)).unwrap();
    // This fails unless the place of the entry is known.
    let continues_at = |first| reader.try_read_from(index(first), index(200), 100).is_some();
    assert!(!continues_at(50));

    // Five readers go through the log together.
    assert!((1..10).all(|first| (0..5).all(|_| continues_at(first))));
    // One runs far ahead while the others pause.
    assert!((10..200).all(continues_at));
    assert!(continues_at(10));
}

#[test]
fn the_entries_of_a_log_without_readers_leave_memory_first() {
    let (fs, mut wal) = log(&[1000], 100_000);
    let reader = wal.reader(group(1)).unwrap();
    reader.read_from(index(1), index(1), 0).unwrap();
    for next in 1..=60 {
        run(&mut wal, &*fs, |batch| {
            batch.append(group(1), command(1, next + 1, vec![1; 1000]));
            batch.append(group(2), command(1, next, vec![2; 1000]));
        });
    }

    let is_cached = |number, first| {
        let wanted = wal.runs(group(number)).unwrap().slice(index(first - 1), index(first)).unwrap();
        wal.read_cached(group(number), &wanted, 0).unwrap().is_some()
    };
    assert!(is_cached(1, 1));
    assert!(!is_cached(2, 30));
    assert!(is_cached(2, 45), "every log keeps its recent entries");
}

#[test]
fn only_a_reader_near_the_end_changes_how_a_log_is_written() {
    // A read estimates its distance from the size of its own entries.
    let lens = [vec![1 << 20], vec![10; 200]].concat();
    let (fs, mut wal) = log(&lens, 0);
    let is_noted = |wal: &Wal, first| {
        wal.reader(group(1)).unwrap().read_from(index(first), index(first), 0).unwrap();
        fs.noted_readers.swap(0, Ordering::Relaxed) > 0
    };
    assert!(!is_noted(&wal, 1));
    assert!(is_noted(&wal, 190));

    mark(&mut wal, &*fs);
    drop(wal);
    assert!(!is_noted(&open(&fs, 0), 190), "the replay after a start");
}
