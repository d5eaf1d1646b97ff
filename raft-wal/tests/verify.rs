//! `verify` finds damage that counts, and nothing else.

use std::path::Path;
use std::sync::Arc;

use raft_core::{Configuration, LogId};
use raft_wal::memory_disk::MemoryDisk;
use raft_wal::{Fs, InspectError, Options, Verification, Wal, verify};

use crate::support::{DIR, command, group, group_dir, id, mark, open, run, small, state_file};

fn check(fs: &MemoryDisk) -> Verification {
    let fs: Arc<dyn Fs> = Arc::new(fs.clone());
    let mut last = None;
    let found = verify(&fs, Path::new(DIR), |progress| last = Some(progress)).unwrap();
    assert!(last.is_none_or(|progress| progress.done == progress.total));
    found
}

/// 60 entries in several segments, and a state after entry 20, where the log starts.
fn written() -> (MemoryDisk, Wal) {
    let fs = MemoryDisk::new();
    let (mut wal, _) = open(&fs, small()).unwrap();
    run(&mut wal, &fs, |batch| {
        batch.create(group(1), &Configuration::none(), bytes::Bytes::new());
        (1..=60).for_each(|n| batch.append(group(1), command(1, n, vec![n as u8; 200])));
    });
    let state = state_file(&wal, group(1), id(1, 20), false);
    run(&mut wal, &fs, |batch| batch.keep_state(group(1), state));
    run(&mut wal, &fs, |batch| batch.start_after(group(1), id(1, 20)));
    mark(&mut wal, &fs);
    (fs, wal)
}

fn files(fs: &MemoryDisk) -> Vec<std::path::PathBuf> {
    fs.list(&group_dir(1)).unwrap().iter().map(|name| group_dir(1).join(name)).collect()
}

#[test]
fn every_flipped_bit_in_a_marked_record_or_a_state_is_found() {
    let (fs, _wal) = written();
    let sound = check(&fs);
    assert!(sound.is_sound() && sound.files == files(&fs).len() && sound.files > 3, "{sound}");
    for file in files(&fs) {
        for at in (0..fs.len(&file).unwrap() as usize).step_by(97) {
            let fs = fs.fork();
            fs.tamper(&file, |bytes| bytes[at] ^= 0x10);
            let found = check(&fs);
            // The first segment begins before the start of the log, and those records are checked as well.
            let [damaged] = &found.damaged[..] else { panic!("{file:?} byte {at}: {found}") };
            assert!(damaged.file == file && damaged.offset <= at as u64, "{file:?} byte {at}: {found}");
        }
        let fs = fs.fork();
        fs.lose(&file);
        assert_eq!(check(&fs).damaged.len(), 1, "{file:?} is missing");
    }
}

#[test]
fn records_that_are_not_marked_yet_are_no_damage() {
    let (fs, wal) = written();
    drop(wal);
    let (mut wal, _) = open(&fs, Options { journaled_bytes: 0, ..small() }).unwrap();
    run(&mut wal, &fs, |batch| batch.append(group(1), command(1, 61, "new")));
    let last = files(&fs).into_iter().rfind(|file| file.extension().unwrap() == "seg").unwrap();
    fs.tamper(&last, |bytes| bytes.truncate(bytes.len() - 1));
    assert!(check(&fs).is_sound());
}

#[test]
fn a_log_in_doubt_and_unreadable_rows_are_damage() {
    let (fs, wal) = written();
    drop(wal);
    let lost = fs.fork();
    files(&lost).iter().for_each(|file| lost.lose(file));
    let (_wal, states) = open(&lost, small()).unwrap();
    assert!(states[0].doubt > Some(LogId::ZERO));
    assert_eq!(check(&lost).damaged[0].file, group_dir(1));

    let checkpoint = Path::new(DIR).join("checkpoint");
    fs.lose(&checkpoint);
    assert_eq!(check(&fs).damaged[0].file, checkpoint);
}

#[test]
fn another_directory_is_refused() {
    let fs: Arc<dyn Fs> = Arc::new(MemoryDisk::new());
    let refused = verify(&fs, Path::new("/"), |_| {});
    assert!(matches!(refused, Err(InspectError::NoIdentity { .. })), "{refused:?}");
}
