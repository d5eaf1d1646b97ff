//! The promises of a log to its owner and its readers, mostly on a real disk.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use raft_core::{Configuration, GroupId, HardState, LogId, LogIndex, NodeId, ReplicaId, Term, TermRuns};
use raft_wal::memory_disk::MemoryDisk;
use raft_wal::{
    CrcState, DiskRequest, Entry, EntryKind, Fs, OpenError, Options, Payload, ReadError, RealFs, Round,
    SubmitError, Wal, dump,
};

use crate::support::{self, command, complete, flush_all, group, id, read_all, run, small};

fn create(wal: &mut Wal, fs: &dyn Fs, group: GroupId) {
    run(wal, fs, |batch| batch.create(group, &Configuration::none(), Bytes::from_static(b"orders-0")));
}

#[test]
fn a_log_on_a_real_disk_is_recovered_completely() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path().join("several/levels/deep");
    let fs = Arc::new(RealFs::with_descriptors(3));
    let (mut wal, states) = Wal::open(fs.clone(), &dir, small()).unwrap();
    assert!(states.is_empty());
    for number in 1..=6 {
        create(&mut wal, &*fs, group(number));
    }
    for index in 1..=60 {
        let mut batch = wal.batch();
        for number in 1..=6 {
            batch.append(group(number), command(1 + index / 20, index, vec![number as u8; 150]));
        }
        wal.submit(batch).unwrap();
        flush_all(&mut wal, &*fs);
    }
    let mut batch = wal.batch();
    batch.remove(group(3));
    batch.truncate(group(4), LogIndex::new(5));
    let vote = ReplicaId::new(NodeId::new(4), wal.identity().disk);
    let hard_state = HardState { term: Term::new(8), vote: Some(vote) };
    batch.hard_state(group(5), hard_state);
    wal.submit(batch).unwrap();
    flush_all(&mut wal, &*fs);
    let identity = wal.identity().clone();
    drop(wal);

    let (wal, states) = Wal::open(Arc::new(RealFs::new()), &dir, small()).unwrap();
    assert_eq!(wal.identity(), &identity);
    assert_eq!(states.iter().map(|state| state.group).collect::<Vec<_>>(), [1, 2, 4, 5, 6].map(group));
    for state in &states {
        let last = if state.group == group(4) { 5 } else { 60 };
        let entries = read_all(&wal, state.group);
        assert_eq!(entries.len(), last);
        for (at, entry) in entries.iter().enumerate() {
            let index = at as u64 + 1;
            assert_eq!(*entry, command(1 + index / 20, index, vec![state.group.number() as u8; 150]));
        }
        // A group without a term in its row has that of its last entry.
        let of_entry = HardState { term: state.runs.last_id().term, vote: None };
        let expected = if state.group == group(5) { hard_state } else { of_entry };
        assert_eq!(state.hard_state, expected);
        assert_eq!(state.note, "orders-0");
    }
}

#[test]
fn a_relative_directory_is_created_with_all_its_missing_parents() {
    // `--data data/atm1` used to fail in a fresh clone: nothing created `data`, whose own parent has an empty name.
    let fs = MemoryDisk::new();
    let (mut wal, _) = Wal::open(Arc::new(fs.clone()), Path::new("data/atm1"), small()).unwrap();
    create(&mut wal, &fs, group(1));
    drop(wal);
    support::crash(&fs, &mut support::Rng::new(4));
    let (_, states) = Wal::open(Arc::new(fs), Path::new("data/atm1"), small()).unwrap();
    assert_eq!(states.len(), 1);
}

#[test]
fn a_directory_has_one_owner_at_a_time() {
    let dir = tempfile::tempdir().unwrap();
    let fs = Arc::new(RealFs::new());
    let (wal, _) = Wal::open(fs.clone(), dir.path(), small()).unwrap();
    let refused = Wal::open(fs.clone(), dir.path(), small()).unwrap_err();
    assert!(matches!(refused, OpenError::Locked { .. }));
    assert!(refused.to_string().contains("in use by another process"), "{refused}");
    drop(wal);
    Wal::open(fs, dir.path(), small()).unwrap();
}

