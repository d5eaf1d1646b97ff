//! Work that no round waits for: delayed writes to segments, a new checkpoint, a slow check of old entries, and
//! the removal of files.

use std::path::PathBuf;
use std::sync::Arc;

use crate::disk::execute;
use crate::disk::fs::{DiskRequest, Fs};
use crate::error::OpenError;
use crate::journal;
use crate::wal::scrub::Piece;

/// Work for a thread that may block, from [`crate::Wal::maintenance`]. It keeps the directory locked.
#[must_use = "without it, the journal fills up and writes stop"]
pub struct Maintenance {
    pub(crate) dir: PathBuf,
    /// The full file of the journal, if there is one.
    pub(crate) full_file: Option<Arc<journal::Rounds>>,
    /// The bytes in that file that the segments lack.
    pub(crate) writes: Vec<DiskRequest>,
    /// Old entries to read again.
    pub(crate) scrub: Option<Piece>,
    /// Removals of files and directories that nothing needs any more.
    pub(crate) removals: Vec<DiskRequest>,
    pub(crate) _lock: Arc<dyn Send + Sync>,
}

impl std::fmt::Debug for Maintenance {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { full_file, writes, scrub, removals, .. } = self;
        f.debug_struct("Maintenance")
            .field("full_file", &full_file.as_ref().map(|rounds| rounds.file))
            .field("writes", &writes.len())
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
        let logs = self.writes.chunk_by(|one, next| one.path().parent() == next.path().parent());
        fs.execute_lanes(logs.collect())
            .map_err(|(write, why)| OpenError::io(write.name(), write.path())(why))?;
        if let Some(rounds) = &self.full_file {
            journal::fold_file(fs, &self.dir, rounds)?;
        }
        self.scrub.iter().for_each(Piece::read);
        // If a removal is lost, the next opening finds the files and removes them.
        self.removals.iter().try_for_each(|removal| execute(fs, removal.clone()))
    }
}
