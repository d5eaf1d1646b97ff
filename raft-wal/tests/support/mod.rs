//! Shared by the tests: a seeded generator, crashes, and short functions for logs and entries.
#![allow(dead_code, unreachable_pub)] // each test file uses its part of it

pub mod edited;
pub mod turns;
pub mod watched;
pub mod world;

use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use raft_core::{DiskId, GroupId, LogId, LogIndex, Membership, Term};
use raft_wal::memory_disk::{MemoryDisk, RandomSource, Survival};
use raft_wal::{
    Batch, DiskRequest, Entry, EntryKind, Flush, Fs, GroupState, OpenError, Options, ReadError, StateFile,
    StateId, Wal,
};

/// A small random generator, so that one number repeats a failed test.
#[derive(Clone)]
pub struct Rng(u64);

impl Rng {
    pub fn new(seed: u64) -> Self {
        Self(seed ^ 0x9e37_79b9_7f4a_7c15)
    }

    pub fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    pub fn below(&mut self, bound: u64) -> u64 {
        self.next() % bound.max(1)
    }

    pub fn one_in(&mut self, n: u64) -> bool {
        self.below(n) == 0
    }
}

impl RandomSource for Rng {
    fn below(&mut self, bound: u64) -> u64 {
        Rng::below(self, bound)
    }
}

/// Ends the process that used the disk, mostly by a power cut. Otherwise the page cache survives.
pub fn crash(disk: &MemoryDisk, rng: &mut Rng) {
    disk.set_fuse(None);
    let power_cuts = [Survival::None, Survival::Prefix, Survival::Subset];
    if let Some(survival) = power_cuts.get(rng.below(4) as usize) {
        disk.cut_power(*survival, rng);
    }
}

pub const DIR: &str = "/data/wal";

pub fn small() -> Options {
    Options {
        segment_bytes: 4096,
        tail_cache_bytes: 2048,
        journal_bytes: 32 * 1024,
        journaled_bytes: 2048,
        format_as: Some(DiskId::new(77)),
        ..Options::default()
    }
}

pub fn open(fs: &MemoryDisk, options: Options) -> Result<(Wal, Vec<GroupState>), OpenError> {
    Wal::open(Arc::new(fs.clone()), Path::new(DIR), options)
}

/// The content of a state file in these tests.
pub fn content(last: LogId) -> Vec<u8> {
    format!("state after {last}, ").into_bytes().repeat(1 + last.index.as_u64() as usize % 7 * 700)
}

/// Writes a state file for the present log, or one that was received.
pub fn state_file(wal: &Wal, group: GroupId, last: LogId, is_received: bool) -> StateFile {
    let id = StateId { last, membership: Membership::default() };
    let writer = if is_received { wal.received_state_writer(group, id) } else { wal.state_writer(group, id) };
    let mut writer = writer.unwrap();
    writer.write_all(&content(last)).unwrap();
    writer.finish().unwrap()
}

/// The directory of a group that was created once on this disk.
pub fn group_dir(number: u32) -> PathBuf {
    Path::new(DIR).join("groups").join(format!("{:016x}.1", group(number).as_u64()))
}

/// Submits a batch, and writes everything that is pending.
pub fn run(wal: &mut Wal, fs: &dyn Fs, fill: impl FnOnce(&mut Batch)) {
    let mut batch = wal.batch();
    fill(&mut batch);
    let round = wal.submit(batch).unwrap();
    flush_all(wal, fs);
    assert_eq!(wal.durable(), round);
}

/// Records how far all logs are durable.
pub fn mark(wal: &mut Wal, fs: &dyn Fs) {
    wal.mark();
    flush_all(wal, fs);
}

/// Opens the log once, so that its journal holds no data for segments any more.
pub fn settle(fs: &MemoryDisk) {
    drop(open(fs, small()).unwrap());
}

/// Writes to the segments, and dies before the journal makes that durable.
pub fn die_before_the_journal(mut wal: Wal, fs: &MemoryDisk, fill: impl FnOnce(&mut Batch)) {
    let mut batch = wal.batch();
    fill(&mut batch);
    wal.submit(batch).unwrap();
    let requests = wal.flush().unwrap().requests;
    let is_segment = |request: &&DiskRequest| request.path().extension().is_some_and(|it| it == "seg");
    requests.iter().filter(is_segment).for_each(|request| fs.execute(request).unwrap());
}

/// Ends the use of a log, as a clean exit does.
pub fn close(mut wal: Wal, fs: &dyn Fs) {
    flush_all(&mut wal, fs);
    let last = wal.close().unwrap();
    complete(&mut wal, fs, last);
}

/// Writes everything that is pending, and does all maintenance.
pub fn flush_all(wal: &mut Wal, fs: &dyn Fs) {
    loop {
        if let Some(flush) = wal.flush() {
            complete(wal, fs, flush);
        } else if let Some(maintenance) = wal.maintenance() {
            maintenance.run(fs).unwrap();
            wal.maintained(maintenance);
        } else {
            return;
        }
    }
}

/// Executes the requests of a flush, and reports it as completed.
pub fn complete(wal: &mut Wal, fs: &dyn Fs, flush: Flush) {
    for request in &flush.requests {
        fs.execute(request).unwrap();
    }
    wal.completed(flush.round);
}

pub fn group(number: u32) -> GroupId {
    GroupId::new(number, 1)
}

pub fn id(term: u64, index: u64) -> LogId {
    LogId::new(Term::new(term), LogIndex::new(index))
}

pub fn command(term: u64, index: u64, payload: impl Into<Vec<u8>>) -> Entry {
    Entry { id: id(term, index), kind: EntryKind::Command, payload: Into::<Vec<u8>>::into(payload).into() }
}

/// All entries of a group, in as many reads as that takes.
pub fn read_all(wal: &Wal, group: GroupId) -> Vec<Entry> {
    try_read_all(wal, group).unwrap()
}

/// Like [`read_all`], but the log may be damaged.
pub fn try_read_all(wal: &Wal, group: GroupId) -> Result<Vec<Entry>, ReadError> {
    let reader = wal.reader(group).unwrap();
    let runs = wal.runs(group).unwrap();
    let (start, last) = (runs.before().index, runs.last_index());
    let mut entries: Vec<Entry> = Vec::new();
    while start.plus(entries.len() as u64) < last {
        let first = start.plus(entries.len() as u64 + 1);
        let more = reader.read_from(first, last, 1500)?;
        assert!(!more.is_empty());
        entries.extend(more);
    }
    Ok(entries)
}
