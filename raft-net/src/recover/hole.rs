//! Finds damage in the middle of the root group's log. To open a log reads only its end.

use std::path::Path;

use raft_core::{GroupId, LogId};
use raft_wal::{CrcState, Entry, Fs, GroupState, InspectError, dump};

/// Damaged entries after the newest intact snapshot. The only replica of a group would stop there.
pub(super) struct Hole {
    /// The last entry before the first damaged one.
    pub(super) before: LogId,
    /// The intact entries after that. More than one stretch may be missing between them.
    later: Vec<Entry>,
}

impl Hole {
    /// Reads the log of `root` in `dir` after the entry `before`. Entries before the start of the log count as damaged.
    pub(super) fn find(
        fs: &dyn Fs,
        dir: &Path,
        root: &GroupState,
        before: LogId,
    ) -> Result<Option<Self>, InspectError> {
        let mut hole = Self { before, later: Vec::new() };
        // What follows a file that cannot be read counts as damaged.
        for entry in dump(fs, dir, GroupId::ROOT)?.map_while(Result::ok) {
            let id = LogId::new(entry.term, entry.index);
            if entry.crc == CrcState::Bad || id <= hole.before || !root.runs.contains(id) {
                continue;
            }
            if id.index == hole.before.index.next() {
                hole.before = id;
            } else {
                hole.later.push(Entry { id, kind: entry.kind, payload: entry.payload.into() });
            }
        }
        Ok((hole.before < root.runs.last_id()).then_some(hole))
    }

    /// The intact entries that follow `last` without a gap.
    pub(super) fn entries_after(self, last: LogId) -> impl Iterator<Item = Entry> {
        let later = self.later.into_iter().filter(move |entry| entry.id > last);
        later
            .zip(1..)
            .map_while(move |(entry, nth)| (entry.id.index == last.index.plus(nth)).then_some(entry))
    }
}