#[test]
fn a_dump_works_while_the_owner_runs_and_omits_truncated_entries() {
    let dir = tempfile::tempdir().unwrap();
    let fs = Arc::new(RealFs::new());
    let (mut wal, _) = Wal::open(fs.clone(), dir.path(), small()).unwrap();
    create(&mut wal, &*fs, group(1));
    let mut batch = wal.batch();
    batch.append(group(1), Entry { id: id(1, 1), kind: EntryKind::Noop, payload: Payload::default() });
    batch.append(group(1), command(1, 2, "two"));
    batch.append(group(1), command(1, 3, "overwritten"));
    batch.truncate(group(1), LogIndex::new(2));
    batch.append(group(1), command(2, 3, "three"));
    batch.append(group(1), Entry::of_membership(id(2, 4), &Configuration::none().into()));
    wal.submit(batch).unwrap();
    flush_all(&mut wal, &*fs);

    // A round that is being written: only a part of its last frame is on disk.
    let mut batch = wal.batch();
    batch.append(group(1), command(2, 5, "five"));
    wal.submit(batch).unwrap();
    for request in wal.flush().unwrap().requests.iter().take_while(|request| request.name() != "sync-data") {
        if let DiskRequest::Write { path, offset, data } = request {
            let data = vec![data.concat()[..58].to_vec().into()];
            fs.execute(&DiskRequest::Write { path: path.clone(), offset: *offset, data }).unwrap();
        }
    }
    let lines: Vec<String> = dump(&RealFs::new(), dir.path(), group(1))
        .unwrap()
        .map(|entry| {
            let entry = entry.unwrap();
            assert_eq!(entry.crc, CrcState::Ok);
            let payload = match entry.membership() {
                Some(membership) => format!("{} voters", membership.voters().voters().len()),
                None => String::from_utf8(entry.payload.to_vec()).unwrap(),
            };
            format!("{} {} {} {payload} {}", entry.index, entry.term, entry.kind, entry.crc)
        })
        .collect();
    let wanted = ["1 1 noop  ok", "2 1 command two ok", "3 2 command three ok", "4 2 membership 0 voters ok"];
    assert_eq!(lines, wanted);
}

#[test]
fn the_size_of_a_flush_follows_the_rate_of_the_disk() {
    let fs = MemoryDisk::new();
    let (mut wal, _) = support::open(&fs, Options::default()).unwrap();
    create(&mut wal, &fs, group(0));
    let payload = Bytes::from(vec![1; 1_000_000]);
    for index in 1..=30 {
        let mut batch = wal.batch();
        batch.append(
            group(0),
            Entry { id: id(1, index), kind: EntryKind::Batch, payload: payload.clone().into() },
        );
        wal.submit(batch).unwrap();
    }
    let megabytes = [1, 200, 1000, 1].map(|milliseconds| {
        let (before, flush) = (wal.unwritten_bytes(), wal.flush().unwrap());
        wal.note_flush_time(std::time::Duration::from_millis(milliseconds));
        wal.completed(flush.round);
        (before - wal.unwritten_bytes()) / 1_000_000
    });
    assert_eq!(megabytes, [4, 12, 6, 4]);
}

#[test]
fn small_writes_of_all_groups_are_one_round_and_one_fdatasync() {
    let fs = MemoryDisk::new();
    let (mut wal, _) = support::open(&fs, Options::default()).unwrap();
    let payload = Bytes::from(vec![1; 1000]);
    let append = |wal: &mut Wal, index| {
        let mut batch = wal.batch();
        for number in 0..10 {
            let entry = Entry { id: id(1, index), kind: EntryKind::Batch, payload: payload.clone().into() };
            batch.append(group(number), entry);
        }
        wal.submit(batch).unwrap();
    };
    (0..10).for_each(|number| create(&mut wal, &fs, group(number)));
    append(&mut wal, 1);
    flush_all(&mut wal, &fs);
    (2..=4).for_each(|index| append(&mut wal, index));
    let flush = wal.flush().unwrap();
    assert!(wal.flush().is_none(), "one flush is in flight at a time");
    let names: Vec<&str> = flush.requests.iter().map(DiskRequest::name).collect();
    assert_eq!(names, ["write", "sync-data", "write"]);
    assert!(flush.requests[0].path().ends_with("journal/0"));
    assert!(flush.requests[2].path().ends_with("last-round"));
    let DiskRequest::Write { data, .. } = &flush.requests[0] else { panic!() };
    let is_payload = |piece: &&Bytes| piece.as_ptr() == payload.as_ptr();
    assert!(
        data.iter().filter(is_payload).count() > 20,
        "payloads are not copied, only split between blocks"
    );
    complete(&mut wal, &fs, flush);
}

