//! A log as a node has it: its last entry, and the entry up to which it was compacted.

use super::invariants::{Entries, EntryNo};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Log {
    /// The entry before the first one that the log still has.
    pub(crate) base: EntryNo,
    /// The last entry; the same as `base` when the log is empty.
    pub(crate) last: EntryNo,
}

impl Log {
    /// An empty log that begins after an entry.
    pub(crate) fn after(base: EntryNo) -> Self {
        Self { base, last: base }
    }

    /// The entry at an index that is neither compacted nor beyond the end. The last compacted one still counts.
    pub(crate) fn at(&self, index: u32, entries: &Entries) -> Option<EntryNo> {
        let is_there = (entries.index(self.base)..=entries.index(self.last)).contains(&index);
        is_there.then(|| entries.ancestor(self.last, index))
    }

    /// Drops the entries after an index.
    pub(crate) fn truncate(&mut self, index: u32, entries: &Entries) {
        self.last = entries.ancestor(self.last, index.max(entries.index(self.base)));
    }

    /// Drops the entries up to an index, inclusive, if they are there.
    pub(crate) fn compact(&mut self, index: u32, entries: &Entries) {
        if let Some(base) = self.at(index, entries) {
            self.base = base;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::invariants::ROOT;
    use super::super::raft_core::Membership;
    use super::*;

    #[test]
    fn a_log_has_the_entries_between_its_base_and_its_end() {
        let mut entries = Entries::new(Membership::none());
        let trunk = (0..10).fold(ROOT, |no, _| entries.add(no, 1, None));
        let mut log = Log { base: ROOT, last: trunk };
        log.truncate(6, &entries);
        log.last = entries.add(log.last, 3, None);
        log.compact(2, &entries);
        assert_eq!(entries.index(log.base), 2);
        let at = [1, 2, 7, 8].map(|index| log.at(index, &entries));
        assert_eq!(at, [None, Some(log.base), Some(log.last), None]);
        log.truncate(1, &entries);
        assert_eq!(log, Log::after(log.base), "what is compacted stays");
    }
}
