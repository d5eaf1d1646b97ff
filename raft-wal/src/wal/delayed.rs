//! Writes to segments that are durable in the journal, and have not reached their segments.
//!
//! A small write goes only into the journal at first. The segment gets its bytes later, together with those of the next
//! small writes: when their file of the journal is full, or before a large write to the same log. Until then, readers
//! find these entries in memory.

use std::collections::{BTreeMap, HashSet};

use super::flush::Life;
use crate::disk::fs::DiskRequest;
use crate::segment::writer::SegmentWrite;

/// The delayed writes of all logs. There are never more bytes than the two files of the journal hold.
#[derive(Debug, Default)]
pub(super) struct Delayed {
    /// By file of the journal.
    files: [BTreeMap<Life, LogWrites>; 2],
    bytes: usize,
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

    /// Adds writes that this file of the journal holds durably, through the record `last`.
    pub(super) fn add(&mut self, file: usize, life: Life, writes: Vec<SegmentWrite>, last: u64) {
        let log = self.files[file].entry(life).or_default();
        log.last = last;
        for write in writes {
            self.bytes += write.len;
            SegmentWrite::append(&mut log.writes, write);
        }
    }

    /// The delayed writes to a log, in order. `file` is the file of the journal that is being written.
    pub(super) fn of_log(&self, life: Life, file: usize) -> Vec<SegmentWrite> {
        let mut all = Vec::new();
        for log in [1 - file, file].into_iter().filter_map(|file| self.files[file].get(&life)) {
            log.writes.iter().for_each(|write| SegmentWrite::append(&mut all, write.clone()));
        }
        all
    }

    /// The writes that the segments need before this file of the journal can be overwritten.
    pub(super) fn of_file(&self, file: usize) -> Vec<DiskRequest> {
        self.files[file].values().flat_map(|log| log.writes.iter().cloned().map(DiskRequest::from)).collect()
    }

    /// The segments of a log have all its bytes.
    pub(super) fn log_written(&mut self, life: Life) {
        for file in &mut self.files {
            let written = file.remove(&life).unwrap_or_default();
            self.bytes -= len(&written.writes);
        }
    }

    /// The segments have all bytes of this file of the journal. Returns the last of these records for each log.
    pub(super) fn file_written(&mut self, file: usize) -> impl Iterator<Item = (Life, u64)> + use<> {
        let written = std::mem::take(&mut self.files[file]);
        self.bytes -= written.values().map(|log| len(&log.writes)).sum::<usize>();
        written.into_iter().map(|(life, log)| (life, log.last))
    }

    /// Drops the writes to files that are being removed.
    pub(super) fn drop_removed(&mut self, removals: &[DiskRequest]) {
        if removals.is_empty() {
            return;
        }
        let removed: HashSet<_> = removals.iter().map(DiskRequest::path).collect();
        let is_kept =
            |write: &SegmentWrite| write.path.ancestors().take(2).all(|path| !removed.contains(path));
        for log in self.files.iter_mut().flat_map(BTreeMap::values_mut) {
            self.bytes -= len(&log.writes);
            log.writes.retain(is_kept);
            self.bytes += len(&log.writes);
        }
    }
}

fn len(writes: &[SegmentWrite]) -> usize {
    writes.iter().map(|write| write.len).sum()
}
