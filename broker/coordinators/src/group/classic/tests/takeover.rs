//! Another broker becomes the coordinator.

use super::*;

#[test]
fn the_members_of_a_stable_group_notice_nothing() {
    let mut broker = Broker::new();
    let members = broker.stable(&["a", "b"]);
    broker.pass(secs(9));
    broker.take_over(Fate::Lost);
    broker.pass(secs(9));
    assert_eq!(broker.state(), GroupState::Stable, "the new coordinator gives them a whole session timeout");
    for member in &members {
        assert_eq!(broker.heartbeat(member), Ok(()));
        let ticket = broker.start_sync(sync(member));
        assert_eq!(broker.synced(ticket).unwrap(), member.member.as_str());
    }
    broker.pass(SESSION);
    assert_eq!(broker.state(), GroupState::Empty, "now they are gone");
}

#[test]
fn all_that_wait_are_sent_to_the_new_coordinator() {
    let mut broker = Broker::new();
    let members = broker.stable(&["a", "b"]);
    let join = broker.start_join(again(&members[0], client("a")));
    broker.is_held = true;
    let commit = broker.start_commit(CommitOffsets {
        group: GroupName::new("other"),
        generation: None,
        member: None,
        instance: None,
        retention: None,
        topics: vec![some_offset()],
    });
    broker.take_over(Fate::Lost);
    assert_eq!(broker.joined(join), Err(GroupError::NotCoordinator));
    assert_eq!(broker.committed(commit), Err(GroupError::NotCoordinator));
    assert_eq!(broker.state(), GroupState::Stable, "the rebalance had not changed the log yet");

    let leader = broker.start_join(again(&members[0], client("a")));
    let follower = broker.start_join(again(&members[1], client("b")));
    let (leader, follower) = (broker.joined(leader).unwrap(), broker.joined(follower).unwrap());
    broker.is_held = true;
    let syncs = [broker.start_sync(sync(&leader)), broker.start_sync(sync(&follower))];
    broker.take_over(Fate::Lost);
    for sync in syncs {
        assert_eq!(broker.synced(sync), Err(GroupError::NotCoordinator));
    }
}

/// A new leader may append what the old one has proposed. But its own coordinator does not know of it.
#[test]
fn a_command_of_the_old_coordinator_has_no_effect_under_the_new_one() {
    let mut broker = Broker::new();
    broker.stable(&["a"]);
    let before = broker.store.clone();
    let old = LeaderEpoch::from_wire(broker.epoch).unwrap();
    broker.take_over(Fate::Lost);
    let new = LeaderEpoch::from_wire(broker.epoch).unwrap();
    let entry =
        Entry { epoch: old, at: LogTime::from_millis(9), command: Command::DeleteGroup { group: group() } };
    assert_eq!(broker.store.apply(new, entry), crate::group::store::Applied::Stale);
    assert_eq!(broker.store, before);
}

fn some_offset() -> TopicOffsets {
    use manager_metadata::{PartitionId, TopicId, TopicName};
    let topic = GroupTopic { id: TopicId::random(), name: TopicName::new("lines").unwrap() };
    let offset = CommittedOffset {
        offset: broker_core::record::Offset::new(1),
        leader_epoch: None,
        metadata: String::new(),
    };
    TopicOffsets { topic, partitions: vec![(PartitionId::new(0), offset)] }
}