#[test]
fn a_thousand_new_groups_cost_one_round_and_one_fdatasync() {
    let fs = MemoryDisk::new();
    let (mut wal, _) = support::open(&fs, Options::default()).unwrap();
    create(&mut wal, &fs, group(0)); // The first round of a file costs one more.
    let mut batch = wal.batch();
    (1..=1000).for_each(|number| batch.create(group(number), &Configuration::none(), Bytes::new()));
    wal.submit(batch).unwrap();
    let flush = wal.flush().unwrap();
    let names: Vec<&str> = flush.requests.iter().map(DiskRequest::name).collect();
    assert_eq!(names, ["write", "sync-data", "write"]);
    assert!(flush.requests[0].path().ends_with("journal/0"));
}

#[test]
fn a_segment_that_is_too_large_for_the_journal_is_durable_before_its_row() {
    let fs = MemoryDisk::new();
    let (mut wal, _) = support::open(&fs, small()).unwrap();
    let mut batch = wal.batch();
    for number in 1..=2 {
        batch.create(group(number), &Configuration::none(), Bytes::new());
        batch.append(group(number), command(1, 1, vec![1; 20_000]));
    }
    wal.submit(batch).unwrap();
    let names: Vec<&str> = wal.flush().unwrap().requests.iter().map(DiskRequest::name).collect();
    let create = ["create-dir", "create"];
    let row = ["write", "sync-data", "write", "sync-data"]; // The journal, then `last-round`.
    let wanted = [&create[..], &create, &["write"; 2], &["sync-data"; 2], &["sync-dir"; 3], &row].concat();
    assert_eq!(names, wanted);
}

/// A thousand groups wrote at once, in one batch with a thousand syncs. It took longer than a node may be silent, so the
/// node lost its leaderships. All groups voted again, and that batch took as long.
#[test]
fn a_round_of_many_groups_is_written_by_several_flushes_and_reported_with_the_last() {
    const GROUPS: u32 = 150;
    let fs = MemoryDisk::new();
    let (mut wal, _) = support::open(&fs, Options { journaled_bytes: 1000, ..Options::default() }).unwrap();
    let mut batch = wal.batch();
    for number in 1..=GROUPS {
        batch.create(group(number), &Configuration::none(), Bytes::new());
        batch.append(group(number), command(1, 1, vec![7; 40_000])); // Too large for the journal.
    }
    let round = wal.submit(batch).unwrap();
    let mut flushes = 0;
    while let Some(flush) = wal.flush() {
        let syncs = flush.requests.iter().filter(|request| request.name() == "sync-data");
        let syncs = syncs.filter(|request| request.path().extension().is_some()).count();
        assert!(syncs <= 64, "one flush syncs {syncs} segments");
        flushes += 1;
        assert_eq!(flush.round == round, flushes == 3);
        complete(&mut wal, &fs, flush);
    }
    assert_eq!((flushes, wal.durable(), wal.unwritten_bytes()), (3, round, 0));
    drop(wal);
    let (_, states) = support::open(&fs, Options::default()).unwrap();
    assert!(states.len() == GROUPS as usize && states.iter().all(|state| state.runs.last_id() == id(1, 1)));
}

