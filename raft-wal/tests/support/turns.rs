//! A load in which many groups take turns to append small entries.

use std::time::Duration;

use bytes::Bytes;
use raft_core::Configuration;
use raft_wal::{Entry, Fs, Wal};

use super::{command, complete, group, run, try_read_all};

#[derive(Clone, Copy)]
pub struct Turns {
    groups: u64,
    /// The entries in each flush.
    width: u64,
    entry_bytes: usize,
    /// The entries that are acknowledged.
    written: u64,
    /// The duration that is reported for each flush.
    pub flush_time: Option<Duration>,
}

impl Turns {
    /// Creates the groups.
    pub fn new(wal: &mut Wal, fs: &dyn Fs, groups: u64, width: u64, entry_bytes: usize) -> Self {
        for number in 0..groups {
            run(wal, fs, |batch| batch.create(group(number as u32), &Configuration::none(), Bytes::new()));
        }
        Self { groups, width, entry_bytes, written: 0, flush_time: None }
    }

    /// Writes one flush, and runs no maintenance. Returns `false` if the flush must wait for a maintenance.
    pub fn flush(&mut self, wal: &mut Wal, fs: &dyn Fs) -> bool {
        if wal.is_idle() {
            let mut batch = wal.batch();
            for nth in self.written..self.written + self.width {
                batch.append(group((nth % self.groups) as u32), self.entry(nth));
            }
            wal.submit(batch).unwrap();
        }

        let Some(flush) = wal.flush() else { return false };
        if let Some(took) = self.flush_time {
            wal.note_flush_time(took);
        }
        complete(wal, fs, flush);
        assert!(wal.is_idle(), "the entries fit into one flush");
        self.written += self.width;
        true
    }

    /// Whether the log returns every acknowledged entry.
    pub fn are_in(&self, wal: &Wal) -> bool {
        (0..self.groups).all(|number| {
            let expected: Vec<_> =
                (number..self.written).step_by(self.groups as usize).map(|nth| self.entry(nth)).collect();
            try_read_all(wal, group(number as u32)).is_ok_and(|found| found.starts_with(&expected))
        })
    }

    fn entry(&self, nth: u64) -> Entry {
        command(1, nth / self.groups + 1, vec![nth as u8; self.entry_bytes])
    }
}

/// Runs all maintenances that are due.
pub fn maintain(wal: &mut Wal, fs: &dyn Fs) {
    while let Some(maintenance) = wal.maintenance() {
        maintenance.run(fs).unwrap();
        wal.maintained(maintenance);
    }
}
