//! Small writes are durable in the journal before their segments are.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use raft_core::{Configuration, LogIndex};
use raft_wal::memory_disk::{MemoryDisk, Survival};
use raft_wal::{Batch, DiskRequest, DumpedEntry, Entry, Fs, OpenError, Options, Wal, dump, verify};

use crate::support::{
    DIR, Rng, close, command, complete, flush_all, group, group_dir, open, read_all, run, settle, small,
};

fn entries(range: std::ops::RangeInclusive<u64>) -> Vec<Entry> {
    range.map(|index| command(1, index, vec![index as u8; 100])).collect()
}

/// A log with entries 1 to `last`, each of them in a round of its own.
fn written(last: u64) -> (MemoryDisk, Wal) {
    let fs = MemoryDisk::new();
    let (mut wal, _) = open(&fs, small()).unwrap();
    run(&mut wal, &fs, |batch| batch.create(group(1), &Configuration::none(), Bytes::new()));
    entries(1..=last).into_iter().for_each(|entry| run(&mut wal, &fs, |batch| batch.append(group(1), entry)));
    (fs, wal)
}

fn cut_power(fs: &MemoryDisk) {
    fs.cut_power(Survival::None, &mut Rng::new(1));
}

fn journal(file: usize) -> PathBuf {
    Path::new(DIR).join("journal").join(file.to_string())
}

/// Changes the last byte of the file that is equal to `byte`, `nth` from the end.
fn damage(fs: &MemoryDisk, file: &Path, byte: u8) {
    fs.tamper(file, |bytes| {
        let run = bytes.windows(50).rposition(|part| part.iter().all(|it| *it == byte));
        bytes[run.expect("the payload is in this file")] ^= 1;
    });
}

#[test]
fn a_power_cut_that_loses_every_segment_loses_no_entry() {
    let (fs, wal) = written(3);
    drop(wal);
    cut_power(&fs);
    assert!(fs.files(&group_dir(1)).is_empty(), "only the journal was synced");
    let shown: Vec<DumpedEntry> = dump(&fs, Path::new(DIR), group(1)).unwrap().map(Result::unwrap).collect();
    assert_eq!(shown.len(), 3, "a dump shows what the next opening will find");
    let shared: Arc<dyn Fs> = Arc::new(fs.clone());
    assert!(verify(&shared, Path::new(DIR), |_| {}).unwrap().is_sound());
    let (wal, states) = open(&fs, small()).unwrap();
    assert_eq!((&states[0].damage, states[0].doubt), (&None, None));
    assert_eq!(read_all(&wal, group(1)), entries(1..=3));
}

/// Otherwise a log would be shorter after each power cut: the journal forgets its oldest data.
#[test]
fn what_an_opening_writes_again_is_durable() {
    let (fs, wal) = written(3);
    drop(wal);
    for _ in 0..3 {
        cut_power(&fs);
        let (wal, _) = open(&fs, small()).unwrap();
        assert_eq!(read_all(&wal, group(1)), entries(1..=3));
    }
}

#[test]
fn the_journal_brings_no_deleted_file_back() {
    let (fs, mut wal) = written(2);
    run(&mut wal, &fs, |batch| batch.create(group(2), &Configuration::none(), Bytes::new()));
    run(&mut wal, &fs, |batch| batch.append(group(2), command(1, 1, "x")));
    run(&mut wal, &fs, |batch| {
        batch.truncate(group(1), LogIndex::ZERO); // Segment 2 takes the place of segment 1.
        batch.remove(group(2));
    });
    drop(wal);
    cut_power(&fs);
    let (mut wal, _) = open(&fs, small()).unwrap();
    flush_all(&mut wal, &fs); // Removes the files that no row names.
    assert_eq!(fs.files(&group_dir(1)), [group_dir(1).join("00000000000000000002.seg")]);
    assert!(fs.files(&group_dir(2)).is_empty());
}

