//! A spill writes small entries to their segments without a sync. A fold syncs them, in steps, and writes the checkpoint.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use raft_core::DiskId;
use raft_wal::memory_disk::{MemoryDisk, Survival};
use raft_wal::{DiskRequest, Fs, JournalGrowth, Options, Wal};

use crate::support::turns::{Turns, maintain};
use crate::support::watched::{Watched, is_segment};
use crate::support::{DIR, Rng, command, complete, group, group_dir, open, read_all, run, small};

const KIB: u64 = 1024;

/// Whether the log has every acknowledged entry, and no damage, after a kill and after each kind of power cut.
fn survives_crashes(disk: &MemoryDisk, turns: &Turns, seed: u64) -> bool {
    [None, Some(Survival::None), Some(Survival::Prefix), Some(Survival::Subset)].into_iter().all(|cut| {
        let copy = disk.fork();
        cut.into_iter().for_each(|survival| copy.cut_power(survival, &mut Rng::new(seed)));
        let (wal, states) = open(&copy, small()).unwrap();
        states.iter().all(|state| state.damage.is_none() && state.doubt.is_none()) && turns.are_in(&wal)
    })
}

#[derive(Debug, Default)]
struct Outcome {
    /// The crash points that lost an entry.
    losses: u64,
    /// The maintenances that wrote without a sync, that synced without a checkpoint, and that wrote a checkpoint.
    spills: u64,
    steps: u64,
    folds: u64,
}

/// Fills a growing journal several times, and crashes after every request of every maintenance.
///
/// If `forgets_spills`, a maintenance syncs only the segments that it has written itself.
fn crash_in_maintenances(forgets_spills: bool) -> Outcome {
    let disk = MemoryDisk::new();
    let (mut wal, _) = open(&disk, small()).unwrap();
    let mut turns = Turns::new(&mut wal, &disk, 5, 2, 700);
    wal.set_journal_growth(JournalGrowth::UpTo(96 * KIB));

    let mut outcome = Outcome::default();
    let points = AtomicU64::new(0);
    let losses = AtomicU64::new(0);
    while outcome.folds < 3 && losses.load(Relaxed) == 0 {
        turns.flush(&mut wal, &disk);
        let Some(maintenance) = wal.maintenance() else { continue };

        let written = Mutex::new(BTreeSet::new());
        let kinds = Mutex::new(BTreeSet::new());
        let execute = |request: &DiskRequest| {
            let mut written = written.lock().unwrap();
            match request {
                DiskRequest::Write { path, .. } => drop(written.insert(path.clone())),
                DiskRequest::SyncData { path } if forgets_spills && !written.contains(path) => return Ok(()),
                _ => {}
            }
            kinds.lock().unwrap().insert(request.name());
            disk.execute(request)?;
            losses.fetch_add(
                u64::from(!survives_crashes(&disk, &turns, points.fetch_add(1, Relaxed))),
                Relaxed,
            );
            Ok(())
        };
        maintenance.run(&Watched { disk: disk.clone(), execute }).unwrap();
        wal.maintained(maintenance);

        let kinds = kinds.into_inner().unwrap();
        outcome.spills += u64::from(kinds == BTreeSet::from(["write"]));
        outcome.steps += u64::from(kinds.contains("sync-data") && !kinds.contains("rename"));
        outcome.folds += u64::from(kinds.contains("rename"));
    }

    assert_eq!(wal.journal_size().file_bytes, 96 * KIB);
    Outcome { losses: losses.into_inner(), ..outcome }
}

#[test]
fn no_crash_during_a_spill_a_fold_or_a_growth_loses_an_entry() {
    let outcome = crash_in_maintenances(false);
    assert!(outcome.losses == 0 && outcome.spills >= 5 && outcome.steps >= 3, "{outcome:?}");
}

#[test]
fn a_fold_that_does_not_sync_what_was_spilled_is_found() {
    let outcome = crash_in_maintenances(true);
    assert!(outcome.losses > 0, "{outcome:?}");
}

#[test]
fn a_large_write_and_further_small_ones_may_overtake_a_spill() {
    for is_run_first in [false, true] {
        let disk = MemoryDisk::new();
        let options = Options { journal_bytes: 256 * KIB, tail_cache_bytes: 0, ..small() };
        let (mut wal, _) = open(&disk, options).unwrap();
        Turns::new(&mut wal, &disk, 1, 1, 0);
        let lens = (1..).zip([1500, 1500, 1500, 3000, 100]);
        let entries: Vec<_> = lens.map(|(index, len)| command(1, index, vec![index as u8; len])).collect();
        let write = |wal: &mut Wal, nth: usize| {
            let mut batch = wal.batch();
            batch.append(group(0), entries[nth].clone());
            wal.submit(batch).unwrap();
            let flush = wal.flush().unwrap();
            complete(wal, &disk, flush);
        };

        (0..3).for_each(|nth| write(&mut wal, nth));
        let spill = wal.maintenance().unwrap();
        if is_run_first {
            spill.run(&disk).unwrap();
        }
        (3..5).for_each(|nth| write(&mut wal, nth));
        if !is_run_first {
            spill.run(&disk).unwrap();
        }
        wal.maintained(spill);

        assert_eq!(wal.needed_room(), 56 + 100, "only the last entry is still delayed");
        assert_eq!(read_all(&wal, group(0)), entries);
        drop(wal);
        disk.cut_power(Survival::None, &mut Rng::new(1));
        assert_eq!(read_all(&open(&disk, small()).unwrap().0, group(0)), entries);
    }
}

