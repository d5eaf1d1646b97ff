//! A disk remembers its groups even if their files are lost, so a lost log is never taken for a new one.
//!
//! The story: of three brokers one was down, and the other two acknowledged 600 records and stopped. One of the two
//! then lost the directory of its group. It started as if the group were new, and voted for the broker that had been
//! down. So 600 acknowledged records were lost.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use raft_core::{Configuration, DiskId, HardState, LogId, LogIndex, NodeId, ReplicaId, Term};
use raft_wal::memory_disk::MemoryDisk;
use raft_wal::{
    ClusterId, Damage, DiskRequest, Flush, Fs, GroupState, JournalError, OpenError, Options, RealFs, Wal,
};

use crate::support::{
    DIR, Rng, close, command, complete, crash, flush_all, group, group_dir, id, mark, open, read_all, run,
    small,
};

fn voters() -> Configuration {
    Configuration::new([1, 2, 3].map(replica)).unwrap()
}

fn replica(n: u64) -> ReplicaId {
    ReplicaId::new(NodeId::new(n), DiskId::new(u128::from(n)))
}

fn vote(term: u64, node: u64) -> HardState {
    HardState { term: Term::new(term), vote: Some(replica(node)) }
}

/// The doubt of a log that may have lost any number of entries in this term.
fn somewhere_in(term: u64) -> Option<LogId> {
    Some(id(term, u64::MAX))
}

/// Submits a batch, and returns the flush that writes it.
fn flush_of(wal: &mut Wal, fill: impl FnOnce(&mut raft_wal::Batch)) -> Flush {
    let mut batch = wal.batch();
    fill(&mut batch);
    wal.submit(batch).unwrap();
    wal.flush().unwrap()
}

/// Groups 1 and 2 with 20 entries each, in several segments, and a vote in term 3. The process died after a round of
/// marks.
fn used() -> MemoryDisk {
    let fs = MemoryDisk::new();
    let mut wal = written(&fs);
    mark(&mut wal, &fs);
    fs
}

fn written(fs: &MemoryDisk) -> Wal {
    let (mut wal, _) = open(fs, small()).unwrap();
    wal.set_cluster(ClusterId::new(8)).unwrap();
    for number in 1..=2 {
        run(&mut wal, fs, |batch| {
            batch.create(group(number), &voters(), Bytes::from_static(b"orders-0"));
            batch.hard_state(group(number), vote(3, 2));
        });
        for index in 1..=20 {
            run(&mut wal, fs, |batch| batch.append(group(number), command(3, index, vec![7; 300])));
        }
    }
    wal
}

/// The last segment of group 1.
fn last_segment(fs: &MemoryDisk) -> PathBuf {
    fs.files(&group_dir(1)).pop().unwrap()
}

/// Opens the log. Group 1 is damaged, and group 2 is intact.
fn reopened(fs: &MemoryDisk) -> (Wal, GroupState) {
    let (wal, mut states) = open(fs, small()).unwrap();
    let whole = states.remove(1);
    assert_eq!((whole.doubt, whole.damage, whole.hard_state), (None, None, vote(3, 2)));
    assert_eq!(read_all(&wal, group(2)).len(), 20);
    (wal, states.remove(0))
}

#[test]
fn a_group_whose_directory_is_gone_opens_in_doubt_and_never_as_a_new_one() {
    let losses: [fn(&MemoryDisk); 2] = [
        |fs| fs.lose(&group_dir(1)),
        |fs| fs.files(&group_dir(1)).iter().for_each(|segment| fs.lose(segment)),
    ];
    for lose in losses {
        let fs = used();
        lose(&fs);
        for is_first in [true, false] {
            let (mut wal, state) = reopened(&fs);
            assert_eq!(state.damage.map(|damage| damage.damage), is_first.then_some(Damage::Missing));
            assert_eq!((state.genesis, &state.note[..]), (voters(), &b"orders-0"[..]));
            assert_eq!(state.runs.last_id(), LogId::ZERO);
            assert_eq!(state.doubt, somewhere_in(3));
            // The first entry of the next leader has a later term, and so ends the doubt.
            assert_eq!(state.hard_state, HardState { term: Term::new(4), vote: None });
            mark(&mut wal, &fs);
        }
    }
}

