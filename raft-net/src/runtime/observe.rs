//! What a handle tells about its node, the groups there, and their other members.

use std::collections::BTreeMap;
use std::sync::PoisonError;
use std::time::Duration;

use raft_core::{GroupId, Membership, NodeId, ReplicaId, Term};
use raft_wal::ClusterId;
use tokio::sync::{oneshot, watch};

use crate::metrics::counters::Counts;
use crate::metrics::load::Load;
use crate::node::{GroupStatus, Node, NodeStatus};
use crate::progress::Progress;
use crate::runtime::handle::NodeHandle;
use crate::runtime::inbox::Request;

/// What another member of a group has said of itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Heard {
    /// The member.
    pub node: NodeId,
    /// How far it was.
    pub progress: Progress,
    /// How long ago this node heard that.
    pub ago: Duration,
}

impl NodeHandle {
    /// The state of a group on this node. `None` if the group is not open here. A stopped node keeps its last indexes, as a
    /// follower that knows no leader.
    pub fn status(&self, group: GroupId) -> Option<GroupStatus> {
        self.read_status(|status| status.groups.get(&group).copied())
    }

    /// The latest membership in the log of a group on this node, committed or not.
    pub fn membership(&self, group: GroupId) -> Option<Membership> {
        self.read_status(|status| status.memberships.get(&group).cloned())
    }

    /// The leader of a group, on this node or elsewhere, with its term. It is the latest that this node has heard of.
    pub fn leader(&self, group: GroupId) -> Option<(Term, NodeId)> {
        self.read_status(|status| status.leaders.get(&group).copied())
    }

    /// The nodes with a live connection to this one, sorted, without itself.
    pub fn live(&self) -> Vec<NodeId> {
        self.read_status(|status| status.live.clone())
    }

    /// Those of the nodes that are connected to this one, each with the disk that it has now. Also this node.
    pub async fn peers(&self, nodes: Vec<NodeId>) -> Vec<ReplicaId> {
        let peers = self.look(move |me, _| nodes.into_iter().filter_map(|node| me.peer(node)).collect());
        peers.await.unwrap_or_default()
    }

    /// A node with the disk that it has now: this node, or one that is connected to it. `None` for any other.
    pub async fn peer(&self, node: NodeId) -> Option<ReplicaId> {
        self.look(move |me, _| me.peer(node)).await?
    }

    /// Whether a node is among the [founders](crate::NodeConfig::founders), with or without a vote.
    pub fn is_founder(&self, node: NodeId) -> bool {
        self.founders.contains(&node)
    }

    /// The founders that have not answered yet. Empty once the cluster is formed or joined.
    pub fn waiting_for(&self) -> Vec<NodeId> {
        self.read_status(|status| status.waiting_for.clone())
    }

    /// The cluster of this disk. `None` until the cluster is formed or joined.
    pub fn cluster(&self) -> Option<ClusterId> {
        self.read_status(|status| status.cluster)
    }

    /// How much the node holds and what waits in its queues. The node itself answers, after the requests before this one:
    /// if it takes seconds, something is wrong. `None` if the node has stopped.
    pub async fn load(&self) -> Option<Load> {
        let (answer, load) = oneshot::channel();
        self.inbox.send(Request::Load { answer }).await.ok()?;
        let mut load = load.await.ok()?;
        load.queues.extend(self.inbox.queues());
        load.queues.sort_unstable();
        Some(load)
    }

    /// What has happened since the node started: how often connections failed, how long commits took, and so on. Never
    /// waits.
    pub fn counts(&self) -> Counts {
        self.counters.read()
    }

    /// Reads several parts of the status at one moment. Keep `read` short: the node waits for it.
    pub fn read_status<T>(&self, read: impl FnOnce(&NodeStatus) -> T) -> T {
        read(&self.status.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// A number that changes with the status. Wait for it instead of polling. It changes with every commit, so use
    /// [`NodeHandle::ended`] to wait for the end of the node.
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.changes.clone()
    }

    /// Asks the other members of a group how far they are, and waits until all that live have answered, but at most
    /// `timeout`. Returns what each has said last, sorted. So the answer of a member that is gone is an old one. A member
    /// that has never answered since this node started is not listed.
    pub async fn ask_members(&self, group: GroupId, timeout: Duration) -> Vec<Heard> {
        let asked = self.look(move |node, now| {
            node.ask_progress(group);
            now
        });
        let Some(asked) = asked.await else { return Vec::new() };
        self.wait_while(timeout, move |node| node.awaits_progress(group, asked)).await;
        let heard = self.look(move |node, now| {
            let heard = |(node, at, progress)| Heard { node, progress, ago: now.since(at) };
            node.progress(group).map(heard).collect()
        });
        heard.await.unwrap_or_default()
    }

    /// Asks replicas of any groups how far they are, also of groups that this node does not hold. Waits until all
    /// connected ones have answered, but at most `timeout`, and returns the answers. A node that does not hold the group
    /// never answers. At most 64 calls wait at a time; a further one ends the first, which then returns nothing.
    pub async fn ask_replicas(
        &self,
        replicas: Vec<(GroupId, NodeId)>,
        timeout: Duration,
    ) -> BTreeMap<(GroupId, NodeId), Progress> {
        let Some(question) = self.look(move |node, _| node.ask_replicas(&replicas)).await else {
            return BTreeMap::new();
        };
        self.wait_while(timeout, move |node| node.awaits_answers(question)).await;
        self.look(move |node, _| node.take_answers(question)).await.unwrap_or_default()
    }

    /// Waits as long as a condition holds and the node runs, but at most `timeout`.
    async fn wait_while(&self, timeout: Duration, holds: impl Fn(&Node) -> bool + Copy + Send + 'static) {
        let mut changes = self.changes();
        let over = async {
            while self.look(move |node, _| holds(node)).await == Some(true) {
                if changes.changed().await.is_err() {
                    return;
                }
            }
        };
        let _ = tokio::time::timeout(timeout, over).await;
    }
}
