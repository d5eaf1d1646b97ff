//! Recovery drops a torn write, and puts a damaged log in doubt. It never takes one for the other.

use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use proptest::prelude::*;
use raft_core::{Configuration, DiskId, GroupId, HardState, LogIndex, NodeId, ReplicaId, Term};
use raft_wal::frame::Frames;
use raft_wal::memory_disk::{MemoryDisk, Survival};
use raft_wal::{
    ClusterId, CrcState, Damage, DiskRequest, Entry, Fs, GroupState, OpenError, Options, Wal, dump,
};

use crate::support::{
    self, DIR, Rng, command, content, die_before_the_journal, edited, flush_all, group, id, mark, open,
    read_all, run, settle, small, state_file, try_read_all,
};

fn voters() -> Configuration {
    let replica = |n: u64| ReplicaId::new(NodeId::new(n), DiskId::new(u128::from(n)));
    Configuration::new([2, 1, 3].map(replica)).unwrap()
}

fn append(wal: &mut Wal, fs: &MemoryDisk, entries: &[Entry]) {
    let mut batch = wal.batch();
    for entry in entries {
        batch.append(group(1), entry.clone());
    }
    wal.submit(batch).unwrap();
    flush_all(wal, fs);
}

fn entries(range: std::ops::RangeInclusive<u64>) -> Vec<Entry> {
    range.map(|index| command(1 + index / 10, index, vec![index as u8; 200])).collect()
}

/// A group with entries 1 to `last` in several segments, all durable.
fn written(last: u64) -> (MemoryDisk, Wal) {
    let fs = MemoryDisk::new();
    let (mut wal, _) = open(&fs, small()).unwrap();
    let mut batch = wal.batch();
    batch.create(group(1), &voters(), Bytes::from_static(b"a note"));
    wal.submit(batch).unwrap();
    flush_all(&mut wal, &fs);
    for index in 1..=last {
        append(&mut wal, &fs, &entries(index..=index));
        if index == 7 {
            let mut batch = wal.batch();
            batch.hard_state(group(1), HardState { term: Term::new(3), vote: Some(voters().voters()[0]) });
            batch.truncate(group(1), LogIndex::new(5));
            batch.append(group(1), entries(6..=6)[0].clone());
            batch.append(group(1), entries(7..=7)[0].clone());
            wal.submit(batch).unwrap();
            flush_all(&mut wal, &fs);
        }
    }
    (fs, wal)
}

/// The same log, opened again by a process that never writes entries to the journal.
fn synced(fs: &MemoryDisk, wal: Wal) -> Wal {
    drop(wal);
    open(fs, Options { journaled_bytes: 0, ..small() }).unwrap().0
}

fn segments(fs: &MemoryDisk) -> Vec<PathBuf> {
    fs.files(&Path::new(DIR).join("groups"))
}

/// How a damaged log becomes whole again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Cure {
    /// The damage is in bytes that do not count.
    None,
    /// A hole in the middle: the missing entries were given back.
    Mended,
    /// The end may be lost: a leader must send it again.
    Doubt,
}

