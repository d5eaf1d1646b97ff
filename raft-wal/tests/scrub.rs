//! The slow check of old entries finds damage that readers have not seen.

use raft_core::{Configuration, GroupId, LogIndex};
use raft_wal::Wal;
use raft_wal::memory_disk::MemoryDisk;

use crate::support::{self, command, flush_all, group, group_dir, open, run, small};

/// Three groups with 60 entries each, in several segments, and the first ones not in memory.
fn written() -> (MemoryDisk, Wal) {
    let fs = MemoryDisk::new();
    let (mut wal, _) = open(&fs, small()).unwrap();
    run(&mut wal, &fs, |batch| {
        (1..=3).for_each(|number| batch.create(group(number), &Configuration::none(), Default::default()));
    });
    for index in 1..=60 {
        run(&mut wal, &fs, |batch| {
            (1..=3).for_each(|number| batch.append(group(number), command(1, index, vec![7; 300])));
        });
    }
    drop(wal);
    // The files have all entries now.
    let (wal, _) = open(&fs, small()).unwrap();
    (fs, wal)
}

/// Reads all logs once. Returns the groups with damage.
fn scrub(wal: &mut Wal, fs: &MemoryDisk) -> Vec<GroupId> {
    let mut found = Vec::new();
    while wal.scrub() {
        flush_all(wal, fs);
        found.extend(wal.take_damage_reports());
    }
    found
}

#[test]
fn each_damaged_segment_is_found_without_a_reader() {
    let (fs, _) = written();
    let segments = fs.files(&group_dir(2));
    assert!(segments.len() > 3, "{segments:?}");
    // A record, and the header of the file, which no reader looks at.
    for (segment, byte) in segments.iter().flat_map(|segment| [(segment, 200), (segment, 60)]) {
        let fs = fs.fork();
        let (mut wal, _) = open(&fs, small()).unwrap();
        assert_eq!(scrub(&mut wal, &fs), []);
        fs.tamper(segment, |bytes| bytes[byte] ^= 1);
        assert_eq!(scrub(&mut wal, &fs), [group(2)], "{}", segment.display());
        assert!(wal.is_damaged(group(2)));
        assert_eq!(wal.damaged_file(group(2)).as_deref(), Some(&**segment));
    }
}

#[test]
fn two_damaged_segments_of_a_log_are_found_in_one_round() {
    let (fs, mut wal) = written();
    let segments = fs.files(&group_dir(3));
    segments[..2].iter().for_each(|segment| fs.tamper(segment, |bytes| bytes[200] ^= 1));
    assert_eq!(scrub(&mut wal, &fs), [group(3); 2]);
}

#[test]
fn a_log_that_changes_during_a_round_is_not_taken_for_damaged() {
    let (fs, mut wal) = written();
    let mut last = 60;
    for step in 0.. {
        if !wal.scrub() {
            assert!(step > 5, "the round ended after {step} pieces");
            break;
        }
        let read = wal.maintenance().unwrap();
        // It changes between the choice of the piece and the read.
        run_without_maintenance(&mut wal, &fs, step, &mut last);
        read.run(&fs).unwrap();
        wal.maintained(read);
        assert_eq!(wal.take_damage_reports(), []);
    }
}

#[test]
fn logs_that_keep_growing_do_not_keep_a_round_from_the_others() {
    let (fs, mut wal) = written();
    (1..=3).for_each(|number| fs.tamper(&fs.files(&group_dir(number))[0], |bytes| bytes[200] ^= 1));

    let mut found = Vec::new();
    let mut last = 60;
    while wal.scrub() {
        flush_all(&mut wal, &fs);
        found.extend(wal.take_damage_reports());

        assert!(last < 1_000, "the round does not end, and has found only {found:?}");
        for index in last + 1..=last + 10 {
            run(&mut wal, &fs, |batch| {
                (1..=3).for_each(|number| batch.append(group(number), command(1, index, vec![7; 300])));
            });
        }
        last += 10;
    }

    found.sort_unstable();
    assert_eq!(found, [1, 2, 3].map(group));
}

/// Lets the logs lose their last entries and get others, and removes a group.
fn run_without_maintenance(wal: &mut Wal, fs: &MemoryDisk, step: u64, last: &mut u64) {
    let mut batch = wal.batch();
    if step == 2 {
        batch.remove(group(1));
    }
    for number in 2..=3 {
        batch.truncate(group(number), LogIndex::new(*last - 5));
        batch.append(group(number), command(2 + step, *last - 4, vec![8; 300]));
    }
    *last -= 4;
    wal.submit(batch).unwrap();
    let flush = wal.flush().unwrap();
    support::complete(wal, fs, flush);
}
