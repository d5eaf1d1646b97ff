//! A simulated disk: its content, and the writes in flight.
//!
//! Writes finish in order. A crash keeps the writes that were reported, and perhaps the first records of the others. A write has
//! one record for term and vote, one for a cut, and one for each entry.
//!
//! A real disk can keep any subset of the unreported records instead. That makes no difference: all records of a group form a
//! chain (`docs/internals/formats/segment.md`), in which each one has the checksum of the one before it. So reading
//! ends at the first gap, and never continues behind it.

use std::collections::VecDeque;

use super::invariants::{Entries, EntryNo};
use super::log::Log;
use super::raft_core::{HardState, PersistToken};
use crate::core::knobs::Micros;

/// The durable content of a disk.
#[derive(Clone, Debug, Default)]
pub(crate) struct Image {
    pub(crate) hard_state: HardState,
    pub(crate) log: Log,
    /// The last entry in the snapshot; the root without one.
    pub(crate) snapshot: EntryNo,
    /// The commit index that the host has noted. It does not note every commit.
    pub(crate) committed: u32,
    /// The last entry before the disk lost the end of its log, while the log is in doubt.
    pub(crate) lost: Option<EntryNo>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Change {
    None,
    Append { cut: Option<u32>, last: EntryNo },
    Restart { base: EntryNo },
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Write {
    pub(crate) token: PersistToken,
    pub(crate) hard_state: Option<HardState>,
    pub(crate) change: Change,
    /// When it finishes, unless the disk stalls.
    pub(crate) done_at: Micros,
}

#[derive(Debug, Default)]
pub(crate) struct Disk {
    pub(crate) image: Image,
    pub(crate) writes: VecDeque<Write>,
    /// The last write that is done and not reported.
    pub(crate) unreported: Option<PersistToken>,
    /// The last write that was reported.
    pub(crate) reported: Option<PersistToken>,
    /// The disk is stalled until this time.
    pub(crate) stalled_until: Micros,
    /// The disk has no room for entries until this time.
    pub(crate) full_until: Micros,
    /// The time of the next scheduled end of a write.
    pub(crate) due: Option<Micros>,
}

impl Image {
    pub(crate) fn apply(&mut self, write: &Write, entries: &Entries) {
        if let Some(hard_state) = write.hard_state {
            self.hard_state = hard_state;
        }
        match write.change {
            Change::None => {}
            Change::Append { cut, last } => {
                if let Some(cut) = cut {
                    self.log.truncate(cut, entries);
                }
                if entries.index(last) > entries.index(self.log.last) {
                    self.log.last = last;
                }
            }
            Change::Restart { base } => self.log = Log::after(base),
        }
    }

    /// Applies the first records of a write: term and vote, then the cut, then the entries.
    fn apply_part(&mut self, write: &Write, records: u32, entries: &Entries) {
        let mut records = 0..records;
        if let Some(hard_state) = write.hard_state {
            if records.next().is_none() {
                return;
            }
            self.hard_state = hard_state;
        }
        match write.change {
            Change::Append { cut, last } => {
                if let Some(cut) = cut {
                    if records.next().is_none() {
                        return;
                    }
                    self.log.truncate(cut, entries);
                }
                let end = entries.index(self.log.last) + records.len() as u32;
                if entries.index(last) > entries.index(self.log.last) {
                    self.log.last = entries.ancestor(last, end);
                }
            }
            Change::Restart { base } if records.next().is_some() => self.log = Log::after(base),
            Change::Restart { .. } | Change::None => {}
        }
    }

    /// Whether an entry is in the log or the snapshot, or was there before the disk lost the end of the log.
    pub(crate) fn has_held(&self, no: EntryNo, entries: &Entries) -> bool {
        let holds = |log: EntryNo| entries.holds(log, no);
        holds(self.log.last) || holds(self.snapshot) || self.lost.is_some_and(holds)
    }
}

impl Disk {
    /// When the next write finishes.
    pub(crate) fn next_done(&self) -> Option<Micros> {
        let write = self.writes.front()?;
        let mut at = write.done_at.max(self.stalled_until);
        if !matches!(write.change, Change::None) {
            at = at.max(self.full_until);
        }
        Some(at)
    }

    /// The process dies. The first `kept` writes in flight survive, and the first `records` of the next one.
    pub(crate) fn crash(&mut self, kept: usize, records: u32, entries: &Entries) {
        let mut writes = std::mem::take(&mut self.writes);
        for write in writes.drain(..kept.min(writes.len())) {
            self.image.apply(&write, entries);
        }
        if let Some(write) = writes.front() {
            self.image.apply_part(write, records, entries);
        }
        writes.clear();
        self.writes = writes;
        self.unreported = None;
        self.reported = None;
        self.stalled_until = 0;
        self.full_until = 0;
        self.due = None;
    }
}

#[cfg(test)]
mod tests {
    use super::super::invariants::ROOT;
    use super::super::raft_core::{
        Configuration, DiskId, Effect, LogChange, Membership, NodeId, Options, Raft, ReplicaId, Restored,
        Term, Time,
    };
    use super::*;

    /// A disk with writes of this many entries each, from the only voter of a group, and all entries.
    fn disk(counts: &[u64]) -> (Disk, Entries) {
        let me = ReplicaId::new(NodeId::new(1), DiskId::new(1));
        let voters = Configuration::new([me]).unwrap();
        let mut raft = Raft::new(me, voters, Options::default(), Restored::default(), 1, Time::ZERO);
        raft.tick(Time::ZERO);
        let (mut entries, mut disk, mut last) = (Entries::new(Membership::none()), Disk::default(), ROOT);
        let mut proposals = counts.iter();
        loop {
            let Some(effect) = raft.poll_effect() else {
                match proposals.next() {
                    Some(count) => drop(raft.propose(*count)),
                    None => return (disk, entries),
                }
                continue;
            };
            let Effect::Persist(write) = effect else { continue };
            if let Some(hard_state) = write.hard_state {
                // The vote is durable at once, so that there is a leader.
                disk.image.hard_state = hard_state;
                raft.persisted(Time::ZERO, write.token);
                continue;
            }
            if let LogChange::Append { entries: range, .. } = &write.log {
                last = (0..range.len()).fold(last, |no, _| entries.add(no, 1, None));
            }
            let change = Change::Append { cut: None, last };
            disk.writes.push_back(Write { token: write.token, hard_state: None, change, done_at: 10 });
        }
    }

    #[test]
    fn a_crash_keeps_writes_in_order_and_perhaps_a_part_of_the_next() {
        // The first write is the first entry of the term.
        for (kept, part, last) in [(0, 0, 0), (1, 0, 1), (2, 0, 4), (2, 1, 5), (9, 0, 6)] {
            let (mut disk, entries) = disk(&[3, 2]);
            disk.crash(kept, part, &entries);
            assert_eq!(entries.index(disk.image.log.last), last, "{kept} writes and {part} entries");
            assert!(disk.writes.is_empty());
        }
    }

    #[test]
    fn a_torn_write_leaves_its_term_then_its_cut_then_its_entries() {
        let term = |disk: &Disk| disk.image.hard_state.term.as_u64();
        for (records, in_term, last) in [(0, 1, 4), (1, 2, 4), (2, 2, 2), (3, 2, 3), (4, 2, 4), (9, 2, 4)] {
            let (mut disk, mut entries) = disk(&[3]);
            let write = disk.writes[1];
            disk.crash(2, 0, &entries);
            let base = entries.ancestor(disk.image.log.last, 2);
            let last_new = (0..2).fold(base, |no, _| entries.add(no, 2, None));
            let hard_state = HardState { term: Term::new(2), vote: None };
            let change = Change::Append { cut: Some(2), last: last_new };
            disk.writes.push_back(Write { hard_state: Some(hard_state), change, ..write });
            disk.crash(0, records, &entries);
            assert_eq!(
                (term(&disk), entries.index(disk.image.log.last)),
                (in_term, last),
                "{records} records"
            );
            assert_eq!(
                disk.image.log.at(3, &entries) == Some(entries.ancestor(last_new, 3)),
                records > 2,
                "{records} records"
            );
        }
    }

    #[test]
    fn a_stalled_disk_finishes_nothing_and_a_full_one_no_entries() {
        let (mut disk, _) = disk(&[1]);
        assert_eq!(disk.next_done(), Some(10));
        disk.full_until = 30;
        assert_eq!(disk.next_done(), Some(30));
        disk.writes[0].change = Change::None;
        assert_eq!(disk.next_done(), Some(10), "a vote has room");
        disk.stalled_until = 20;
        assert_eq!(disk.next_done(), Some(20));
    }

    #[test]
    fn an_entry_that_was_lost_or_is_in_the_snapshot_has_been_held() {
        let (mut disk, entries) = disk(&[3]);
        disk.crash(9, 0, &entries);
        let last = disk.image.log.last;
        assert!(disk.image.has_held(last, &entries));
        disk.image.log.truncate(2, &entries);
        assert!(!disk.image.has_held(last, &entries));
        disk.image.lost = Some(last);
        assert!(disk.image.has_held(last, &entries));
        (disk.image.lost, disk.image.snapshot) = (None, last);
        assert!(disk.image.has_held(last, &entries));
    }
}
