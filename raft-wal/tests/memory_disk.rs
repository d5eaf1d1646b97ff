//! The disk in memory on which other tests rely: the data that it keeps, and the data that it loses.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use raft_wal::memory_disk::{MemoryDisk, Survival};
use raft_wal::{DiskRequest, Fs};

use crate::support::Rng;

const SECTOR: usize = 512;

fn path(path: &str) -> Arc<Path> {
    Path::new(path).into()
}

fn write(disk: &MemoryDisk, at: &str, offset: u64, bytes: &[u8]) {
    let data = vec![Bytes::copy_from_slice(bytes)];
    disk.execute(&DiskRequest::Write { path: path(at), offset, data }).unwrap();
}

fn run(disk: &MemoryDisk, requests: &[DiskRequest]) {
    for request in requests {
        disk.execute(request).unwrap();
    }
}

/// A file of four durable sectors under a durable path.
fn disk_with_a_durable_file() -> MemoryDisk {
    let disk = MemoryDisk::new();
    run(
        &disk,
        &[
            DiskRequest::CreateDir { path: path("/d") },
            DiskRequest::SyncDir { path: path("/") },
            DiskRequest::Create { path: path("/d/f") },
        ],
    );
    write(&disk, "/d/f", 0, &[7; 4 * SECTOR]);
    run(&disk, &[DiskRequest::SyncData { path: path("/d/f") }, DiskRequest::SyncDir { path: path("/d") }]);
    disk
}

const SURVIVALS: [Survival; 3] = [Survival::None, Survival::Prefix, Survival::Subset];

#[test]
fn a_synced_byte_survives_every_power_cut() {
    for survival in SURVIVALS {
        for seed in 0..50 {
            let disk = disk_with_a_durable_file();
            write(&disk, "/d/f", 4 * SECTOR as u64, &[8; 3000]);
            disk.cut_power(survival, &mut Rng::new(seed));
            let bytes = disk.read_at(Path::new("/d/f"), 0, 4 * SECTOR).unwrap();
            assert_eq!(bytes, [7; 4 * SECTOR], "{survival:?} {seed}");
        }
    }
}

#[test]
fn an_unsynced_byte_may_survive_be_lost_or_be_torn() {
    let lens = |survival| -> Vec<(u64, bool)> {
        let after = |seed| {
            let disk = disk_with_a_durable_file();
            write(&disk, "/d/f", 4 * SECTOR as u64, &[8; 3000]);
            disk.cut_power(survival, &mut Rng::new(seed));
            let tail = disk.read_at(Path::new("/d/f"), 4 * SECTOR as u64, 3000).unwrap();
            (tail.len() as u64, tail.contains(&0))
        };
        (0..50).map(after).collect()
    };
    assert!(lens(Survival::None).iter().all(|(len, _)| *len == 0));
    let prefix = lens(Survival::Prefix);
    assert!(prefix.iter().all(|(_, torn)| !torn));
    assert!(prefix.iter().any(|(len, _)| *len > 0 && *len < 3000));
    let subset = lens(Survival::Subset);
    assert!(subset.iter().any(|(_, torn)| *torn), "a lost sector before a kept one");
    assert!(subset.iter().any(|(len, _)| *len < 3000));
}

#[test]
fn a_killed_process_leaves_the_page_cache_and_the_next_power_cut_takes_it() {
    let disk = disk_with_a_durable_file();
    write(&disk, "/d/f", 4 * SECTOR as u64, &[8; 10]);
    // The process dies; nothing happens to the disk.
    assert_eq!(disk.len(Path::new("/d/f")).unwrap(), 4 * SECTOR as u64 + 10);
    disk.cut_power(Survival::None, &mut Rng::new(0));
    assert_eq!(disk.len(Path::new("/d/f")).unwrap(), 4 * SECTOR as u64);
}

#[test]
fn synced_data_under_an_unsynced_name_is_lost() {
    let disk = disk_with_a_durable_file();
    run(&disk, &[DiskRequest::Create { path: path("/d/g") }]);
    write(&disk, "/d/g", 0, b"data");
    run(&disk, &[DiskRequest::SyncData { path: path("/d/g") }]);
    assert_eq!(disk.durable(Path::new("/d"), "g", <[u8]>::len), None);
    disk.cut_power(Survival::None, &mut Rng::new(0));
    assert_eq!(disk.list(Path::new("/d")).unwrap(), ["f"]);
}

#[test]
fn a_rename_is_wholly_done_or_not_at_all() {
    for seed in 0..50 {
        let disk = disk_with_a_durable_file();
        run(&disk, &[DiskRequest::Rename { from: path("/d/f"), to: path("/d/h") }]);
        disk.cut_power(Survival::Subset, &mut Rng::new(seed));
        let names = disk.list(Path::new("/d")).unwrap();
        assert!(names == ["f"] || names == ["h"], "{names:?}");
    }
}