/// The last round looks like a torn write then, so an acknowledged entry would be dropped. But `last-round` shows that
/// it was durable.
#[test]
fn damage_in_the_last_round_is_no_torn_write_while_the_machine_runs_on() {
    let (fs, wal) = written(3);
    drop(wal);
    let last = (0..2).map(journal).find(|file| {
        fs.read_at(file, 0, 1 << 20).unwrap().windows(50).any(|part| part.iter().all(|byte| *byte == 3))
    });
    damage(&fs, &last.unwrap(), 3);
    let (wal, states) = open(&fs, small()).unwrap();
    assert!(states[0].damage.is_some() && states[0].doubt.is_some());
    assert_eq!(read_all(&wal, group(1)), entries(1..=2));
}

#[test]
fn an_entry_that_is_lost_in_the_journal_and_in_its_segment_puts_the_log_in_doubt() {
    let (fs, wal) = written(2);
    drop(wal);
    settle(&fs);
    let (mut wal, _) = open(&fs, small()).unwrap();
    entries(3..=4).into_iter().for_each(|entry| run(&mut wal, &fs, |batch| batch.append(group(1), entry)));
    drop(wal);
    damage(&fs, &journal(0), 3);
    cut_power(&fs);
    let (wal, states) = open(&fs, small()).unwrap();
    assert!(states[0].damage.is_some() && states[0].doubt.is_some());
    assert_eq!(read_all(&wal, group(1)), entries(1..=2));
}

#[test]
fn a_large_write_makes_the_small_ones_before_it_durable_with_their_names() {
    let (fs, mut wal) = written(2);
    let large = command(1, 3, vec![7; 5000]);
    run(&mut wal, &fs, |batch| batch.append(group(1), large.clone()));
    drop(wal);
    cut_power(&fs);
    let (wal, states) = open(&fs, small()).unwrap();
    assert_eq!((&states[0].damage, states[0].doubt), (&None, None));
    assert_eq!(read_all(&wal, group(1)), [entries(1..=2), vec![large]].concat());
}

/// A small write to each of a thousand segments took most of the time of a flush.
#[test]
fn segments_get_small_writes_when_a_file_of_the_journal_is_full() {
    let (fs, _) = written(0);
    let (mut wal, _) = open(&fs, Options { tail_cache_bytes: 1000, ..small() }).unwrap();
    let mut all = Vec::new();
    let maintenance = loop {
        all.push(command(1, all.len() as u64 + 1, vec![7; 100]));
        let mut batch = wal.batch();
        batch.append(group(1), all[all.len() - 1].clone());
        wal.submit(batch).unwrap();
        let flush = wal.flush().unwrap();
        complete(&mut wal, &fs, flush);
        if let Some(maintenance) = wal.maintenance() {
            break maintenance;
        }
    };
    let segment = group_dir(1).join("00000000000000000001.seg");
    let len = 96 + all.len() * (56 + 100);
    assert_eq!((fs.len(&segment).unwrap(), wal.needed_room()), (0, len));
    assert_eq!(read_all(&wal, group(1)), all, "from memory");
    maintenance.run(&fs).unwrap();
    wal.maintained(maintenance);
    assert_eq!(fs.len(&segment).unwrap() as usize + wal.needed_room(), len);
    assert!(wal.needed_room() < 200, "the newest entry is in the other file of the journal");
    assert_eq!(read_all(&wal, group(1)), all, "most of them from the segment");
}

#[test]
fn the_journal_has_the_end_of_a_segment() {
    let (fs, wal) = written(3);
    drop(wal);
    settle(&fs);
    let (mut wal, _) = open(&fs, small()).unwrap();
    entries(4..=6).into_iter().for_each(|entry| run(&mut wal, &fs, |batch| batch.append(group(1), entry)));
    drop(wal);
    let segment = group_dir(1).join("00000000000000000001.seg");
    assert_eq!(fs.len(&segment).unwrap(), 96 + 3 * (56 + 100), "small writes wait in the journal");
    let (wal, states) = open(&fs, small()).unwrap();
    assert_eq!((&states[0].damage, states[0].doubt), (&None, None));
    assert_eq!(read_all(&wal, group(1)), entries(1..=6));
}

