//! Reads the checkpoint and the rounds after it, and applies their changes.
//!
//! A round is written only when the one before it is durable. So an intact header shows that all rounds with lower
//! numbers were durable, even if they cannot be read any more. A last round that is incomplete was a torn write, unless
//! [`LastRound`] names it.

use std::path::Path;

use raft_core::DiskId;

use crate::disk::fs::Fs;
use crate::disk::layout;
use crate::error::{JournalError, Unusable};
use crate::journal::group_meta::Change;
use crate::journal::group_table::GroupTable;
use crate::journal::last_round::LastRound;
use crate::journal::round::{Home, Round};
use crate::journal::round_data::{self, DataRounds};
use crate::journal::round_file::{Beginning, RoundFile};

/// After a clean exit, only this many bytes beyond the last round of each file are searched for later rounds. Both the
/// last round and [`LastRound`] then say where the journal ends, and the rest of a grown file takes seconds to read.
const CLEAN_REACH: usize = 16 << 20;

/// The metadata of a disk after its last complete round.
#[derive(Debug)]
pub(crate) struct Folded {
    pub(crate) table: GroupTable,
    pub(crate) number: u64,
    /// Higher than the number of every round that was written, even in part.
    pub(crate) next: u64,
    pub(crate) marks: u64,
    /// Whether the last process exited cleanly. Then each mark is the last record that its group had.
    pub(crate) is_clean: bool,
    /// Whether both files of the journal hold only zeros.
    pub(crate) is_unused: bool,
    /// The rounds that contain data for segments.
    pub(crate) data: DataRounds,
}

/// A round that was read and not applied yet. Only the search for the next round shows whether it was durable.
struct Held {
    /// The position of its file among the files that are read.
    file: usize,
    round: Round,
    changes: Vec<Change>,
}

impl Folded {
    /// Reads all rounds of a disk. Its owner may run.
    pub(crate) fn of_disk(fs: &dyn Fs, dir: &Path, disk: DiskId) -> Result<Self, Unusable> {
        // This comes first, because the owner writes it last.
        let durable = LastRound::read(fs, dir, disk)?;
        Self::read(fs, dir, Some(disk), &[0, 1], durable)
    }

    /// Reads the checkpoint, and the rounds after it that are in these files of the journal. If `disk` is `None`, it
    /// accepts those of any disk. The rounds up to `durable` must be there.
    pub(crate) fn read(
        fs: &dyn Fs,
        dir: &Path,
        disk: Option<DiskId>,
        files: &[usize],
        durable: u64,
    ) -> Result<Self, Unusable> {
        let mut folded = Self::checkpoint(RoundFile::open(fs, dir, Home::Checkpoint)?, disk)?;
        let opened = files.iter().map(|&file| RoundFile::open(fs, dir, Home::Journal(file)));
        let mut journal = opened.collect::<Result<Vec<_>, _>>()?;
        let beginnings =
            journal.iter_mut().map(|file| file.beginning(disk)).collect::<Result<Vec<_>, _>>()?;

        // The first round of a disk goes into the first file, and only a round creates a group.
        if let [Beginning::Blank, second] = beginnings[..] {
            folded.is_unused = true;
            if !folded.table.groups.is_empty() || !matches!(second, Beginning::Blank) {
                return Err(journal[0].refuse(JournalError::Damaged));
            }
        }

        let mut held: Option<Held> = None;
        let mut reach = usize::MAX;
        for number in folded.number + 1.. {
            let is_first =
                |it: &Beginning| matches!(it, Beginning::Round(first) if first.head.number == number);
            let file = beginnings.iter().position(is_first).or(held.as_ref().map(|held| held.file));
            let Some(file) = file else { break };
            let Some((round, changes)) = journal[file].next(number, disk, reach)? else { break };

            reach = if round.head.is_clean && number == durable { CLEAN_REACH } else { usize::MAX };
            if let Some(before) = held.replace(Held { file, round, changes }) {
                folded.apply(&journal[before.file], &before.round, before.changes)?;
            }
        }

        journal.iter_mut().try_for_each(|file| file.search(reach))?;
        let newest = journal.iter().map(RoundFile::newest).max().unwrap_or(0);
        if let Some(Held { file, round, changes }) = held {
            // A durable round counts even without its data: the group then finds that its log is damaged.
            let is_durable = round.head.number < newest || round.head.number <= durable;
            let file = &mut journal[file];
            if is_durable || !round_data::split(fs, dir, file, &round, &changes)?.is_incomplete {
                folded.apply(file, &round, changes)?;
            }
        }

        if let Some(file) = journal.iter().find(|file| file.newest() > folded.number + 1) {
            return Err(file.refuse(JournalError::Damaged));
        }
        if folded.number < durable {
            let reason = JournalError::EndsEarly { expected: durable, found: folded.number };
            return Err(Unusable { path: dir.join(layout::JOURNAL), reason });
        }
        folded.next = folded.next.max(newest + 1);
        // A later round was begun.
        folded.is_clean &= folded.next == folded.number + 1;
        Ok(folded)
    }

    fn checkpoint(mut file: RoundFile<'_>, disk: Option<DiskId>) -> Result<Self, Unusable> {
        let found = match file.beginning(disk)? {
            Beginning::Round(first) => file.next(first.head.number, disk, usize::MAX)?,
            Beginning::Blank | Beginning::Torn => None,
        };
        let (round, changes) = found.ok_or_else(|| file.refuse(JournalError::Damaged))?;

        let mut folded = Self {
            table: GroupTable::default(),
            number: round.head.number,
            next: round.head.number + 1,
            marks: 0,
            is_clean: false,
            is_unused: false,
            data: DataRounds::default(),
        };
        folded.apply(&file, &round, changes)?;
        Ok(folded)
    }

    fn apply(&mut self, file: &RoundFile<'_>, round: &Round, changes: Vec<Change>) -> Result<(), Unusable> {
        for change in changes {
            self.table.apply(change).map_err(|_| file.refuse(JournalError::Damaged))?;
        }

        self.data.add(file.home(), round);
        self.number = round.head.number;
        self.marks = round.head.marks;
        self.is_clean = round.head.is_clean;
        Ok(())
    }
}
