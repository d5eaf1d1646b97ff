//! State files that other threads use while the log goes on.

use std::io::{Read, Write};
use std::path::Path;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use raft_core::{Configuration, Membership};
use raft_wal::memory_disk::MemoryDisk;
use raft_wal::{DiskRequest, Fs, StateId, Wal};

use crate::support::watched::Watched;
use crate::support::{self, command, content, group, id, open, run, small, state_file};

fn clean_up(wal: &mut Wal, fs: &MemoryDisk) {
    while let Some(work) = wal.maintenance() {
        work.run(fs).unwrap();
        wal.maintained(work);
    }
}

/// A state from another replica replaced the log, or the group was removed, and the directory was deleted. Another thread
/// had just begun a state there, so its next write failed, and the process had to end. The simulator finds it (seed 65).
#[test]
fn a_directory_stays_while_states_in_it_are_written_or_read() {
    for is_removed in [false, true] {
        let fs = MemoryDisk::new();
        let (mut wal, _) = open(&fs, small()).unwrap();
        run(&mut wal, &fs, |batch| {
            batch.create(group(1), &Configuration::none(), Bytes::new());
            (1..=9).for_each(|index| batch.append(group(1), command(1, index, "a")));
        });
        let kept = state_file(&wal, group(1), id(1, 5), false);
        run(&mut wal, &fs, |batch| batch.keep_state(group(1), kept));
        let mut reader = wal.state(group(1), id(1, 5)).unwrap().open().unwrap();
        let writer =
            wal.state_writer(group(1), StateId { last: id(1, 9), membership: Membership::default() });
        let mut writer = writer.unwrap();
        writer.write_all(&[7; 100_000]).unwrap();

        let received = state_file(&wal, group(1), id(2, 20), true);
        run(&mut wal, &fs, |batch| match is_removed {
            true => batch.remove(group(1)),
            false => batch.restart(group(1), received),
        });
        clean_up(&mut wal, &fs);
        writer.write_all(&[7; 100_000]).unwrap();
        drop(writer.finish().unwrap());
        let mut read = Vec::new();
        reader.read_to_end(&mut read).unwrap();
        assert_eq!(read, content(id(1, 5)));

        drop(reader);
        clean_up(&mut wal, &fs);
        assert!(!fs.files(&support::group_dir(1)).iter().any(|_| true), "nothing needs it any more");
    }
}

/// A state arrived from another replica while the group was removed and created again. Both wrote into the same directory,
/// and the late state replaced a file of the new group.
#[test]
fn a_state_that_arrives_for_a_removed_group_does_not_touch_the_next_one() {
    let fs = MemoryDisk::new();
    let (mut wal, _) = open(&fs, small()).unwrap();
    let create = |wal: &mut Wal| {
        run(wal, &fs, |batch| {
            batch.create(group(1), &Configuration::none(), Bytes::new());
            (1..=9).for_each(|index| batch.append(group(1), command(1, index, "a")));
        });
    };
    create(&mut wal);
    let late = StateId { last: id(1, 5), membership: Membership::default() };
    let mut late = wal.received_state_writer(group(1), late).unwrap();
    late.write_all(&[7; 100_000]).unwrap();
    run(&mut wal, &fs, |batch| batch.remove(group(1)));
    create(&mut wal);
    let kept = state_file(&wal, group(1), id(1, 5), false);
    run(&mut wal, &fs, |batch| batch.keep_state(group(1), kept));

    clean_up(&mut wal, &fs);
    late.write_all(&[7; 100_000]).unwrap();
    drop(late.finish().unwrap());
    clean_up(&mut wal, &fs);
    let mut read = Vec::new();
    wal.state(group(1), id(1, 5)).unwrap().open().unwrap().read_to_end(&mut read).unwrap();
    assert_eq!(read, content(id(1, 5)));
    assert_eq!(fs.list(&Path::new(support::DIR).join("groups")).unwrap().len(), 1, "the late state is gone");

    drop(wal);
    let (_, found) = open(&fs, small()).unwrap();
    assert_eq!(found[0].states.len(), 1);
}

/// Smaller writes would collect in the page cache, and the final sync would delay the flushes of all groups.
#[test]
fn a_large_state_is_written_in_pieces_that_bypass_the_page_cache() {
    let disk = MemoryDisk::new();
    let sizes = Arc::new(Mutex::new(Vec::new()));
    let execute = {
        let disk = disk.clone();
        let sizes = sizes.clone();
        move |request: &DiskRequest| {
            if let DiskRequest::Write { data, .. } = request {
                sizes.lock().unwrap().push(data.iter().map(Bytes::len).sum::<usize>() / 1024);
            }
            disk.execute(request)
        }
    };
    let fs = Arc::new(Watched { disk: disk.clone(), execute });
    let (mut wal, _) = Wal::open(fs, Path::new(support::DIR), small()).unwrap();
    run(&mut wal, &disk, |batch| {
        batch.create(group(1), &Configuration::none(), Bytes::new());
        batch.append(group(1), command(1, 1, "a"));
    });
    sizes.lock().unwrap().clear();

    let content: Vec<u8> = (0..1_124 * 1024).map(|at: u32| (at % 251) as u8).collect();
    let state_id = StateId { last: id(1, 1), membership: Membership::default() };
    let mut writer = wal.state_writer(group(1), state_id).unwrap();
    writer.write_all(&content).unwrap();
    let state = writer.finish().unwrap();
    assert_eq!(
        *sizes.lock().unwrap(),
        [0, 0, 512, 512, 100, 0],
        "in KiB, with the magic, the header and the end"
    );

    run(&mut wal, &disk, |batch| batch.keep_state(group(1), state));
    let mut read = Vec::new();
    wal.state(group(1), id(1, 1)).unwrap().open().unwrap().read_to_end(&mut read).unwrap();
    assert!(read == content);
}
