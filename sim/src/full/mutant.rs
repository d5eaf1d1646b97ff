//! Known bugs of the full tier. The simulator must find them.
//!
//! Most are lies of the simulated host about its disk, some of them in `host/files.rs`. Others are in the applications
//! (`app`). The node and its log are unchanged.

mod catalog;

use std::path::Path;

use raft_core::{DiskId, GroupId, HardState};
use raft_wal::DiskRequest;
use raft_wal::Lanes;
use raft_wal::frame::{FRAME_HEADER_LEN, FrameHeader, SEGMENT_HEADER_LEN, Seed};

pub use self::catalog::Mutant;
use crate::full::journal;

impl Mutant {
    /// Whether the host reports a round with these requests before it is done.
    pub(crate) fn lies_about(self, disk: DiskId, requests: &[DiskRequest]) -> bool {
        if self != Self::VoteSentBeforeFsync && self != Self::AcknowledgedBeforeFsync {
            return false;
        }
        requests.iter().any(|request| match request {
            DiskRequest::Write { path, offset, data } => {
                let bytes = data.concat();
                if is_journal(path) {
                    return is_lied_about(self, &bytes);
                }
                let seed = seed_of(disk, path).filter(|_| self == Self::AcknowledgedBeforeFsync);
                seed.is_some_and(|seed| has_entry(seed, *offset as usize, &bytes))
            }
            _ => false,
        })
    }

    /// Leaves out or postpones syncs of a flush that must come before its journal.
    pub(crate) fn arrange(self, requests: &mut Vec<DiskRequest>) {
        match self {
            Self::DirectoryNotSynced => {
                requests.retain(|request| !matches!(request, DiskRequest::SyncDir { .. }))
            }
            Self::RowBeforeData => requests.sort_by_key(
                |request| matches!(request, DiskRequest::SyncData { path } if !is_journal(path)),
            ),
            Self::JournalBeforeLane => {
                let mut flush = Lanes::of(std::mem::take(requests));
                flush.after.extend(flush.lanes.drain(..).flatten());
                *requests = flush.interleave(|_| 0);
            }
            _ => {}
        }
    }
}

fn is_journal(path: &Path) -> bool {
    path.parent().is_some_and(|dir| dir.ends_with("journal"))
}

/// Whether a round of the journal has a vote or an entry.
fn is_lied_about(mutant: Mutant, round: &[u8]) -> bool {
    let mut is_found = false;
    journal::round(round, |change| {
        is_found |= match mutant {
            Mutant::VoteSentBeforeFsync => {
                matches!(change, journal::Change::HardState(_, HardState { vote: Some(_), .. }))
            }
            _ => change.has_entries(),
        };
    });
    is_found
}

fn has_entry(seed: Seed, start: usize, bytes: &[u8]) -> bool {
    let mut at = if start == 0 { SEGMENT_HEADER_LEN } else { 0 };
    let mut is_found = false;
    while let Some(Ok(header)) = bytes.get(at..).map(|b| FrameHeader::decode(b, seed, (start + at) as u64)) {
        at += FRAME_HEADER_LEN + header.payload_len as usize;
        is_found = true;
    }
    is_found
}

/// The seed of the checksums in the segment `.../groups/<group>.<life>/<number>.seg`; `None` for other files.
fn seed_of(disk: DiskId, path: &Path) -> Option<Seed> {
    let number = path.file_name()?.to_str()?.strip_suffix(".seg")?.parse().ok()?;
    let (group, life) = path.parent()?.file_name()?.to_str()?.split_once('.')?;
    let group = GroupId::from_u64(u64::from_str_radix(group, 16).ok()?);
    Some(Seed::new(disk, group, life.parse().ok()?, number))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bytes::Bytes;
    use raft_core::{Configuration, LogId, LogIndex, NodeId, ReplicaId, Term};
    use raft_wal::{Entry, EntryKind, Fs, Options, Payload, Wal};

    use super::*;
    use crate::full::disk::SimDisk;

    #[test]
    fn the_host_lies_about_a_round_by_its_content() {
        let (disk, id, group) = (SimDisk::new(), DiskId::new(4), GroupId::new(1, 1));
        let options = Options { format_as: Some(id), ..Options::default() };
        let (mut wal, _) = Wal::open(Arc::new(disk.clone()), Path::new("/wal"), options).unwrap();
        let mut lies = |fill: &mut dyn FnMut(&mut raft_wal::Batch)| {
            let mut batch = wal.batch();
            fill(&mut batch);
            wal.submit(batch).unwrap();
            let flush = wal.flush().unwrap();
            flush.requests.iter().for_each(|request| disk.execute(request).unwrap());
            wal.completed(flush.round);
            [Mutant::VoteSentBeforeFsync, Mutant::AcknowledgedBeforeFsync]
                .map(|mutant| mutant.lies_about(id, &flush.requests))
        };
        let vote = Some(ReplicaId::new(NodeId::new(1), id));
        let entry_id = LogId::new(Term::new(1), LogIndex::new(1));
        let entry = Entry { id: entry_id, kind: EntryKind::Noop, payload: Payload::default() };
        assert_eq!(lies(&mut |b| b.create(group, &Configuration::none(), Bytes::new())), [false, false]);
        assert_eq!(
            lies(&mut |b| b.hard_state(group, HardState { term: Term::new(1), vote: None })),
            [false, false]
        );
        assert_eq!(lies(&mut |b| b.hard_state(group, HardState { term: Term::new(1), vote })), [true, false]);
        assert_eq!(lies(&mut |b| b.append(group, entry.clone())), [false, true]);
    }

    #[test]
    fn a_disk_that_forgets_removed_groups_writes_a_checkpoint_that_opens() {
        let (disk, group) = (SimDisk::new(), GroupId::new(1, 1));
        let open =
            |options: Options| Wal::open(Arc::new(disk.clone()), Path::new("/wal"), options).unwrap().0;
        let mut wal = open(Options { format_as: Some(DiskId::new(4)), ..Options::default() });
        let mut batch = wal.batch();
        for number in 1..=200 {
            batch.create(GroupId::new(number, 1), &Configuration::none(), Bytes::new());
        }
        batch.hard_state(group, HardState { term: Term::new(5), vote: None });
        batch.remove(group);
        wal.submit(batch).unwrap();
        wal.flush().unwrap().requests.iter().for_each(|request| disk.execute(request).unwrap());
        drop(wal);
        drop(open(Options::default()));
        disk.tamper(Path::new("/wal/checkpoint"), |file| {
            *file = journal::forget_removed(file).expect("a whole checkpoint");
        });
        let mut wal = open(Options::default());
        assert_eq!(wal.groups().count(), 199);
        let mut batch = wal.batch();
        batch.create(group, &Configuration::none(), Bytes::new());
        wal.submit(batch).unwrap();
        assert_eq!(wal.hard_state(group), Some(HardState::default()), "it knew term 5");
    }
}