/// Opens a log of entries 1 to `last` and reads all of it. Whatever is damaged, the log returns no wrong entry, and what
/// it lacks can be given back.
fn cure(fs: &MemoryDisk, last: u64) -> Cure {
    let (mut wal, states) = open(fs, small()).unwrap();
    let [GroupState { doubt, damage, runs, note, genesis, .. }] = &states[..] else { panic!("{states:?}") };
    assert_eq!((&note[..], genesis), (&b"a note"[..], &voters()));
    assert_eq!(damage.is_some(), doubt.is_some());
    assert!(doubt.is_none_or(|extent| extent > runs.last_id()), "{doubt:?}");
    let held = runs.last_index().as_u64();
    assert_eq!(doubt.is_some(), held < last);
    let mut cure = if doubt.is_some() { Cure::Doubt } else { Cure::None };
    while let Err(error) = try_read_all(&wal, group(1)) {
        wal.take_damage_reports();
        assert!(wal.is_damaged(group(1)) && wal.take_damage_reports().is_empty(), "{error}");
        while let Some(missing) = wal.missing(group(1)) {
            // In pieces of three entries.
            let first = missing.before().index.next().as_u64();
            let piece = entries(first..=missing.last_index().as_u64().min(first + 2));
            run(&mut wal, fs, |batch| {
                batch.mend(group(1), vec![command(77, first, "wrong")]);
                batch.mend(group(1), piece);
            });
        }
        assert!(!wal.is_damaged(group(1)));
        cure = cure.max(Cure::Mended);
    }
    assert_eq!(read_all(&wal, group(1)), entries(1..=held));
    // It goes on, and it is whole after a restart.
    let next = command(9, held + 1, "next");
    run(&mut wal, fs, |batch| batch.append(group(1), next.clone()));
    drop(wal);
    let (wal, states) = open(fs, small()).unwrap();
    assert_eq!((&states[0].damage, states[0].doubt.is_some()), (&None, doubt.is_some()));
    assert_eq!(read_all(&wal, group(1)), [entries(1..=held), vec![next]].concat());
    cure
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn any_flipped_bit_below_a_durable_mark_is_mended_or_puts_the_log_in_doubt() {
    let (fs, mut wal) = written(30);
    assert!(wal.needs_mark());
    mark(&mut wal, &fs);
    assert!(!wal.needs_mark(), "marks need no further marks");
    drop(wal);
    settle(&fs);
    let all = segments(&fs);
    assert!(all.len() >= 3, "{all:?}");
    // The first segment ends with two entries that were dropped, so their bytes do not matter.
    let first_end = 96 + 5 * (56 + 200);
    let mut rng = Rng::new(1);
    let mut cures = [0; 3];
    for path in &all {
        for byte in 0..fs.len(path).unwrap() as usize {
            let fs = fs.fork();
            fs.tamper(path, |bytes| bytes[byte] ^= 1 << rng.below(8));
            let cure = cure(&fs, 30);
            cures[cure as usize] += 1;
            if path == &all[0] && byte >= first_end {
                assert_eq!(cure, Cure::None);
            }
        }
    }
    // The headers of segments are not needed to read them. The marked record is.
    assert_eq!(cures, [2 * (56 + 200) + all.len() * 96, 29 * 256, 256]);
}

type Damaging<'a> = &'a dyn Fn(&MemoryDisk);

#[test]
fn a_synced_segment_cut_short_or_missing_is_mended_or_puts_the_log_in_doubt() {
    let (fs, wal) = written(40);
    drop(wal);
    settle(&fs);
    let all = segments(&fs);
    for path in &all {
        let expected = if path == &all[all.len() - 1] { Cure::Doubt } else { Cure::Mended };
        let damages: [(&str, Damaging<'_>); 4] = [
            ("cut", &|fs| fs.tamper(path, |bytes| bytes.truncate(bytes.len() / 2))),
            ("missing", &|fs| fs.lose(path)),
            ("empty", &|fs| fs.tamper(path, Vec::clear)),
            ("zeroed", &|fs| fs.tamper(path, |bytes| bytes[300..].fill(0))),
        ];
        for (what, damage) in damages {
            let fs = fs.fork();
            damage(&fs);
            assert_eq!(cure(&fs, 40), expected, "{path:?} {what}");
        }
    }
}

/// Two replicas were damaged in different places, and the third one was behind. Each log used to end at its damage, so
/// entries were lost that were intact on a disk.
#[test]
fn entries_after_the_damage_stay_readable() {
    let (fs, wal) = written(40);
    drop(wal);
    settle(&fs);
    fs.tamper(&segments(&fs)[1], |bytes| bytes[500] ^= 1);
    let (wal, states) = open(&fs, small()).unwrap();
    assert_eq!((states[0].doubt, states[0].runs.last_index()), (None, LogIndex::new(40)));
    let reader = wal.reader(group(1)).unwrap();
    let before = reader.read_from(LogIndex::new(1), LogIndex::new(40), u64::MAX).unwrap();
    let lost = before.last().unwrap().id.index.next();
    assert!(before.len() > 5 && reader.read_from(lost, LogIndex::new(40), u64::MAX).is_err());
    let next = reader.read_from(lost.next(), lost.next(), u64::MAX).unwrap();
    assert_eq!(next, entries(lost.as_u64() + 1..=lost.as_u64() + 1), "also in the same file");
    let after = reader.read_from(LogIndex::new(25), LogIndex::new(40), u64::MAX).unwrap();
    assert_eq!(after, entries(25..=40));
}

#[test]
fn a_segment_in_another_groups_directory_is_damage() {
    let (fs, mut wal) = written(3);
    run(&mut wal, &fs, |batch| {
        batch.create(group(2), &voters(), Bytes::new());
        batch.append(group(2), command(1, 1, "x"));
    });
    drop(wal);
    settle(&fs);
    let all = segments(&fs);
    let other = fs.read_at(&all[1], 0, 1 << 20).unwrap();
    fs.tamper(&all[0], |bytes| *bytes = other);
    let (_, states) = open(&fs, small()).unwrap();
    let damage = states[0].damage.as_ref().map(|damage| &damage.damage);
    assert!(matches!(damage, Some(Damage::Misplaced(_))), "{damage:?}");
    assert_eq!(states[1].damage, None, "the other group is intact");
}

#[test]
fn a_torn_end_is_dropped_for_good_and_later_entries_survive() {
    // The last round was never reported complete, so none of it may count, however much of it survives.
    for torn in 0..256 {
        let (fs, wal) = written(8);
        let wal = synced(&fs, wal);
        let path = segments(&fs).pop().unwrap();
        let before = fs.len(&path).unwrap() as usize;
        die_before_the_journal(wal, &fs, |batch| batch.append(group(1), entries(9..=9)[0].clone()));
        match torn % 3 {
            0 => fs.tamper(&path, |bytes| bytes.truncate(before + torn)),
            1 => fs.tamper(&path, |bytes| bytes[before + torn..].fill(0)),
            _ => fs.tamper(&path, |bytes| bytes[before..before + torn].fill(0)),
        }
        let (mut wal, states) = open(&fs, small()).unwrap();
        assert_eq!(states[0].runs.last_index(), LogIndex::new(8), "{torn}");
        assert_eq!(states[0].note, "a note");
        assert_eq!(states[0].genesis, voters());
        let other = command(9, 9, vec![b'x'; 3000]);
        append(&mut wal, &fs, std::slice::from_ref(&other));
        let wanted = [entries(1..=8), vec![other]].concat();
        assert_eq!(read_all(&wal, group(1)), wanted);
        drop(wal);
        for _ in 0..2 {
            let (wal, _) = open(&fs, small()).unwrap();
            assert_eq!(read_all(&wal, group(1)), wanted, "{torn}");
        }
    }
}

#[test]
fn intact_entries_after_a_torn_one_never_come_back() {
    // Two frames of one round: the first one is torn, and the second one is intact.
    let (fs, wal) = written(3);
    let wal = synced(&fs, wal);
    let path = segments(&fs).pop().unwrap();
    let before = fs.len(&path).unwrap() as usize;
    die_before_the_journal(wal, &fs, |batch| {
        batch.append(group(1), command(1, 4, "old four"));
        batch.append(group(1), command(1, 5, "old five"));
    });
    let four = 56 + "old four".len();
    let mut kept = Vec::new();
    fs.tamper(&path, |bytes| {
        kept = bytes[before..before + four].to_vec();
        bytes[before..before + four].fill(0);
    });
    let (mut wal, states) = open(&fs, small()).unwrap();
    assert_eq!(states[0].runs.last_index(), LogIndex::new(3));
    append(&mut wal, &fs, &[command(2, 4, "new four")]);
    drop(wal);
    // The lost sector appears again, and changes nothing.
    fs.tamper(&path, |bytes| bytes[before..before + four].copy_from_slice(&kept));
    let (wal, _) = open(&fs, small()).unwrap();
    assert_eq!(read_all(&wal, group(1))[3..], [command(2, 4, "new four")]);
}

#[test]
fn a_group_whose_creation_was_interrupted_does_not_exist_and_can_be_created_again() {
    for len in [0, 1, 95, 96, 97, 151, 152, 200] {
        let fs = MemoryDisk::new();
        let (mut wal, _) = open(&fs, small()).unwrap();
        let create = |wal: &mut Wal| {
            let mut batch = wal.batch();
            batch.create(group(1), &voters(), Bytes::new());
            batch.append(group(1), command(1, 1, vec![7; 200]));
            wal.submit(batch).unwrap();
        };
        create(&mut wal);
        // The row of the group is written last, and is missing here. So nothing calls the group durable.
        let requests = wal.flush().unwrap().requests;
        let before_row = requests.iter().take_while(|request| !request.path().ends_with("journal/0"));
        before_row.for_each(|request| fs.execute(request).unwrap());
        drop(wal);
        fs.tamper(&segments(&fs)[0], |bytes| bytes.truncate(len));
        let (mut wal, states) = open(&fs, small()).unwrap();
        assert!(states.is_empty(), "{len}");
        create(&mut wal);
        flush_all(&mut wal, &fs);
        drop(wal);
        assert_eq!(open(&fs, small()).unwrap().1.len(), 1);
    }
}

/// A disk on which reads of one file fail with this error number.
struct Failing(MemoryDisk, PathBuf, i32);

impl Fs for Failing {
    fn execute(&self, request: &DiskRequest) -> io::Result<()> {
        self.0.execute(request)
    }
    fn read_at(&self, path: &Path, offset: u64, len: usize) -> io::Result<Vec<u8>> {
        if path == self.1 && offset > 0 {
            Err(io::Error::from_raw_os_error(self.2))
        } else {
            self.0.read_at(path, offset, len)
        }
    }
    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.0.list(dir)
    }
    fn len(&self, path: &Path) -> io::Result<u64> {
        self.0.len(path)
    }
    fn lock(&self, dir: &Path) -> io::Result<Box<dyn Send + Sync>> {
        self.0.lock(dir)
    }
}

#[test]
fn a_read_error_is_damage_and_never_a_torn_write() {
    let (fs, wal) = written(3);
    drop(wal);
    settle(&fs);
    let path = segments(&fs).pop().unwrap();
    let bytes = fs.read_at(&path, 0, 1 << 20).unwrap();
    let (eio, emfile) = (5, 24);
    // Too many open files say nothing about the bytes. So the opening fails, and changes nothing.
    let failing = Arc::new(Failing(fs.clone(), path.clone(), emfile));
    match Wal::open(failing, Path::new(DIR), small()) {
        Err(OpenError::Io { path: found, .. }) => assert_eq!(found, path),
        other => panic!("{other:?}"),
    }
    assert_eq!(read_all(&open(&fs, small()).unwrap().0, group(1)).len(), 3);

    let failing = Arc::new(Failing(fs.clone(), path.clone(), eio));
    let (_, states) = Wal::open(failing, Path::new(DIR), small()).unwrap();
    let found = states[0].damage.as_ref().unwrap();
    assert_eq!((&found.file, &found.damage), (&path, &Damage::Unreadable { errno: Some(eio) }));
    assert!(states[0].doubt.is_some());
    let kept = fs.read_at(&path, 0, 1 << 20).unwrap();
    assert_eq!(kept, bytes, "a file that could not be read is kept");
}

/// One read failed at a start. The only replica of a partition was in doubt from then on, and the recovery that ended the doubt
/// dropped records that the disk could read again.
#[test]
fn a_read_error_that_passes_costs_the_only_copy_no_entry() {
    let (fs, mut wal) = written(3);
    let alone = Configuration::new([ReplicaId::new(NodeId::new(1), wal.identity().disk)]).unwrap();
    append(&mut wal, &fs, &[Entry::of_membership(id(1, 4), &alone.into())]);
    drop(wal);
    settle(&fs);
    let failing = Arc::new(Failing(fs.clone(), segments(&fs).pop().unwrap(), 5));
    let refused = Wal::open(failing, Path::new(DIR), small()).err();
    assert!(matches!(refused, Some(OpenError::OnlyCopy { .. })), "{refused:?}");
    let (wal, states) = open(&fs, small()).unwrap();
    assert_eq!((states[0].doubt, read_all(&wal, group(1)).len()), (None, 4));
}

#[test]
fn a_directory_that_lost_its_identity_is_not_taken_for_a_new_one() {
    let (fs, mut wal) = written(1);
    let cluster = ClusterId::new(5);
    wal.set_cluster(cluster).unwrap();
    wal.set_cluster(cluster).unwrap();
    let identity = wal.identity().clone();
    assert_eq!((identity.disk, identity.cluster), (DiskId::new(77), Some(cluster)));
    let refused = wal.set_cluster(ClusterId::new(6)).unwrap_err().to_string();
    assert!(refused.contains(&cluster.to_string()), "{refused}");
    drop(wal);
    let (wal, _) = open(&fs, small()).unwrap();
    assert_eq!(wal.identity(), &identity);
    drop(wal);

    let file: Arc<Path> = Path::new(DIR).join("identity").into();
    let damaged = fs.fork();
    damaged.tamper(&file, |bytes| bytes[20] ^= 4);
    assert!(matches!(open(&damaged, small()), Err(OpenError::Identity { .. })));
    fs.execute(&DiskRequest::RemoveFile { path: file }).unwrap();
    assert!(matches!(open(&fs, small()), Err(OpenError::Identity { .. })));
}

#[test]
fn a_dump_marks_damaged_entries_and_continues_after_them() {
    let (fs, wal) = written(12);
    drop(wal);
    let path = &segments(&fs)[1]; // from entry 6 on
    let bytes = fs.read_at(path, 0, 1 << 20).unwrap();
    let place_of = |wanted: u64| {
        let (_, frames) = Frames::new(&bytes).unwrap();
        frames
            .filter_map(Result::ok)
            .filter(|framed| framed.header.index == LogIndex::new(wanted))
            .last()
            .map(|framed| framed.offset as usize)
            .unwrap()
    };
    for in_frame in [3, 8, 30, 54, 56, 100] {
        let fs = fs.fork();
        fs.tamper(path, |bytes| bytes[place_of(9) + in_frame] ^= 0x10);
        let dumped: Vec<_> =
            dump(&fs, Path::new(DIR), group(1)).unwrap().collect::<Result<Vec<_>, _>>().unwrap();
        assert_eq!(dumped.len(), 12, "byte {in_frame}");
        for (entry, wanted) in dumped.iter().zip(entries(1..=12)) {
            assert_eq!(entry.index, wanted.id.index);
            assert_eq!(entry.crc == CrcState::Bad, entry.index == LogIndex::new(9), "byte {in_frame}");
            assert_eq!(entry.payload == *wanted.payload, entry.index != LogIndex::new(9) || in_frame < 56);
        }
    }
    let none = dump(&fs, Path::new(DIR), GroupId::new(9, 9)).unwrap_err();
    assert!(none.to_string().contains("group 9.9 is not in"), "{none}");
}

/// Turns the last entry of the group's only segment into one that holds a membership. Its CRCs are correct, and its
/// payload stays.
fn disguise_last_entry_as_membership(fs: &MemoryDisk) {
    let path = &segments(fs)[0];
    fs.tamper(path, |bytes| {
        let (_, frames) = Frames::new(bytes).unwrap();
        let at = frames.map(|framed| framed.unwrap().offset as usize).last().unwrap();
        bytes[at + 4] = 4;
        let mut seed = crc32fast::Hasher::new();
        seed.update(&77_u128.to_le_bytes());
        seed.update(&group(1).as_u64().to_le_bytes());
        seed.update(&1_u32.to_le_bytes());
        seed.update(&1_u64.to_le_bytes());
        let mut crc = crc32fast::Hasher::new_with_initial(seed.finalize());
        crc.update(&(at as u64).to_le_bytes());
        crc.update(&bytes[at..at + 52]);
        bytes[at + 52..at + 56].copy_from_slice(&crc.finalize().to_le_bytes());
    });
}

#[test]
fn a_membership_that_does_not_decode_is_damage_even_in_the_last_record() {
    let written = |payload: Vec<u8>| {
        let (fs, wal) = written(1);
        let wal = synced(&fs, wal);
        die_before_the_journal(wal, &fs, |batch| batch.append(group(1), command(2, 2, payload)));
        disguise_last_entry_as_membership(&fs);
        open(&fs, small()).unwrap().1.remove(0)
    };
    let damaged = written(b"qwerty".to_vec());
    assert_eq!(damaged.runs.last_index(), LogIndex::new(1));
    let damage = damaged.damage.unwrap();
    assert_eq!(damage.damage, Damage::Membership { index: LogIndex::new(2), bytes: 6 });
    assert!(
        damage.to_string().contains("entry 2 should hold a membership, but its 6-byte payload"),
        "{damage}"
    );
    let too_long = written(vec![0; 1025]).damage.unwrap();
    assert!(matches!(too_long.damage, Damage::Impossible { .. }), "{too_long}");
    // Four zeros are a valid membership without members.
    let whole = written(vec![0; 4]);
    assert_eq!(whole.damage, None);
    assert_eq!(whole.memberships, [(LogIndex::new(2), Configuration::none().into())]);
}

#[test]
fn memberships_are_recovered_unless_they_were_truncated() {
    let fs = MemoryDisk::new();
    let (mut wal, _) = open(&fs, small()).unwrap();
    let membership = |n: u64| {
        let voters = voters().voters().iter().copied().take(n as usize).collect::<Vec<_>>();
        Configuration::new(voters).unwrap().into()
    };
    let mut batch = wal.batch();
    batch.create(group(1), &voters(), Bytes::new());
    batch.append(group(1), command(1, 1, "x"));
    batch.append(group(1), Entry::of_membership(id(1, 2), &membership(1)));
    // Large commands between them, over several segments.
    batch.append(group(1), command(1, 3, vec![7; 5000]));
    batch.append(group(1), Entry::of_membership(id(1, 4), &membership(2)));
    batch.append(group(1), Entry::of_membership(id(1, 5), &membership(3)));
    batch.truncate(group(1), LogIndex::new(4));
    batch.append(group(1), command(2, 5, vec![7; 5000]));
    batch.append(group(1), Entry::of_membership(id(2, 6), &membership(1)));
    wal.submit(batch).unwrap();
    flush_all(&mut wal, &fs);
    let entries = read_all(&wal, group(1));
    drop(wal);
    let (wal, states) = open(&fs, small()).unwrap();
    let wanted = [(2, membership(1)), (4, membership(2)), (6, membership(1))];
    assert_eq!(states[0].memberships, wanted.map(|(index, m)| (LogIndex::new(index), m)));
    assert_eq!(read_all(&wal, group(1)), entries);
    assert!(segments(&fs).len() > 2);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn no_bytes_on_disk_make_opening_reading_or_dumping_panic(
        seed in any::<u64>(),
        garbage in proptest::collection::vec(any::<u8>(), 0..600),
    ) {
        let (fs, wal) = written(25);
        drop(wal);
        let mut rng = Rng::new(seed);
        for path in segments(&fs) {
            fs.tamper(&path, |bytes| {
                match rng.below(4) {
                    0 => bytes.extend_from_slice(&garbage),
                    1 => bytes.truncate(rng.below(bytes.len() as u64) as usize),
                    2 => *bytes = garbage.clone(),
                    _ => {
                        let at = rng.below(bytes.len() as u64) as usize;
                        let len = garbage.len().min(bytes.len() - at);
                        bytes[at..at + len].copy_from_slice(&garbage[..len]);
                    }
                }
            });
        }
        if let Ok(entries) = dump(&fs, Path::new(DIR), group(1)) {
            for entry in entries {
                let _ = entry;
            }
        }
        if let Ok((wal, states)) = open(&fs, small()) {
            for state in states {
                let (start, last) = (state.runs.before().index, state.runs.last_index());
                let _ = wal.reader(state.group).unwrap().read_from(start.next(), last, u64::MAX);
            }
        }
    }
}

/// A wrong byte in the last large write looked like a torn write, and an acknowledged entry was dropped. But without a
/// power cut, only a short end can be torn.
#[test]
fn damage_to_the_last_large_write_is_no_torn_write_while_the_machine_runs_on() {
    for is_power_cut in [false, true] {
        let (fs, wal) = written(3);
        drop(wal);
        settle(&fs);
        let (mut wal, _) = open(&fs, small()).unwrap();
        append(&mut wal, &fs, &[command(1, 4, vec![4; 3000])]);
        drop(wal); // The row does not know the entry yet.
        fs.tamper(segments(&fs).last().unwrap(), |bytes| *bytes.last_mut().unwrap() ^= 1);
        if is_power_cut {
            fs.cut_power(Survival::None, &mut Rng::new(1));
        }
        let (_, states) = open(&fs, small()).unwrap();
        assert_eq!(states[0].runs.last_index(), LogIndex::new(3));
        assert_eq!(states[0].doubt.is_none(), is_power_cut);
        let (_, states) = open(&fs, small()).unwrap();
        assert_eq!(states[0].doubt.is_none(), is_power_cut, "the dropped end is still there");
    }
}

/// The row names a snapshot only once the log is durable up to it. So this log has lost an acknowledged entry, although its
/// end looks like a torn write.
#[test]
fn a_log_that_ends_before_its_snapshot_is_in_doubt() {
    let (fs, mut wal) = written(3);
    append(&mut wal, &fs, &[command(1, 4, vec![4; 3000])]);
    let state = state_file(&wal, group(1), id(1, 4), false);
    run(&mut wal, &fs, |batch| batch.keep_state(group(1), state));
    drop(wal);
    let mut files = segments(&fs);
    files.retain(|file| file.extension().is_some_and(|kind| kind == "seg"));
    fs.tamper(files.last().unwrap(), |bytes| *bytes.last_mut().unwrap() ^= 1);
    fs.cut_power(Survival::None, &mut Rng::new(1));
    let (_, states) = open(&fs, small()).unwrap();
    assert_eq!(states[0].runs.last_index(), LogIndex::new(3));
    assert!(states[0].doubt.is_some());
}

/// A segment was restored from elsewhere: its last record is valid, but it is not the one that the row marks. The first
/// opening dropped it and put the log in doubt. The second one found an intact record after the new mark, and took it back.
#[test]
fn a_record_that_one_opening_drops_does_not_return_at_the_next() {
    let (fs, mut wal) = written(5);
    mark(&mut wal, &fs);
    drop(wal);
    settle(&fs);
    let path = segments(&fs).pop().unwrap();
    fs.tamper(&path, |file| {
        *file.last_mut().unwrap() ^= 1;
        edited::seal(&path, file);
    });
    let (_, first) = open(&fs, small()).unwrap();
    assert_eq!((first[0].runs.last_index(), first[0].doubt.is_some()), (LogIndex::new(4), true));
    let (_, second) = open(&fs, small()).unwrap();
    assert_eq!(second, [GroupState { damage: None, ..first[0].clone() }]);
}

/// The log ended before its newest snapshot, because the disk had lost a segment. Opening it deleted the snapshot, although
/// that was intact, and perhaps the last copy of what the log had lost. `log recover` did so even if it was only to show the
/// groups.
#[test]
fn a_snapshot_after_the_end_of_a_damaged_log_stays_until_the_log_reaches_it_again() {
    let (fs, mut wal) = written(40);
    let newest = id(4, 38);
    for last in [id(2, 10), newest] {
        let state = state_file(&wal, group(1), last, false);
        run(&mut wal, &fs, |batch| batch.keep_state(group(1), state));
    }
    drop(wal);
    settle(&fs);
    let of_kind = |kind: &str| {
        let mut files = segments(&fs);
        files.retain(|file| file.extension().is_some_and(|found| found == kind));
        files
    };
    let file = of_kind("state").pop().unwrap();
    fs.lose(&of_kind("seg").pop().unwrap());

    // The first opening finds the damage. The second one is that after a crash.
    for _ in 0..2 {
        let (wal, states) = open(&fs, small()).unwrap();
        assert!(states[0].runs.last_index() < newest.index && states[0].doubt.is_some());
        assert_eq!(states[0].states.iter().map(|state| state.last).collect::<Vec<_>>(), [id(2, 10)]);
        let mut read = Vec::new();
        let state = wal.state_after_end(group(1)).unwrap().expect("it is still there");
        state.open().unwrap().read_to_end(&mut read).unwrap();
        assert_eq!((state.last(), read), (newest, content(newest)));
    }

    // A leader sends what is missing. From then on, the log has all that the snapshot has.
    let (mut wal, states) = open(&fs, small()).unwrap();
    let next = states[0].runs.last_index().next().as_u64();
    append(&mut wal, &fs, &entries(next..=40));
    run(&mut wal, &fs, |batch| batch.repaired(group(1)));
    assert!(wal.state_after_end(group(1)).unwrap().is_none());
    drop(wal);
    settle(&fs);
    assert!(!segments(&fs).contains(&file));
}

/// 40 entries, with states after entries 10 and 38. The log starts after the first, whose file is lost. Returns the file of
/// the second.
fn without_the_oldest_state() -> (MemoryDisk, PathBuf) {
    let (fs, mut wal) = written(40);
    let states = [id(2, 10), id(4, 38)].map(|last| state_file(&wal, group(1), last, false));
    run(&mut wal, &fs, |batch| states.into_iter().for_each(|state| batch.keep_state(group(1), state)));
    run(&mut wal, &fs, |batch| batch.start_after(group(1), id(2, 10)));
    drop(wal);
    settle(&fs);
    let file = |last: u64| support::group_dir(1).join(format!("{last:020}.state"));
    fs.lose(&file(10));
    (fs, file(38))
}

/// The whole log counted as lost, although all its entries and a later state were intact.
#[test]
fn a_log_without_its_oldest_state_keeps_all_entries() {
    let (fs, _) = without_the_oldest_state();
    for _ in 0..2 {
        let (wal, found) = open(&fs, small()).unwrap();
        assert_eq!((found[0].doubt, found[0].states[0].last), (None, id(2, 10)));
        assert_eq!(found[0].damage.as_ref().unwrap().damage, Damage::Missing);
        assert_eq!(read_all(&wal, group(1)), entries(11..=40));
    }
    let (mut wal, _) = open(&fs, small()).unwrap();
    run(&mut wal, &fs, |batch| batch.start_after(group(1), id(4, 38)));
    drop(wal);
    assert_eq!(open(&fs, small()).unwrap().1[0].damage, None);
}

#[test]
fn a_log_without_any_intact_state_within_it_opens_empty_and_in_doubt() {
    let faults: [fn(&MemoryDisk, &Path); 3] = [
        |fs, state| fs.lose(state),
        |fs, state| fs.tamper(state, |bytes| bytes[100] ^= 1),
        |fs, _| fs.lose(segments(fs).iter().rfind(|file| file.extension().unwrap() == "seg").unwrap()),
    ];
    for fault in faults {
        let (fs, state) = without_the_oldest_state();
        fault(&fs, &state);
        let found = open(&fs, small()).unwrap().1.remove(0);
        assert_eq!((found.runs.last_index(), found.states), (LogIndex::ZERO, Vec::new()));
        assert!(found.doubt.is_some());
    }
}
