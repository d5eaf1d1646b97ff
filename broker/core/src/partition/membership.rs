//! Chooses the next change that brings the members of a partition closer to its replica assignment.

use raft_core::{Configuration, Learner, Membership, MembershipChange, NodeId, ReplicaId};

/// The next change on the way to the `wanted` voters. `None` if there is none, or if the leader is still busy with the last
/// one.
///
/// A new replica takes the place of one that is to go, so that the group never has fewer live replicas than before. Those that
/// are not live go first. All new replicas that are live get their copies at the same time: one whose disk is full does not
/// keep the others waiting.
pub fn next_change(
    present: &Membership,
    wanted: &Configuration,
    is_live: impl Fn(NodeId) -> bool,
) -> Option<MembershipChange> {
    if present.is_joint() {
        return None;
    }
    let learners = present.learners();
    let learns = |replica| learners.iter().any(|learner| learner.replica == replica);
    let missing = || wanted.voters().iter().copied().filter(|voter| !present.voters().is_voter(*voter));
    let next = missing().find(|voter| is_live(voter.node) && !learns(*voter));
    // One on a node that is not live would keep the place that a live one can take. And the voter that a learner replaces may
    // be wanted again.
    let is_in_the_way = |learner: &&Learner| {
        !wanted.is_voter(learner.replica)
            || (next.is_some() && !is_live(learner.replica.node))
            || learner.replaces.is_some_and(|old| wanted.is_voter(old))
    };
    if let Some(learner) = learners.iter().find(is_in_the_way) {
        return Some(MembershipChange::RemoveLearner(learner.replica));
    }
    let all = present.voters().voters().iter().copied();
    let mut leaving: Vec<ReplicaId> = all.filter(|voter| !wanted.is_voter(*voter)).collect();
    leaving.sort_by_key(|voter| is_live(voter.node));
    if missing().next().is_none() {
        return leaving.first().copied().map(MembershipChange::RemoveVoter);
    }
    let new = next?;
    // A broker's new disk replaces its old one. The disk of another broker may do so only if that broker leaves.
    let is_free = |voter: &ReplicaId| {
        wanted.voter_on(voter.node).is_none()
            && learners.iter().all(|learner| learner.replaces != Some(*voter))
    };
    let replaces = present.voters().voter_on(new.node).or_else(|| leaving.into_iter().find(is_free));
    Some(MembershipChange::AddLearner(Learner { replica: new, replaces }))
}

/// Lets a new replica join beside the leader's replica instead of replacing it. A replacement takes effect whenever the
/// copy is complete, whereas the leader can choose the moment of the change that then [`removes`] its replica.
pub fn keeping_leader(change: MembershipChange, leader: NodeId) -> MembershipChange {
    match change {
        MembershipChange::AddLearner(Learner { replica, replaces: Some(old) }) if old.node == leader => {
            MembershipChange::AddLearner(Learner { replica, replaces: None })
        }
        other => other,
    }
}

/// Whether the change removes the voter on this node at once.
pub fn removes(change: &MembershipChange, node: NodeId) -> bool {
    matches!(change, MembershipChange::RemoveVoter(voter) if voter.node == node)
}

#[cfg(test)]
mod tests {
    use raft_core::DiskId;

    use super::*;

    fn replica((node, disk): (u64, u128)) -> ReplicaId {
        ReplicaId::new(NodeId::new(node), DiskId::new(disk))
    }

    fn voters(replicas: &[(u64, u128)]) -> Configuration {
        Configuration::new(replicas.iter().copied().map(replica)).expect("different nodes")
    }

    fn add(new: (u64, u128), replaces: Option<(u64, u128)>) -> Option<MembershipChange> {
        Some(MembershipChange::AddLearner(Learner { replica: replica(new), replaces: replaces.map(replica) }))
    }

    #[test]
    fn a_leader_can_remove_its_replica_in_a_step_of_its_own() {
        let leader = NodeId::new(1);
        let wanted = voters(&[(2, 1), (3, 1)]);
        let next = |present: &[_]| {
            next_change(&voters(present).into(), &wanted, |_| true)
                .map(|change| keeping_leader(change, leader))
        };

        assert_eq!(next(&[(1, 1), (2, 1)]), add((3, 1), None));
        assert!(next(&[(1, 1), (2, 1), (3, 1)]).is_some_and(|change| removes(&change, leader)));
        assert_eq!(next(&[(2, 1), (4, 1)]), add((3, 1), Some((4, 1))), "a follower is replaced");
    }

