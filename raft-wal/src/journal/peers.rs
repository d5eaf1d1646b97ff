//! The marks that other disks have reported.
//!
//! The marks of a disk ([`crate::Wal::marks`]) only rise. If a disk reports fewer than before, an operator has restored
//! an older copy of it. At most [`MAX_PEERS`] disks are remembered, above all those with `u64::MAX` marks, which an operator
//! has given up. They must not come back, and are never heard from.

use std::collections::BTreeMap;

use raft_core::DiskId;

/// How many disks are remembered. A further one replaces the disk that was heard from longest ago and was not given up.
pub(crate) const MAX_PEERS: usize = 4096;

#[derive(Clone, Copy, Debug)]
struct Heard {
    marks: u64,
    /// The number of the [`Peers::note`] call that reported them.
    at: u64,
}

/// The highest marks that each disk has reported.
#[derive(Clone, Debug, Default)]
pub(crate) struct Peers {
    heard: BTreeMap<DiskId, Heard>,
    notes: u64,
}

impl Peers {
    /// Remembers the marks of a disk. Returns whether they are new.
    pub(crate) fn note(&mut self, disk: DiskId, marks: u64) -> bool {
        self.notes += 1;
        let at = self.notes;
        if let Some(heard) = self.heard.get_mut(&disk) {
            heard.at = at;
            let is_more = marks > heard.marks;
            heard.marks = heard.marks.max(marks);
            return is_more;
        }
        if self.heard.len() >= MAX_PEERS {
            let age = |(_, heard): &(&DiskId, &Heard)| (heard.marks == u64::MAX, heard.at);
            let oldest = self.heard.iter().min_by_key(age).map(|(disk, _)| *disk);
            oldest.map(|disk| self.heard.remove(&disk));
        }
        self.heard.insert(disk, Heard { marks, at });
        true
    }

    /// All disks with their marks, the one heard from longest ago first. To pass them to [`Peers::note`] in this order
    /// restores the state.
    pub(crate) fn by_age(&self) -> impl Iterator<Item = (DiskId, u64)> {
        let mut all: Vec<(u64, DiskId, u64)> =
            self.heard.iter().map(|(disk, heard)| (heard.at, *disk, heard.marks)).collect();
        all.sort_unstable();
        all.into_iter().map(|(_, disk, marks)| (disk, marks))
    }

    pub(crate) fn marks(&self, disk: DiskId) -> Option<u64> {
        self.heard.get(&disk).map(|heard| heard.marks)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn remembered_marks_never_fall() {
        let mut peers = Peers::default();
        assert!(peers.note(DiskId::new(1), 5));
        assert!(!peers.note(DiskId::new(1), 4));
        assert!(!peers.note(DiskId::new(1), 5));
        assert_eq!(peers.marks(DiskId::new(1)), Some(5));
        assert!(peers.note(DiskId::new(1), 6));
        assert_eq!((peers.marks(DiskId::new(1)), peers.marks(DiskId::new(2))), (Some(6), None));
    }

    #[test]
    fn a_new_disk_replaces_the_one_heard_from_longest_ago() {
        let mut peers = Peers::default();
        let given_up = DiskId::new(u128::MAX - 1);
        peers.note(given_up, u64::MAX);
        for disk in 1..MAX_PEERS as u128 {
            peers.note(DiskId::new(disk), 1);
        }
        peers.note(DiskId::new(1), 1);
        peers.note(DiskId::new(u128::MAX), 1);
        assert_eq!(peers.heard.len(), MAX_PEERS);
        assert_eq!((peers.marks(DiskId::new(1)), peers.marks(DiskId::new(2))), (Some(1), None));
        assert_eq!(peers.marks(given_up), Some(u64::MAX));
    }
}
