//! Static members: a client that starts again within its session keeps its place (KIP-345).

use super::*;

fn instance(name: &str) -> JoinGroup {
    JoinGroup { instance: Some(InstanceId::new(name)), ..client(name) }
}

fn modern(name: &str) -> JoinGroup {
    JoinGroup { level: JoinLevel::SkipAssignment, ..instance(name) }
}

/// A stable group of the static members `a`, which leads, and `b`.
fn two(broker: &mut Broker) -> [Joined; 2] {
    let a = broker.start_join(modern("a"));
    let a = broker.joined(a).expect("a static member needs no second request for its id");
    let b = broker.start_join(modern("b"));
    let a = broker.start_join(again(&a, modern("a")));
    let members = [broker.joined(a).unwrap(), broker.joined(b).unwrap()];
    let assignments = by_name(&members[0]);
    broker.start_sync(SyncGroup { assignments, ..sync(&members[0]) });
    broker.start_sync(sync(&members[1]));
    members
}

#[test]
fn a_client_that_starts_again_gets_its_old_assignment_without_a_rebalance() {
    let mut broker = Broker::new();
    let [a, b] = two(&mut broker);
    broker.is_held = true;
    let ticket = broker.start_join(modern("b"));
    assert!(broker.is_waiting(ticket), "the log does not know the new id yet");
    broker.release();
    let new = broker.joined(ticket).unwrap();
    assert_ne!(new.member, b.member);
    assert_eq!((new.generation, &new.leader, new.skip_assignment), (b.generation, &a.member, false));
    assert_eq!((broker.state(), broker.heartbeat(&a)), (GroupState::Stable, Ok(())));
    let synced = broker.start_sync(sync(&new));
    assert_eq!(broker.synced(synced).unwrap(), b.member.as_str(), "what the old client had");

    broker.take_over(Fate::Lost);
    assert_eq!(broker.heartbeat(&new), Ok(()), "the next coordinator knows the new id");
    assert_eq!(broker.heartbeat(&b), Err(GroupError::UnknownMember));
}

#[test]
fn the_old_client_is_fenced() {
    let mut broker = Broker::new();
    let [_, b] = two(&mut broker);
    let new = broker.start_join(modern("b"));
    let new = broker.joined(new).unwrap();
    let fenced = Err(GroupError::FencedInstance);
    let (old, name) = (b.member.clone(), Some(InstanceId::new("b")));

    let heartbeat = Heartbeat {
        group: group(),
        generation: Some(b.generation),
        member: old.clone(),
        instance: name.clone(),
    };
    assert_eq!(broker.coordinator.heartbeat(broker.now, &heartbeat), fenced);
    let ticket = broker.start_sync(SyncGroup { instance: name.clone(), ..sync(&b) });
    assert_eq!(broker.synced(ticket).map(drop), fenced);
    let ticket = broker.start_join(again(&b, modern("b")));
    assert_eq!(broker.joined(ticket).map(drop), fenced);
    let leaving = Leaving { member: Some(old.clone()), instance: name.clone(), reason: None };
    assert_eq!(broker.coordinator.leave(broker.now, &group(), &[leaving]), vec![fenced.clone()]);
    let ticket = broker.start_commit(CommitOffsets {
        group: group(),
        generation: Some(b.generation),
        member: Some(old),
        instance: name.clone(),
        retention: None,
        topics: vec![],
    });
    assert_eq!(broker.committed(ticket), fenced);

    let by_operator = Leaving { member: None, instance: name, reason: None };
    assert_eq!(broker.coordinator.leave(broker.now, &group(), &[by_operator]), [Ok(())]);
    assert_eq!(broker.heartbeat(&new), Err(GroupError::UnknownMember));
}

/// KIP-814
#[test]
fn a_leader_that_starts_again_is_told_to_keep_the_assignment() {
    let mut broker = Broker::new();
    let [a, _] = two(&mut broker);
    let new = broker.start_join(modern("a"));
    let new = broker.joined(new).unwrap();
    assert_eq!((&new.leader, new.skip_assignment, new.members.len()), (&new.member, true, 2));

    // An old client can't be told. So it must not find out that it leads.
    let old = broker.start_join(instance("a"));
    let old = broker.joined(old).unwrap();
    assert_eq!((&old.leader, old.skip_assignment, old.members.len()), (&new.member, false, 0));
    assert_ne!(old.member, old.leader);
    assert_eq!((old.generation, broker.state()), (a.generation, GroupState::Stable));
}

#[test]
fn a_client_that_starts_again_during_a_rebalance_joins_the_next_generation() {
    let mut broker = Broker::new();
    let [a, b] = two(&mut broker);
    let waiting =
        broker.start_join(again(&b, JoinGroup { protocols: protocols(&["range", "x"]), ..modern("b") }));
    assert!(broker.is_waiting(waiting));
    let new = broker.start_join(modern("b"));
    assert_eq!(broker.joined(waiting), Err(GroupError::FencedInstance));
    let a = broker.start_join(again(&a, modern("a")));
    let (a, new) = (broker.joined(a).unwrap(), broker.joined(new).unwrap());
    assert_eq!(a.generation, new.generation);

    // Now the leader knows the new id. If the client starts once more, the leader assigns work to an id that is gone.
    let newest = broker.start_join(modern("b"));
    assert!(broker.is_waiting(newest));
    assert_eq!(broker.heartbeat(&a), Err(GroupError::RebalanceInProgress));
}

