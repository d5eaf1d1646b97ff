//! The journal and the checkpoint: what a disk knows about its groups, outside their logs.
//!
//! The *checkpoint* holds the metadata of all groups as of a round. The *journal* holds the changes since then, in
//! rounds, and the newest bytes of many segments ([`redo`]). It has two files, which are overwritten in turn and
//! can grow ([`growth`]). When one is full, the other one takes over, and a [`Maintenance`](crate::Maintenance) makes a new
//! checkpoint from the old one and the rounds of the full file. Only then may that file be overwritten.
//!
//! A checkpoint holds exactly what an opening would find, because it is made from the encoded changes of durable rounds, and
//! never from the state of the groups in memory.
//! `docs/internals/formats/journal.md` describes the bytes.

use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use raft_core::DiskId;

use crate::disk::execute;
use crate::disk::fs::{DiskRequest, Fs};
use crate::disk::layout;
use crate::error::{JournalError, OpenError};
use crate::journal::group_table::GroupTable;

mod digest;
mod fold;
pub(crate) mod group_meta;
pub(crate) mod group_table;
pub(crate) mod growth;
mod last_round;
pub(crate) mod peers;
mod redo;
mod round;
mod round_data;
mod round_file;

pub(crate) use fold::Folded;
pub(crate) use redo::{Redone, redo};
pub(crate) use round_data::DataRounds;

use digest::Digest;
use last_round::LastRound;
use round::{Head, Home};

/// The size of the writes that fill a new file with zeros, in bytes.
const ZEROS: usize = 1024 * 1024;
/// A file below this size is always filled to its end, because its fold is too short to delay anything.
const SPREAD_FROM: u64 = 1024 * 1024;

/// The rounds in a file of the journal, without their data. They are kept, so that a checkpoint need not read the file.
#[derive(Debug)]
pub(crate) struct Rounds {
    file: usize,
    /// The changes of the older rounds. Only a maintenance changes the digest.
    digest: Arc<Mutex<Digest>>,
    /// The changes of the newer rounds, encoded.
    changes: Vec<u8>,
    /// The number of the round before them.
    after: u64,
    /// The last one, or the one before them if there is none.
    last: Head,
}

impl Rounds {
    fn new(file: usize, after: u64, last: Head) -> Self {
        Self { file, digest: Arc::default(), changes: Vec::new(), after, last }
    }

    /// The rounds so far, for a maintenance. The result takes over the changes that are not in the digest.
    fn hand_over(&mut self) -> Self {
        Self { digest: self.digest.clone(), changes: std::mem::take(&mut self.changes), ..*self }
    }

    fn digest(&self) -> MutexGuard<'_, Digest> {
        self.digest.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Merges the newer changes into the digest.
    pub(crate) fn merge(&self, dir: &Path) -> Result<(), OpenError> {
        self.digest().add(&self.changes).map_err(|_| damaged_checkpoint(dir))
    }

    /// Adds the rounds of a full file to the checkpoint. Their data must be durable in the segments.
    pub(crate) fn add_to_checkpoint(&self, fs: &dyn Fs, dir: &Path) -> Result<(), OpenError> {
        let Folded { mut table, number, .. } = Folded::read(fs, dir, Some(self.last.disk), &[], 0)?;
        if number != self.after {
            return Err(damaged_checkpoint(dir));
        }

        self.merge(dir)?;
        std::mem::take(&mut *self.digest()).apply_to(&mut table).map_err(|_| damaged_checkpoint(dir))?;
        write_checkpoint(fs, dir, &Head { is_clean: false, ..self.last }, &table)
    }
}

/// The writer of the journal. Only one round is in flight at a time.
#[derive(Debug)]
pub(crate) struct Journal {
    disk: DiskId,
    paths: [Arc<Path>; 2],
    sizes: [u64; 2],
    /// The size of a file that has not grown. The limits on a round and on memory follow this size.
    base_bytes: usize,
    last_round: LastRound,
    /// The file that is being written, and the place of the next round in it.
    rounds: Rounds,
    offset: u64,
    /// The offset at which that file counts as full, once the other file is free.
    end: u64,
    /// The rounds in the other file, until the checkpoint has them.
    full: Option<Rounds>,
    /// The last round written, and its marks.
    number: u64,
    marks: u64,
    /// The marks of the last durable round.
    durable_marks: u64,
    /// The last round with more than marks in it.
    last_change: u64,
}

impl Journal {
    /// Creates the files of the journal, filled with zeros. Durable on return.
    pub(crate) fn create(fs: &dyn Fs, dir: &Path, bytes: u64) -> Result<(), OpenError> {
        let journal = layout::path(dir, layout::JOURNAL);
        execute(fs, DiskRequest::CreateDir { path: journal.clone() })?;
        let zeros = Bytes::from(vec![0; ZEROS.min(bytes as usize)]);
        for file in 0..2 {
            let path = layout::journal_path(dir, file);
            // An earlier process may have died here.
            execute(fs, DiskRequest::RemoveFile { path: path.clone() })?;
            execute(fs, DiskRequest::Create { path: path.clone() })?;
            let mut offset = 0;
            while offset < bytes {
                let data = vec![zeros.slice(..zeros.len().min((bytes - offset) as usize))];
                execute(fs, DiskRequest::Write { path: path.clone(), offset, data })?;
                offset += zeros.len() as u64;
            }
            execute(fs, DiskRequest::SyncData { path })?;
        }
        execute(fs, DiskRequest::SyncDir { path: journal })?;
        execute(fs, DiskRequest::SyncDir { path: dir.into() })
    }