#[test]
fn if_all_groups_are_gone_all_of_them_open_in_doubt() {
    let fs = used();
    fs.lose(&Path::new(DIR).join("groups"));
    let (_, states) = open(&fs, small()).unwrap();
    assert_eq!(states.iter().map(|state| state.doubt).collect::<Vec<_>>(), [somewhere_in(3); 2]);
}

#[test]
fn a_log_cut_short_by_any_number_of_bytes_opens_in_doubt() {
    // Recovery used to take a loss of 1 to 4,096 bytes for a torn write, and opened the shorter log without a warning.
    let fs = used();
    let last = fs.files(&group_dir(1)).pop().unwrap();
    let len = fs.len(&last).unwrap();
    for cut in 1..=len {
        let fs = fs.fork();
        fs.tamper(&last, |bytes| bytes.truncate((len - cut) as usize));
        let (wal, state) = reopened(&fs);
        assert_eq!(state.doubt, somewhere_in(3), "cut by {cut}");
        let held = read_all(&wal, group(1));
        assert!(held.len() < 20 && state.damage.is_some());
        assert_eq!(state.runs.last_index(), LogIndex::new(held.len() as u64));
    }
}

#[test]
fn after_a_clean_exit_the_doubt_ends_at_the_last_entry_and_the_vote_is_kept() {
    let fs = MemoryDisk::new();
    close(written(&fs), &fs);
    let (wal, states) = open(&fs.fork(), small()).unwrap();
    assert!(states.iter().all(|state| state.doubt.is_none()));
    drop(wal);

    let lost = fs.fork();
    lost.lose(&group_dir(1));
    let (_, state) = reopened(&lost);
    assert_eq!((state.doubt, state.hard_state), (Some(id(3, 20)), vote(3, 2)));

    // The next process has written more, so the end is unknown again, even without another mark.
    let (mut wal, _) = open(&fs, small()).unwrap();
    run(&mut wal, &fs, |batch| batch.append(group(1), command(3, 21, "more")));
    drop(wal);
    fs.lose(&group_dir(1));
    assert_eq!(reopened(&fs).1.doubt, somewhere_in(3));
}

#[test]
fn a_write_after_a_clean_exit_makes_the_end_unknown_again() {
    let fs = MemoryDisk::new();
    let mut wal = written(&fs);
    let last = wal.close().unwrap();
    complete(&mut wal, &fs, last);
    run(&mut wal, &fs, |batch| batch.append(group(1), command(3, 21, "late")));
    drop(wal);
    fs.lose(&group_dir(1));
    assert_eq!(reopened(&fs).1.doubt, somewhere_in(3));
}

/// Damage that makes the last segment useless.
fn lose_header_and_end(segment: &mut [u8]) {
    segment[20] ^= 1;
    *segment.last_mut().unwrap() ^= 1;
}

#[test]
fn damaged_files_are_removed_only_after_the_repair() {
    let fs = used();
    let segments = fs.files(&group_dir(1));
    let unused = segments.last().unwrap();
    fs.tamper(unused, |bytes| lose_header_and_end(bytes));
    let before = fs.read_at(unused, 0, 1 << 20).unwrap();
    let (mut wal, state) = reopened(&fs);
    let held = state.runs.last_index().as_u64();
    assert!(state.doubt.is_some() && held > 0);
    let is_there = |fs: &MemoryDisk| fs.read_at(unused, 0, 1 << 20).is_ok_and(|bytes| bytes == before);
    assert!(is_there(&fs));

    // A leader of term 5 sends the entries again. The log stays in doubt until `repaired`, even after a crash.
    run(&mut wal, &fs, |batch| {
        batch.hard_state(group(1), HardState { term: Term::new(5), vote: None });
        (held + 1..=20).for_each(|index| batch.append(group(1), command(3, index, "again")));
        batch.append(group(1), command(5, 21, "new"));
    });
    drop(wal);
    let (mut wal, state) = reopened(&fs);
    assert_eq!((state.doubt, state.damage, state.runs.last_id()), (somewhere_in(3), None, id(5, 21)));
    assert!(is_there(&fs));
    let repaired = flush_of(&mut wal, |batch| batch.repaired(group(1)));
    assert_eq!(wal.doubt(group(1)), None);

    // Wherever a power cut comes, no damaged file is gone while the log is still in doubt.
    for done in 0..=repaired.requests.len() {
        for seed in 0..8 {
            let fs = fs.fork();
            repaired.requests[..done].iter().for_each(|request| fs.execute(request).unwrap());
            crash(&fs, &mut Rng::new(seed));
            let (mut wal, state) = reopened(&fs);
            assert_eq!((state.damage, state.runs.last_id()), (None, id(5, 21)), "{done} {seed}");
            flush_all(&mut wal, &fs);
            assert_eq!(is_there(&fs), state.doubt.is_some(), "{done} {seed}");
            assert_eq!(read_all(&wal, group(1)).len(), 21);
        }
    }
}

