//! The journal and the checkpoint: what a disk knows about its groups, outside their logs.
//!
//! The *checkpoint* holds the metadata of all groups as of a round. The *journal* holds the changes since then, in
//! rounds, and the newest bytes of many segments ([`redo`]). It has two files of fixed size, which are overwritten in
//! turn. When one is full, the other one takes over, and a [`Maintenance`](crate::Maintenance) makes a new checkpoint
//! from the old one and the full file. Only then may that file be overwritten.
//!
//! So nothing here depends on what the process has in memory: a checkpoint holds exactly what an opening would find.
//! `docs/formats/journal.md` describes the bytes.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use raft_core::DiskId;

use crate::disk::execute;
use crate::disk::fs::{DiskRequest, Fs};
use crate::disk::layout;
use crate::error::{JournalError, OpenError};
use crate::journal::group_table::GroupTable;

mod fold;
pub(crate) mod group_meta;
pub(crate) mod group_table;
mod last_round;
pub(crate) mod peers;
mod redo;
mod round;

pub(crate) use fold::{Data, Folded};
pub(crate) use redo::{Redone, redo};

use last_round::LastRound;
use round::{Head, Home};

/// The size of the writes that fill a new file with zeros, in bytes.
const ZEROS: usize = 1024 * 1024;

/// The writer of the journal. Only one round is in flight at a time.
#[derive(Debug)]
pub(crate) struct Journal {
    disk: DiskId,
    paths: [Arc<Path>; 2],
    sizes: [u64; 2],
    last_round: LastRound,
    /// The file that is being written, and the place of the next round.
    file: usize,
    offset: u64,
    /// Whether the checkpoint has all rounds of the other file.
    is_other_free: bool,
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
    /// [`Folded`] table; for a new disk 1 and 0.
    pub(crate) fn begin(
        fs: &dyn Fs,
        dir: &Path,
        disk: DiskId,
        table: &GroupTable,
        next: u64,
        marks: u64,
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
            last_round,
            file: 0,
            offset: 0,
            is_other_free: true,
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

    /// The longest list of changes for one round that always finds room, in bytes.
    pub(crate) fn max_changes(&self) -> usize {
        self.sizes[0].min(self.sizes[1]) as usize / 8
    }

    /// The most data for segments that always finds room besides these changes, in bytes.
    pub(crate) fn max_data(&self) -> usize {
        self.max_changes() * 2
    }

    /// Whether the next round can be written. If not, a maintenance must end first.
    pub(crate) fn has_room(&self) -> bool {
        let largest = round::len(self.max_changes(), self.max_data()) as u64;
        self.is_other_free || self.sizes[self.file] >= self.offset + largest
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
        changes: Bytes,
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
        if self.offset + len > self.sizes[self.file] && self.is_other_free {
            (self.file, self.offset, self.is_other_free) = (1 - self.file, 0, false);
        }
        let (path, offset) = (self.paths[self.file].clone(), self.offset);
        let data = round::encode(&head, changes, data, Home::Journal(self.file), offset as usize);
        self.offset += len;
        // A round that is larger than the file makes it grow.
        self.sizes[self.file] = self.sizes[self.file].max(self.offset);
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
        let full = self.full_file().map_or(0, |file| self.sizes[file]);
        (self.offset + full, self.sizes.iter().sum())
    }

    /// The file that has the last round.
    pub(crate) fn file(&self) -> usize {
        self.file
    }

    /// The file whose rounds must go into the checkpoint, so that it can be overwritten.
    pub(crate) fn full_file(&self) -> Option<usize> {
        (!self.is_other_free).then_some(1 - self.file)
    }

    /// The checkpoint has the rounds of [`Journal::full_file`].
    pub(crate) fn freed(&mut self) {
        self.is_other_free = true;
    }
}

/// Adds the rounds of a full file to the checkpoint. Before that, it makes their data durable in the segments, which must
/// have it.
pub(crate) fn fold_file(fs: &dyn Fs, dir: &Path, disk: DiskId, file: usize) -> Result<(), OpenError> {
    let folded = Folded::read(fs, dir, Some(disk), &[file], Data::Places, 0).map_err(OpenError::from)?;
    if folded.next > folded.number + 1 {
        let path = layout::journal_path(dir, file).to_path_buf();
        return Err(OpenError::Journal { path, reason: JournalError::Damaged });
    }
    redo::settle(fs, dir, &folded.data)?;
    let head = Head { disk, number: folded.number, marks: folded.marks, is_clean: false };
    write_checkpoint(fs, dir, &head, &folded.table)
}

/// Replaces the checkpoint. Durable on return.
fn write_checkpoint(fs: &dyn Fs, dir: &Path, head: &Head, table: &GroupTable) -> Result<(), OpenError> {
    let (new, path) = (layout::path(dir, layout::CHECKPOINT_NEW), layout::path(dir, layout::CHECKPOINT));
    let data = round::encode(head, table.encode().into(), Vec::new(), Home::Checkpoint, 0);
    // An earlier process may have died before the rename.
    execute(fs, DiskRequest::RemoveFile { path: new.clone() })?;
    execute(fs, DiskRequest::Create { path: new.clone() })?;
    execute(fs, DiskRequest::Write { path: new.clone(), offset: 0, data })?;
    execute(fs, DiskRequest::SyncData { path: new.clone() })?;
    execute(fs, DiskRequest::Rename { from: new, to: path })?;
    execute(fs, DiskRequest::SyncDir { path: dir.into() })
}
