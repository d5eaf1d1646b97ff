//! Heartbeat and LeaveGroup: how a group notices that a member is gone.

use super::*;

fn leaving(member: Option<&str>, instance: Option<&str>) -> Leaving {
    Leaving { member: member.map(MemberId::new), instance: instance.map(InstanceId::new), reason: None }
}

#[test]
fn a_silent_member_is_removed_when_its_session_ends() {
    let mut broker = Broker::new();
    let members = broker.stable(&["a", "b"]);
    broker.pass(secs(9));
    assert_eq!(broker.heartbeat(&members[0]), Ok(()));
    broker.pass(secs(1));
    assert_eq!(broker.heartbeat(&members[0]), Err(GroupError::RebalanceInProgress));
    assert_eq!(broker.heartbeat(&members[1]), Err(GroupError::UnknownMember));
    broker.pass(REBALANCE);
    assert_eq!(broker.state(), GroupState::Empty, "now all are gone");
    assert_eq!(broker.store.generations().next().unwrap().1.membership, None);
    assert_eq!(broker.coordinator.next_deadline(), None);
}

#[test]
fn heartbeats_that_are_refused() {
    let mut broker = Broker::new();
    let member = broker.stable(&["a"]).remove(0);
    let old = Joined { generation: Generation::ZERO, ..member.clone() };
    assert_eq!(broker.heartbeat(&old), Err(GroupError::IllegalGeneration));
    let unknown = Joined { member: MemberId::new("x"), ..member.clone() };
    assert_eq!(broker.heartbeat(&unknown), Err(GroupError::UnknownMember));
    let other = Heartbeat {
        group: GroupName::new("other"),
        generation: Some(member.generation),
        member: member.member,
        instance: None,
    };
    assert_eq!(broker.coordinator.heartbeat(broker.now, &other), Err(GroupError::UnknownMember));
}

#[test]
fn members_can_leave_together_and_each_gets_its_own_result() {
    let mut broker = Broker::new();
    let members = broker.stable(&["a", "b", "c"]);
    let [a, b] = [0, 1].map(|at: usize| members[at].member.as_str().to_owned());
    let batch = [
        leaving(Some(&a), None),
        leaving(Some("x"), None),
        leaving(Some(&b), Some("unknown")),
        leaving(None, Some("unknown")),
        leaving(None, None),
        leaving(Some(&a), None),
    ];
    let results = broker.coordinator.leave(broker.now, &group(), &batch);
    let unknown = Err(GroupError::UnknownMember);
    assert_eq!(results, [&[Ok(())][..], &vec![unknown.clone(); 5]].concat());
    assert_eq!(broker.state(), GroupState::PreparingRebalance);
    assert_eq!(broker.coordinator.leave(broker.now, &GroupName::new("x"), &batch[..1]), [unknown]);
}

#[test]
fn the_others_need_not_wait_for_a_member_that_leaves() {
    let mut broker = Broker::new();
    let members = broker.stable(&["a", "b"]);
    let a = broker.start_join(again(&members[0], client("a")));
    assert!(broker.is_waiting(a));
    broker.coordinator.leave(broker.now, &group(), &[leaving(Some(members[1].member.as_str()), None)]);
    broker.run();
    assert_eq!(broker.joined(a).unwrap().members.len(), 1);
}

#[test]
fn a_member_that_leaves_while_it_waits_gets_its_answer() {
    let mut broker = Broker::new();
    let members = broker.stable(&["a", "b"]);
    let a = broker.start_join(again(&members[0], client("a")));
    broker.coordinator.leave(broker.now, &group(), &[leaving(Some(members[0].member.as_str()), None)]);
    broker.run();
    assert_eq!(broker.joined(a), Err(GroupError::UnknownMember));
}

#[test]
fn the_description_of_a_group_shows_assignments_until_the_next_generation() {
    let mut broker = Broker::new();
    assert_eq!(broker.coordinator.describe(&group()), None);
    let members = broker.stable(&["a", "b"]);
    let described = broker.coordinator.describe(&group()).unwrap();
    assert_eq!(described.protocol, Some(ProtocolName::new("range")));
    let b = &described.members[1];
    assert_eq!((&b.member, b.client.host.as_str()), (&members[1].member, "/127.0.0.1"));
    assert_eq!(b.assignment, members[1].member.as_str());
    assert!(b.metadata.ends_with(b"lines\xff\xff\xff\xff"));

    broker.start_join(again(&members[0], client("a")));
    let described = broker.coordinator.describe(&group()).unwrap();
    assert_eq!((described.state, described.protocol), (GroupState::PreparingRebalance, None));
    assert!(described.members.iter().all(|m| m.assignment == m.member.as_str() && m.metadata.is_empty()));
    let listed = &broker.coordinator.list()[0];
    assert_eq!(listed.protocol_type, Some(ProtocolType::new("consumer")));
}
