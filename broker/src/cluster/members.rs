//! Changes the members of partitions towards the brokers and disks that the metadata lists.
//!
//! Managers write which brokers should hold a partition, and which disk each broker has. The partition's leader then adds,
//! replaces or removes one replica after another. So a broker that got a new disk receives the logs of its partitions
//! again.

use std::collections::BTreeMap;
use std::time::Duration;

use manager::ManagerClient;
use manager::metadata::Metadata;
use manager::rounds;
use raft_core::{Configuration, GroupId, Learner, Membership, MembershipChange, NodeId, ReplicaId};
use raft_net::{NodeHandle, NodeStatus, Outcome};
use tokio::task::JoinSet;

/// How often to compare the members with the metadata.
const INTERVAL: Duration = Duration::from_secs(1);
/// How long a change may take to begin. A later round continues it.
const TIMEOUT: Duration = Duration::from_secs(5);
/// How many changes are in flight at the same time.
const AT_ONCE: usize = 64;

/// Compares and changes until the node stops.
pub(super) async fn run(client: ManagerClient) {
    tokio::join!(expect(&client), change(&client));
}

/// Tells the node which members its partitions lack. It may lead any of them next.
async fn expect(client: &ManagerClient) {
    let mut ticks = rounds::every(INTERVAL);
    loop {
        ticks.tick().await;
        let metadata = client.view().current();
        let expected = client.handle().read_status(|status| expected(&metadata, status));
        client.handle().expect_members(expected).await;
    }
}

async fn change(client: &ManagerClient) {
    let mut ticks = rounds::every(INTERVAL);
    loop {
        ticks.tick().await;
        if due(&client.view().current(), client.handle()).is_empty() {
            continue;
        }
        // A broker that was away sees old metadata first. It could put back a disk that was replaced.
        let Ok(metadata) = client.read_current().await else { continue };
        let mut changes = JoinSet::new();
        for (group, change) in due(&metadata, client.handle()) {
            if changes.len() >= AT_ONCE {
                changes.join_next().await;
            }
            let handle = client.handle().clone();
            changes.spawn(async move {
                match handle.change_membership(group, change.clone(), TIMEOUT).await {
                    Outcome::Done(_) => tracing::info!(%group, ?change, "members: changed"),
                    other => tracing::debug!(%group, ?change, ?other, "members: cannot change them yet"),
                }
            });
        }
        while changes.join_next().await.is_some() {}
    }
}

/// The brokers that should hold a partition together with this one, and are no members. One that the leader cannot reach does
/// not become one. The managers may reach it, and must not take it for in sync.
fn expected(metadata: &Metadata, status: &NodeStatus) -> BTreeMap<GroupId, Vec<NodeId>> {
    let lacking = |(group, present): (&GroupId, &Membership)| {
        let partition = metadata.partition(*group)?;
        let is_member = |broker: &NodeId| present.replicas().any(|member| member.node == *broker);
        let brokers: Vec<NodeId> =
            partition.replicas.as_slice().iter().copied().filter(|id| !is_member(id)).collect();
        (!brokers.is_empty()).then_some((*group, brokers))
    };
    status.memberships.iter().filter_map(lacking).collect()
}

/// The partitions that this broker leads and whose members differ from the metadata, each with its next change.
fn due(metadata: &Metadata, handle: &NodeHandle) -> Vec<(GroupId, MembershipChange)> {
    let me = handle.id();
    let (led, live): (Vec<(GroupId, Membership)>, Vec<NodeId>) = handle.read_status(|status| {
        let serving = status.groups.iter().filter(|(_, group)| group.serving);
        let led = serving.filter_map(|(id, _)| Some((*id, status.memberships.get(id)?.clone())));
        (led.collect(), status.live.clone())
    });
    let is_live = |node| node == me || live.contains(&node);
    let next = |(group, present): (GroupId, Membership)| {
        let replicas = &metadata.partition(group)?.replicas;
        let wanted = metadata.voters(replicas);
        let is_whole = wanted.voters().len() == replicas.as_slice().len();
        Some((group, next_change(&present, &wanted, is_live).filter(|_| is_whole)?))
    };
    led.into_iter().filter_map(next).collect()
}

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