/// The next coordinator knew only the id before the restart. It told the client that another one had taken its place, and
/// the client ended for good.
#[test]
fn a_client_that_starts_again_during_a_rebalance_survives_a_change_of_the_coordinator() {
    let mut broker = Broker::new();
    let [a, b] = two(&mut broker);
    let leader = broker.start_join(again(&a, modern("a")));
    let new = broker.start_join(modern("b"));
    let (leader, new) = (broker.joined(leader).unwrap(), broker.joined(new).unwrap());
    assert_eq!(leader.generation, new.generation);

    broker.take_over(Fate::Lost);
    let as_b = |joined: &Joined| SyncGroup { instance: Some(InstanceId::new("b")), ..sync(joined) };
    let ticket = broker.start_sync(as_b(&new));
    assert_eq!(broker.synced(ticket), Err(GroupError::UnknownMember), "so it joins again");
    let ticket = broker.start_join(modern("b"));
    let newest = broker.joined(ticket).unwrap();
    let ticket = broker.start_sync(as_b(&newest));
    assert_eq!(broker.synced(ticket).unwrap(), b.member.as_str(), "what it had before the rebalance");
    for replaced in [b, new] {
        let ticket = broker.start_sync(as_b(&replaced));
        assert_eq!(broker.synced(ticket), Err(GroupError::FencedInstance));
    }
}

#[test]
fn a_static_member_can_start_again_in_a_full_group() {
    let mut broker = Broker::with(Settings { members_max: 2, ..Settings::dev() });
    let [_, b] = two(&mut broker);
    let new = broker.start_join(modern("b"));
    assert_eq!(broker.joined(new).unwrap().generation, b.generation);
    let c = broker.start_join(modern("c"));
    assert_eq!(broker.joined(c), Err(GroupError::GroupFull));
}

#[test]
fn a_client_that_brings_another_protocol_starts_a_rebalance() {
    let mut broker = Broker::new();
    let both = |names, name| JoinGroup { protocols: protocols(names), ..modern(name) };
    let a = broker.start_join(both(&["x", "y"], "a"));
    let a = broker.joined(a).unwrap();
    broker.start_sync(sync(&a));
    assert_eq!((a.protocol.as_str(), broker.state()), ("x", GroupState::Stable));
    let new = broker.start_join(both(&["y"], "a"));
    let new = broker.joined(new).unwrap();
    assert_eq!((new.protocol.as_str(), new.generation), ("y", a.generation.next()));
}

#[test]
fn a_static_member_keeps_its_place_over_a_rebalance_until_its_session_ends() {
    let mut broker = Broker::new();
    let [a, b] = two(&mut broker);
    let quick = |request| JoinGroup { rebalance_timeout: secs(5), ..request };
    broker.coordinator.leave(broker.now, &group(), &[]);
    let c = broker.start_join(quick(client("c")));
    let a = broker.start_join(again(&a, modern("a")));
    broker.pass(SESSION);
    assert_eq!(broker.heartbeat(&b), Err(GroupError::UnknownMember));
    assert_eq!((broker.joined(a).unwrap().members.len(), broker.joined(c).is_ok()), (2, true));
}

/// It was removed a minute after the next rebalance, long before its session ended.
#[test]
fn a_static_member_that_is_away_need_not_ask_for_its_assignment() {
    let mut broker = Broker::new();
    let [a, _] = two(&mut broker);
    let patient = |request| JoinGroup { session_timeout: secs(1_000), ..request };
    let b = broker.start_join(patient(modern("b")));
    let b = broker.joined(b).unwrap();
    let c = broker.start_join(patient(client("c")));
    let a = broker.start_join(again(&a, patient(modern("a"))));
    broker.pass(REBALANCE);
    let [a, c] = [a, c].map(|ticket| broker.joined(ticket).unwrap());
    broker.start_sync(SyncGroup { assignments: by_name(&a), ..sync(&a) });
    broker.start_sync(sync(&c));
    broker.pass(2 * REBALANCE);
    assert_eq!(broker.heartbeat(&b), Err(GroupError::IllegalGeneration), "it is still a member");
}

#[test]
fn if_the_new_id_cannot_be_stored_the_client_may_try_again() {
    let mut broker = Broker::new();
    let [_, b] = two(&mut broker);
    broker.is_held = true;
    let ticket = broker.start_join(modern("b"));
    broker.fail(NotReplicated::TimedOut, Fate::Lost);
    assert_eq!(broker.joined(ticket), Err(GroupError::Unavailable));
    let ticket = broker.start_join(modern("b"));
    assert_eq!(broker.joined(ticket).unwrap().generation, b.generation);
}

#[test]
fn a_restart_causes_a_rebalance_only_if_the_topics_change() {
    let other_user_data = &b"\0\0\0\0\0\x01\0\x05lines\0\0\0\x01x"[..];
    let added = b"\0\0\0\0\0\x02\0\x05lines\0\x04more\xff\xff\xff\xff";
    let none = b"\0\0\0\0\0\0\xff\xff\xff\xff";

    for name in ["a", "b"] {
        for (metadata, expected) in [
            (other_user_data, GroupState::Stable),
            (added, GroupState::PreparingRebalance),
            (none, GroupState::PreparingRebalance),
        ] {
            let mut broker = Broker::new();
            two(&mut broker);

            let mut request = modern(name);
            request.protocols[0].metadata = Bytes::from_static(metadata);
            broker.start_join(request);
            assert_eq!(broker.state(), expected, "{name} with {metadata:?}");
        }
    }
}