#[test]
fn a_flush_is_bounded_in_bytes_but_always_takes_one_write() {
    let fs = MemoryDisk::new();
    let (mut wal, _) = support::open(&fs, Options::default()).unwrap();
    (1..=4).for_each(|number| create(&mut wal, &fs, group(number)));
    let mut batch = wal.batch();
    for (number, mebibytes) in [(1, 1), (2, 2), (3, 9), (4, 1)] {
        batch.append(group(number), command(1, 1, vec![7; mebibytes << 20]));
    }
    wal.submit(batch).unwrap();
    let mut sizes = Vec::new();
    while let Some(flush) = wal.flush() {
        let segments = flush.requests.iter().filter(|request| request.path().extension().is_some());
        sizes.push(segments.filter(|request| request.name() == "write").count());
        complete(&mut wal, &fs, flush);
    }
    assert_eq!(sizes, [2, 1, 1]);
}

#[test]
fn rounds_are_readable_at_once_and_durable_only_once_their_flush_is_reported() {
    let fs = MemoryDisk::new();
    let (mut wal, _) = support::open(&fs, small()).unwrap();
    assert_eq!(wal.durable(), Round::ZERO);
    create(&mut wal, &fs, group(1));
    let append = |wal: &mut Wal, index| {
        let mut batch = wal.batch();
        batch.append(group(1), command(1, index, "x"));
        let round = wal.submit(batch).unwrap();
        assert_eq!(wal.last(group(1)), Some(id(1, index)), "readable at once");
        round
    };
    let first = append(&mut wal, 1);
    let flush = wal.flush().unwrap();
    let second = append(&mut wal, 2);
    assert_eq!(flush.round, first);
    assert!(wal.durable() < first);
    complete(&mut wal, &fs, flush);
    assert_eq!(wal.durable(), first);
    let flush = wal.flush().unwrap();
    complete(&mut wal, &fs, flush);
    assert_eq!(wal.durable(), second);
    assert!(wal.flush().is_none());
}

#[test]
fn a_refused_batch_leaves_everything_as_it_was() {
    let fs = MemoryDisk::new();
    let options = Options { max_entry_bytes: 10, ..small() };
    let (mut wal, _) = support::open(&fs, options).unwrap();
    create(&mut wal, &fs, group(1));
    let mut refuse = |fill: &dyn Fn(&mut raft_wal::Batch)| {
        let mut batch = wal.batch();
        batch.append(group(1), command(3, 1, "good"));
        fill(&mut batch);
        let error = wal.submit(batch).unwrap_err();
        assert_eq!(wal.last(group(1)), Some(LogId::ZERO));
        assert_eq!(wal.groups().count(), 1);
        error
    };
    let unknown = refuse(&|batch| batch.truncate(group(2), LogIndex::ZERO));
    assert_eq!(unknown, SubmitError::UnknownGroup { group: group(2) });
    let exists = refuse(&|batch| batch.create(group(1), &Configuration::none(), Bytes::new()));
    assert_eq!(exists, SubmitError::GroupExists { group: group(1) });
    let gap = refuse(&|batch| batch.append(group(1), command(3, 3, "gap")));
    assert_eq!(gap, SubmitError::NotNext { group: group(1), last: id(3, 1), attempted: id(3, 3) });
    let falls = refuse(&|batch| batch.append(group(1), command(2, 2, "falls")));
    assert!(matches!(falls, SubmitError::NotNext { .. }));
    let large = refuse(&|batch| batch.append(group(1), command(3, 2, "eleven byte")));
    assert!(matches!(large, SubmitError::PayloadTooLarge { bytes: 11, max: 10, .. }));
    let note = refuse(&|batch| batch.create(group(2), &Configuration::none(), Bytes::from(vec![0; 1025])));
    assert!(matches!(note, SubmitError::NoteTooLarge { bytes: 1025, .. }));
    let hard_state = |term| HardState { term: Term::new(term), vote: None };
    let reversal = refuse(&|batch| {
        batch.hard_state(group(1), hard_state(5));
        batch.hard_state(group(1), hard_state(4));
    });
    assert!(matches!(reversal, SubmitError::HardStateReversal { .. }));
    let invalid = Entry { kind: EntryKind::Membership, ..command(3, 2, "qwerty") };
    let invalid = refuse(&|batch| batch.append(group(1), invalid.clone()));
    assert_eq!(invalid, SubmitError::NoMembership { group: group(1), id: id(3, 2) });
    let removed = refuse(&|batch| {
        batch.remove(group(1));
        batch.append(group(1), command(3, 1, "late"));
    });
    assert_eq!(removed, SubmitError::UnknownGroup { group: group(1) });
}