#[test]
fn busy_logs_reach_the_disk_one_by_one_in_small_pieces_and_survive_crashes() {
    let disk = MemoryDisk::new();
    let options = Options { journal_bytes: 4096 * KIB, format_as: small().format_as, ..Options::default() };
    let (mut wal, _) = open(&disk, options).unwrap();
    let mut turns = Turns::new(&mut wal, &disk, 3, 3, 8 * KIB as usize);

    let mut written_behind = 0;
    let mut folds = 0;
    while folds < 2 {
        assert!(turns.flush(&mut wal, &disk));
        let Some(maintenance) = wal.maintenance() else { continue };

        let requests = Mutex::new(Vec::new());
        let execute = |request: &DiskRequest| {
            requests.lock().unwrap().push(request.clone());
            disk.execute(request)
        };
        maintenance.run(&Watched { disk: disk.clone(), execute }).unwrap();
        wal.maintained(maintenance);

        let requests = requests.into_inner().unwrap();
        let bytes = requests.iter().filter(|request| is_segment(request)).map(|request| match request {
            DiskRequest::Write { data, .. } => data.iter().map(|piece| piece.len() as u64).sum(),
            _ => 0,
        });
        let bytes: u64 = bytes.sum();
        assert!(bytes < 300 * KIB, "{bytes} bytes in one maintenance");

        let names: Vec<_> = requests.iter().map(DiskRequest::name).collect();
        folds += u64::from(names.contains(&"rename"));
        if names == ["write", "sync-data"] && bytes >= 256 * KIB {
            written_behind += 1;
            assert!(written_behind % 16 != 1 || survives_crashes(&disk, &turns, written_behind));
        }
    }
    assert!(written_behind >= 20, "{written_behind}");
}

#[test]
fn busy_logs_are_not_written_behind_while_the_disk_is_fast() {
    let disk = MemoryDisk::new();
    let options = Options { journal_bytes: 32_768 * KIB, format_as: small().format_as, ..Options::default() };
    let (mut wal, _) = open(&disk, options).unwrap();
    let mut turns = Turns::new(&mut wal, &disk, 5, 20, 8 * KIB as usize);

    // A flush has 160 KiB, so each of the five logs collects 288 KiB in nine flushes.
    for (micros, expected_syncs) in [(5_000, 5), (500, 0), (5_000, 0), (30_000, 5), (5_000, 5)] {
        turns.flush_time = Some(Duration::from_micros(micros));
        (0..9).for_each(|_| assert!(turns.flush(&mut wal, &disk)));

        let syncs = AtomicU64::new(0);
        let execute = |request: &DiskRequest| {
            syncs.fetch_add(u64::from(request.name() == "sync-data" && is_segment(request)), Relaxed);
            disk.execute(request)
        };
        maintain(&mut wal, &Watched { disk: disk.clone(), execute });
        assert_eq!(syncs.into_inner(), expected_syncs, "with flushes of {micros} us");
    }
}

#[test]
fn a_fold_skips_the_logs_that_were_removed_since_their_spill() {
    let disk = MemoryDisk::new();
    let (mut wal, _) = open(&disk, Options { journal_bytes: 256 * KIB, ..small() }).unwrap();
    let mut turns = Turns::new(&mut wal, &disk, 8, 8, 1500);
    turns.flush(&mut wal, &disk);
    maintain(&mut wal, &disk);
    run(&mut wal, &disk, |batch| (0..7).for_each(|number| batch.remove(group(number))));
    assert!(disk.list(&group_dir(0)).is_err());

    let checkpoint = || disk.read_at(&Path::new(DIR).join("checkpoint"), 0, 64).unwrap();
    let before = checkpoint();
    for index in 2..50 {
        run(&mut wal, &disk, |batch| batch.append(group(7), command(1, index, "x")));
    }
    assert_ne!(checkpoint(), before);
}

#[test]
fn writes_wait_for_a_late_spill_long_before_a_grown_file_is_full() {
    let disk = MemoryDisk::new();
    let (mut wal, _) = open(&disk, small()).unwrap();
    let mut turns = Turns::new(&mut wal, &disk, 4, 4, 1500);
    wal.set_journal_growth(JournalGrowth::UpTo(512 * KIB));
    while wal.journal_size().file_bytes < 512 * KIB {
        turns.flush(&mut wal, &disk);
        maintain(&mut wal, &disk);
    }

    while turns.flush(&mut wal, &disk) {}
    let delayed = (wal.needed_room() - wal.unwritten_bytes()) as u64;
    assert!((32 * KIB..=64 * KIB).contains(&delayed), "{delayed} bytes");
    maintain(&mut wal, &disk);
    assert!(turns.flush(&mut wal, &disk));
}

