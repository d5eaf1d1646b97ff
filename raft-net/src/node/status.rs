//! The state of a node and its groups, as handles, consoles and tests see it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raft_core::{Fault, GroupId, LogIndex, Membership, NodeId, ReplicaId, RoleKind, Term};
use raft_wal::ClusterId;

use crate::node::peer::log_sync::LogSync;

/// The state of one group on this node, as of the last change. It may be out of date at any moment, so do not base a
/// decision on it that must be linearizable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupStatus {
    /// The role of this replica.
    pub role: RoleKind,
    /// The term of this replica.
    pub term: Term,
    /// The leader of that term, if it is known.
    pub leader: Option<NodeId>,
    /// Whether this replica leads and is ready to serve: it has committed an entry of its own term and has applied its
    /// log.
    pub serving: bool,
    /// Last committed entry, inclusive.
    pub commit: LogIndex,
    /// Last applied entry, inclusive.
    pub applied: LogIndex,
    /// Last entry of the log, inclusive, durable or not.
    pub last: LogIndex,
    /// The last entry before the start of the log. Zero as long as the log has its first entry.
    pub start: LogIndex,
    /// The last entry that the newest snapshot on this disk includes. Zero without a snapshot.
    pub snapshot: LogIndex,
    /// Whether the log is damaged and no leader has repaired it yet. Until then the replica does not campaign, and it
    /// votes only for candidates whose log certainly holds the entries that it may have lost.
    pub in_doubt: bool,
    /// Why this replica is fenced: it takes no part in the group until it is opened again. `None` if it works.
    pub fenced: Option<Fault>,
    /// Whether the group has removed this replica, perhaps while it was away. It has no vote and does not campaign. Its
    /// data stays on the disk until the group is removed from this node.
    ///
    /// Do not remove the log because of this alone: a replica that is added again also passes its earlier removal while it
    /// catches up. [`NodeHandle::release_group`](crate::NodeHandle::release_group) checks for that.
    pub removed: bool,
}

/// A follower with an empty log that knows no leader.
impl Default for GroupStatus {
    fn default() -> Self {
        Self {
            role: RoleKind::Follower,
            term: Term::default(),
            leader: None,
            serving: false,
            commit: LogIndex::ZERO,
            applied: LogIndex::ZERO,
            last: LogIndex::ZERO,
            start: LogIndex::ZERO,
            snapshot: LogIndex::ZERO,
            in_doubt: false,
            fenced: None,
            removed: false,
        }
    }
}

/// Whether a replica can be trusted with local reads, and why not. See [`NodeHandle::health`](crate::NodeHandle::health).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Health {
    /// Whether the machine has the state that this replica had before it was opened, or a later one. A replica that joins has none
    /// until its first snapshot. One that restarts needs a leader to learn which of its entries are committed.
    ///
    /// It is also `false` while a replica that has returned catches up with its leader, or waits for a snapshot.
    pub is_loaded: bool,
    /// How old a local read may be: how long ago this replica had applied everything that its leader had committed. `None` if it has
    /// never been that far since it was opened.
    pub staleness: Option<Duration>,
    /// The newest [version](crate::StateMachine::VERSION) that the group writes, as far as this replica knows. A node that reads only
    /// earlier versions cannot return to the group.
    pub write_version: u32,
    /// The last applied entry, inclusive.
    pub applied: LogIndex,
    /// How long ago this replica has heard from its leader, or as a leader from a follower. `None` if never since it was opened.
    pub last_contact: Option<Duration>,
    /// Why the replica is [fenced](GroupStatus::fenced), with the machine's own error. `None` if it works.
    pub fenced: Option<String>,
    /// Why its last attempt to take a snapshot has failed. Its log grows until one succeeds.
    pub snapshot_failure: Option<String>,
    /// How this replica last caught up: after it was opened, after it reconnected, or after the leader overwrote
    /// entries or sent a snapshot. Ordinary replication and ordinary elections do not change this. `None` until the
    /// first sync is complete.
    pub last_sync: Option<LogSync>,
}

/// The state of a node. [`Node::publish`](crate::sans_io::Node::publish) writes the first six fields, the runtime the
/// others.
#[derive(Debug, Default)]
pub struct NodeStatus {
    /// The groups on this node.
    pub groups: BTreeMap<GroupId, GroupStatus>,
    /// The leader of each group, here or elsewhere, with its term: the highest that this node has heard of. A leader that
    /// has lost its majority says so, and is no longer listed. Nor is one that has restarted.
    pub leaders: BTreeMap<GroupId, (Term, NodeId)>,
    /// The members of each group that lack committed entries, still load their state, have no vote yet, or are silent, as its leader says. Groups
    /// without any are not listed. The root group also lists a few nodes that only follow it, if their copies are fenced.
    /// A group also lists the nodes that its leader [expects](crate::log_machine::Placement::expect_members) as
    /// members.
    pub behind: BTreeMap<GroupId, Vec<NodeId>>,
    /// The latest membership in the log of each group on this node, committed or not.
    pub memberships: BTreeMap<GroupId, Membership>,
    /// The nodes whose disks have no room for records, as they last said. It includes this node.
    pub full: BTreeSet<NodeId>,
    /// Whether the disk of this node has been busy with one write for more than two seconds.
    pub disk_hangs: bool,
    /// The nodes with a live connection to this one, without itself.
    pub live: Vec<NodeId>,
    /// The founders that have not answered yet. Empty once the cluster is formed or joined.
    pub waiting_for: Vec<NodeId>,
    /// The cluster of this disk. `None` until the cluster is formed or joined.
    pub cluster: Option<ClusterId>,
}

impl NodeStatus {
    /// Whether the leader of a group lists a node in [`behind`](Self::behind).
    pub fn is_behind(&self, group: GroupId, node: NodeId) -> bool {
        self.behind.get(&group).is_some_and(|behind| behind.contains(&node))
    }

    /// Whether this replica, a founder, has lost its disk, and its new one has no vote yet. An operator gives it one.
    pub fn awaits_vote(&self, me: ReplicaId) -> bool {
        let is_removed = self.groups.get(&GroupId::ROOT).is_some_and(|status| status.removed);
        self.memberships.get(&GroupId::ROOT).is_some_and(|root| match root.voters().voter_on(me.node) {
            Some(voter) => voter != me,
            // The others have gone on without this node: see `recover_log`.
            None => !root.voters().voters().is_empty() && !is_removed,
        })
    }

    /// Sets the state of one group, or removes what is `None`. Returns whether that changed anything.
    pub(crate) fn set_group(
        &mut self,
        id: GroupId,
        status: Option<&GroupStatus>,
        membership: Option<&Membership>,
        leader: Option<&(Term, NodeId)>,
        behind: Option<&Vec<NodeId>>,
    ) -> bool {
        let is_status_new = set(&mut self.groups, id, status);
        let is_membership_new = set(&mut self.memberships, id, membership);
        let is_leader_new = set(&mut self.leaders, id, leader);
        let is_behind_new = set(&mut self.behind, id, behind);

        is_status_new || is_membership_new || is_leader_new || is_behind_new
    }
}

fn set<T: Clone + PartialEq>(map: &mut BTreeMap<GroupId, T>, id: GroupId, value: Option<&T>) -> bool {
    if map.get(&id) == value {
        return false;
    }

    match value {
        Some(value) => drop(map.insert(id, value.clone())),
        None => drop(map.remove(&id)),
    }
    true
}
