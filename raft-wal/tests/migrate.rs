//! The migration of segment format version 1: what it keeps, what it refuses, and a crash at each of its requests.
//!
//! `tests/fixtures/segments-1` is the directory of a killed broker of commit 29af033. Each log has several segments or a torn
//! end, and one has a truncation. `segments-1.txt` is what that broker's `log dump` prints for the truncated log.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use raft_core::{Configuration, GroupId, HardState};
use raft_wal::memory_disk::{MemoryDisk, Survival};
use raft_wal::{
    ClusterId, Convert, DiskRequest, Entry, Fs, Identity, InspectError, MigrateError, Migration, OpenError,
    Space, dump, migrate, verify,
};

use crate::support::{self, DIR, Rng, crash, open, read_all, small};

const GUARD: &str = "groups/needs-a-newer-version.removed";

struct Keep;

impl Convert for Keep {}

fn path(name: &str) -> PathBuf {
    Path::new(DIR).join(name)
}

/// Copies a directory of the real disk into the one in memory, durably.
fn load(fs: &MemoryDisk, from: &Path, to: &Path) {
    fs.execute(&DiskRequest::CreateDir { path: to.into() }).unwrap();
    for entry in std::fs::read_dir(from).unwrap().map(Result::unwrap) {
        let path = to.join(entry.file_name());
        if entry.path().is_dir() {
            load(fs, &entry.path(), &path);
        } else {
            fs.execute(&DiskRequest::Create { path: path.clone().into() }).unwrap();
            fs.tamper(&path, |bytes| *bytes = std::fs::read(entry.path()).unwrap());
        }
    }
    for dir in to.ancestors() {
        fs.execute(&DiskRequest::SyncDir { path: dir.into() }).unwrap();
    }
}