    #[test]
    fn replicas_are_replaced_then_added_then_removed() {
        let next =
            |present: &[_], wanted: &[_]| next_change(&voters(present).into(), &voters(wanted), |_| true);
        let three = [(1, 1), (2, 1), (3, 1)];
        assert_eq!(next(&three, &three), None);
        assert_eq!(next(&three, &[(1, 1), (2, 1), (3, 2)]), add((3, 2), Some((3, 1))), "a new disk");
        assert_eq!(next(&three, &[(1, 1), (2, 1), (4, 1)]), add((4, 1), Some((3, 1))), "another broker");
        // Broker 3 has a new disk, and broker 4 takes the place of broker 1.
        assert_eq!(next(&three, &[(2, 1), (3, 2), (4, 1)]), add((3, 2), Some((3, 1))));
        assert_eq!(next(&three, &[(2, 1), (3, 1), (4, 1)]), add((4, 1), Some((1, 1))));
        assert_eq!(next(&three[..2], &three), add((3, 1), None));
        let removed = Some(MembershipChange::RemoveVoter(replica((2, 1))));
        assert_eq!(next(&three, &[(1, 1), (3, 1)]), removed);
    }

    /// The partition goes on with broker 1 alone, and the operator has brought back only broker 3.
    #[test]
    fn a_broker_that_is_away_does_not_keep_a_live_one_from_getting_a_copy() {
        let wanted = voters(&[(1, 1), (2, 1), (3, 2)]);
        let next = |present: &Membership, live: &[u64]| {
            next_change(present, &wanted, |node| live.contains(&node.as_u64()))
        };
        let alone = Membership::from(voters(&[(1, 1)]));
        assert_eq!(next(&alone, &[]), None);
        assert_eq!(next(&alone, &[3]), add((3, 2), None));
        let stuck = Learner { replica: replica((2, 1)), replaces: None };
        let stuck = alone.with_learner(stuck).expect("a learner");
        assert_eq!(next(&stuck, &[]), None);
        assert_eq!(next(&stuck, &[3]), Some(MembershipChange::RemoveLearner(replica((2, 1)))));
    }

    /// Broker 2 has a new disk, which is full. Broker 4, in the place of broker 3, waited for it for good.
    #[test]
    fn new_replicas_do_not_wait_for_each_other() {
        let (present, wanted) = (voters(&[(1, 1), (2, 1), (3, 1)]), voters(&[(1, 1), (2, 2), (4, 1)]));
        let learner = |new, old| Learner { replica: replica(new), replaces: Some(replica(old)) };
        let one = Membership::from(present).with_learner(learner((2, 2), (2, 1))).expect("a learner");
        assert_eq!(next_change(&one, &wanted, |_| true), add((4, 1), Some((3, 1))));
        let both = one.with_learner(learner((4, 1), (3, 1))).expect("two learners");
        assert_eq!(next_change(&both, &wanted, |_| true), None);
    }

    /// Broker 4 was to replace broker 3, which stays after all. It took its place, and a dead voter kept its own.
    #[test]
    fn a_voter_that_is_wanted_again_is_not_replaced() {
        let learner = Learner { replica: replica((4, 1)), replaces: Some(replica((3, 1))) };
        let present =
            Membership::from(voters(&[(1, 1), (2, 1), (3, 1)])).with_learner(learner).expect("a learner");
        let wanted = voters(&[(1, 1), (3, 1), (4, 1)]);
        let next = next_change(&present, &wanted, |node| node != NodeId::new(2));
        assert_eq!(next, Some(MembershipChange::RemoveLearner(replica((4, 1)))));
        let present = Membership::from(voters(&[(1, 1), (2, 1), (3, 1)]));
        assert_eq!(next_change(&present, &wanted, |_| true), add((4, 1), Some((2, 1))));
    }

    /// While the copy was made, the group needed every replica that was left.
    #[test]
    fn replicas_that_are_away_go_first() {
        let next = |present: &[_], wanted: &[_], live: &[u64]| {
            next_change(&voters(present).into(), &voters(wanted), |node| live.contains(&node.as_u64()))
        };
        let five = [(1, 1), (2, 1), (3, 1), (4, 1), (5, 1)];
        assert_eq!(next(&five[..3], &[(2, 1), (4, 1), (5, 1)], &[1, 2, 4, 5]), add((4, 1), Some((3, 1))));
        let removed = Some(MembershipChange::RemoveVoter(replica((5, 1))));
        assert_eq!(next(&five, &five[..3], &[1, 2, 4]), removed);
    }

    #[test]
    fn one_change_ends_before_the_next_begins_unless_it_is_obsolete() {
        let old = Membership::from(voters(&[(1, 1), (2, 1), (3, 1)]));
        let wanted = voters(&[(1, 1), (2, 1), (3, 2)]);
        let learner = Learner { replica: replica((3, 2)), replaces: Some(replica((3, 1))) };
        let learning = old.with_learner(learner).expect("a learner");
        let next = |present: &Membership, wanted| next_change(present, wanted, |_| true);
        assert_eq!(next(&learning, &wanted), None);
        assert_eq!(next(&old.towards(wanted.clone()).expect("a joint one"), &wanted), None);
        // The new disk was lost, too.
        let newer = voters(&[(1, 1), (2, 1), (3, 3)]);
        let obsolete = Some(MembershipChange::RemoveLearner(replica((3, 2))));
        assert_eq!(next(&learning, &newer), obsolete);
    }
}
