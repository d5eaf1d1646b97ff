//! The segments whose newest bytes are durable only in the journal, and the pace at which a fold syncs them.
//!
//! A segment stays on this list when a spill writes its bytes, because a spill syncs nothing.
//!
//! A fold that synced all segments at once would occupy the disk, and rounds would wait behind it. So the fold proceeds
//! in steps, and ends when half of the room in the next file of the journal is used. For example, when a quarter of that room is
//! used, half of the segments are synced. The room excludes the end of the file, where the largest round would not fit. The pace
//! needs no clock, and follows the load.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use super::flush::Life;
use crate::disk::real_fs::SYNCS;
use crate::segment::frame::FRAME_HEADER_LEN;
use crate::segment::writer::SegmentWrite;

/// The first entries of a log, which even an unused group writes, take at most about this much.
const FOUNDING_BYTES: u64 = 1024;

/// What one file of the journal contains for the segments of a log.
#[derive(Debug, Default)]
pub(super) struct UnsyncedLog {
    /// The segments, with their numbers.
    segments: Vec<(u64, Arc<Path>)>,
    /// Whether one of the segments is new, so that its name needs a sync too.
    has_new_name: bool,
    /// Whether the log got more than its first entries, and more than the no-ops of elections.
    is_busy: bool,
    bytes: u64,
}

impl UnsyncedLog {
    pub(super) fn files(&self) -> impl Iterator<Item = &Arc<Path>> {
        self.segments.iter().map(|(_, path)| path)
    }

    /// The directory of the log, if it needs a sync.
    pub(super) fn dir(&self) -> Option<&Path> {
        self.files().next().filter(|_| self.has_new_name)?.parent()
    }
}

/// The logs that one file of the journal contains data for, and that its fold has not synced yet.
#[derive(Debug, Default)]
pub(super) struct Unsynced {
    logs: BTreeMap<Life, UnsyncedLog>,
    /// The number of logs and their bytes, including those that the fold has taken.
    all_logs: usize,
    all_bytes: u64,
    /// The work that the fold has taken: see [`Pace::work`].
    work_done: u64,
    has_new_name: bool,
}

/// How urgent the fold is.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pace {
    /// The bytes in the next file of the journal, and the number at which rounds would wait.
    pub(super) filled: u64,
    pub(super) end: u64,
    /// Whether rounds or a clean exit wait for the fold, or soon would, because each step takes a slow sync.
    pub(super) is_urgent: bool,
    /// The size of a file that has not grown. The sizes in the comments below are for the default of 16 MiB.
    pub(super) base_bytes: u64,
}

impl Pace {
    /// The cost of a sync, as the bytes that a volume could write instead: 32 KiB.
    fn sync_bytes(&self) -> u64 {
        self.base_bytes / 512
    }

    /// The cost of syncing logs with these bytes in all.
    fn work(&self, logs: usize, bytes: u64) -> u64 {
        bytes + logs as u64 * self.sync_bytes()
    }
}

impl Unsynced {
    pub(super) fn add(&mut self, life: Life, writes: &[SegmentWrite]) {
        let log = self.logs.entry(life).or_default();
        for write in writes {
            if log.segments.last().is_none_or(|(number, _)| *number != write.segment) {
                log.segments.push((write.segment, write.path.clone()));
            }
            log.has_new_name |= write.offset == 0;
            log.bytes += write.len as u64;
            self.all_bytes += write.len as u64;

            let is_founding = write.segment == 1 && write.offset + write.len as u64 <= FOUNDING_BYTES;
            log.is_busy |= !is_founding && write.len > FRAME_HEADER_LEN;
        }

        self.has_new_name |= log.has_new_name;
        self.all_logs = self.logs.len();
    }

    /// The number of logs that will probably write to the next file too. A creation or an election does not recur.
    pub(super) fn busy_logs(&self) -> usize {
        self.logs.values().filter(|log| log.is_busy).count()
    }

    /// Whether the fold has taken a log.
    pub(super) fn has_begun(&self) -> bool {
        self.work_done > 0
    }

    /// Whether the fold has taken all logs.
    pub(super) fn is_empty(&self) -> bool {
        self.logs.is_empty()
    }

    /// Whether a log has begun a segment, and so perhaps its directory.
    pub(super) fn has_new_name(&self) -> bool {
        self.has_new_name
    }

    /// Takes the logs that the next step of the fold syncs. Empty if the fold is ahead of its pace.
    pub(super) fn take_step(&mut self, pace: Pace) -> Vec<(Life, UnsyncedLog)> {
        let goal = self.goal(pace);
        let mut step = Vec::new();
        while self.work_done < goal
            && let Some((life, log)) = self.logs.pop_first()
        {
            self.work_done += pace.work(1, log.bytes);
            step.push((life, log));
        }
        step
    }

    /// The work that must be done after the next step.
    fn goal(&self, pace: Pace) -> u64 {
        // For many logs with a few bytes each, one sync of the whole file system is far cheaper than a sync for each log.
        let are_small = self.all_bytes < (self.all_logs as u64 * pace.sync_bytes()).min(4 * pace.base_bytes);
        if pace.is_urgent || (self.all_logs > SYNCS && are_small) {
            return u64::MAX;
        }

        let all = pace.work(self.all_logs, self.all_bytes);
        let due = (u128::from(all) * u128::from(2 * pace.filled)).div_ceil(pace.end.max(1).into());
        match u64::try_from(due).unwrap_or(u64::MAX).saturating_sub(self.work_done) {
            0 => self.work_done,
            // From 1 MiB, so that a step is worth its threads, to 4 MiB, so that the next spill need not wait long.
            late => self.work_done + late.clamp(pace.base_bytes / 16, pace.base_bytes / 4),
        }
    }
}