/// An operator had freed space on the disk. The log did not find the file that it wanted to remove, and the node ended.
#[test]
fn a_damaged_file_may_be_removed_by_hand() {
    let dir = tempfile::tempdir().unwrap();
    let fs = Arc::new(RealFs::new());
    let open = || Wal::open(fs.clone(), dir.path(), small()).unwrap();
    let (mut wal, _) = open();
    run(&mut wal, &*fs, |batch| {
        batch.create(group(1), &voters(), Bytes::new());
        batch.hard_state(group(1), vote(3, 2));
        (1..=20).for_each(|index| batch.append(group(1), command(3, index, vec![7; 300])));
    });
    mark(&mut wal, &*fs);
    drop(wal);
    let segments = dir.path().join("groups").join(format!("{:016x}.1", group(1).as_u64()));
    std::fs::write(segments.join("00000000000000000002.seg"), "damaged").unwrap();
    let (mut wal, states) = open();
    assert!(states[0].doubt.is_some());
    std::fs::remove_file(segments.join("00000000000000000002.seg")).unwrap();
    run(&mut wal, &*fs, |batch| batch.repaired(group(1)));
}

/// A leader had repaired a log, which was then shorter than before. A power cut brought a damaged segment back under
/// its old name, and tore the last write. The old segment had more records than the log, so the log was in doubt again.
#[test]
fn a_power_cut_after_a_repair_does_not_bring_the_doubt_back() {
    let damaged = used();
    damaged.tamper(&last_segment(&damaged), |bytes| bytes[20] ^= 1);
    for seed in 0..100 {
        let fs = damaged.fork();
        let (mut wal, state) = reopened(&fs);
        let next = state.runs.last_index().as_u64() + 1;
        run(&mut wal, &fs, |batch| {
            batch.hard_state(group(1), HardState { term: Term::new(5), vote: None });
            batch.append(group(1), command(5, next, "new"));
        });
        run(&mut wal, &fs, |batch| batch.repaired(group(1)));
        let torn = flush_of(&mut wal, |batch| batch.append(group(1), command(5, next + 1, vec![1; 1500])));
        fs.execute(&torn.requests[0]).unwrap();
        drop(wal);
        crash(&fs, &mut Rng::new(seed));
        let (_, state) = reopened(&fs);
        assert_eq!((state.doubt, state.damage), (None, None), "seed {seed}");
    }
}

#[test]
fn a_log_lost_again_right_after_its_repair_is_in_doubt_again() {
    let fs = used();
    fs.lose(&group_dir(1));
    let (mut wal, _) = reopened(&fs);
    run(&mut wal, &fs, |batch| {
        batch.hard_state(group(1), HardState { term: Term::new(5), vote: None });
        batch.append(group(1), command(5, 1, vec![1; 3000])); // Too large for the journal.
    });
    run(&mut wal, &fs, |batch| batch.repaired(group(1)));
    drop(wal); // There was no other mark.
    fs.lose(&group_dir(1));
    assert_eq!(reopened(&fs).1.doubt, somewhere_in(5));
}

