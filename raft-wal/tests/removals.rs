//! Files are removed in steps, so that neither flushes nor folds wait for a large removal.

use raft_wal::memory_disk::{MemoryDisk, Survival};
use raft_wal::{DiskRequest, Flush, Fs, Wal};

use crate::support::turns::{Turns, maintain};
use crate::support::{
    Rng, command, complete, flush_all, group, group_dir, id, open, read_all, run, small, state_file,
};

/// A step removes 256 small files.
const SEGMENTS: u64 = 600;

/// Two groups. Each entry of group 0 fills a segment.
fn filled(disk: &MemoryDisk, segments: u64) -> Wal {
    let (mut wal, _) = open(disk, small()).unwrap();
    Turns::new(&mut wal, disk, 2, 1, 0);
    for index in 1..=segments {
        run(&mut wal, disk, |batch| batch.append(group(0), command(1, index, vec![7; 4096])));
    }
    assert_eq!(segments_left(disk), segments);
    wal
}

fn segments_left(disk: &MemoryDisk) -> u64 {
    let names = disk.list(&group_dir(0)).unwrap_or_default();
    names.iter().filter(|name| name.ends_with(".seg")).count() as u64
}

/// Makes the removal of group 0 durable, and runs no maintenance.
fn remove(wal: &mut Wal, disk: &MemoryDisk) {
    let mut batch = wal.batch();
    batch.remove(group(0));
    wal.submit(batch).unwrap();

    let flush = wal.flush().unwrap();
    complete(wal, disk, flush);
}

/// Begins a flush of group 1.
fn begin_flush(wal: &mut Wal, index: u64) -> Flush {
    let mut batch = wal.batch();
    batch.append(group(1), command(1, index, "other"));
    wal.submit(batch).unwrap();
    wal.flush().unwrap()
}

/// The segments that are left after each flush of group 1, if all possible maintenances run during the flush.
fn left_beside_flushes(wal: &mut Wal, disk: &MemoryDisk, flushes: u64) -> Vec<u64> {
    let beside_flush = |index| {
        let flush = begin_flush(wal, index);
        maintain(wal, disk);
        complete(wal, disk, flush);
        segments_left(disk)
    };
    (1..=flushes).map(beside_flush).collect()
}

#[test]
fn a_flush_meets_one_large_segment_of_a_removed_log() {
    let disk = MemoryDisk::new();
    let mut wal = filled(&disk, 3);
    remove(&mut wal, &disk);
    for name in disk.list(&group_dir(0)).unwrap() {
        let path = group_dir(0).join(name);
        let offset = disk.len(&path).unwrap();
        let data = vec![vec![0; 32 << 20].into()];
        disk.execute(&DiskRequest::Write { path: path.into(), offset, data }).unwrap();
    }

    assert_eq!(left_beside_flushes(&mut wal, &disk, 3), [2, 1, 0]);
    assert!(disk.list(&group_dir(0)).is_err());
}

#[test]
fn a_flush_meets_one_step_of_the_segments_before_a_new_start() {
    let disk = MemoryDisk::new();
    let mut wal = filled(&disk, SEGMENTS);
    let state = state_file(&wal, group(0), id(1, SEGMENTS - 1), false);
    let mut batch = wal.batch();
    batch.keep_state(group(0), state);
    batch.start_after(group(0), id(1, SEGMENTS - 1));
    wal.submit(batch).unwrap();
    let flush = wal.flush().unwrap();
    complete(&mut wal, &disk, flush);

    assert_eq!(left_beside_flushes(&mut wal, &disk, 3), [344, 88, 1]);
}

#[test]
fn without_flushes_no_step_waits() {
    let disk = MemoryDisk::new();
    let mut wal = filled(&disk, SEGMENTS);
    remove(&mut wal, &disk);

    maintain(&mut wal, &disk);
    assert!(disk.list(&group_dir(0)).is_err());
}

#[test]
fn after_a_crash_between_two_steps_the_log_stays_removed_and_its_files_go() {
    let disk = MemoryDisk::new();
    let mut wal = filled(&disk, SEGMENTS);
    remove(&mut wal, &disk);
    assert_eq!(left_beside_flushes(&mut wal, &disk, 1), [344]);

    for cut in [None, Some(Survival::None), Some(Survival::Prefix), Some(Survival::Subset)] {
        let copy = disk.fork();
        cut.into_iter().for_each(|survival| copy.cut_power(survival, &mut Rng::new(1)));
        let (mut wal, _) = open(&copy, small()).unwrap();
        assert!(!wal.contains(group(0)));
        assert_eq!(read_all(&wal, group(1)), [command(1, 1, "other")]);

        flush_all(&mut wal, &copy);
        assert!(copy.list(&group_dir(0)).is_err());
    }
}
