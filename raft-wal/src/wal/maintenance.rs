//! Work that no round waits for: spills, write-behind, the steps of a fold, the growth of the journal, a slow check of
//! old entries, a search for deleted files, and the removal of files.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::Wal;
use super::deleted_files::Expected;
use super::removals::RemovalStep;
use super::unsynced::{Pace, Unsynced, UnsyncedLog};
use crate::disk::execute;
use crate::disk::fs::{DiskRequest, Fs};
use crate::disk::layout;
use crate::error::OpenError;
use crate::journal::Rounds;
use crate::journal::growth::{self, Growth, JournalGrowth, JournalSize};
use crate::options::JOURNAL_BYTES_MIN;
use crate::wal::scrub::Piece;

/// Work for a thread that may block, from [`crate::Wal::maintenance`]. It keeps the directory locked.
#[must_use = "without it, the journal fills up and writes stop"]
pub struct Maintenance {
    dir: PathBuf,
    /// In a box, because hosts pass a maintenance around in their events.
    work: Box<Work>,
    _lock: Arc<dyn Send + Sync>,
}

/// The parts of a maintenance, in their order.
#[derive(Debug, Default)]
struct Work {
    growth: Option<Growth>,
    /// Delayed writes to segments, log by log. The writes of a write-behind are followed by their syncs.
    writes: Vec<DiskRequest>,
    /// The logs that this step of a fold syncs.
    syncs: Vec<UnsyncedLog>,
    /// Present in the last step of a fold.
    fold_end: Option<FoldEnd>,
    /// Rounds of the file that is being written, whose changes take too much memory.
    to_merge: Option<Rounds>,
    /// Old entries to read again.
    scrub: Option<Piece>,
    /// Logs whose files another program may have deleted.
    search: Vec<Expected>,
    /// Removals of files and directories that nothing needs any more.
    removals: RemovalStep,
}

#[derive(Debug)]
struct FoldEnd {
    rounds: Rounds,
    /// Whether the directory of all groups needs a sync.
    has_new_name: bool,
}

impl Work {
    fn is_empty(&self) -> bool {
        let Self { growth, writes, syncs, fold_end, to_merge, scrub, search, removals } = self;
        let has_part = growth.is_some() || fold_end.is_some() || to_merge.is_some() || scrub.is_some();
        !has_part && writes.is_empty() && syncs.is_empty() && search.is_empty() && removals.is_empty()
    }
}

impl std::fmt::Debug for Maintenance {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Work { growth, writes, syncs, fold_end, scrub, removals, .. } = &*self.work;
        f.debug_struct("Maintenance")
            .field("growth", growth)
            .field("writes", &writes.len())
            .field("syncs", &syncs.len())
            .field("ends_fold", &fold_end.is_some())
            .field("scrub", scrub)
            .field("removals", removals)
            .finish_non_exhaustive()
    }
}

impl Maintenance {
    /// Does the work. Blocks on the disk. Report the end with [`crate::Wal::maintained`].
    ///
    /// # Errors
    /// The disk has failed, so the process must end, as after a failed request of a flush.
    pub fn run(&self, fs: &dyn Fs) -> Result<(), OpenError> {
        let Work { growth, writes, fold_end, to_merge, scrub, search, removals, .. } = &*self.work;
        growth.iter().try_for_each(|growth| growth.run(fs, &self.dir))?;
        execute_lanes(
            fs,
            writes.chunk_by(|one, next| one.path().parent() == next.path().parent()).collect(),
        )?;

        match fold_end {
            Some(end) => self.end_fold(fs, end)?,
            None => self.sync_step(fs)?,
        }
        to_merge.iter().try_for_each(|rounds| rounds.merge(&self.dir))?;

        scrub.iter().for_each(Piece::read);
        search.iter().try_for_each(Expected::check)?;
        removals.run(fs)
    }

