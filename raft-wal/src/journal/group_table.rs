//! All rows of a disk, and what it knows of other disks.

use std::collections::BTreeMap;

use raft_core::{GroupId, LogId};

use crate::disk::fs::Birth;
use crate::journal::group_meta::{Change, Row};
use crate::journal::peers::Peers;
use crate::segment::part::{LogPart, Mark};

/// The result of all changes so far.
#[derive(Clone, Debug, Default)]
pub(crate) struct Table {
    pub(crate) groups: BTreeMap<GroupId, Row>,
    pub(crate) peers: Peers,
    /// The `LOCK` file of the directory.
    pub(crate) lock: Option<Birth>,
    /// The boot id of the machine when the log was opened last.
    pub(crate) boot: Option<u128>,
}

/// A change that cannot follow the ones before it. No version of this program writes one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Impossible;

impl Table {
    pub(crate) fn apply(&mut self, change: Change) -> Result<(), Impossible> {
        match change {
            Change::Row(group, row) => {
                // Otherwise an opening would delete the state with which the log starts.
                let start = row.log.entries.before();
                let has_start = start == LogId::ZERO || row.states.first().is_some_and(|s| s.last == start);
                if !has_start || !row.log.is_whole() {
                    return Err(Impossible);
                }
                self.groups.insert(group, *row);
            }
            Change::HardState(group, hard_state) => self.row(group)?.hard_state = hard_state,
            Change::Doubt(group, doubt) => self.row(group)?.doubt = doubt,
            Change::Log(group, life, part, _) => {
                if let Some(row) = self.present(group, life)? {
                    if !row.log.entries.contains(part.entries.before()) {
                        return Err(Impossible);
                    }
                    row.log.extend(part);
                    if !row.log.is_whole() {
                        return Err(Impossible);
                    }
                }
            }
            Change::State(group, life, state) => {
                if let Some(row) = self.present(group, life)? {
                    row.states.push(state);
                }
            }
            Change::Start(group, life, start) => {
                if let Some(row) = self.present(group, life)? {
                    row.states.retain(|state| state.last >= start);
                    if !row.log.entries.contains(start) || row.states.first().map(|s| s.last) != Some(start) {
                        return Err(Impossible);
                    }
                    row.log.start_after(start);
                }
            }
            Change::Restart(group, life, state) => {
                let row = self.row(group)?;
                row.log = LogPart::after(state.last, Mark::default());
                (row.life, row.states) = (life, vec![state]);
            }
            Change::Mended(group, life, old, new, mark) => {
                if let Some(row) = self.present(group, life)? {
                    row.log.replace_segment(old, new, mark);
                }
            }
            Change::Peer(disk, marks) => drop(self.peers.note(disk, marks)),
            Change::Lock(birth) => self.lock = Some(birth),
            Change::Boot(boot) => self.boot = Some(boot),
        }
        Ok(())
    }

    /// Whether a segment counts.
    pub(crate) fn names(&self, group: GroupId, life: u32, segment: u64) -> bool {
        let row = self.groups.get(&group).filter(|row| row.life == life && row.genesis.is_some());
        row.is_some_and(|row| row.log.segments.iter().any(|known| known.number == segment))
    }

    fn row(&mut self, group: GroupId) -> Result<&mut Row, Impossible> {
        self.groups.get_mut(&group).ok_or(Impossible)
    }

    /// The row of a group, unless that life of it has ended since the change was written.
    fn present(&mut self, group: GroupId, life: u32) -> Result<Option<&mut Row>, Impossible> {
        Ok(Some(self.row(group)?).filter(|row| row.life == life && row.genesis.is_some()))
    }

    /// The changes that produce this table from an empty one.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        let rows = self.groups.iter().map(|(group, row)| Change::Row(*group, Box::new(row.clone())));
        let peers = self.peers.by_age().map(|(disk, marks)| Change::Peer(disk, marks));
        let machine = self.lock.map(Change::Lock).into_iter().chain(self.boot.map(Change::Boot));
        rows.chain(peers).chain(machine).for_each(|change| change.encode(&mut out));
        out
    }
}
