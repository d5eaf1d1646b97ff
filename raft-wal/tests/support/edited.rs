//! Opens a directory in which some bytes of a file have changed, although all CRCs are right.
//!
//! `nonsense.rs` calls these functions with random edits, and the fuzz targets in `raft-wal/fuzz` with those that reach new
//! code. Edits are bytes, too: two for the place, one for the number of bytes, then the bytes. The number 255 cuts the file.

use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use raft_core::{Configuration, GroupId, HardState, LogId, NodeId, ReplicaId, Term};
use raft_wal::frame::{FRAME_HEADER_LEN, SEGMENT_HEADER_LEN, SegmentHeader};
use raft_wal::memory_disk::MemoryDisk;
use raft_wal::{Entry, EntryKind, Fs, GroupState, Options, Payload, StateId, Wal, dump, verify};

use super::{DIR, close, command, group, group_dir, id, open, run, small, state_file, try_read_all};

const BLOCK: usize = 4096;
const ROUND_HEADER: usize = 64;

/// A directory with every kind of file. Group 1 starts after a state. The last entries of group 2 are not in the journal.
pub fn used() -> MemoryDisk {
    static USED: OnceLock<MemoryDisk> = OnceLock::new();
    let make = || {
        let fs = MemoryDisk::new();
        let (mut wal, _) = open(&fs, small()).unwrap();
        for number in 1..=2 {
            run(&mut wal, &fs, |batch| {
                batch.create(group(number), &Configuration::none(), Bytes::from_static(b"note"));
                batch.hard_state(group(number), HardState { term: Term::new(3), vote: None });
                (1..=40).for_each(|n| batch.append(group(number), command(1 + n / 20, n, vec![7; 150])));
            });
        }
        let state = state_file(&wal, group(1), id(1, 10), false);
        run(&mut wal, &fs, |batch| batch.keep_state(group(1), state));
        run(&mut wal, &fs, |batch| batch.start_after(group(1), id(1, 10)));
        close(wal, &fs);
        // This opening writes the rows to the checkpoint.
        let (mut wal, _) = open(&fs, Options { journaled_bytes: 300, ..small() }).unwrap();
        run(&mut wal, &fs, |batch| {
            let voter = ReplicaId::new(NodeId::new(1), wal_disk());
            batch.append(
                group(1),
                Entry::of_membership(id(3, 41), &Configuration::new([voter]).unwrap().into()),
            );
            batch.append(
                group(2),
                Entry { id: id(3, 41), kind: EntryKind::Noop, payload: Payload::default() },
            );
        });
        run(&mut wal, &fs, |batch| {
            (42..=45).for_each(|n| batch.append(group(2), command(3, n, vec![7; 150])));
        });
        fs
    };
    USED.get_or_init(make).fork()
}

fn wal_disk() -> raft_core::DiskId {
    small().format_as.expect("the tests choose the disk")
}

fn edit(file: &mut Vec<u8>, mut edits: &[u8]) {
    while let Some(([low, high, count], rest)) = edits.split_first_chunk() {
        let at = usize::from(u16::from_le_bytes([*low, *high])) % file.len().max(1);
        if *count == 255 {
            file.truncate(at);
            edits = rest;
            continue;
        }
        let (bytes, rest) = rest.split_at(rest.len().min(usize::from(*count)));
        let end = file.len().min(at + bytes.len());
        file.splice(at..end, bytes.iter().copied());
        edits = rest;
    }
}

fn number(bytes: &[u8], at: usize, len: usize) -> usize {
    let bytes = bytes.get(at..at + len).unwrap_or_default();
    bytes.iter().rev().fold(0, |value, byte| value << 8 | usize::from(*byte))
}

