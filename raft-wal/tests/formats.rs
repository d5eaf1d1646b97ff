//! Directories of earlier versions still open. `tests/fixtures` has one for each version of the format.
//!
//! After a change of the format, write the next fixture with `WRITE_FIXTURE=3 cargo test -p raft-wal --test it formats::`, and
//! add it to [`VERSIONS`]. Never change an old one.

use std::io::Read;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use raft_core::{Configuration, DiskId, HardState, LogIndex, NodeId, ReplicaId, Term};
use raft_wal::memory_disk::MemoryDisk;
use raft_wal::{DiskRequest, Entry, EntryKind, Fs, Payload};

use crate::support::{DIR, command, content, group, id, open, read_all, run, small, state_file};

/// The versions of the journal. Segments had version 3 and states version 1 with all of them.
const VERSIONS: [u32; 1] = [2];

fn voters() -> Configuration {
    Configuration::new((1..=3).map(|n| ReplicaId::new(NodeId::new(n), DiskId::new(n.into())))).unwrap()
}

fn entries() -> Vec<Entry> {
    vec![
        Entry { id: id(1, 1), kind: EntryKind::Noop, payload: Payload::default() },
        command(1, 2, "two"),
        Entry { id: id(1, 3), kind: EntryKind::Batch, payload: vec![3; 3000].into() },
        Entry::of_membership(id(2, 4), &voters().into()),
        command(2, 5, "five"),
    ]
}

/// Three groups: one with entries of each kind, one that starts after a state, and one that was removed.
fn written() -> MemoryDisk {
    let fs = MemoryDisk::new();
    let (mut wal, _) = open(&fs, small()).unwrap();
    run(&mut wal, &fs, |batch| {
        (1..=3).for_each(|number| batch.create(group(number), &voters(), Bytes::from_static(b"a note")));
        batch.hard_state(group(1), HardState { term: Term::new(2), vote: Some(voters().voters()[0]) });
    });
    for entry in entries() {
        run(&mut wal, &fs, |batch| (1..=3).for_each(|number| batch.append(group(number), entry.clone())));
    }
    let state = state_file(&wal, group(2), id(1, 3), false);
    run(&mut wal, &fs, |batch| {
        batch.keep_state(group(2), state);
        batch.start_after(group(2), id(1, 3));
        batch.remove(group(3));
        batch.truncate(group(1), LogIndex::new(4));
        batch.append(group(1), entries()[4].clone());
    });
    fs
}

fn fixture(version: u32) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures").join(version.to_string())
}

/// Copies a directory of the real disk into the one in memory.
fn load(fs: &MemoryDisk, from: &Path, to: &Path) {
    fs.execute(&DiskRequest::CreateDir { path: to.into() }).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let path = to.join(entry.file_name());
        if entry.path().is_dir() {
            load(fs, &entry.path(), &path);
            continue;
        }
        fs.execute(&DiskRequest::Create { path: path.clone().into() }).unwrap();
        let data = vec![std::fs::read(entry.path()).unwrap().into()];
        fs.execute(&DiskRequest::Write { path: path.into(), offset: 0, data }).unwrap();
    }
}

#[test]
fn a_directory_of_each_version_opens() {
    if let Ok(version) = std::env::var("WRITE_FIXTURE") {
        let (fs, dir) = (written(), fixture(version.parse().unwrap()));
        for file in fs.files(Path::new(DIR)) {
            let path = dir.join(file.strip_prefix(DIR).unwrap());
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, fs.read_at(&file, 0, 1 << 20).unwrap()).unwrap();
        }
    }
    for version in VERSIONS {
        let fs = MemoryDisk::new();
        fs.execute(&DiskRequest::CreateDir { path: Path::new("/data").into() }).unwrap();
        load(&fs, &fixture(version), Path::new(DIR));
        let (wal, states) = open(&fs, small()).unwrap();
        let [first, second] = &states[..] else { panic!("{states:?}") };
        assert_eq!((first.group, second.group), (group(1), group(2)));
        assert_eq!((&first.note[..], &first.genesis), (&b"a note"[..], &voters()));
        assert_eq!(first.hard_state, HardState { term: Term::new(2), vote: Some(voters().voters()[0]) });
        assert!(states.iter().all(|state| state.damage.is_none() && state.doubt.is_none()));
        assert_eq!(read_all(&wal, group(1)), entries());
        assert_eq!(read_all(&wal, group(2)), entries()[3..]);
        let mut state = Vec::new();
        wal.state(group(2), id(1, 3)).unwrap().open().unwrap().read_to_end(&mut state).unwrap();
        assert_eq!(state, content(id(1, 3)));
    }
}

#[test]
fn the_present_version_has_a_fixture() {
    let journal = written().read_at(&Path::new(DIR).join("checkpoint"), 4, 2).unwrap();
    assert_eq!(journal, (VERSIONS[VERSIONS.len() - 1] as u16).to_le_bytes());
}