/// Only the journal had the name of the first file. Then came a large write, which is synced by itself, and the removal of the
/// group, in a later flush. The first of these flushes did not sync the name, because the group would go. The power was cut
/// between the two, and the large write was lost.
#[test]
fn a_group_that_will_be_removed_keeps_its_entries_until_then() {
    let fs = MemoryDisk::new();
    let (mut wal, _) = open(&fs, small()).unwrap();
    run(&mut wal, &fs, |batch| {
        (1..=8).for_each(|number| batch.create(group(number), &Configuration::none(), Bytes::new()));
        batch.append(group(1), command(1, 1, vec![1; 100]));
    });
    let mut submit = |fill: &dyn Fn(&mut Batch)| {
        let mut batch = wal.batch();
        fill(&mut batch);
        wal.submit(batch).unwrap()
    };
    let large = submit(&|batch| batch.append(group(1), command(1, 2, vec![2; 3000])));
    // Together, these do not fit into one flush.
    let small_writes = [2, 3, 4, 5, 6, 7, 8]
        .map(|number| submit(&|batch| batch.append(group(number), command(1, 1, vec![3; 1500]))));
    submit(&|batch| batch.remove(group(1)));
    let flush = wal.flush().unwrap();
    assert!(large <= flush.round && flush.round < small_writes[6]);
    complete(&mut wal, &fs, flush);
    drop(wal);
    cut_power(&fs);
    let (wal, _) = open(&fs, small()).unwrap();
    assert_eq!(read_all(&wal, group(1)).len(), 2);
}

/// Executes the flush of a batch, and ends the process just before the first request that matches.
fn die_before(mut wal: Wal, fs: &MemoryDisk, batch: Batch, is_fatal: impl Fn(&DiskRequest) -> bool) {
    wal.submit(batch).unwrap();
    let requests = wal.flush().unwrap().requests;

    let fatal = requests.iter().position(is_fatal).expect("the flush contains such a request");
    requests[..fatal].iter().for_each(|request| fs.execute(request).unwrap());
}

/// A power cut can undo the removal of a segment whose number a later segment has reused.
#[test]
fn a_deleted_segment_that_returns_is_not_mixed_with_its_successor() {
    let (fs, mut wal) = written(3);
    let segment = group_dir(1).join("00000000000000000002.seg");
    let has_old_entry = || fs.read_at(&segment, 0, 1 << 20).unwrap().windows(50).any(|part| part == [7; 50]);

    // The segment becomes durable, but the journal never lists it. So the next process removes the file.
    let mut batch = wal.batch();
    batch.truncate(group(1), LogIndex::new(2));
    batch.append(group(1), command(2, 3, vec![7; 3000]));
    die_before(wal, &fs, batch, |request| request.path().parent() == journal(0).parent());
    flush_all(&mut open(&fs, small()).unwrap().0, &fs);
    assert!(fs.len(&segment).is_err());

    let (mut wal, _) = open(&fs, small()).unwrap();
    let new_entry = command(3, 2, "only in the journal");
    run(&mut wal, &fs, |batch| {
        batch.truncate(group(1), LogIndex::new(1));
        batch.append(group(1), new_entry.clone());
    });
    assert!(fs.len(&segment).is_ok(), "the new segment must reuse the number");

    drop(wal);
    cut_power(&fs);
    assert!(has_old_entry(), "the power cut must bring the deleted segment back");

    let (wal, states) = open(&fs, small()).unwrap();
    assert_eq!((&states[0].damage, states[0].doubt), (&None, None));
    assert_eq!(read_all(&wal, group(1)), [entries(1..=1), vec![new_entry]].concat());
    assert!(!has_old_entry());
}

