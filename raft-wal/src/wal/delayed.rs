//! Writes to segments that are durable in the journal, and have not reached their segments.
//!
//! A small write goes only into the journal at first, and readers find its entries in memory. The segment gets the bytes
//! later, together with those of the next small writes: in a *spill* when memory is short, in a fold, or before a large
//! write to the same log. A spill is not synced, so the bytes stay durable only in the journal until their file is folded.
//!
//! A busy log would collect megabytes until the fold, and every flush would wait while a slow disk takes them at once.
//! So a log that has collected [`WRITE_BEHIND_BYTES`] is written and synced by itself, which is called *write-behind*.
//! A fast disk needs no write-behind, whose syncs would cost a sixth more CPU for batches of medium size.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::ops::Bound::{Excluded, Unbounded};
use std::time::Duration;

use super::flush::Life;
use crate::disk::fs::DiskRequest;
use crate::segment::writer::SegmentWrite;

/// The largest request of a cloud volume, and the smallest write for which direct I/O pays.
const WRITE_BEHIND_BYTES: usize = 256 << 10;
/// A disk is fast once a flush of at least [`TELLING_BYTES`] has exceeded 200 MB/s.
const FAST_NANOS_PER_BYTE: u64 = 5;
/// A volume with a low budget may still take a smaller flush in a burst.
const TELLING_BYTES: usize = 128 << 10;
/// A disk is slow again once a flush has fallen this far behind that rate.
const SLOW_DELAY: Duration = Duration::from_millis(20);

/// The delayed writes of all logs.
#[derive(Debug, Default)]
pub(super) struct Delayed {
    /// The writes that the running maintenance executes. They precede those in `waiting`.
    taken: BTreeMap<Life, LogWrites>,
    waiting: BTreeMap<Life, LogWrites>,
    /// The bytes in `taken` and `waiting`.
    bytes: usize,
    /// The log that was spilled last. The logs take turns, so that each spill of a log is as large as possible.
    spilled_last: Option<Life>,
    /// The logs in `waiting` that have reached [`WRITE_BEHIND_BYTES`].
    long: BTreeSet<Life>,
    is_disk_fast: bool,
}

#[derive(Debug, Default)]
struct LogWrites {
    writes: Vec<SegmentWrite>,
    /// The sequence number of the last record.
    last: u64,
}

impl Delayed {
    /// The bytes that the segments still lack.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adds writes that the journal holds durably, through the record `last`.
    pub(super) fn add(&mut self, life: Life, writes: Vec<SegmentWrite>, last: u64) {
        let log = self.waiting.entry(life).or_default();
        log.last = last;
        for write in writes {
            self.bytes += write.len;
            SegmentWrite::append(&mut log.writes, write);
        }

        if len(&log.writes) >= WRITE_BEHIND_BYTES {
            self.long.insert(life);
        }
    }

    /// The delayed writes to a log, in order, including those that a maintenance may not have finished.
    pub(super) fn of_log(&self, life: Life) -> Vec<SegmentWrite> {
        let mut all = Vec::new();
        for log in [&self.taken, &self.waiting].into_iter().filter_map(|logs| logs.get(&life)) {
            log.writes.iter().for_each(|write| SegmentWrite::append(&mut all, write.clone()));
        }
        all
    }

    /// Assigns the writes of a log to the next maintenance, and returns their size in bytes. No maintenance may run.
    pub(super) fn take_log(&mut self, life: Life) -> usize {
        let Some(log) = self.waiting.remove(&life) else { return 0 };
        let bytes = len(&log.writes);
        self.long.remove(&life);
        self.taken.insert(life, log);
        bytes
    }

    /// Decides from the size and the duration of a flush whether the disk needs write-behind.
    pub(super) fn note_flush(&mut self, bytes: usize, took: Duration) {
        let on_fast_disk = Duration::from_nanos(bytes as u64 * FAST_NANOS_PER_BYTE);
        self.is_disk_fast = if self.is_disk_fast {
            took < on_fast_disk + SLOW_DELAY
        } else {
            took < on_fast_disk && bytes >= TELLING_BYTES
        };
    }

    /// Assigns the writes of one log that has collected many bytes to the next maintenance, and returns these writes
    /// with their syncs. Without a sync, the kernel would collect the bytes instead. No maintenance may run.
    pub(super) fn write_behind(&mut self) -> Vec<DiskRequest> {
        if self.is_disk_fast {
            return Vec::new();
        }

        // A log has no writes left if its files are being removed.
        while let Some(life) = self.long.pop_first() {
            if self.take_log(life) > 0 {
                let writes = &self.taken[&life].writes;
                let syncs = writes.iter().map(|write| DiskRequest::SyncData { path: write.path.clone() });
                return writes.iter().cloned().map(DiskRequest::from).chain(syncs).collect();
            }
        }
        Vec::new()
    }

    /// Assigns the writes of further logs to the next maintenance, until at most `keep` bytes wait. No maintenance may run.
    pub(super) fn take_all_but(&mut self, keep: usize) {
        let mut waiting = self.bytes - self.taken.values().map(|log| len(&log.writes)).sum::<usize>();
        while waiting > keep {
            let later =
                self.spilled_last.and_then(|last| self.waiting.range((Excluded(last), Unbounded)).next());
            let Some((&life, _)) = later.or(self.waiting.first_key_value()) else { break };
            waiting -= self.take_log(life);
            self.spilled_last = Some(life);
        }
    }

    /// The writes that were assigned to the maintenance, log by log.
    pub(super) fn taken(&self) -> Vec<DiskRequest> {
        self.taken.values().flat_map(|log| log.writes.iter().cloned().map(DiskRequest::from)).collect()
    }

    /// The maintenance has executed its writes. Returns the last of these records for each log.
    pub(super) fn taken_written(&mut self) -> impl Iterator<Item = (Life, u64)> + use<> {
        let written = std::mem::take(&mut self.taken);
        self.bytes -= written.values().map(|log| len(&log.writes)).sum::<usize>();
        written.into_iter().map(|(life, log)| (life, log.last))
    }

    /// The segments of a log have all its bytes.
    pub(super) fn log_written(&mut self, life: Life) {
        self.long.remove(&life);
        for logs in [&mut self.taken, &mut self.waiting] {
            let written = logs.remove(&life).unwrap_or_default();
            self.bytes -= len(&written.writes);
        }
    }

    /// Drops the writes to files that are being removed.
    pub(super) fn drop_removed(&mut self, removals: &[DiskRequest]) {
        if removals.is_empty() {
            return;
        }
        let removed: HashSet<_> = removals.iter().map(DiskRequest::path).collect();
        let is_kept =
            |write: &SegmentWrite| write.path.ancestors().take(2).all(|path| !removed.contains(path));
        for log in self.taken.values_mut().chain(self.waiting.values_mut()) {
            self.bytes -= len(&log.writes);
            log.writes.retain(is_kept);
            self.bytes += len(&log.writes);
        }
    }
}

fn len(writes: &[SegmentWrite]) -> usize {
    writes.iter().map(|write| write.len).sum()
}