    /// Syncs each file by itself. A [`DiskRequest::SyncAll`] might sync the whole file system, with the spills of all logs.
    fn sync_step(&self, fs: &dyn Fs) -> Result<(), OpenError> {
        let mut lanes = Vec::new();
        for log in &self.work.syncs {
            // An earlier maintenance may have removed a segment or the whole log.
            let files = log.files().filter(|path| !is_missing(fs.len(path)));
            let dir = log.dir().filter(|dir| !is_missing(fs.list(dir)));
            let syncs = files.map(|path| DiskRequest::SyncData { path: path.clone() });
            lanes.push(
                syncs.chain(dir.map(|dir| DiskRequest::SyncDir { path: dir.into() })).collect::<Vec<_>>(),
            );
        }
        execute_lanes(fs, lanes.iter().map(Vec::as_slice).collect())
    }

    /// Syncs the remaining logs, and writes the checkpoint.
    fn end_fold(&self, fs: &dyn Fs, end: &FoldEnd) -> Result<(), OpenError> {
        let logs = &self.work.syncs;
        let files = logs.iter().flat_map(UnsyncedLog::files).cloned().collect();
        let groups = end.has_new_name.then(|| layout::path(&self.dir, layout::GROUPS));
        let dirs = groups.into_iter().chain(logs.iter().filter_map(UnsyncedLog::dir).map(Arc::<Path>::from));

        // Also needed without files: only this request reports a failed write to a segment that was closed before its sync.
        execute(fs, DiskRequest::SyncAll { path: self.dir.as_path().into(), files, dirs: dirs.collect() })?;
        end.rounds.add_to_checkpoint(fs, &self.dir)
    }
}

fn execute_lanes(fs: &dyn Fs, lanes: Vec<&[DiskRequest]>) -> Result<(), OpenError> {
    fs.execute_lanes(lanes).map_err(|(request, why)| OpenError::io(request.name(), request.path())(why))
}

fn is_missing<T>(result: io::Result<T>) -> bool {
    result.is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
}

impl Wal {
    /// Lets the two files of the journal grow when many groups make small writes. By default they never grow.
    ///
    /// Each full file costs the disk a few requests for every group that wrote to the file. So the files grow to 128 KiB
    /// for each such group, rounded up to a power of two: with 1,000 busy groups, to 128 MiB each. A group that was
    /// only created, or only elected a leader, does not count. Memory does not grow with the files, but an opening
    /// reads more. The files never shrink, and together take at most a tenth of the free space. They only grow where
    /// [`DiskRequest::Allocate`] works, which for [`RealFs`](crate::RealFs) is Linux.
    ///
    /// The log forgets the choice when the directory is closed.
    pub fn set_journal_growth(&mut self, growth: JournalGrowth) {
        self.journal_growth = growth;
    }

    /// The size of each file of the journal, and the size that the load calls for.
    pub fn journal_size(&self) -> JournalSize {
        JournalSize { file_bytes: self.journal.file_bytes(), wanted_bytes: self.wanted_journal_bytes }
    }

    /// Folds what the journal contains now, without pacing, so that the next opening need not read and rewrite that data. Call it before a
    /// clean exit, and go on with flushes and maintenances while [`Wal::is_emptying_journal`]. Does nothing if the journal is nearly empty.
    pub fn empty_journal(&mut self) {
        let (unfolded, _) = self.journal.bytes();
        if unfolded > self.journal.base_bytes() as u64 / 16 {
            self.emptying_through = Some(self.journal.last_number());
            self.continue_emptying();
        }
    }

    /// Whether the work of [`Wal::empty_journal`] is unfinished.
    pub fn is_emptying_journal(&self) -> bool {
        self.emptying_through.is_some()
    }

    fn continue_emptying(&mut self) {
        self.emptying_through.take_if(|last| self.journal.is_folded(*last));

        // Only a full file is folded, and a file is full once a round has begun the other file.
        if self.is_emptying_journal() && self.journal.full_file().is_none() {
            self.journal.end_file();
            self.is_mark_due = true;
        }
    }