/// Writes 160 flushes of 24 KiB to a journal of 1 MiB. Returns the segments that were synced after each flush.
fn syncs_by_flush(disk_id: u128) -> Vec<u64> {
    let disk = MemoryDisk::new();
    let options =
        Options { journal_bytes: 1024 * KIB, format_as: Some(DiskId::new(disk_id)), ..Options::default() };
    let (mut wal, _) = open(&disk, options).unwrap();
    let mut turns = Turns::new(&mut wal, &disk, 40, 10, 1800);

    let syncs = AtomicU64::new(0);
    let execute = |request: &DiskRequest| {
        syncs.fetch_add(u64::from(is_segment(request) && request.name() == "sync-data"), Relaxed);
        disk.execute(request)
    };
    let watched = Watched { disk: disk.clone(), execute };
    let flush = |_| {
        assert!(turns.flush(&mut wal, &disk), "no flush waits for a fold that keeps its pace");
        maintain(&mut wal, &watched);
        syncs.swap(0, Relaxed)
    };
    (0..160).map(flush).collect()
}

#[test]
fn a_fold_is_spread_over_half_of_the_room_in_the_next_file() {
    let syncs = syncs_by_flush(1);
    assert!(syncs.iter().sum::<u64>() >= 3 * 40 && syncs.iter().all(|count| *count <= 10), "{syncs:?}");
    let longest_pause = syncs[50..].split(|count| *count > 0).map(<[u64]>::len).max().unwrap();
    assert!((28..=36).contains(&longest_pause), "a file holds 42 flushes, and has room for 21: {syncs:?}");
}

#[test]
fn disks_with_the_same_writes_fold_at_different_times() {
    let first_fold = |disk_id| syncs_by_flush(disk_id).iter().position(|count| *count > 0);
    let firsts: BTreeSet<_> = (1..=4).map(first_fold).collect();
    assert!(firsts.len() >= 3, "{firsts:?}");
}

/// The load of 4,000 partitions on the default journal, at a sixteenth of the groups and of the sizes.
#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_grown_journal_syncs_far_fewer_segments_in_the_same_memory() {
    let [fixed, grown] = [JournalGrowth::Never, JournalGrowth::UpTo(u64::MAX)].map(|growth| {
        let disk = MemoryDisk::new();
        let options =
            Options { journal_bytes: 1024 * KIB, format_as: Some(DiskId::new(1)), ..Options::default() };
        let (mut wal, _) = open(&disk, options).unwrap();
        let mut turns = Turns::new(&mut wal, &disk, 250, 100, 2048);
        wal.set_journal_growth(growth);

        let syncs = AtomicU64::new(0);
        let execute = |request: &DiskRequest| {
            syncs.fetch_add(u64::from(is_segment(request) && request.name() == "sync-data"), Relaxed);
            disk.execute(request)
        };
        let watched = Watched { disk: disk.clone(), execute };
        for _ in 0..240 {
            assert!(turns.flush(&mut wal, &disk));
            maintain(&mut wal, &watched);
            assert!(wal.needed_room() as u64 <= 1024 * KIB);
        }

        drop(wal);
        disk.cut_power(Survival::None, &mut Rng::new(1));
        assert!(turns.are_in(&open(&disk, Options::default()).unwrap().0));
        syncs.into_inner()
    });
    assert!(grown >= 250 && grown * 15 < fixed, "{grown} syncs instead of {fixed}");
}

#[test]
fn an_emptied_journal_leaves_the_next_opening_nothing_to_rewrite() {
    // The journal is emptied at each fill of both files, also in the middle of a fold.
    for flushes in 2..14 {
        let disk = MemoryDisk::new();
        let (mut wal, _) = open(&disk, small()).unwrap();
        let mut turns = Turns::new(&mut wal, &disk, 5, 2, 700);
        for _ in 0..flushes {
            turns.flush(&mut wal, &disk);
            maintain(&mut wal, &disk);
        }

        wal.empty_journal();
        assert!(wal.is_emptying_journal());
        for step in 0..4 {
            wal.flush().into_iter().for_each(|flush| complete(&mut wal, &disk, flush));
            assert!(survives_crashes(&disk, &turns, step));
            maintain(&mut wal, &disk);
        }
        assert!(!wal.is_emptying_journal());
        assert!(survives_crashes(&disk, &turns, flushes));

        let last = wal.close().unwrap();
        complete(&mut wal, &disk, last);
        drop(wal);

        let rewritten = std::sync::Arc::new(AtomicU64::new(0));
        let (counted, inner) = (rewritten.clone(), disk.clone());
        let execute = move |request: &DiskRequest| {
            let is_rewrite = is_segment(request) && request.name() == "write";
            counted.fetch_add(u64::from(is_rewrite), Relaxed);
            inner.execute(request)
        };
        let (wal, _) =
            Wal::open(std::sync::Arc::new(Watched { disk, execute }), Path::new(DIR), small()).unwrap();
        assert!(turns.are_in(&wal));
        assert_eq!(rewritten.load(Relaxed), 0, "after {flushes} flushes");
    }
}