#[test]
fn two_power_cuts_in_a_row_while_a_damaged_log_is_opened_leave_it_in_doubt() {
    // A log that was shortened before its doubt was durable looked whole to the next process.
    let damages: [fn(&MemoryDisk); 3] = [
        |fs| fs.lose(&group_dir(1)),
        |fs| fs.tamper(&last_segment(fs), |bytes| *bytes.last_mut().unwrap() ^= 1),
        |fs| fs.tamper(&last_segment(fs), |bytes| lose_header_and_end(bytes)),
    ];
    let mut deaths = 0;
    for damage in damages {
        let damaged = used();
        damage(&damaged);
        let opens = |fs: &MemoryDisk, requests: u64| {
            fs.set_fuse(Some(requests));
            open(fs, small()).is_ok()
        };
        for first in (0..).take_while(|requests| !opens(&damaged.fork(), *requests)) {
            for second in 0..12 {
                let fs = damaged.fork();
                let mut rng = Rng::new(first * 100 + second);
                for requests in [first, second] {
                    deaths += u32::from(!opens(&fs, requests));
                    crash(&fs, &mut rng);
                }
                let (_, state) = reopened(&fs);
                assert!(state.doubt >= somewhere_in(3), "{first}, {second}: {:?}", state.doubt);
                assert!(state.hard_state.term > Term::new(3));
            }
        }
    }
    assert!(deaths > 300, "{deaths}");
}

#[test]
fn a_power_cut_at_any_request_of_a_script_loses_nothing_reported_and_puts_no_log_in_doubt() {
    /// The next operation, and the number of entries in each group once it is reported durable.
    type Step = (fn(&mut Wal), [Option<u64>; 3]);
    fn submit(wal: &mut Wal, fill: impl FnOnce(&mut raft_wal::Batch)) {
        let mut batch = wal.batch();
        fill(&mut batch);
        wal.submit(batch).unwrap();
    }
    let script: [Step; 11] = [
        (|wal| submit(wal, |b| b.create(group(1), &voters(), Bytes::new())), [Some(0), None, None]),
        (
            |wal| {
                submit(wal, |b| {
                    b.create(group(2), &voters(), Bytes::new());
                    b.append(group(2), command(1, 1, vec![1; 3000]));
                    b.append(group(1), command(1, 1, "one"));
                });
            },
            [Some(1), Some(1), None],
        ),
        (Wal::mark, [Some(1), Some(1), None]),
        (|wal| submit(wal, |b| b.append(group(2), command(1, 2, vec![2; 3000]))), [Some(1), Some(2), None]),
        (|wal| submit(wal, |b| b.hard_state(group(1), vote(7, 1))), [Some(1), Some(2), None]),
        (Wal::mark, [Some(1), Some(2), None]),
        (|wal| submit(wal, |b| b.truncate(group(2), LogIndex::new(1))), [Some(1), Some(1), None]),
        (Wal::mark, [Some(1), Some(1), None]),
        (
            |wal| {
                submit(wal, |b| {
                    b.remove(group(1));
                    b.create(group(3), &voters(), Bytes::new());
                });
            },
            [None, Some(1), Some(0)],
        ),
        (|wal| submit(wal, |b| b.append(group(3), command(1, 1, vec![3; 5000]))), [None, Some(1), Some(1)]),
        (Wal::mark, [None, Some(1), Some(1)]),
    ];
    let mut cuts = 0;
    for seed in 0..12 {
        let mut rng = Rng::new(seed);
        for cut in 0.. {
            let fs = MemoryDisk::new();
            let (mut wal, _) = open(&fs, small()).unwrap();
            fs.set_fuse(Some(cut));
            let (mut reported, mut attempted, mut is_alive) = ([None; 3], [None; 3], true);
            for (step, lengths) in &script {
                attempted = *lengths;
                step(&mut wal);
                let flush = wal.flush().or_else(|| if attempted[0].is_none() { wal.close() } else { None });
                if let Some(flush) = flush {
                    is_alive = flush.requests.iter().all(|request| fs.execute(request).is_ok());
                    if !is_alive {
                        break;
                    }
                    wal.completed(flush.round);
                }
                reported = *lengths;
                if let Some(maintenance) = wal.maintenance() {
                    is_alive = maintenance.run(&fs).is_ok();
                    if !is_alive {
                        break;
                    }
                    wal.maintained(maintenance);
                }
            }
            drop(wal);
            crash(&fs, &mut rng);
            let (_, states) = open(&fs, small()).unwrap();
            for (nth, (reported, attempted)) in reported.iter().zip(attempted).enumerate() {
                let state = states.iter().find(|state| state.group == group(nth as u32 + 1));
                let found = state.map(|state| state.runs.last_index().as_u64());
                let allowed = [*reported, attempted];
                assert!(
                    allowed.contains(&found) || (found == Some(0) && reported.is_none()),
                    "{cut}: {found:?}"
                );
                assert!(state.is_none_or(|state| state.doubt.is_none() && state.damage.is_none()), "{cut}");
            }
            cuts += 1;
            if is_alive {
                break;
            }
        }
    }
    assert!(cuts > 12 * 40, "{cuts}");
}

