//! Reads the checkpoint and the rounds after it, and applies their changes.
//!
//! A round is written only when the one before it is durable. So an intact header shows that all rounds with lower
//! numbers were durable, even if they cannot be read any more. A last round that is incomplete was a torn write, unless
//! [`LastRound`] names it.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use raft_core::DiskId;

use crate::disk::fs::Fs;
use crate::disk::layout;
use crate::error::{JournalError, Unusable};
use crate::journal::group_meta::Change;
use crate::journal::group_table::GroupTable;
use crate::journal::last_round::LastRound;
use crate::journal::redo::{self, SegmentData};
use crate::journal::round::{self, Home, Round, VERSION};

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
    /// The data in the rounds, oldest first, for segments that the table still names.
    pub(crate) data: Vec<SegmentData>,
}

/// A file with rounds.
struct Source<'a> {
    fs: &'a dyn Fs,
    dir: &'a Path,
    /// `None` accepts the rounds of any disk.
    disk: Option<DiskId>,
    home: Home,
    bytes: Vec<u8>,
}

impl Source<'_> {
    fn is_blank(&self) -> bool {
        self.bytes.chunks(round::BLOCK).all(|block| *block == [0; round::BLOCK][..block.len()])
    }

    /// Whether other bytes than zeros fill the whole file. One torn round can fill a small file, so that does not count.
    fn is_overwritten(&self) -> bool {
        let is_written = |block: &[u8]| block.iter().any(|byte| *byte != 0);
        self.bytes.len() >= 1 << 20 && self.bytes.chunks(round::BLOCK).all(is_written)
    }

    /// Refuses a file that has taken the place of this one, or garbage. It would look like a journal without new rounds.
    fn check_origin(&self) -> Result<(), JournalError> {
        let first_as = |home| round::all(&self.bytes, home, 0).next();
        match (first_as(self.home), self.disk) {
            (Some(round), Some(expected)) if round.version == VERSION && round.head.disk != expected => {
                Err(JournalError::OtherDisk { expected, found: round.head.disk })
            }
            (None, _) if (0..2).any(|file| first_as(Home::Journal(file)).is_some()) => {
                Err(JournalError::Damaged)
            }
            (None, _) if self.is_overwritten() => Err(JournalError::Damaged),
            _ => Ok(()),
        }
    }
}

impl Folded {
    /// Reads all rounds of a disk, with their data. Its owner may run.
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
        let refuse = |home| {
            let path = match home {
                Home::Checkpoint => dir.join(layout::CHECKPOINT),
                Home::Journal(file) => layout::journal_path(dir, file).to_path_buf(),
            };
            |reason| Unusable { path, reason }
        };
        let open = |home, path: &Path| {
            let bytes = read(fs, path).map_err(refuse(home))?;
            Ok(Source { fs, dir, disk, home, bytes })
        };
        let checkpoint = open(Home::Checkpoint, &dir.join(layout::CHECKPOINT))?;
        let mut folded = Self::checkpoint(&checkpoint).map_err(refuse(Home::Checkpoint))?;
        let journal: Vec<Source<'_>> = files
            .iter()
            .map(|&file| open(Home::Journal(file), &layout::journal_path(dir, file)))
            .collect::<Result<_, _>>()?;

        for file in &journal {
            file.check_origin().map_err(refuse(file.home))?;
        }
        if let [first, second] = &journal[..] {
            // The first round of a disk goes into the first file, and only a round creates a group.
            folded.is_unused = first.is_blank();
            if folded.is_unused && !(folded.table.groups.is_empty() && second.is_blank()) {
                return Err(refuse(first.home)(JournalError::Damaged));
            }
        }

        let newest = |file: &Source<'_>| {
            round::all(&file.bytes, file.home, 0).map(|round| round.head.number).max().unwrap_or(0)
        };
        let last = journal.iter().map(newest).max().unwrap_or(0);
        let mut rounds = BTreeMap::new();
        for file in &journal {
            let after = folded.number;
            let later = in_sequence(&file.bytes, file.home).filter(|round| round.head.number > after);
            rounds.extend(later.map(|round| (round.head.number, (round, file))));
        }
        while let Some((round, file)) = rounds.remove(&(folded.number + 1)) {
            let is_durable = round.head.number < last || round.head.number <= durable;
            if !folded.apply(&round, file, is_durable).map_err(refuse(file.home))? {
                break;
            }
        }
        for file in &journal {
            let newest = newest(file);
            if newest > folded.number + 1 {
                return Err(refuse(file.home)(JournalError::Damaged));
            }
            folded.next = folded.next.max(newest + 1);
        }
        if folded.number < durable {
            let reason = JournalError::EndsEarly { expected: durable, found: folded.number };
            return Err(Unusable { path: dir.join(layout::JOURNAL), reason });
        }
        // A later round was begun.
        folded.is_clean &= folded.next == folded.number + 1;
        let table = &folded.table;
        folded.data.retain(|data| table.names(data.group, data.life, data.segment));
        Ok(folded)
    }

    fn checkpoint(file: &Source<'_>) -> Result<Self, JournalError> {
        let round = round::at(&file.bytes, Home::Checkpoint, 0).ok_or(JournalError::Damaged)?;
        let (table, number) = (GroupTable::default(), round.head.number);
        let mut folded = Self {
            table,
            number,
            next: number + 1,
            marks: 0,
            is_clean: false,
            is_unused: false,
            data: Vec::new(),
        };
        if folded.apply(&round, file, true)? { Ok(folded) } else { Err(JournalError::Damaged) }
    }

    /// Applies the changes of a round. Returns `false` if it is incomplete. If it was durable, it counts without its
    /// data: the group then finds that its log is damaged.
    fn apply(&mut self, round: &Round, file: &Source<'_>, is_durable: bool) -> Result<bool, JournalError> {
        if round.version != VERSION {
            return Err(JournalError::Version { expected: VERSION, found: round.version });
        }
        if let Some(expected) = file.disk.filter(|disk| *disk != round.head.disk) {
            return Err(JournalError::OtherDisk { expected, found: round.head.disk });
        }
        let Some(bytes) = round.changes(&file.bytes) else { return Ok(false) };
        let mut changes = Vec::new();
        let mut rest = &bytes[..];
        while !rest.is_empty() {
            // The CRC is correct, so this is not a torn write.
            changes.push(Change::decode(&mut rest).ok_or(JournalError::Damaged)?);
        }
        let data = redo::data_of(file.fs, file.dir, &changes, round.data(&file.bytes))?;
        if data.is_incomplete && !is_durable {
            return Ok(false);
        }
        self.data.extend(data.intact);
        for change in changes {
            self.table.apply(change).map_err(|_| JournalError::Damaged)?;
        }
        (self.number, self.marks, self.is_clean) = (round.head.number, round.head.marks, round.head.is_clean);
        Ok(true)
    }
}

fn read(fs: &dyn Fs, path: &Path) -> Result<Vec<u8>, JournalError> {
    let read = fs.len(path).and_then(|len| fs.read_at(path, 0, usize::try_from(len).unwrap_or(usize::MAX)));
    read.map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => JournalError::Missing,
        _ => error.into(),
    })
}

/// The rounds from the start of a file on, as long as their numbers rise by one. Older rounds follow them.
fn in_sequence(file: &[u8], home: Home) -> impl Iterator<Item = Round> {
    let next = move |round: &Round| {
        round::at(file, home, round.end).filter(|next| next.head.number == round.head.number + 1)
    };
    std::iter::successors(round::at(file, home, 0), next)
}
