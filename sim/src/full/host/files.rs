//! The files of a host as its process sees them.
//!
//! Without a [`Mutant`], this is the simulated disk, plus what a real system knows of a machine and its files. Most mutants of
//! the log and of snapshots are lies that are told here. Work on a state can stop before each request.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use raft_wal::{Birth, DiskRequest, Fs};

use crate::full::disk::SimDisk;
use crate::full::journal;
use crate::full::mutant::Mutant;

use super::state_work::before_request;
use super::states::without_answers;

pub(super) struct Files {
    pub(super) disk: SimDisk,
    /// How often the disk was copied file by file, which gives each file another identity.
    pub(super) copies: u64,
    pub(super) mutant: Option<Mutant>,
    /// The files that were written through this value, for [`Mutant::SpillNeverSynced`].
    /// Each maintenance gets a new value.
    pub(super) written: Mutex<BTreeSet<Arc<Path>>>,
}

impl Files {
    /// Whether a segment has these bytes already, durable or not.
    fn has(&self, path: &Path, offset: u64, bytes: &[u8]) -> bool {
        is_segment(path) && self.disk.read_at(path, offset, bytes.len()).is_ok_and(|present| present == bytes)
    }

    /// Whether this is a segment that only earlier work has written.
    fn is_spilled(&self, path: &Path) -> bool {
        is_segment(path) && !self.written.lock().contains(path)
    }
}

impl Fs for Files {
    fn execute(&self, request: &DiskRequest) -> io::Result<()> {
        before_request()?;
        match (self.mutant, request) {
            (Some(Mutant::JournalFreedTooEarly), DiskRequest::SyncAll { .. }) => return Ok(()),
            (Some(Mutant::SpillNeverSynced), DiskRequest::Write { path, .. }) => {
                self.written.lock().insert(path.clone());
            }
            (Some(Mutant::SpillNeverSynced), DiskRequest::SyncData { path }) if self.is_spilled(path) => {
                return Ok(());
            }
            (Some(Mutant::SpillNeverSynced), DiskRequest::SyncAll { path, files, dirs }) => {
                let files = files.iter().filter(|file| !self.is_spilled(file)).cloned().collect();
                return self.disk.execute(&DiskRequest::SyncAll {
                    path: path.clone(),
                    files,
                    dirs: dirs.clone(),
                });
            }
            (Some(Mutant::SecondSyncTrusted), DiskRequest::Write { path, offset, data })
                if self.has(path, *offset, &data.concat()) =>
            {
                return Ok(());
            }
            (Some(Mutant::RemovedGroupForgotten), DiskRequest::Write { path, offset, data })
                if path.ends_with("checkpoint.new") =>
            {
                if let Some(forgetful) = journal::forget_removed(&data.concat()) {
                    let (path, data) = (path.clone(), vec![forgetful.into()]);
                    return self.disk.execute(&DiskRequest::Write { path, offset: *offset, data });
                }
            }
            (Some(Mutant::LastSnapshotsNotSynced), DiskRequest::SyncAll { files, .. })
                if files.iter().any(|it| is_state(it)) =>
            {
                return Ok(());
            }
            (Some(Mutant::StateNotSynced), DiskRequest::SyncData { path }) if is_state(path) => return Ok(()),
            (Some(Mutant::SnapshotWithoutTableOfAnswers), DiskRequest::Write { path, offset, data })
                if is_state(path) =>
            {
                if let Some(data) = without_answers(data) {
                    let (path, offset) = (path.clone(), *offset);
                    return self.disk.execute(&DiskRequest::Write { path, offset, data });
                }
            }
            _ => {}
        }
        self.disk.execute(request)
    }

    fn read_at(&self, path: &Path, offset: u64, len: usize) -> io::Result<Vec<u8>> {
        before_request()?;
        self.disk.read_at(path, offset, len)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.disk.list(dir)
    }

    fn len(&self, path: &Path) -> io::Result<u64> {
        self.disk.len(path)
    }

    fn lock(&self, dir: &Path) -> io::Result<Box<dyn Send + Sync>> {
        self.disk.lock(dir)
    }

    fn boot(&self) -> io::Result<Option<u128>> {
        if self.mutant == Some(Mutant::PowerCutTakenForKill) { Ok(Some(0)) } else { self.disk.boot() }
    }

    fn birth(&self, _path: &Path) -> io::Result<Option<Birth>> {
        let copies = if self.mutant == Some(Mutant::OldCopyAccepted) { 0 } else { self.copies };
        Ok(Some(Birth { inode: copies, nanos: 0 }))
    }
}

fn is_segment(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "seg")
}

fn is_state(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "state")
}