fn checkpoint() -> PathBuf {
    Path::new(DIR).join("checkpoint")
}

fn journal(file: u32) -> PathBuf {
    Path::new(DIR).join("journal").join(file.to_string())
}

#[test]
fn a_directory_without_its_checkpoint_or_its_journal_is_refused() {
    let fs = used();
    let refused = |fs: &MemoryDisk, file: PathBuf| match open(fs, small()) {
        Err(OpenError::Journal { path, reason }) => {
            assert_eq!(path, file);
            reason
        }
        other => panic!("{other:?}"),
    };
    for file in [checkpoint(), journal(0), journal(1)] {
        let missing = fs.fork();
        missing.lose(&file);
        assert!(matches!(refused(&missing, file.clone()), JournalError::Missing));
        // Even if nothing else is left.
        missing.lose(&Path::new(DIR).join("groups"));
        assert!(matches!(refused(&missing, file), JournalError::Missing));
    }
    // Both copies of a durable round are damaged. The rounds of one journal file are in the checkpoint already.
    let is_refused = |file: &PathBuf| {
        let damaged = fs.fork();
        damaged.tamper(file, |bytes| bytes[..8192].fill(0));
        open(&damaged, small()).is_err() && matches!(refused(&damaged, file.clone()), JournalError::Damaged)
    };
    assert!(is_refused(&checkpoint()));
    assert!(is_refused(&journal(0)) != is_refused(&journal(1)));
}

#[test]
fn no_single_damaged_block_of_the_checkpoint_or_the_journal_costs_a_row() {
    let fs = used();
    let (mut wal, _) = open(&fs, small()).unwrap();
    for term in 4..10 {
        run(&mut wal, &fs, |batch| {
            batch.hard_state(group(1), vote(term, 1));
            batch.create(group(term as u32), &voters(), Bytes::new());
        });
    }
    mark(&mut wal, &fs);
    drop(wal);
    let (_, before) = open(&fs.fork(), small()).unwrap();
    for file in [checkpoint(), journal(0), journal(1)] {
        let blocks = fs.len(&file).unwrap() as usize / 4096;
        for block in 0..blocks {
            for byte in [0, 20, 62, 100, 4000] {
                let fs = fs.fork();
                fs.tamper(&file, |bytes| bytes[block * 4096 + byte] ^= 0x20);
                let (_, states) = open(&fs, small()).unwrap();
                assert_eq!(states, before, "byte {byte} of block {block} in {file:?}");
            }
            let fs = fs.fork();
            fs.tamper(&file, |bytes| bytes[block * 4096..][..4096].fill(0xff));
            assert_eq!(open(&fs, small()).unwrap().1, before, "block {block} in {file:?}");
        }
    }
}