    /// Writes `table` as the checkpoint, durably, and begins the journal anew. `next` and `marks` are those of the
    /// [`Folded`] table; for a new disk 1 and 0. `new_file_bytes` is the size that the options give to a new file.
    pub(crate) fn begin(
        fs: &dyn Fs,
        dir: &Path,
        disk: DiskId,
        table: &GroupTable,
        next: u64,
        marks: u64,
        new_file_bytes: u64,
    ) -> Result<Self, OpenError> {
        let marks = marks + 1;
        let head = Head { disk, number: next, marks, is_clean: false };
        let paths = [0, 1].map(|file| layout::journal_path(dir, file));
        // A killed process may not have synced the first round of the disk. A checkpoint with its groups beside a blank
        // journal would look like damage.
        execute(fs, DiskRequest::SyncData { path: paths[0].clone() })?;
        write_checkpoint(fs, dir, &head, table)?;
        let last_round = LastRound::create(fs, dir, disk, next)?;
        let mut sizes = [0; 2];
        for (size, path) in sizes.iter_mut().zip(&paths) {
            *size = fs.len(path).map_err(OpenError::io("measure", path))?;
            execute(fs, DiskRequest::Uncache { path: path.clone() })?;
        }
        Ok(Self {
            disk,
            paths,
            sizes,
            base_bytes: new_file_bytes.min(sizes[0]).min(sizes[1]) as usize,
            last_round,
            rounds: Rounds::new(0, next, head),
            offset: 0,
            end: first_end(disk, next, sizes[0]),
            full: None,
            number: next,
            marks,
            durable_marks: marks,
            last_change: 0,
        })
    }

    /// How many openings and rounds of marks the disk has had, as far as they are durable.
    pub(crate) fn durable_marks(&self) -> u64 {
        self.durable_marks
    }

    /// Raises the marks to this number. The next round makes that durable.
    pub(crate) fn raise_marks(&mut self, to: u64) {
        self.marks = self.marks.max(to);
    }

    /// The size of a file that has not grown, in bytes.
    pub(crate) fn base_bytes(&self) -> usize {
        self.base_bytes
    }

    /// The longest list of changes for one round that always finds room, in bytes.
    pub(crate) fn max_changes(&self) -> usize {
        self.base_bytes / 8
    }

    /// The most data for segments that always finds room besides these changes, in bytes.
    pub(crate) fn max_data(&self) -> usize {
        self.max_changes() * 2
    }

    /// Whether the next round can be written. If not, a maintenance must end first.
    pub(crate) fn has_room(&self) -> bool {
        self.full.is_none() || self.sizes[self.file()] >= self.offset + self.largest_round()
    }

    fn largest_round(&self) -> u64 {
        round::len(self.max_changes(), self.max_data()) as u64
    }

    /// Whether the last round is durable, but no later one shows it. Until then, recovery would take damage to it for a
    /// torn write.
    pub(crate) fn has_unconfirmed(&self) -> bool {
        self.last_change == self.number
    }

    /// Writes the next round, with the data for segments that its changes name. `has_changes` says whether it has more
    /// than marks, `counts` whether it raises [`Journal::durable_marks`], and `is_clean` whether it is the last one before
    /// a clean exit.
    pub(crate) fn write(
        &mut self,
        changes: Vec<u8>,
        data: Vec<Bytes>,
        has_changes: bool,
        counts: bool,
        is_clean: bool,
    ) -> Vec<DiskRequest> {
        self.marks += u64::from(counts);
        self.number += 1;
        if has_changes {
            self.last_change = self.number;
        }
        let head = Head { disk: self.disk, number: self.number, marks: self.marks, is_clean };
        let len = round::len(changes.len(), data.iter().map(Bytes::len).sum()) as u64;
        if self.offset > 0 && self.offset + len > self.end && self.full.is_none() {
            let next = Rounds::new(1 - self.file(), self.number - 1, head);
            self.full = Some(std::mem::replace(&mut self.rounds, next));
            self.offset = 0;
            self.end = self.sizes[self.file()];
        }
        self.rounds.changes.extend_from_slice(&changes);
        self.rounds.last = head;
        let (file, offset) = (self.file(), self.offset);
        let path = self.paths[file].clone();
        let data = round::encode(&head, changes, data, Home::Journal(file), offset as usize);
        self.offset += len;
        // A round that is larger than the file makes it grow.
        self.sizes[file] = self.sizes[file].max(self.offset);
        let mut requests = vec![
            DiskRequest::Write { path: path.clone(), offset, data },
            DiskRequest::SyncData { path },
            self.last_round.write(self.number),
        ];
        // So the loss of a whole file shows even after a power cut, and any loss after a clean exit.
        if offset == 0 || is_clean {
            requests.push(self.last_round.sync());
        }
        requests
    }