    /// Work for a thread that may block: see [`Maintenance`]. `None` if there is none, or if it is being done. Ask after
    /// each completed flush, and after each maintenance.
    pub fn maintenance(&mut self) -> Option<Maintenance> {
        let free = self.pinned_removals.extract_if(.., |(pin, _)| Arc::strong_count(pin) == 1);
        self.removals.extend(free.map(|(_, removal)| removal));
        if self.is_in_maintenance {
            return None;
        }

        let mut work = Work::default();
        if let Some(file) = self.journal.full_file() {
            self.plan_fold_step(file, &mut work);
        }
        let spill_bytes = self.spill_bytes();
        if self.delayed.bytes() > spill_bytes {
            self.delayed.take_all_but(spill_bytes - spill_bytes / 4);
        }
        work.writes = self.delayed.taken();
        if work.is_empty() {
            work.writes = self.delayed.write_behind();
        }
        work.to_merge = self.journal.take_rounds_to_merge();

        // Rounds may soon wait for the other work, so the check of old entries comes last.
        if work.is_empty() {
            work.scrub = self.take_piece();
        }
        work.search = self.take_search_step();
        work.removals = self.removals.take_step();
        if work.is_empty() {
            // A log can be left with no writes, because its files are being removed.
            self.delayed_written();
            return None;
        }

        self.is_in_maintenance = true;
        Some(Maintenance { dir: self.dir.clone(), work: Box::new(work), _lock: self.lock.clone() })
    }

    /// The work from [`Wal::maintenance`] has succeeded.
    pub fn maintained(&mut self, done: Maintenance) {
        let Work { growth, fold_end, to_merge, scrub, search, removals, .. } = *done.work;
        self.is_in_maintenance = false;
        self.delayed_written();
        self.removals.step_done(removals, self.in_flight.is_some());

        if let Some(lens) = growth.and_then(|growth| growth.lens()) {
            self.journal.grown(lens);
        }
        if let (Some(_), Some(file)) = (fold_end, self.journal.full_file()) {
            self.unsynced[file] = Unsynced::default();
            self.journal.freed();
        }
        if let Some(rounds) = &to_merge {
            self.journal.merged(rounds);
        }
        if let Some(piece) = &scrub {
            self.piece_read(piece);
        }
        self.search_step_done(&search);

        self.continue_emptying();
    }

    /// Whether the delayed writes leave memory for those of another round. If not, a spill must end first.
    pub(super) fn has_memory_for_round(&self) -> bool {
        self.delayed.bytes() + self.journal.max_data() <= 2 * self.journal.base_bytes()
    }

    /// The bytes of delayed writes beyond which memory is short.
    fn spill_bytes(&self) -> usize {
        let base = self.journal.base_bytes();
        // Without a cache, spills must still be worth their calls. Only the smallest journal, that of tests, spills at once.
        let least = base.saturating_sub(JOURNAL_BYTES_MIN as usize) / 64;
        usize::try_from(self.options.tail_cache_bytes).unwrap_or(usize::MAX).clamp(least, base)
    }

    fn plan_fold_step(&mut self, file: usize, work: &mut Work) {
        if !self.unsynced[file].has_begun() && !self.is_emptying_journal() {
            self.wanted_journal_bytes = growth::wanted_bytes(self.unsynced[file].busy_logs());
            work.growth = Growth::new(self.journal_growth, self.journal_size());
        }

        let (filled, end) = self.journal.fill();
        let base_bytes = self.journal.base_bytes() as u64;
        let is_urgent =
            !self.journal.has_room() || self.is_emptying_journal() || self.slow_flush_time().is_some();
        let pace = Pace { filled, end, is_urgent, base_bytes };
        let unsynced = &mut self.unsynced[file];
        for (life, log) in unsynced.take_step(pace) {
            // The segments must contain all data of the full file before they are synced.
            self.delayed.take_log(life);
            work.syncs.push(log);
        }

        if unsynced.is_empty() {
            let has_new_name = unsynced.has_new_name();
            work.fold_end = self.journal.take_full_rounds().map(|rounds| FoldEnd { rounds, has_new_name });
        }
    }

    /// Lets the entries leave memory that a maintenance has written to their segments.
    fn delayed_written(&mut self) {
        let mut written = self.delayed.taken_written().peekable();
        if written.peek().is_some() {
            written.for_each(|(life, last)| self.files_reach(life, last));
            self.tail.evict(self.durable);
        }
    }
}