#[test]
fn older_rows_that_do_not_know_a_group_are_refused() {
    let fs = MemoryDisk::new();
    drop(open(&fs, small()).unwrap());
    let files = [checkpoint(), journal(0), journal(1)];
    let old = files.clone().map(|file| fs.read_at(&file, 0, 1 << 20).unwrap());
    written(&fs);
    for (file, old) in files.iter().zip(old) {
        fs.tamper(file, |bytes| *bytes = old);
    }
    let refused = open(&fs, small()).err();
    assert!(matches!(refused, Some(OpenError::Journal { reason: JournalError::EndsEarly { .. }, .. })));
    fs.lose(&Path::new(DIR).join("last-round"));
    match open(&fs, small()) {
        Err(OpenError::Journal { reason: JournalError::Forgets { group: unknown }, .. }) => {
            assert_eq!(unknown, group(1))
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_group_that_returns_to_a_disk_keeps_its_vote_and_knows_its_last_entry() {
    let fs = used();
    let (mut wal, _) = open(&fs, small()).unwrap();
    run(&mut wal, &fs, |batch| batch.remove(group(1)));
    drop(wal);
    let (mut wal, states) = open(&fs, small()).unwrap();
    assert_eq!(states.len(), 1);
    assert!(fs.list(&group_dir(1)).is_err());
    assert!(wal.removed_groups().eq([group(1)]));
    run(&mut wal, &fs, |batch| batch.create(group(1), &voters(), Bytes::new()));
    assert_eq!(wal.removed_groups().count(), 0);
    assert_eq!((wal.hard_state(group(1)), wal.doubt(group(1))), (Some(vote(3, 2)), Some(id(3, 20))));
    drop(wal);
    let (_, states) = open(&fs, small()).unwrap();
    let returned = &states[0];
    assert_eq!((returned.hard_state, returned.doubt), (vote(3, 2), Some(id(3, 20))));
    assert_eq!((returned.runs.last_id(), &returned.damage), (LogId::ZERO, &None));
}

/// One batch created the group again, reported it as repaired, and removed it. The disk and the running process
/// remembered different things.
#[test]
fn a_group_that_was_created_and_removed_in_one_batch_is_remembered_like_any_other() {
    let fs = used();
    let (mut wal, _) = open(&fs, small()).unwrap();
    run(&mut wal, &fs, |batch| batch.remove(group(1)));
    run(&mut wal, &fs, |batch| {
        batch.create(group(1), &voters(), Bytes::new());
        batch.hard_state(group(1), vote(9, 1));
        batch.append(group(1), command(9, 1, "x"));
        batch.repaired(group(1));
        batch.remove(group(1));
    });
    let returned = |wal: &mut Wal, fs: &MemoryDisk| {
        run(wal, fs, |batch| batch.create(group(1), &voters(), Bytes::new()));
        (wal.hard_state(group(1)), wal.doubt(group(1)))
    };
    let copy = fs.fork();
    let wanted = (Some(vote(9, 1)), Some(id(9, 1)));
    assert_eq!(returned(&mut wal, &fs), wanted);
    let (mut wal, _) = open(&copy, small()).unwrap();
    assert_eq!(returned(&mut wal, &copy), wanted);
}

#[test]
fn marks_count_openings_and_rounds_of_marks_over_the_life_of_the_disk() {
    let fs = MemoryDisk::new();
    let mut wal = written(&fs);
    assert_eq!(wal.marks(), 1);
    wal.mark();
    let marks = wal.flush().unwrap();
    assert_eq!(marks.requests.len(), 3, "one round for all groups, its fdatasync, and its number");
    assert_eq!(wal.marks(), 1, "not durable yet");
    complete(&mut wal, &fs, marks);
    assert_eq!(wal.marks(), 2);
    wal.mark();
    assert!(!wal.needs_mark() && wal.flush().is_none());

    // The marks of others are recorded, but do not count here. Otherwise idle nodes would keep each other awake.
    wal.note_peer(DiskId::new(5), 70);
    wal.note_peer(DiskId::new(5), 60);
    mark(&mut wal, &fs);
    wal.note_peer(DiskId::new(5), 70);
    assert_eq!((wal.marks(), wal.needs_mark()), (2, false));
    drop(wal);
    crash(&fs, &mut Rng::new(0));
    let (wal, _) = open(&fs, small()).unwrap();
    assert_eq!(
        (wal.marks(), wal.peer_marks(DiskId::new(5)), wal.peer_marks(DiskId::new(6))),
        (3, Some(70), None)
    );
}

#[test]
fn a_thousand_votes_cost_one_round_and_one_fdatasync() {
    let fs = MemoryDisk::new();
    let (mut wal, _) = open(&fs, Options::default()).unwrap();
    let groups = || (1..=1000).map(group);
    run(&mut wal, &fs, |batch| groups().for_each(|group| batch.create(group, &voters(), Bytes::new())));
    let votes = flush_of(&mut wal, |batch| groups().for_each(|group| batch.hard_state(group, vote(1, 1))));
    let names: Vec<&str> = votes.requests.iter().map(DiskRequest::name).collect();
    assert_eq!(names, ["write", "sync-data", "write"]);
}

#[test]
fn the_journal_is_overwritten_in_turn_and_never_grows() {
    let fs = used();
    let (mut wal, _) = open(&fs, small()).unwrap();
    let lens = || [0, 1].map(|file| fs.len(&journal(file)).unwrap());
    let before = lens();
    for index in 21..=2_000 {
        run(&mut wal, &fs, |batch| {
            batch.truncate(group(1), LogIndex::new(20));
            batch.append(group(1), command(index, 21, ""));
            batch.hard_state(group(2), vote(index, 3));
        });
        mark(&mut wal, &fs);
    }
    assert_eq!(lens(), before);
    assert!(fs.files(&group_dir(1)).len() < 10, "dropped entries free their segments");
    drop(wal);
    let (_, states) = open(&fs, small()).unwrap();
    assert_eq!((states[1].hard_state, states[0].doubt), (vote(2_000, 3), None));
    assert_eq!(states[0].runs.last_id(), id(2_000, 21));
}

/// Until the full file of the journal is in the checkpoint, there is no room for another round.
#[test]
fn writes_wait_for_a_maintenance_that_is_late() {
    let fs = MemoryDisk::new();
    let (mut wal, _) = open(&fs, small()).unwrap();
    run(&mut wal, &fs, |batch| batch.create(group(1), &voters(), Bytes::new()));
    let mut late = None;
    let mut term = 0;
    loop {
        term += 1;
        let mut batch = wal.batch();
        batch.hard_state(group(1), vote(term, 1));
        wal.submit(batch).unwrap();
        let Some(flush) = wal.flush() else { break };
        complete(&mut wal, &fs, flush);
        late = late.or_else(|| wal.maintenance());
        assert!(term < 20);
    }
    let late = late.unwrap();
    late.run(&fs).unwrap();
    wal.maintained(late);
    flush_all(&mut wal, &fs);
    drop(wal);
    assert_eq!(open(&fs, small()).unwrap().1[0].hard_state, vote(term, 1));
}

fn copy(from: &Path, to: &Path) {
    std::fs::create_dir(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let to = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy(&entry.path(), &to);
        } else {
            std::fs::copy(entry.path(), to).unwrap();
        }
    }
}

#[test]
fn a_copied_directory_is_refused_without_the_option_moved() {
    // A node that started from an old backup had lost entries that it had acknowledged.
    let dir = tempfile::tempdir().unwrap();
    let (original, copied) = (dir.path().join("a"), dir.path().join("b"));
    let fs = Arc::new(RealFs::new());
    let open = |dir: &Path, moved| Wal::open(fs.clone(), dir, Options { moved, ..small() }).map(drop);
    open(&original, false).unwrap();
    open(&original, false).unwrap();
    copy(&original, &copied);
    let refused = open(&copied, false).unwrap_err();
    assert!(matches!(&refused, OpenError::Copied { dir } if *dir == copied), "{refused}");
    assert!(refused.to_string().contains("`Options::moved`"), "{refused}");
    open(&copied, true).unwrap();
    open(&copied, false).unwrap();
    std::fs::rename(&copied, dir.path().join("c")).unwrap();
    open(&dir.path().join("c"), false).unwrap(); // A renamed directory is not a copy.
}