#[test]
fn a_read_of_other_entries_than_expected_is_refused() {
    let fs = MemoryDisk::new();
    let (mut wal, _) = support::open(&fs, small()).unwrap();
    create(&mut wal, &fs, group(1));
    let mut batch = wal.batch();
    for index in 1..=10 {
        batch.append(group(1), command(1, index, vec![0; 900]));
    }
    wal.submit(batch).unwrap();
    flush_all(&mut wal, &fs);
    let expected = wal.runs(group(1)).unwrap().slice(LogIndex::new(4), LogIndex::new(10)).unwrap();
    let reader = wal.reader(group(1)).unwrap();
    assert_eq!(reader.read(&expected, u64::MAX).unwrap().len(), 6);

    let mut batch = wal.batch();
    batch.truncate(group(1), LogIndex::new(7));
    batch.append(group(1), command(2, 8, "other"));
    wal.submit(batch).unwrap();
    flush_all(&mut wal, &fs);
    assert!(matches!(reader.read(&expected, u64::MAX), Err(ReadError::OutOfRange { .. })));
    let shorter = expected.slice(LogIndex::new(4), LogIndex::new(8)).unwrap();
    let mismatch = wal.read(group(1), &shorter, u64::MAX).unwrap_err();
    assert!(
        matches!(mismatch, ReadError::TermMismatch { index, expected, found, .. }
            if index == LogIndex::new(8) && expected == Term::new(1) && found == Term::new(2)),
        "{mismatch}"
    );
    let before = TermRuns::empty(id(2, 7));
    assert!(matches!(reader.read(&before, 1), Err(ReadError::TermMismatch { .. })));
    assert!(reader.read(&TermRuns::empty(id(1, 7)), 1).unwrap().is_empty());
    assert_eq!(reader.last(), Some(id(2, 8)));
    let at_once = |first| reader.try_read_from(LogIndex::new(first), LogIndex::new(8), 1);
    assert_eq!(at_once(8).map(|entries| entries[0].id), Some(id(2, 8)));
    assert_eq!(at_once(3), None, "not in memory");
    assert!(wal.take_damage_reports().is_empty(), "to have to wait is no damage");
    assert!(reader.read_from(LogIndex::ZERO, LogIndex::new(1), 1).is_err());

    let mut batch = wal.batch();
    batch.remove(group(1));
    batch.create(group(1), &Configuration::none(), Bytes::new());
    wal.submit(batch).unwrap();
    flush_all(&mut wal, &fs);
    assert!(
        matches!(reader.read(&shorter, 1), Err(ReadError::UnknownGroup { .. })),
        "the reader belongs to the removed group"
    );
    assert_eq!(reader.last(), None);
    assert_eq!(wal.last(group(1)), Some(LogId::ZERO));
}

#[test]
fn a_group_can_have_segments_of_its_own_size() {
    let fs = MemoryDisk::new();
    let (mut wal, _) = support::open(&fs, Options { segment_bytes: 1 << 20, ..small() }).unwrap();
    create(&mut wal, &fs, group(1));
    create(&mut wal, &fs, group(2));
    let write = |wal: &mut Wal, from: u64| {
        for index in from..from + 10 {
            run(wal, &fs, |batch| {
                batch.append(group(1), command(1, index, vec![1; 4000]));
                batch.append(group(2), command(1, index, vec![2; 4000]));
            });
        }
        [1, 2].map(|number| fs.list(&support::group_dir(number)).unwrap().len())
    };
    wal.set_segment_bytes(group(1), Some(10_000));
    assert_eq!(write(&mut wal, 1), [5, 1], "two entries fit into a segment");
    wal.set_segment_bytes(group(1), Some(1));
    assert_eq!(write(&mut wal, 11), [15, 1], "the smallest size is 4 KiB");
    wal.set_segment_bytes(group(1), None);
    assert_eq!(write(&mut wal, 21), [15, 1], "the last one grows again");
}