/// An opening adds such a round to the checkpoint. A checkpoint with groups beside a blank journal looks like damage.
#[test]
fn a_first_round_that_was_never_synced_is_no_damage() {
    let fs = MemoryDisk::new();
    let (mut wal, _) = open(&fs, small()).unwrap();
    let mut batch = wal.batch();
    batch.create(group(1), &Configuration::none(), Bytes::new());
    die_before(
        wal,
        &fs,
        batch,
        |request| matches!(request, DiskRequest::SyncData { path } if **path == journal(0)),
    );

    let is_blank = fs.durable(&Path::new(DIR).join("journal"), "0", |bytes| bytes.iter().all(|it| *it == 0));
    assert_eq!(is_blank, Some(true));
    assert_eq!(open(&fs, small()).unwrap().1.len(), 1, "the opening must find the round in the page cache");

    cut_power(&fs);
    let (_, states) = open(&fs, small()).unwrap();
    assert_eq!((&states[0].damage, states[0].doubt), (&None, None));
}

/// Two of three ATMs acknowledged deposits and were killed. One of them then lost the rounds in its journal. It started as if
/// it had written none, elected a leader with the third, and the deposits were gone.
#[test]
fn a_journal_that_was_zeroed_cut_short_or_exchanged_is_refused() {
    fn put(from: &MemoryDisk, file: usize, to: &MemoryDisk, place: usize) {
        let content = from.read_at(&journal(file), 0, 1 << 20).unwrap();
        to.tamper(&journal(place), |bytes| bytes.clone_from(&content));
    }
    type Harm = fn(&MemoryDisk);
    let harms: [(&str, Harm); 5] = [
        ("zeroed", |fs| fs.tamper(&journal(0), |bytes| bytes.fill(0))),
        ("empty", |fs| fs.tamper(&journal(0), |bytes| bytes.clear())),
        ("cut short", |fs| fs.tamper(&journal(0), |bytes| bytes.truncate(8192))),
        ("exchanged", |fs| {
            let before = fs.fork();
            (0..2).for_each(|file| put(&before, file, fs, 1 - file));
        }),
        ("of another disk", |fs| {
            let other = MemoryDisk::new();
            let options = Options { format_as: Some(raft_core::DiskId::new(4711)), ..small() };
            let (mut wal, _) = open(&other, options).unwrap();
            run(&mut wal, &other, |batch| batch.create(group(1), &Configuration::none(), Bytes::new()));
            put(&other, 0, fs, 0);
        }),
    ];
    for (what, harm) in harms {
        for was_restarted in [false, true] {
            let (fs, mut wal) = written(0);
            wal.set_cluster(raft_wal::ClusterId::new(8)).unwrap();
            if was_restarted {
                drop(wal);
                wal = open(&fs, small()).unwrap().0;
            }
            for entry in entries(1..=2) {
                run(&mut wal, &fs, |batch| batch.append(group(1), entry));
            }
            drop(wal);
            harm(&fs);
            assert!(!is_sound(&fs), "{what}: an operator would trust this copy");
            let refused = open(&fs, small()).err();
            assert!(matches!(refused, Some(OpenError::Journal { .. })), "{what}: {refused:?}");
            // It once advised to restore the file. An older journal opens, and lacks acknowledged entries.
            assert!(
                refused
                    .is_some_and(|error| error.to_string().contains("Do not restore the file from a backup"))
            );
        }
    }
}

fn is_sound(fs: &MemoryDisk) -> bool {
    let fs: std::sync::Arc<dyn Fs> = std::sync::Arc::new(fs.fork());
    raft_wal::verify(&fs, Path::new(DIR), |_| {}).unwrap().is_sound()
}

/// The copy of a directory was interrupted. `log verify` called it sound, and a recovery took too little metadata from it.
#[test]
fn a_journal_of_the_default_length_that_has_lost_its_end_is_not_sound() {
    for file in 0..2 {
        let fs = MemoryDisk::new();
        drop(open(&fs, Options::default()).unwrap());
        assert!(is_sound(&fs));
        fs.tamper(&journal(file), |bytes| bytes.truncate(200 << 10));
        assert!(!is_sound(&fs));
    }
}

