//! What one disk holds of a group, and whether the group can do without the lost nodes. No I/O.

use std::collections::BTreeSet;

use raft_core::{DiskId, GroupId, LogId, Membership, NodeId, ReplicaId};
use raft_wal::GroupState;

/// The copy of a group on one disk.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoredCopy {
    /// The group.
    pub group: GroupId,
    /// The label that the group was created with, such as topic and partition.
    pub note: String,
    /// The nodes with a vote, and those that are to get one, sorted.
    pub members: Vec<NodeId>,
    /// The last entry that can be read.
    pub last: LogId,
    /// Whether the disk has lost entries after that one.
    pub is_damaged: bool,
    /// What the group needs if the lost nodes never return.
    pub need: Need,
}

/// What a group needs if the lost nodes never return.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Need {
    /// Nothing that this disk could give: it is no member of the group, so it has no say there.
    NotAMember,
    /// Nothing: the other nodes are a majority.
    Nothing,
    /// This copy, which is the only one that is left.
    ThisCopy,
    /// This copy, or one of those on these nodes.
    OneCopy(Vec<NodeId>),
}

/// The membership in force at the start of the log.
pub(crate) fn membership_at_start(state: &GroupState) -> Membership {
    match state.states.first() {
        Some(first) if first.last == state.runs.before() => first.membership.clone(),
        _ => state.genesis.clone().into(),
    }
}

/// The latest membership in a log, committed or not.
pub(super) fn latest_membership(state: &GroupState) -> Membership {
    state.memberships.last().map_or_else(|| membership_at_start(state), |(_, latest)| latest.clone())
}

/// The member with this disk.
pub(super) fn member_on(membership: &Membership, disk: DiskId) -> Option<ReplicaId> {
    let on_disk = membership.replicas().map(|replica| ReplicaId::new(replica.node, disk));
    on_disk.into_iter().find(|replica| membership.is_member(*replica))
}

impl StoredCopy {
    /// Compares the members of a group with the lost nodes.
    pub(super) fn new(state: &GroupState, disk: DiskId, lost: &BTreeSet<NodeId>) -> Self {
        let membership = latest_membership(state);
        let mut members: Vec<NodeId> = membership.replicas().map(|replica| replica.node).collect();
        members.sort_unstable();
        let need = match member_on(&membership, disk) {
            None => Need::NotAMember,
            // No other replica can ever end the doubt.
            Some(me) if state.doubt.is_some() && members == [me.node] => Need::ThisCopy,
            Some(_) if membership.is_quorum(|voter| !lost.contains(&voter.node)) => Need::Nothing,
            Some(me) => {
                let is_left = |node: &NodeId| *node != me.node && !lost.contains(node);
                let others: Vec<NodeId> = members.iter().copied().filter(is_left).collect();
                if others.is_empty() { Need::ThisCopy } else { Need::OneCopy(others) }
            }
        };
        Self {
            group: state.group,
            note: String::from_utf8_lossy(&state.note).into_owned(),
            members,
            last: state.runs.last_id(),
            is_damaged: state.doubt.is_some(),
            need,
        }
    }

    /// Whether the log may have lost the entry that made this disk a member.
    pub(super) fn is_unusable(&self, lost: &BTreeSet<NodeId>) -> bool {
        // A broker follows the root group, whose members are other nodes than the lost ones.
        let only_follows =
            self.group == GroupId::ROOT && !self.members.iter().any(|node| lost.contains(node));
        self.is_damaged && self.need == Need::NotAMember && !only_follows
    }

    /// Whether the group has lost its majority, and this copy could go on.
    pub fn can_go_on(&self) -> bool {
        matches!(self.need, Need::ThisCopy | Need::OneCopy(_))
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use raft_core::{Configuration, HardState, Learner, LogIndex, Term, TermRuns};

    use super::*;

    fn replica((node, disk): (u64, u128)) -> ReplicaId {
        ReplicaId::new(NodeId::new(node), DiskId::new(disk))
    }

    fn voters(replicas: &[(u64, u128)]) -> Configuration {
        Configuration::new(replicas.iter().copied().map(replica)).unwrap()
    }

    /// What node 1 needs, whose disk is 1.
    fn need(membership: impl Into<Membership>, lost: &[u64]) -> Need {
        let entry = LogId::new(Term::new(1), LogIndex::new(1));
        let mut runs = TermRuns::default();
        runs.append(entry.term, 1);
        let state = GroupState {
            group: GroupId::new(1, 1),
            genesis: voters(&[(1, 1), (2, 2), (3, 3)]),
            note: Bytes::from_static(b"lines 0"),
            hard_state: HardState::default(),
            runs,
            memberships: vec![(entry.index, membership.into())],
            states: Vec::new(),
            doubt: None,
            damage: None,
        };
        let lost = lost.iter().copied().map(NodeId::new).collect();
        StoredCopy::new(&state, DiskId::new(1), &lost).need
    }

    fn one_of(nodes: &[u64]) -> Need {
        Need::OneCopy(nodes.iter().copied().map(NodeId::new).collect())
    }

    #[test]
    fn only_a_group_without_a_majority_needs_a_copy() {
        let three = voters(&[(1, 1), (2, 2), (3, 3)]);
        assert_eq!(need(three.clone(), &[3]), Need::Nothing);
        assert_eq!(need(three, &[2, 3]), Need::ThisCopy);
        let five = voters(&[(1, 1), (2, 2), (3, 3), (4, 4), (5, 5)]);
        assert_eq!(need(five.clone(), &[4, 5]), Need::Nothing);
        assert_eq!(need(five, &[3, 4, 5]), one_of(&[2]));
    }

    #[test]
    fn both_halves_of_a_joint_membership_need_a_majority() {
        let joint =
            Membership::from(voters(&[(1, 1), (2, 2), (3, 3)])).towards(voters(&[(1, 1), (2, 2), (4, 4)]));
        let joint = joint.unwrap();
        assert_eq!(need(joint.clone(), &[3]), Need::Nothing);
        assert_eq!(need(joint.clone(), &[2, 3]), one_of(&[4]));
        assert_eq!(need(joint, &[2, 3, 4]), Need::ThisCopy);
    }

    /// A learner that finds itself in its log has all entries before that one.
    #[test]
    fn a_copy_of_a_learner_counts_and_that_of_an_outsider_does_not() {
        let others = Membership::from(voters(&[(2, 2), (3, 3), (4, 4)]));
        assert_eq!(need(others.clone(), &[2, 3, 4]), Need::NotAMember);
        let learning = others.with_learner(Learner { replica: replica((1, 1)), replaces: None }).unwrap();
        assert_eq!(need(learning, &[2, 3, 4]), Need::ThisCopy);
        assert_eq!(
            need(voters(&[(1, 9), (2, 2), (3, 3)]), &[2, 3]),
            Need::NotAMember,
            "another disk of node 1"
        );
    }
}