#[test]
fn only_synced_bytes_and_names_are_called_durable() {
    let disk = disk_with_a_durable_file();
    assert_eq!(disk.durable(Path::new("/d"), "f", <[u8]>::len), Some(4 * SECTOR));
    write(&disk, "/d/f", 4 * SECTOR as u64, b"more");
    assert_eq!(disk.durable(Path::new("/d"), "f", <[u8]>::len), Some(4 * SECTOR));
    assert_eq!(disk.durable_names_after(Path::new("/d"), ""), ["f"]);
    assert!(disk.durable_names_after(Path::new("/d"), "f").is_empty());
    assert!(disk.durable_names_after(Path::new("/nowhere"), "").is_empty());
}

#[test]
fn a_removed_directory_does_not_come_back() {
    let disk = disk_with_a_durable_file();
    disk.lose(Path::new("/d"));
    disk.lose(Path::new("/d/f"));
    disk.cut_power(Survival::Subset, &mut Rng::new(0));
    assert!(disk.list(Path::new("/")).unwrap().is_empty());
}

#[test]
fn an_overwritten_sector_is_old_or_new_until_it_is_synced() {
    let mut mixed = 0;
    for survival in SURVIVALS {
        for seed in 0..50 {
            let disk = disk_with_a_durable_file();
            write(&disk, "/d/f", 100, &[8; 3 * SECTOR]);
            let durable = disk.durable(Path::new("/d"), "f", <[u8]>::to_vec).unwrap();
            assert_eq!(durable, [7; 4 * SECTOR]);
            disk.cut_power(survival, &mut Rng::new(seed));
            let found = disk.read_at(Path::new("/d/f"), 0, 4 * SECTOR).unwrap();
            let new = [[7; 100].as_slice(), &[8; 3 * SECTOR], &[7; SECTOR - 100]].concat();
            let is_new = |nth: usize| found[nth * SECTOR..][..SECTOR] == new[nth * SECTOR..][..SECTOR];
            let is_old = |nth: usize| found[nth * SECTOR..][..SECTOR] == [7; SECTOR];
            assert!((0..4).all(|nth| is_new(nth) || is_old(nth)), "{survival:?} {seed}");
            assert!(survival != Survival::None || (0..4).all(is_old));
            mixed += u32::from((0..4).any(is_new) && (0..4).any(is_old));
        }
    }
    assert!(mixed > 50, "{mixed}");
}

#[test]
fn a_write_leaves_no_gap_and_never_changes_a_segment() {
    let disk = disk_with_a_durable_file();
    let data = vec![Bytes::from_static(b"x")];
    let beyond = 4 * SECTOR as u64 + 1;
    let gap = DiskRequest::Write { path: path("/d/f"), offset: beyond, data: data.clone() };
    assert!(disk.execute(&gap).is_err());
    assert!(disk.execute(&DiskRequest::Create { path: path("/d/f") }).is_err());
    run(&disk, &[DiskRequest::Create { path: path("/d/1.seg") }]);
    write(&disk, "/d/1.seg", 0, b"abc");
    write(&disk, "/d/1.seg", 1, b"bcd");
    assert!(disk.execute(&DiskRequest::Write { path: path("/d/1.seg"), offset: 1, data }).is_err());
}

#[test]
fn a_lock_has_one_holder_at_a_time() {
    let disk = disk_with_a_durable_file();
    let held = disk.lock(Path::new("/d")).unwrap();
    assert!(disk.lock(Path::new("/d")).is_err());
    drop(held);
    assert!(disk.lock(Path::new("/d")).is_ok());
}

#[test]
fn every_request_after_the_limit_fails() {
    let disk = disk_with_a_durable_file();
    disk.set_fuse(Some(1));
    assert!(disk.execute(&DiskRequest::SyncDir { path: path("/d") }).is_ok());
    assert!(disk.execute(&DiskRequest::SyncDir { path: path("/d") }).is_err());
    disk.set_fuse(None);
    assert!(disk.execute(&DiskRequest::SyncDir { path: path("/d") }).is_ok());
}

/// PostgreSQL learned this in 2018: after a failed fsync, Linux calls the pages clean, and the next fsync succeeds.
#[test]
fn after_a_failed_sync_only_bytes_that_are_written_again_become_durable() {
    for is_written_again in [false, true] {
        let disk = disk_with_a_durable_file();
        write(&disk, "/d/f", 3 * SECTOR as u64, &[8; 2 * SECTOR + 100]);
        disk.fail_sync(Path::new("/d/f"));
        let new = || disk.read_at(Path::new("/d/f"), 3 * SECTOR as u64, 3 * SECTOR).unwrap();
        assert_eq!(new(), [8; 2 * SECTOR + 100], "the cache still has them");
        if is_written_again {
            write(&disk, "/d/f", 3 * SECTOR as u64, &[8; 2 * SECTOR + 100]);
        }
        run(&disk, &[DiskRequest::SyncData { path: path("/d/f") }]);
        let durable = disk.durable(Path::new("/d"), "f", |bytes| bytes[3 * SECTOR..].to_vec()).unwrap();
        disk.cut_power(Survival::Subset, &mut Rng::new(1));
        assert_eq!(new(), durable);
        let (first, rest) = durable.split_at(SECTOR);
        if is_written_again {
            assert!(durable.iter().all(|byte| *byte == 8));
        } else {
            assert!(first.iter().all(|byte| *byte == 7) && rest.iter().all(|byte| *byte == 0));
        }
    }
}