/// Garbage had no round in it, so it looked like a journal without new ones. The node forgot acknowledged entries.
#[test]
fn a_journal_full_of_garbage_is_refused() {
    for file in 0..2 {
        let fs = MemoryDisk::new();
        drop(open(&fs, Options::default()).unwrap());
        fs.tamper(&journal(file), |bytes| bytes.fill(0xff));
        assert!(!is_sound(&fs));
        assert!(matches!(open(&fs, Options::default()), Err(OpenError::Journal { .. })));
    }
}

type Loss = fn(&mut Vec<u8>, usize);

/// Ways to lose the bytes of a file from an offset on.
const LOSSES: [(&str, Loss); 3] = [
    ("cut", |bytes, from| bytes.truncate(from)),
    ("zeros", |bytes, from| bytes[from..].fill(0)),
    ("garbage", |bytes, from| bytes[from..].fill(0xff)),
];

/// The length of a round with one small entry.
const ROUND: usize = 8192;

fn roomy() -> Options {
    Options { journal_bytes: 256 << 10, ..small() }
}

/// Ten rounds in the first file of a journal. An earlier process has created the group.
fn ten_rounds() -> (MemoryDisk, Wal) {
    let fs = MemoryDisk::new();
    let (mut wal, _) = open(&fs, roomy()).unwrap();
    run(&mut wal, &fs, |batch| batch.create(group(1), &Configuration::none(), Bytes::new()));
    drop(wal);
    let (mut wal, _) = open(&fs, roomy()).unwrap();
    entries(1..=10).into_iter().for_each(|entry| run(&mut wal, &fs, |batch| batch.append(group(1), entry)));
    (fs, wal)
}

fn assert_refused_without_rounds_from(fs: &MemoryDisk, first: usize) {
    for (what, lose) in LOSSES {
        let fs = fs.fork();
        (0..2).for_each(|file| fs.tamper(&journal(file), |bytes| lose(bytes, first * ROUND)));
        assert!(!is_sound(&fs), "{what} from round {first} on");
        let refused = open(&fs, roomy()).err();
        assert!(
            matches!(refused, Some(OpenError::Journal { .. })),
            "{what} from round {first} on: {refused:?}"
        );
    }
}

/// A killed broker lost the ends of both files of its journal. It started as if it had never written these rounds, and
/// elected a leader with a replica that was behind. Acknowledged records were gone.
#[test]
fn a_journal_that_has_lost_its_newest_rounds_is_refused() {
    let (fs, wal) = ten_rounds();
    drop(wal);
    (0..10).for_each(|first| assert_refused_without_rounds_from(&fs, first));
}

#[test]
fn a_power_cut_does_not_hide_the_loss_of_a_whole_file_of_the_journal() {
    let (fs, wal) = ten_rounds();
    drop(wal);
    cut_power(&fs);
    assert_refused_without_rounds_from(&fs, 0);
}

#[test]
fn a_power_cut_after_a_clean_exit_hides_no_loss_in_the_journal() {
    let (fs, wal) = ten_rounds();
    close(wal, &fs);
    cut_power(&fs);
    (0..=10).for_each(|first| assert_refused_without_rounds_from(&fs, first));
}

#[test]
fn the_loss_of_the_number_of_the_last_round_costs_nothing() {
    let (fs, wal) = ten_rounds();
    drop(wal);
    let file = Path::new(DIR).join("last-round");
    let assert_whole = |fs: &MemoryDisk| {
        assert!(is_sound(fs));
        assert_eq!(read_all(&open(fs, roomy()).unwrap().0, group(1)), entries(1..=10));
    };
    for from in 0..12 {
        for (_, lose) in LOSSES {
            let fs = fs.fork();
            fs.tamper(&file, |bytes| lose(bytes, from));
            assert_whole(&fs);
        }
    }
    fs.lose(&file);
    assert_whole(&fs);
}
