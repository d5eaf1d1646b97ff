//! The metadata of all groups of a disk, and what it knows of other disks.

use std::collections::BTreeMap;

use raft_core::{GroupId, LogId};

use crate::disk::fs::Birth;
use crate::journal::group_meta::{Change, GroupMeta};
use crate::journal::peers::Peers;
use crate::segment::part::{LogPart, Mark};

/// The result of all changes so far.
#[derive(Clone, Debug, Default)]
pub(crate) struct GroupTable {
    pub(crate) groups: BTreeMap<GroupId, GroupMeta>,
    pub(crate) peers: Peers,
    /// The `LOCK` file of the directory.
    pub(crate) lock: Option<Birth>,
    /// The boot id of the machine when the log was opened last.
    pub(crate) boot: Option<u128>,
}

/// A change that cannot follow the ones before it. No version of this program writes one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Impossible;

impl GroupTable {
    pub(crate) fn apply(&mut self, change: Change) -> Result<(), Impossible> {
        match change {
            Change::GroupMeta(group, meta) => {
                // Otherwise an opening would delete the state with which the log starts.
                let start = meta.log.entries.before();
                let has_start = start == LogId::ZERO || meta.states.first().is_some_and(|s| s.last == start);
                if !has_start || !meta.log.is_whole() {
                    return Err(Impossible);
                }
                self.groups.insert(group, *meta);
            }
            Change::HardState(group, hard_state) => self.meta(group)?.hard_state = hard_state,
            Change::Doubt(group, doubt) => self.meta(group)?.doubt = doubt,
            Change::Log(group, life, part, _) => {
                if let Some(meta) = self.present(group, life)? {
                    if !meta.log.entries.contains(part.entries.before()) {
                        return Err(Impossible);
                    }
                    meta.log.extend(part);
                    if !meta.log.is_whole() {
                        return Err(Impossible);
                    }
                }
            }
            Change::State(group, life, state) => {
                if let Some(meta) = self.present(group, life)? {
                    meta.states.push(state);
                }
            }
            Change::Start(group, life, start) => {
                if let Some(meta) = self.present(group, life)? {
                    meta.states.retain(|state| state.last >= start);
                    if !meta.log.entries.contains(start) || meta.states.first().map(|s| s.last) != Some(start)
                    {
                        return Err(Impossible);
                    }
                    meta.log.start_after(start);
                }
            }
            Change::Restart(group, life, state) => {
                let meta = self.meta(group)?;
                meta.log = LogPart::after(state.last, Mark::default());
                (meta.life, meta.states) = (life, vec![state]);
            }
            Change::Mended(group, life, old, new, mark) => {
                if let Some(meta) = self.present(group, life)? {
                    meta.log.replace_segment(old, new, mark);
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
        let meta = self.groups.get(&group).filter(|meta| meta.life == life && meta.genesis.is_some());
        meta.is_some_and(|meta| meta.log.segments.iter().any(|known| known.number == segment))
    }

    fn meta(&mut self, group: GroupId) -> Result<&mut GroupMeta, Impossible> {
        self.groups.get_mut(&group).ok_or(Impossible)
    }

    /// The metadata of a group, unless that life of it has ended since the change was written.
    fn present(&mut self, group: GroupId, life: u32) -> Result<Option<&mut GroupMeta>, Impossible> {
        Ok(Some(self.meta(group)?).filter(|meta| meta.life == life && meta.genesis.is_some()))
    }

    /// The changes that produce this table from an empty one.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        let groups =
            self.groups.iter().map(|(group, meta)| Change::GroupMeta(*group, Box::new(meta.clone())));
        let peers = self.peers.by_age().map(|(disk, marks)| Change::Peer(disk, marks));
        let machine = self.lock.map(Change::Lock).into_iter().chain(self.boot.map(Change::Boot));
        groups.chain(peers).chain(machine).for_each(|change| change.encode(&mut out));
        out
    }
}