/// Puts right CRCs into all rounds of a file: see `docs/internals/formats/journal.md`.
///
/// A second copy with a higher number than its first copy keeps its wrong CRC. An opening skips the second copy of an
/// intact round, so only the next opening would find the forged header, and rightly refuse a journal that has lost rounds.
fn seal_rounds(file: u64, bytes: &mut [u8]) {
    let mut first_copy = None;
    for start in (0..bytes.len()).step_by(BLOCK) {
        if bytes.len() < start + BLOCK || bytes[start..start + 4] != *b"FLj\x93" {
            continue;
        }

        let round = number(bytes, start + 8, 8);
        if first_copy.take().is_some_and(|first| first < round) {
            continue;
        }
        first_copy = (bytes[start + 6] & 1 == 0).then_some(round);

        let first = bytes[start + ROUND_HEADER..start + BLOCK].iter();
        let later = bytes[start + BLOCK..].chunks(BLOCK).flat_map(|block| &block[block.len().min(4)..]);
        let changes: Vec<u8> = first.chain(later).copied().take(number(bytes, start + 40, 8)).collect();
        bytes[start + 48..start + 52].copy_from_slice(&crc32fast::hash(&changes).to_le_bytes());
        let place = [file.to_le_bytes(), (start as u64).to_le_bytes()].concat();
        let crc = crc32fast::hash(&[&place, &bytes[start..start + 60]].concat());
        bytes[start + 60..start + 64].copy_from_slice(&crc.to_le_bytes());
    }
}

/// Puts right CRCs into the frames of a segment: see `docs/internals/formats/segment.md`.
fn seal_frames(bytes: &mut [u8]) {
    let Ok(header) = SegmentHeader::decode(bytes) else { return };
    let seed = [&header.disk.as_u128().to_le_bytes()[..], &header.group.as_u64().to_le_bytes()].concat();
    let seed = [&seed[..], &header.life.to_le_bytes(), &header.number.to_le_bytes()].concat();
    let (mut at, mut chain) = (SEGMENT_HEADER_LEN, header.crc);
    while at + FRAME_HEADER_LEN <= bytes.len() {
        let payload = at + FRAME_HEADER_LEN;
        let end = payload.saturating_add(number(bytes, at + 8, 4));
        let Some(payload) = bytes.get(payload..end) else { return };
        let payload_crc = crc32fast::hash(payload);
        bytes[at + 12..at + 16].copy_from_slice(&payload_crc.to_le_bytes());
        bytes[at + 48..at + 52].copy_from_slice(&chain.to_le_bytes());
        let place = (at as u64).to_le_bytes();
        chain = crc32fast::hash(&[&seed[..], &place, &bytes[at..at + 52]].concat());
        bytes[at + 52..at + 56].copy_from_slice(&chain.to_le_bytes());
        at = end;
    }
}

/// Puts right CRCs into the chunks of a state file: see `docs/internals/formats/state.md`.
fn seal_chunks(bytes: &mut [u8]) {
    let (mut at, mut nth) = (8, 0_u64);
    while at + 8 <= bytes.len() {
        let end = (at + 8).saturating_add(number(bytes, at, 4));
        let Some(content) = bytes.get(at + 8..end) else { return };
        let crc = crc32fast::hash(&[&nth.to_le_bytes(), content].concat());
        bytes[at + 4..at + 8].copy_from_slice(&crc.to_le_bytes());
        (at, nth) = (end, nth + 1);
    }
}

/// Reads the directory with the tools for operators. Errors are welcome.
pub fn inspect(fs: &MemoryDisk) {
    let shared: Arc<dyn Fs> = Arc::new(fs.clone());
    let _ = verify(&shared, Path::new(DIR), |_| {});
    if let Ok(entries) = dump(fs, Path::new(DIR), group(1)) {
        entries.take(100).for_each(drop);
    }
}