    /// All rounds are durable.
    pub(crate) fn completed(&mut self) {
        self.durable_marks = self.marks;
    }

    /// The bytes that the checkpoint does not include yet, and the size of both files.
    pub(crate) fn bytes(&self) -> (u64, u64) {
        let full = self.full.as_ref().map_or(0, |full| self.sizes[full.file]);
        (self.offset + full, self.sizes.iter().sum())
    }

    /// The file that has the last round.
    pub(crate) fn file(&self) -> usize {
        self.rounds.file
    }

    /// The size of the shorter file, in bytes.
    pub(crate) fn file_bytes(&self) -> u64 {
        self.sizes[0].min(self.sizes[1])
    }

    /// The files now have at least these lengths.
    pub(crate) fn grown(&mut self, lens: [u64; 2]) {
        let file = self.file();
        if lens[file] > self.sizes[file] {
            self.end = first_end(self.disk, self.number, lens[file]).max(self.end);
        }
        self.sizes = [0, 1].map(|file| self.sizes[file].max(lens[file]));
    }

    /// The bytes in the file that is being written, and the number at which rounds would have to wait for the fold.
    pub(crate) fn fill(&self) -> (u64, u64) {
        let last_start = self.sizes[self.file()].saturating_sub(self.largest_round());

        (self.offset, self.end.min(last_start))
    }

    /// The number of the last round that was written.
    pub(crate) fn last_number(&self) -> u64 {
        self.number
    }

    /// Whether the checkpoint includes the round with this number.
    pub(crate) fn is_folded(&self, number: u64) -> bool {
        number <= self.full.as_ref().unwrap_or(&self.rounds).after
    }

    /// Lets the file that is being written count as full, so that the next round begins the other file.
    pub(crate) fn end_file(&mut self) {
        self.end = self.end.min(self.offset);
    }

    /// The file that must be folded before it can be overwritten. All its rounds are durable.
    pub(crate) fn full_file(&self) -> Option<usize> {
        self.full.as_ref().map(|full| full.file)
    }

    /// The rounds of [`Journal::full_file`], for [`Rounds::add_to_checkpoint`]. Call this once for each full file.
    pub(crate) fn take_full_rounds(&mut self) -> Option<Rounds> {
        self.full.as_mut().map(Rounds::hand_over)
    }

    /// The checkpoint has the rounds of [`Journal::full_file`].
    pub(crate) fn freed(&mut self) {
        self.full = None;
    }

    /// The rounds in the file that is being written, if their changes take enough memory for a [`Rounds::merge`].
    pub(crate) fn take_rounds_to_merge(&mut self) -> Option<Rounds> {
        let is_grown = self.sizes[self.file()] > self.base_bytes as u64;
        (is_grown && self.rounds.changes.len() >= self.base_bytes / 32).then(|| self.rounds.hand_over())
    }

    /// A maintenance has merged these rounds. If too many changes could not be merged, their file ends early.
    pub(crate) fn merged(&mut self, rounds: &Rounds) {
        if rounds.file == self.file() && rounds.digest().unmerged_bytes() > self.base_bytes / 2 {
            self.end_file();
        }
    }
}

/// Where a file ends when it is filled for the first time: in its second half, at an offset that differs between disks.
/// The replicas of a group write the same bytes. With equal ends they would all fold at the same moment, and no majority
/// would be fast.
fn first_end(disk: DiskId, round: u64, size: u64) -> u64 {
    if size < SPREAD_FROM {
        return size;
    }

    let drawn = crc32fast::hash(&(disk.as_u128() ^ u128::from(round) << 64).to_le_bytes());
    size - u64::from(drawn) % (size / 2)
}

fn damaged_checkpoint(dir: &Path) -> OpenError {
    OpenError::Journal { path: dir.join(layout::CHECKPOINT), reason: JournalError::Damaged }
}

/// Replaces the checkpoint. Durable on return.
fn write_checkpoint(fs: &dyn Fs, dir: &Path, head: &Head, table: &GroupTable) -> Result<(), OpenError> {
    let (new, path) = (layout::path(dir, layout::CHECKPOINT_NEW), layout::path(dir, layout::CHECKPOINT));
    let data = round::encode(head, table.encode(), Vec::new(), Home::Checkpoint, 0);
    // An earlier process may have died before the rename.
    execute(fs, DiskRequest::RemoveFile { path: new.clone() })?;
    execute(fs, DiskRequest::Create { path: new.clone() })?;
    execute(fs, DiskRequest::Write { path: new.clone(), offset: 0, data })?;
    execute(fs, DiskRequest::SyncData { path: new.clone() })?;
    execute(fs, DiskRequest::Rename { from: new, to: path })?;
    execute(fs, DiskRequest::SyncDir { path: dir.into() })
}
