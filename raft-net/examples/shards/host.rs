//! The replicas on this node: opens them, moves them here, and drops them.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_core::{Configuration, NodeId};
use raft_net::{Group, NodeHandle, OpenGroupError, Refusal, Release, RequestError};

use crate::Result;
use crate::map::{Change, Map, group_of};
use crate::shard::Shard;

/// How long a replica may take to copy a shard.
const COPY_TIMEOUT: Duration = Duration::from_secs(60);
/// How long the node waits for a group to confirm that it does not need a replica.
const DROP_TIMEOUT: Duration = Duration::from_secs(1);

/// One task owns this value, so the node's splits, moves and backups take turns. Those of different nodes may overlap.
pub(crate) struct Host {
    pub(crate) node: NodeHandle,
    pub(crate) map: Group<Map>,
    /// The open replicas, by their first keys.
    pub(crate) replicas: BTreeMap<u32, Group<Shard>>,
}

impl Host {
    /// Opens every replica on the disk. Even one that the map does not list may have a vote that its group needs.
    pub(crate) async fn start(map: Group<Map>) -> Result<Self> {
        let node = map.node().clone();
        let mut host = Self { node: node.clone(), map, replicas: BTreeMap::new() };

        for log in node.found_on_disk() {
            match host.open(log.group.number()).await {
                // The interrupted split or restore founds this group when it continues.
                Ok(_) | Err(OpenGroupError::NotAdopted(_)) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(host)
    }

    /// Opens and drops replicas to match a map, which may be of any age. Returns whether they match.
    pub(crate) async fn follow(&mut self, map: &Map) -> Result<bool> {
        let needed = map.needed_by(self.node.id());
        for start in needed.iter().filter(|start| map.shards[start].is_founded()) {
            self.open(*start).await?;
        }

        let unneeded: Vec<u32> = self.replicas.keys().filter(|it| !needed.contains(it)).copied().collect();
        let mut is_done = true;
        for start in unneeded {
            is_done &= self.drop_replica(start).await;
        }
        Ok(is_done)
    }

    /// Reopens or joins a group that is founded.
    async fn open(&mut self, start: u32) -> Result<Group<Shard>, OpenGroupError> {
        if !self.replicas.contains_key(&start) {
            let shard =
                self.node.host_group(group_of(start), &Configuration::none(), Shard::default()).await?;
            self.replicas.insert(start, shard);
        }
        Ok(self.replicas[&start].clone())
    }

    /// Deletes a replica, unless its group still counts on it. Returns whether the replica is gone.
    pub(crate) async fn drop_replica(&mut self, start: u32) -> bool {
        let group = group_of(start);

        // Not `remove_group`: the map may be out of date, and this replica may be the only voter.
        let mut release = self.node.release_group(group, DROP_TIMEOUT).await;
        if release == Release::Joining {
            // Only this task moves shards here, so the replica is an observer that a split or a backup has left.
            let _ = self.node.remove_observer(group, self.node.id(), DROP_TIMEOUT).await;
            release = self.node.release_group(group, DROP_TIMEOUT).await;
        }

        if release.is_gone() {
            self.replicas.remove(&start);
        }
        release.is_gone()
    }

    /// Returns a replica that has caught up. If this node is no voter, the replica follows the group as an observer.
    pub(crate) async fn copy(&mut self, start: u32) -> Result<Group<Shard>> {
        let shard = self.open(start).await?;

        // A replica that has lost its vote follows the group again only after this call.
        match self.node.add_observer(shard.id(), self.node.id(), COPY_TIMEOUT).await {
            Ok(()) | Err(RequestError::Refused(Refusal::IsVoter(_))) => Ok(shard.with_timeout(COPY_TIMEOUT)),
            Err(error) => Err(error.into()),
        }
    }

    /// Founds a group with this node as its only voter, and then lets the map announce the group.
    pub(crate) async fn found(&mut self, start: u32, state: Shard) -> Result<()> {
        if !self.replicas.contains_key(&start) {
            let shard = self.node.open_group_from(group_of(start), state).await?;
            self.replicas.insert(start, shard);
        }
        self.change(Change::MarkFounded(start)).await
    }

    /// Gives this node a vote in a shard, in place of the node `replaces`. Each step is safe to repeat.
    pub(crate) async fn take(&mut self, start: u32, replaces: Option<NodeId>) -> Result<()> {
        let me = self.node.id();
        if replaces == Some(me) {
            return Err("a node cannot take a shard from itself".into());
        }

        self.change(Change::AddHost(start, me)).await?;
        self.copy(start).await?;
        self.node.add_voter(group_of(start), me, replaces, COPY_TIMEOUT).await?;

        match replaces {
            Some(old) => self.change(Change::RemoveHost(start, old)).await,
            None => Ok(()),
        }
    }

    pub(crate) async fn change(&self, change: Change) -> Result<()> {
        Ok(self.map.submit(change).await??)
    }
}