fn old_disk() -> MemoryDisk {
    let fs = MemoryDisk::new();
    fs.execute(&DiskRequest::CreateDir { path: Path::new("/data").into() }).unwrap();
    load(&fs, &Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/segments-1"), Path::new(DIR));
    fs
}

fn run_with(fs: &MemoryDisk, convert: &dyn Convert) -> Result<Migration, MigrateError> {
    migrate(&(Arc::new(fs.clone()) as Arc<dyn Fs>), Path::new(DIR), &small(), convert)
}

fn run(fs: &MemoryDisk) -> Result<Migration, MigrateError> {
    run_with(fs, &Keep)
}

fn files(fs: &MemoryDisk) -> BTreeMap<PathBuf, Vec<u8>> {
    fs.files(Path::new(DIR))
        .into_iter()
        .map(|file| (file.clone(), fs.read_at(&file, 0, 1 << 20).unwrap()))
        .collect()
}

fn segments(fs: &MemoryDisk) -> Vec<(PathBuf, Vec<u8>)> {
    files(fs).into_iter().filter(|(file, _)| file.extension().is_some_and(|it| it == "seg")).collect()
}

#[derive(Debug, PartialEq)]
struct Log {
    genesis: Configuration,
    note: Bytes,
    hard_state: HardState,
    entries: Vec<Entry>,
}

/// What a node finds that starts on a copy of the disk.
fn content(fs: &MemoryDisk) -> Result<(Identity, BTreeMap<GroupId, Log>), OpenError> {
    let (wal, states) = open(&fs.fork(), small())?;
    assert!(states.iter().all(|state| state.doubt.is_none() && state.damage.is_none()));
    let logs = states.into_iter().map(|state| {
        let entries = read_all(&wal, state.group);
        (state.group, Log { genesis: state.genesis, note: state.note, hard_state: state.hard_state, entries })
    });
    Ok((wal.identity().clone(), logs.collect()))
}

fn migrated() -> MemoryDisk {
    let fs = old_disk();
    run(&fs).unwrap();
    fs
}

/// The error of a migration that must not change anything.
fn refusal(fs: &MemoryDisk, convert: &dyn Convert) -> MigrateError {
    let before = files(fs);
    let error = run_with(fs, convert).unwrap_err();
    assert!(files(fs) == before, "the directory was changed: {error}");
    error
}

#[test]
fn identity_votes_and_entries_are_kept_and_durable() {
    let fs = old_disk();
    let identity = Identity::load(&fs, Path::new(DIR)).unwrap().unwrap();
    let migration = run(&fs).unwrap();
    fs.cut_power(Survival::None, &mut Rng::new(1));
    let (found, logs) = content(&fs).unwrap();
    assert_eq!(found, identity);
    let count = logs.values().map(|log| log.entries.len() as u64).sum::<u64>();
    assert!(
        matches!(migration, Migration::Converted { groups, entries, .. } if (groups, entries) == (logs.len() as u64, count))
    );

    let contested = logs.values().find(|log| log.note == "contested 0").unwrap();
    let printed: Vec<&str> = include_str!("fixtures/segments-1.txt").lines().collect();
    assert_eq!(contested.entries.len(), printed.len());
    for (Entry { id, kind, payload }, line) in contested.entries.iter().zip(printed) {
        assert!(line.starts_with(&format!("index={} term={} kind={kind} ", id.index, id.term)), "{line}");
        assert!(line.contains(&format!(" bytes={} ", payload.len())), "{line}");
    }
    assert_eq!(contested.hard_state.term, contested.entries.last().unwrap().id.term);
    assert!(contested.genesis.voters().iter().any(|voter| voter.disk == identity.disk));
    let mut votes = logs.values().filter_map(|log| Some((log.hard_state.vote?, &log.genesis))).peekable();
    assert!(votes.peek().is_some() && votes.all(|(vote, genesis)| genesis.is_voter(vote)));
}

#[test]
fn each_reader_of_an_old_directory_names_the_migration_and_changes_nothing() {
    let fs = old_disk();
    let before = files(&fs);
    let error = open(&fs, small()).unwrap_err();
    assert!(matches!(error, OpenError::NeedsMigration { .. }));
    assert!(error.to_string().contains("`log migrate /data/wal`"), "{error}");
    assert!(matches!(dump(&fs, Path::new(DIR), GroupId::ROOT), Err(InspectError::NeedsMigration { .. })));
    let verified = verify(&(Arc::new(fs.clone()) as Arc<dyn Fs>), Path::new(DIR), |_| {});
    assert!(matches!(verified, Err(InspectError::NeedsMigration { .. })));
    assert!(files(&fs) == before);
}

#[test]
fn a_crash_at_any_request_leaves_a_whole_log_and_the_migration_can_be_repeated() {
    let (old, new) = (old_disk(), migrated());
    let (old_files, expected) = (files(&old), content(&new).unwrap());
    let names: Vec<PathBuf> = files(&new).into_keys().collect();
    let assert_whole = |fs: &MemoryDisk, case: (u64, u64)| match content(fs) {
        Ok(found) => assert!(found == expected, "{case:?}"),
        Err(OpenError::NeedsMigration { .. }) => {
            let now = files(fs);
            let has_old_log = old_files.iter().all(|(file, bytes)| now.get(file) == Some(bytes));
            assert!(has_old_log || now.contains_key(&path(GUARD)), "{case:?}: version 1 would open a part");
        }
        Err(error) => panic!("{case:?}: {error}"),
    };
    for requests in 0.. {
        for seed in 0..8 {
            let (fs, case, mut rng) = (old.fork(), (requests, seed), Rng::new(requests << 8 | seed));
            fs.set_fuse(Some(requests));
            if run(&fs).is_ok() {
                assert!(requests > 50, "only {requests} crash points");
                return;
            }
            crash(&fs, &mut rng);
            assert_whole(&fs, case);
            // The second attempt crashes too, mostly while it cleans up or finishes.
            fs.set_fuse(Some(rng.below(if seed % 2 == 0 { 20 } else { 100 })));
            let _ = run(&fs);
            crash(&fs, &mut rng);
            assert_whole(&fs, case);

            run(&fs).unwrap_or_else(|error| panic!("{case:?}: {error}"));
            assert!(content(&fs).unwrap() == expected, "{case:?}");
            assert_eq!(fs.files(Path::new(DIR)), names, "{case:?}");
        }
    }
}

#[test]
fn a_changed_byte_is_refused_unless_it_is_in_a_write_that_may_be_torn() {
    let (old, (_, expected)) = (old_disk(), content(&migrated()).unwrap());
    let (mut refused, mut torn) = (0, 0);
    for (file, bytes) in segments(&old) {
        for at in (0..bytes.len()).step_by(13) {
            let fs = old.fork();
            fs.tamper(&file, |bytes| bytes[at] ^= 1);
            let before = files(&fs);
            match run(&fs) {
                Err(MigrateError::Damaged { .. }) => {
                    assert!(files(&fs) == before);
                    refused += 1;
                }
                // In this fixture, only the last record of each log is not known to be durable.
                Ok(_) => {
                    let (_, logs) = content(&fs).unwrap();
                    for (group, Log { entries, .. }) in &expected {
                        let kept = &logs[group].entries;
                        let is_whole = entries.starts_with(kept) && kept.len() + 1 >= entries.len();
                        assert!(is_whole, "byte {at} of {}", file.display());
                    }
                    torn += 1;
                }
                Err(error) => panic!("{error}"),
            }
        }
    }
    assert!(refused > torn && torn > 0, "{refused} refused, {torn} torn");
}

#[test]
fn a_log_that_is_cut_anywhere_keeps_the_entries_before_the_cut() {
    let (old, (_, whole)) = (old_disk(), content(&migrated()).unwrap());
    // The root group sorts first, and has no truncation.
    let root =
        segments(&old).into_iter().take_while(|(file, _)| file.starts_with(path("groups/0000000000000000")));
    let (file, bytes) = root.last().unwrap();
    let mut kept = 0;
    for len in (0..bytes.len()).step_by(7) {
        let fs = old.fork();
        fs.tamper(&file, |bytes| bytes.truncate(len));
        run(&fs).unwrap();
        let entries = content(&fs).unwrap().1.remove(&GroupId::ROOT).unwrap().entries;
        assert!(entries.len() >= kept && whole[&GroupId::ROOT].entries.starts_with(&entries), "{len}");
        kept = entries.len();
    }
    assert_eq!(kept, whole[&GroupId::ROOT].entries.len());
}

#[test]
fn a_missing_segment_is_refused() {
    let fs = old_disk();
    fs.lose(&segments(&fs)[0].0);
    assert!(matches!(refusal(&fs, &Keep), MigrateError::Damaged { .. }));
}

#[test]
fn an_interrupted_creation_or_removal_of_a_group_is_dropped() {
    let fs = old_disk();
    for dir in ["groups/000000f000000001", "groups/000000f100000001", "groups/000000f200000001.removed"] {
        fs.execute(&DiskRequest::CreateDir { path: path(dir).into() }).unwrap();
    }
    fs.execute(&DiskRequest::Create {
        path: path("groups/000000f100000001/00000000000000000001.seg").into(),
    })
    .unwrap();
    run(&fs).unwrap();
    assert!(content(&fs).unwrap() == content(&migrated()).unwrap());
    assert_eq!(fs.list(&path("groups")).unwrap(), migrated().list(&path("groups")).unwrap());
}

#[test]
fn a_directory_that_is_locked_foreign_or_short_of_space_is_refused() {
    struct Foreign;
    impl Convert for Foreign {
        fn entry(&self, group: GroupId, entry: Entry) -> Result<Entry, String> {
            if group == GroupId::ROOT { Ok(entry) } else { Err("not mine".to_owned()) }
        }
    }
    let fs = old_disk();
    assert!(matches!(refusal(&fs, &Foreign), MigrateError::Refused { why, .. } if why == "not mine"));
    let lock = fs.lock(Path::new(DIR)).unwrap();
    assert!(matches!(refusal(&fs, &Keep), MigrateError::Locked { .. }));
    drop(lock);
    fs.set_space(Space { free: 1000, total: 1 << 30 });
    assert!(matches!(refusal(&fs, &Keep), MigrateError::NoSpace { .. }));
}

#[test]
fn a_current_directory_is_left_alone_and_a_damaged_one_is_not_taken_for_an_old_one() {
    let created = MemoryDisk::new();
    let (mut wal, _) = open(&created, small()).unwrap();
    support::run(&mut wal, &created, |batch| {
        batch.create(GroupId::ROOT, &Configuration::none(), Bytes::new())
    });
    wal.set_cluster(ClusterId::new(1)).unwrap();
    support::close(wal, &created);
    for fs in [created, migrated()] {
        let before = files(&fs);
        assert_eq!(run(&fs).unwrap(), Migration::Current);
        assert!(files(&fs) == before);
        for lost in ["checkpoint", "journal", "last-round"] {
            fs.lose(&path(lost));
            assert!(
                matches!(refusal(&fs, &Keep), MigrateError::Inspect(InspectError::Journal { .. })),
                "{lost}"
            );
        }
    }
}
