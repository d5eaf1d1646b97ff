//! Reads the rounds in a file of the journal or in the checkpoint, without holding the whole file in memory.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use raft_core::DiskId;

use crate::disk::fs::Fs;
use crate::disk::layout;
use crate::error::{JournalError, Unusable};
use crate::journal::group_meta::Change;
use crate::journal::round::{BLOCK, Home, Round, VERSION};

/// The smallest read, in bytes.
const WINDOW: usize = 1 << 20;

/// A file with rounds, and the position of its reader.
pub(super) struct RoundFile<'a> {
    fs: &'a dyn Fs,
    path: PathBuf,
    home: Home,
    len: usize,
    /// The bytes of the last read, and their offset in the file.
    window: Vec<u8>,
    window_start: usize,
    /// The end of the last round that [`RoundFile::next`] has returned.
    offset: usize,
    /// The first block that has not been searched for a header.
    searched: usize,
    /// The highest number in the intact headers that were found.
    newest: u64,
}

/// What a file begins with.
#[derive(Clone, Copy, Debug)]
pub(super) enum Beginning {
    /// The first intact header. Damaged blocks may precede it.
    Round(Round),
    /// The file contains only zeros.
    Blank,
    /// The file contains no intact header, as after a torn first round.
    Torn,
}

impl<'a> RoundFile<'a> {
    pub(super) fn open(fs: &'a dyn Fs, dir: &Path, home: Home) -> Result<Self, Unusable> {
        let path = match home {
            Home::Checkpoint => dir.join(layout::CHECKPOINT),
            Home::Journal(file) => layout::journal_path(dir, file).to_path_buf(),
        };
        let len = fs.len(&path).map_err(|error| unreadable(&path, error))?;
        let len = usize::try_from(len).unwrap_or(usize::MAX);
        Ok(Self {
            fs,
            path,
            home,
            len,
            window: Vec::new(),
            window_start: 0,
            offset: 0,
            searched: 0,
            newest: 0,
        })
    }

    pub(super) fn home(&self) -> Home {
        self.home
    }

    /// The highest number in the intact headers that were found so far; 0 if there were none.
    pub(super) fn newest(&self) -> u64 {
        self.newest
    }

    pub(super) fn refuse(&self, reason: JournalError) -> Unusable {
        Unusable { path: self.path.clone(), reason }
    }

    /// Finds the first intact header. Call this before [`RoundFile::next`].
    ///
    /// Refuses garbage, and a file that has taken the place of this one. Both would look like a journal without new
    /// rounds. If `disk` is `None`, the rounds of any disk are accepted.
    pub(super) fn beginning(&mut self, disk: Option<DiskId>) -> Result<Beginning, Unusable> {
        let home = self.home;
        let mut written_blocks = 0;
        let mut is_misplaced = false;
        while self.searched < self.len {
            let offset = self.searched;
            let block = self.bytes(offset..offset + BLOCK)?;
            if let Some(round) = Round::decode(block, home, offset) {
                if round.version == VERSION {
                    self.check_disk(&round, disk)?;
                }
                return Ok(Beginning::Round(round));
            }
            written_blocks += usize::from(*block != [0; BLOCK][..block.len()]);
            is_misplaced |= (0..2).any(|file| Round::decode(block, Home::Journal(file), offset).is_some());
            self.searched += BLOCK;
        }

        // One torn round can fill a small file, so only a large file without a block of zeros counts as garbage.
        let is_garbage = self.len >= 1 << 20 && written_blocks == self.len.div_ceil(BLOCK);
        if is_misplaced || is_garbage {
            return Err(self.refuse(JournalError::Damaged));
        }
        Ok(if written_blocks == 0 { Beginning::Blank } else { Beginning::Torn })
    }

    /// The round with this number and its changes, if that round follows the last one that was returned, and either copy
    /// is intact. Searches `reach` bytes for the second copy.
    pub(super) fn next(
        &mut self,
        number: u64,
        disk: Option<DiskId>,
        reach: usize,
    ) -> Result<Option<(Round, Vec<Change>)>, Unusable> {
        while let Some(round) = self.next_header(reach)? {
            if round.start != self.offset || round.head.number != number {
                continue;
            }
            if round.version != VERSION {
                return Err(self.refuse(JournalError::Version { expected: VERSION, found: round.version }));
            }
            self.check_disk(&round, disk)?;

            if let Some(changes) = self.changes(&round)? {
                self.offset = round.end;
                self.searched = round.end;
                return Ok(Some((round, changes)));
            }
        }
        Ok(None)
    }

    /// Searches `reach` bytes after the last round for further headers: see [`RoundFile::newest`].
    pub(super) fn search(&mut self, reach: usize) -> Result<(), Unusable> {
        while self.next_header(reach)?.is_some() {}
        Ok(())
    }

    /// The changes in this copy of a round. `None` if their CRC is wrong.
    pub(super) fn changes(&mut self, round: &Round) -> Result<Option<Vec<Change>>, Unusable> {
        let Some(bytes) = round.changes(self.bytes(round.changes_blocks())?) else { return Ok(None) };

        let mut changes = Vec::new();
        let mut rest = &bytes[..];
        while !rest.is_empty() {
            // The CRC is correct, so this is not a torn write.
            changes.push(Change::decode(&mut rest).ok_or_else(|| self.refuse(JournalError::Damaged))?);
        }
        Ok(Some(changes))
    }

    /// The data of a round, intact or not.
    pub(super) fn data(&mut self, round: &Round) -> Result<Bytes, Unusable> {
        Ok(round.data(self.bytes(round.data_blocks())?))
    }

    fn check_disk(&self, round: &Round, disk: Option<DiskId>) -> Result<(), Unusable> {
        match disk.filter(|disk| *disk != round.head.disk) {
            Some(expected) => Err(self.refuse(JournalError::OtherDisk { expected, found: round.head.disk })),
            None => Ok(()),
        }
    }

    fn next_header(&mut self, reach: usize) -> Result<Option<Round>, Unusable> {
        let home = self.home;
        while self.searched < self.len.min(self.offset.saturating_add(reach)) {
            let offset = self.searched;
            self.searched += BLOCK;
            if let Some(round) = Round::decode(self.bytes(offset..offset + BLOCK)?, home, offset) {
                self.newest = self.newest.max(round.head.number);
                return Ok(Some(round));
            }
        }
        Ok(None)
    }

    /// These bytes of the file; fewer at its end.
    fn bytes(&mut self, range: Range<usize>) -> Result<&[u8], Unusable> {
        let start = range.start.min(self.len);
        let end = range.end.min(self.len);
        if start < self.window_start || end > self.window_start + self.window.len() {
            let len = (end - start).max(WINDOW).min(self.len - start);
            let read = self.fs.read_at(&self.path, start as u64, len);
            self.window = read.map_err(|error| unreadable(&self.path, error))?;
            self.window_start = start;
        }

        let rest = &self.window[start - self.window_start..];
        Ok(&rest[..rest.len().min(end - start)])
    }
}

fn unreadable(path: &Path, error: io::Error) -> Unusable {
    let reason = match error.kind() {
        io::ErrorKind::NotFound => JournalError::Missing,
        _ => error.into(),
    };
    Unusable { path: path.to_path_buf(), reason }
}
