//! The root group: which shards exist, and which nodes should host them.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::{GroupId, LogId, NodeId};
use raft_net::StateMachine;
use serde::{Deserialize, Serialize};

/// The group of the shard whose first key is `start`. Shards never merge, so no id is used twice.
pub(crate) fn group_of(start: u32) -> GroupId {
    GroupId::new(start, 1)
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Map {
    /// Each shard, by its first key.
    pub(crate) shards: BTreeMap<u32, Placement>,
    /// The id of the backup that this cluster began with.
    backup: Option<u64>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Placement {
    /// The only node that may found the group. With two founders, a shard could have two histories.
    pub(crate) founder: NodeId,
    /// The nodes that should open the group. The group's own log decides which of them vote.
    pub(crate) hosts: BTreeSet<NodeId>,
    pub(crate) stage: Stage,
}

/// How far the founder has come. After an interruption, the founder continues from this stage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Stage {
    /// The keys are still in a backup.
    Restoring,
    /// The keys are still in the shard `parent`. The first shard has no parent.
    Splitting { parent: Option<u32> },
    /// The group serves its keys, and the parent still stores a copy.
    Founded { parent: Option<u32> },
    /// Nothing is left to do.
    Ready,
}

/// Each change is safe to repeat.
#[derive(Serialize, Deserialize)]
pub(crate) enum Change {
    BeginSplit { start: u32, founder: NodeId },
    BeginRestore { backup: u64, starts: Vec<u32>, founder: NodeId },
    MarkFounded(u32),
    MarkReady(u32),
    AddHost(u32, NodeId),
    RemoveHost(u32, NodeId),
}

impl Placement {
    fn new(founder: NodeId, stage: Stage) -> Self {
        Self { founder, hosts: BTreeSet::from([founder]), stage }
    }

    /// Until the group is founded, it gets no requests, and no node may join it.
    pub(crate) fn is_founded(&self) -> bool {
        matches!(self.stage, Stage::Founded { .. } | Stage::Ready)
    }
}

impl Map {
    /// The shard to ask for a key. The answer may be out of date, so the shard checks the key again.
    pub(crate) fn shard_of(&self, key: u32) -> Option<u32> {
        self.shards.range(..=key).rfind(|(_, shard)| shard.is_founded()).map(|(start, _)| *start)
    }

    /// The shards that a node needs: those that it hosts, and those that it is splitting.
    pub(crate) fn needed_by(&self, node: NodeId) -> BTreeSet<u32> {
        let mut needed = BTreeSet::new();
        for (start, shard) in &self.shards {
            if shard.hosts.contains(&node) {
                needed.insert(*start);
            }
            if let Stage::Splitting { parent } = shard.stage
                && shard.founder == node
            {
                needed.extend(parent);
            }
        }
        needed
    }

    fn begin_split(&mut self, start: u32, founder: NodeId) -> Result<(), String> {
        if let Some(shard) = self.shards.get(&start) {
            return match shard.stage {
                Stage::Restoring => Err(format!("shard {start} is being restored")),
                Stage::Splitting { .. } if shard.founder != founder => {
                    Err(format!("node {} has begun this split, and will finish it", shard.founder))
                }
                _ => Ok(()),
            };
        }

        let before = self.shards.range(..start).next_back();
        let after = self.shards.range(start..).next();
        if before.is_none() && start > 0 {
            return Err("there is no shard yet: split 0".into());
        }

        // A shard splits at one key at a time. Otherwise the keys could leave the parent that the map has recorded.
        if let Some((other, _)) = before.into_iter().chain(after).find(|(_, shard)| !shard.is_founded()) {
            return Err(format!("the neighbouring shard {other} is not founded yet: try again"));
        }

        let parent = before.map(|(parent, _)| *parent);
        self.shards.insert(start, Placement::new(founder, Stage::Splitting { parent }));
        Ok(())
    }

    fn begin_restore(&mut self, backup: u64, starts: Vec<u32>, founder: NodeId) -> Result<(), String> {
        if self.shards.is_empty() {
            let placement = Placement::new(founder, Stage::Restoring);
            self.shards = starts.into_iter().map(|start| (start, placement.clone())).collect();
            self.backup = Some(backup);
        }

        let is_foreign = |shard: &&Placement| shard.stage == Stage::Restoring && shard.founder != founder;
        if self.backup != Some(backup) {
            Err("this cluster already has other shards: restore into a new cluster".into())
        } else if let Some(shard) = self.shards.values().find(is_foreign) {
            Err(format!("node {} has begun this restore: repeat the command on that node", shard.founder))
        } else {
            Ok(())
        }
    }

    fn founded(&mut self, start: u32) -> Result<&mut Placement, String> {
        let shard = self.shards.get_mut(&start).filter(|shard| shard.is_founded());
        shard.ok_or_else(|| format!("no shard begins at key {start}"))
    }
}

impl StateMachine for Map {
    type Command = Change;
    type Answer = Result<(), String>;

    fn apply(&mut self, _: LogId, change: Change) -> Self::Answer {
        match change {
            Change::BeginSplit { start, founder } => self.begin_split(start, founder)?,
            Change::BeginRestore { backup, starts, founder } => {
                self.begin_restore(backup, starts, founder)?
            }
            Change::MarkFounded(start) => {
                if let Some(shard) = self.shards.get_mut(&start) {
                    shard.stage = match shard.stage {
                        Stage::Restoring => Stage::Ready,
                        Stage::Splitting { parent } => Stage::Founded { parent },
                        later => later,
                    };
                }
            }
            Change::MarkReady(start) => self.founded(start)?.stage = Stage::Ready,
            Change::AddHost(start, node) => {
                self.founded(start)?.hosts.insert(node);
            }
            Change::RemoveHost(start, node) => {
                self.founded(start)?.hosts.remove(&node);
            }
        }
        Ok(())
    }
}
