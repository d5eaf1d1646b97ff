//! The ballast, which lets a log open on a full disk.

use std::path::Path;
use std::sync::Arc;

use raft_wal::memory_disk::MemoryDisk;
use raft_wal::{Fs, Options, Space, Wal};

const MIB: u64 = 1024 * 1024;

#[test]
fn a_log_on_a_full_disk_gives_up_its_ballast_and_takes_it_back_when_there_is_room() {
    let disk = MemoryDisk::new();
    let has_ballast = || disk.len(Path::new("/node/ballast")).is_ok();
    let open = |free_mib: u64| {
        disk.set_space(Space { free: free_mib * MIB, total: 1000 * MIB });
        drop(Wal::open(Arc::new(disk.clone()), Path::new("/node"), Options::default()).unwrap());
    };
    // Little room is no reason to make a ballast, and none to give it up.
    for (free_mib, expected) in [(90, false), (500, true), (90, true), (1, false), (90, false), (500, true)] {
        open(free_mib);
        assert_eq!(has_ballast(), expected, "{free_mib} MiB free");
    }
}

/// The ballast had 5 MiB. The opening wrote 16 MiB from the journal into segments, so each start on the full disk failed.
#[cfg(target_os = "linux")]
#[test]
fn the_ballast_has_room_for_all_that_the_journal_can_hold() {
    let dir = tempfile::tempdir().unwrap();
    let options = Options { journal_bytes: 40 * MIB, ..Options::default() };
    let open = || drop(Wal::open(Arc::new(raft_wal::RealFs::new()), dir.path(), options.clone()).unwrap());
    let len = |name: &str| dir.path().join(name).metadata().unwrap().len();
    open();
    assert!(len("ballast") > 80 * MIB, "{} bytes", len("ballast"));
    // That of an earlier build grows.
    std::fs::write(dir.path().join("ballast"), "short").unwrap();
    open();
    assert!(len("ballast") > 80 * MIB, "{} bytes", len("ballast"));
}