#[test]
fn a_rolled_segment_takes_no_further_entry() {
    let fs = MemoryDisk::new();
    let (mut wal, _) = support::open(&fs, small()).unwrap();
    create(&mut wal, &fs, group(1));
    for index in 1..=4 {
        if index % 2 == 1 {
            wal.roll_segment(group(1));
            wal.roll_segment(group(1));
        }
        run(&mut wal, &fs, |batch| batch.append(group(1), command(1, index, vec![1; 10])));
    }
    drop(wal);
    let (wal, _) = support::open(&fs, small()).unwrap();
    assert_eq!(fs.list(&support::group_dir(1)).unwrap().len(), 2);
    assert_eq!(wal.read(group(1), &wal.runs(group(1)).unwrap(), u64::MAX).unwrap().len(), 4);
}

#[test]
fn readers_on_other_threads_see_whole_entries_while_the_log_grows_and_shrinks() {
    let dir = tempfile::tempdir().unwrap();
    let fs = Arc::new(RealFs::with_descriptors(2));
    let options = Options { segment_bytes: 16 * 1024, ..small() };
    let (mut wal, _) = Wal::open(fs.clone(), dir.path(), options).unwrap();
    create(&mut wal, &*fs, group(1));
    let stop = AtomicBool::new(false);
    let reads = AtomicU64::new(0);
    std::thread::scope(|scope| {
        for seed in 0..2 {
            let reader = wal.reader(group(1)).unwrap();
            let (stop, reads) = (&stop, &reads);
            scope.spawn(move || {
                let mut rng = support::Rng::new(seed);
                while !stop.load(Ordering::Relaxed) {
                    let last = reader.last().unwrap().index;
                    let first = LogIndex::new(1 + rng.below(last.as_u64()));
                    match reader.read_from(first, last, 5000) {
                        Ok(entries) => {
                            for (at, entry) in entries.iter().enumerate() {
                                assert_eq!(entry.id.index, first.plus(at as u64));
                                let stamp = format!("{}", entry.id);
                                assert!(entry.payload.starts_with(stamp.as_bytes()));
                            }
                            reads.fetch_add(entries.len() as u64, Ordering::Relaxed);
                        }
                        Err(ReadError::OutOfRange { .. }) => {} // The log was truncated.
                        Err(other) => panic!("{other}"),
                    }
                }
            });
        }
        let mut rng = support::Rng::new(9);
        let mut term = 1;
        // At least 400 rounds, and more on a busy machine, until the readers have read enough.
        let mut round = 0;
        while round < 400 || reads.load(Ordering::Relaxed) < 1000 {
            round += 1;
            let mut last = wal.last(group(1)).unwrap().index.as_u64();
            let mut batch = wal.batch();
            if rng.one_in(8) {
                last = last.saturating_sub(rng.below(60));
                term += 1;
                batch.truncate(group(1), LogIndex::new(last));
            }
            for index in last + 1..=last + 1 + rng.below(8) {
                let mut payload = format!("{}", id(term, index)).into_bytes();
                payload.resize(payload.len() + rng.below(1000) as usize, b'.');
                batch.append(group(1), command(term, index, payload));
            }
            wal.submit(batch).unwrap();
            flush_all(&mut wal, &*fs);
        }
        stop.store(true, Ordering::Relaxed);
    });
}

#[test]
fn sizes_outside_their_bounds_are_refused_by_name() {
    let options = Options { segment_bytes: 2 << 30, ..Options::default() };
    let refused = options.validate().unwrap_err().to_string();
    assert!(refused.contains("segment_bytes = 2147483648"), "{refused}");
    assert!(Options::default().validate().is_ok());
}
