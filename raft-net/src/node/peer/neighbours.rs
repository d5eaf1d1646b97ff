//! The groups that this node shares with each other node, and the withdrawals that those have not confirmed yet.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::{GroupId, NodeId, Term, Time};

/// What this node has in common with the others.
#[derive(Debug, Default)]
pub(crate) struct Neighbours {
    pub(super) nodes: BTreeMap<NodeId, Neighbour>,
}

#[derive(Debug, Default)]
pub(super) struct Neighbour {
    /// The groups here that have a replica there.
    pub(super) groups: BTreeSet<GroupId>,
    /// The latest term in which this node led each group and stepped down, until the neighbour confirms that it knows.
    pub(super) withdrawn: BTreeMap<GroupId, Withdrawal>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Withdrawal {
    pub(super) term: Term,
    /// The successor of a transfer, and until when the withdrawal waits for it. A follower that hears of the withdrawal
    /// campaigns, and would compete with the successor.
    pub(super) successor: Option<(NodeId, Time)>,
}

impl Neighbours {
    /// The other replicas of a group are on these nodes now.
    pub(super) fn set_members(&mut self, group: GroupId, members: &[NodeId]) {
        self.nodes.retain(|node, neighbour| {
            if !members.contains(node) {
                neighbour.groups.remove(&group);
            }
            !neighbour.groups.is_empty() || !neighbour.withdrawn.is_empty()
        });

        for node in members {
            self.add(group, *node);
        }
    }

    /// A replica of the group is on this node, too.
    pub(crate) fn add(&mut self, group: GroupId, node: NodeId) {
        self.nodes.entry(node).or_default().groups.insert(group);
    }

    /// The group is no longer on this node.
    pub(crate) fn forget(&mut self, group: GroupId) {
        self.set_members(group, &[]);
    }

    pub(crate) fn contains(&self, node: NodeId) -> bool {
        self.nodes.contains_key(&node)
    }

    pub(super) fn withdraw(&mut self, node: NodeId, group: GroupId, withdrawal: Withdrawal) {
        let known = self.nodes.entry(node).or_default().withdrawn.entry(group).or_insert(withdrawal);
        if known.term <= withdrawal.term {
            *known = withdrawal;
        }
    }

    pub(super) fn confirmed(&mut self, node: NodeId, terms: &[(GroupId, Term)]) {
        let Some(neighbour) = self.nodes.get_mut(&node) else { return };
        for (group, term) in terms {
            if neighbour.withdrawn.get(group).is_some_and(|withdrawn| withdrawn.term <= *term) {
                neighbour.withdrawn.remove(group);
            }
        }
    }
}