/// Opens the directory. Errors are welcome. If it opens, it opens again, and holds the same. All that a group holds can be
/// written once more; `copied` names the groups for which this is tried.
pub fn use_it(fs: &MemoryDisk, copied: &[GroupId]) {
    let Ok((mut wal, states)) = open(fs, small()) else { return };
    let logs: Vec<_> = states.iter().map(|state| try_read_all(&wal, state.group).ok()).collect();
    for (state, log) in states.iter().zip(&logs).filter(|(state, _)| copied.contains(&state.group)) {
        copy(&mut wal, fs, state, log.as_deref().unwrap_or_default());
    }
    drop(wal);
    let (wal, again) = open(fs, small()).expect("the log opens what it has written itself");
    for (state, log) in states.into_iter().zip(logs) {
        let found = again.iter().find(|found| found.group == state.group);
        assert_eq!(found, Some(&GroupState { damage: None, ..state.clone() }));
        assert_eq!(try_read_all(&wal, state.group).ok(), log);
    }
}

/// Writes the entries and the states of a group once more, to another group, and reads them back.
fn copy(wal: &mut Wal, fs: &MemoryDisk, of: &GroupState, entries: &[Entry]) {
    let to = GroupId::from_u64(!of.group.as_u64());
    run(wal, fs, |batch| batch.create(to, &of.genesis, of.note.clone()));
    if of.runs.before() == LogId::ZERO {
        run(wal, fs, |batch| entries.iter().for_each(|entry| batch.append(to, entry.clone())));
        assert_eq!(try_read_all(wal, to).unwrap(), entries);
    }
    for StateId { last, .. } in &of.states {
        let Some(Ok(mut reader)) = wal.state(of.group, *last).map(|kept| kept.open()) else { continue };
        let (id, mut content) = (reader.id().clone(), Vec::new());
        if std::io::Read::read_to_end(&mut reader, &mut content).is_err() {
            continue;
        }
        let mut writer = wal.received_state_writer(to, id.clone()).unwrap();
        std::io::Write::write_all(&mut writer, &content).unwrap();
        let file = writer.finish().unwrap();
        run(wal, fs, |batch| batch.restart(to, file));
        let mut again = wal.state(to, *last).unwrap().open().unwrap();
        let mut found = Vec::new();
        std::io::Read::read_to_end(&mut again, &mut found).unwrap();
        assert_eq!((again.id(), found), (&id, content));
    }
    run(wal, fs, |batch| batch.remove(to));
}

/// Puts right CRCs into a file.
pub fn seal(path: &Path, bytes: &mut [u8]) {
    match path.extension().and_then(|extension| extension.to_str()) {
        Some("seg") => seal_frames(bytes),
        Some("state") => seal_chunks(bytes),
        _ if path.ends_with("checkpoint") => seal_rounds(2, bytes),
        _ if path.ends_with("journal/0") => seal_rounds(0, bytes),
        _ if path.ends_with("journal/1") => seal_rounds(1, bytes),
        _ => {}
    }
}

fn changed(path: &Path, edits: &[u8], copied: &[GroupId]) {
    let fs = used();
    fs.tamper(path, |file| {
        edit(file, edits);
        seal(path, file);
    });
    use_it(&fs, copied);
}

fn last_file(number: u32, extension: &str) -> PathBuf {
    let mut files = used().files(&group_dir(number)).into_iter();
    files.rfind(|file| file.extension().is_some_and(|it| it == extension)).expect("there is one")
}

/// Edits the last segment of a group.
pub fn frame(edits: &[u8]) {
    changed(&last_file(2, "seg"), edits, &[group(2)]);
}

/// Edits the journal.
pub fn journal(edits: &[u8]) {
    changed(&Path::new(DIR).join("journal/0"), edits, &[]);
}

/// Edits the checkpoint.
pub fn checkpoint(edits: &[u8]) {
    changed(&Path::new(DIR).join("checkpoint"), edits, &[]);
}

/// Edits a state file.
pub fn state(edits: &[u8]) {
    changed(&last_file(1, "state"), edits, &[group(1)]);
}
