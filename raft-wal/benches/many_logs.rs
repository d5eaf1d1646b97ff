//! What small writes to many groups cost the disk: `cargo bench --bench many_logs -- [GROUPS] [MEGABYTES] [WARM_UP_MB]`.
//!
//! The groups take turns to append 2 KiB, a hundred in each flush. The figures are the kernel's counts for the block device
//! under the temporary directory, so `TMPDIR` should be on a Linux file system that nothing else uses.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use raft_core::{Configuration, GroupId, LogId, LogIndex, Term};
use raft_wal::{Entry, EntryKind, JournalGrowth, Options, RealFs, Wal};

mod support;

const ENTRY_BYTES: u64 = 2048;
const ENTRIES_IN_FLUSH: u64 = 100;

/// The write requests, written bytes and cache flushes of the device with this directory, after a sync of everything.
fn device_counts(dir: &Path) -> [u64; 3] {
    rustix::fs::sync();
    let device = dir.metadata().expect("the directory exists").dev() as rustix::fs::Dev;
    let path = format!("/sys/dev/block/{}:{}/stat", rustix::fs::major(device), rustix::fs::minor(device));
    let stat = std::fs::read_to_string(path).expect("a file system on a block device");
    let fields: Vec<u64> = stat.split_whitespace().map(|field| field.parse().expect("a number")).collect();
    [fields[4], fields[6] * 512, fields[15]]
}

fn measure(groups: u64, megabytes: u64, warm_up: u64, growth: JournalGrowth) {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let fs = Arc::new(RealFs::new());
    let (mut wal, _) = Wal::open(fs.clone(), dir.path(), Options::default()).expect("a new log");
    wal.set_journal_growth(growth);
    let group = |nth: u64| GroupId::new((nth % groups) as u32, 1);
    let mut batch = wal.batch();
    (0..groups).for_each(|nth| batch.create(group(nth), &Configuration::none(), Bytes::new()));
    wal.submit(batch).expect("new groups");

    let payload = Bytes::from(vec![7; ENTRY_BYTES as usize]);
    let mut entries = 0;
    let mut most_delayed = 0;
    let mut write = |wal: &mut Wal, megabytes: u64| {
        for _ in 0..megabytes * 1_000_000 / ENTRY_BYTES / ENTRIES_IN_FLUSH {
            let mut batch = wal.batch();
            for nth in entries..entries + ENTRIES_IN_FLUSH {
                let id = LogId::new(Term::new(1), LogIndex::new(nth / groups + 1));
                batch.append(
                    group(nth),
                    Entry { id, kind: EntryKind::Command, payload: payload.clone().into() },
                );
            }
            entries += ENTRIES_IN_FLUSH;
            wal.submit(batch).expect("the next entries");
            most_delayed = most_delayed.max(wal.needed_room());
            support::flush(wal, &*fs);
        }
    };

    // The first megabytes create the segments, and let the journal grow. Its first pass costs more than later passes.
    write(&mut wal, warm_up);
    let before = device_counts(dir.path());
    write(&mut wal, megabytes);
    let after = device_counts(dir.path());

    let [requests, bytes, flushes] =
        [0, 1, 2].map(|nth| (after[nth] - before[nth]) as f64 / megabytes as f64);
    let file_mib = wal.journal_size().file_bytes >> 20;
    let figures = format!("{requests:.0} | {flushes:.0} | {:.2} | {} MiB", bytes / 1e6, most_delayed >> 20);
    println!("| {groups} | {growth:?} | {file_mib} MiB | {figures} |");
}

fn main() {
    raft_wal::open_files::raise_limit();
    let mut numbers = std::env::args().filter_map(|word| word.parse().ok());
    let groups = numbers.next().unwrap_or(4000);
    let megabytes = numbers.next().unwrap_or(1100);
    let warm_up = numbers.next().unwrap_or(40);

    println!(
        "| groups | growth | journal file | write requests per MB | cache flushes per MB | bytes per byte | delayed |"
    );
    println!("|---|---|---|---|---|---|---|");
    for growth in [JournalGrowth::UpTo(512 << 20), JournalGrowth::Never] {
        measure(groups, megabytes, warm_up, growth);
    }
}
