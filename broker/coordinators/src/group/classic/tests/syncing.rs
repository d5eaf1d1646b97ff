//! SyncGroup: the leader's assignment reaches all members, once it is committed.

use super::*;

/// Two members of a generation that has no assignment yet. The first one leads.
fn two(broker: &mut Broker) -> [Joined; 2] {
    let a = broker.start_join(client("a"));
    let a = broker.joined(a).unwrap();
    let b = broker.start_join(client("b"));
    let a = broker.start_join(again(&a, client("a")));
    [broker.joined(a).unwrap(), broker.joined(b).unwrap()]
}

fn assign(leader: &Joined) -> SyncGroup {
    SyncGroup { assignments: by_name(leader), ..sync(leader) }
}

#[test]
fn members_get_their_assignment_only_after_it_is_committed() {
    let mut broker = Broker::new();
    let [a, b] = two(&mut broker);
    let follower = broker.start_sync(sync(&b));
    assert!(broker.is_waiting(follower));
    broker.is_held = true;
    let leader = broker.start_sync(assign(&a));
    assert!(broker.is_waiting(leader) && broker.is_waiting(follower));
    assert_eq!(broker.state(), GroupState::CompletingRebalance);
    broker.release();
    assert_eq!(broker.synced(leader).unwrap(), a.member.as_str());
    assert_eq!(broker.synced(follower).unwrap(), b.member.as_str());
    let late = broker.start_sync(sync(&b));
    assert_eq!(broker.synced(late).unwrap(), b.member.as_str(), "it may ask again");
}

#[test]
fn if_the_leader_repeats_its_request_with_another_assignment_the_first_one_counts() {
    let mut broker = Broker::new();
    let [a, b] = two(&mut broker);
    broker.is_held = true;
    let first = broker.start_sync(assign(&a));
    let other = vec![(b.member.clone(), Bytes::from_static(b"all"))];
    let second = broker.start_sync(SyncGroup { assignments: other, ..sync(&a) });
    assert_eq!(broker.synced(first), Err(GroupError::RebalanceInProgress));
    assert_eq!(broker.held.len(), 1);
    broker.release();
    assert_eq!(broker.synced(second).unwrap(), a.member.as_str());
}

#[test]
fn an_assignment_that_is_not_committed_starts_another_rebalance() {
    for (why, error) in [
        (NotReplicated::TimedOut, GroupError::Unavailable),
        (NotReplicated::NotLeader, GroupError::NotCoordinator),
        (NotReplicated::TooLarge, GroupError::TooLarge),
    ] {
        let mut broker = Broker::new();
        let [a, b] = two(&mut broker);
        broker.is_held = true;
        let tickets = [broker.start_sync(assign(&a)), broker.start_sync(sync(&b))];
        broker.fail(why, Fate::Lost);
        for ticket in tickets {
            assert_eq!(broker.synced(ticket), Err(error.clone()));
        }
        assert_eq!(broker.state(), GroupState::PreparingRebalance);
    }
}

#[test]
fn an_assignment_that_is_committed_after_the_next_rebalance_began_has_no_effect() {
    let mut broker = Broker::new();
    let [a, b] = two(&mut broker);
    broker.is_held = true;
    let leader = broker.start_sync(assign(&a));
    let c = broker.start_join(client("c"));
    assert_eq!(broker.synced(leader), Err(GroupError::RebalanceInProgress));
    broker.release();
    assert_eq!(broker.state(), GroupState::PreparingRebalance);
    broker.start_join(again(&a, client("a")));
    broker.start_join(again(&b, client("b")));
    assert_eq!(broker.joined(c).unwrap().generation, a.generation.next());
}

#[test]
fn requests_that_are_refused() {
    let mut broker = Broker::new();
    let missing = broker.start_sync(SyncGroup { generation: None, ..sync(&two(&mut Broker::new())[0]) });
    assert_eq!(broker.synced(missing), Err(GroupError::UnknownMember), "no such group");
    let [a, b] = two(&mut broker);
    let old = Generation::from_wire(1);
    let type_ = |name: &str| Some(ProtocolType::new(name));
    let protocol = |name: &str| Some(ProtocolName::new(name));
    for (request, error) in [
        (SyncGroup { member: MemberId::new("x"), ..sync(&b) }, GroupError::UnknownMember),
        (SyncGroup { generation: old, ..sync(&b) }, GroupError::IllegalGeneration),
        (SyncGroup { generation: None, ..sync(&b) }, GroupError::IllegalGeneration),
        (SyncGroup { protocol_type: type_("connect"), ..sync(&b) }, GroupError::InconsistentProtocol),
        (SyncGroup { protocol: protocol("sticky"), ..sync(&b) }, GroupError::InconsistentProtocol),
    ] {
        let ticket = broker.start_sync(request);
        assert_eq!(broker.synced(ticket), Err(error));
    }
    let right = SyncGroup { protocol_type: type_("consumer"), protocol: protocol("range"), ..sync(&b) };
    let right = broker.start_sync(right);
    assert!(broker.is_waiting(right));
    broker.start_join(client("c"));
    let late = broker.start_sync(sync(&a));
    assert_eq!(broker.synced(late), Err(GroupError::RebalanceInProgress));
}

#[test]
fn a_leader_that_brings_no_assignment_is_replaced() {
    let mut broker = Broker::new();
    let [a, b] = two(&mut broker);
    let waiting = broker.start_sync(sync(&b));
    for _ in 0..12 {
        assert!(broker.is_waiting(waiting));
        assert_eq!(broker.heartbeat(&a), Ok(()), "it is alive, but does not do its part");
        broker.pass(secs(5));
    }
    assert_eq!(broker.synced(waiting), Err(GroupError::RebalanceInProgress));
    let b = broker.start_join(again(&b, client("b")));
    let b = broker.joined(b).unwrap();
    assert_eq!((&b.leader, b.members.len()), (&b.member, 1));
    assert_eq!(broker.heartbeat(&a), Err(GroupError::UnknownMember));
}

#[test]
fn a_member_that_never_asks_for_its_assignment_is_removed() {
    let mut broker = Broker::new();
    let [a, b] = two(&mut broker);
    broker.start_sync(assign(&a));
    assert_eq!(broker.state(), GroupState::Stable);
    for _ in 0..12 {
        assert_eq!((broker.heartbeat(&a), broker.heartbeat(&b)), (Ok(()), Ok(())));
        broker.pass(secs(5));
    }
    assert_eq!(broker.heartbeat(&a), Err(GroupError::RebalanceInProgress));
    assert_eq!(broker.heartbeat(&b), Err(GroupError::UnknownMember));
}

/// The members of a new generation ask for their assignment, and the disks refuse it for this many seconds.
fn on_full_disks(broker: &mut Broker, seconds: u64) -> [Ticket; 2] {
    let [a, b] = two(broker);
    broker.is_held = true;
    let tickets = [broker.start_sync(assign(&a)), broker.start_sync(sync(&b))];
    for _ in 0..seconds {
        assert_eq!(broker.held.len(), 1, "one attempt a second");
        broker.fail(NotReplicated::DiskFull, Fate::Lost);
        broker.is_held = true;
        broker.pass(secs(1));
        assert!(tickets.iter().all(|ticket| broker.is_waiting(*ticket)));
    }
    tickets
}

/// Each refusal began a rebalance, so the members joined again and again until there was room.
#[test]
fn members_wait_for_their_assignment_while_the_disks_are_full() {
    let mut broker = Broker::new();
    let tickets = on_full_disks(&mut broker, 2 * SESSION.as_secs());
    broker.release();
    for ticket in tickets {
        assert!(broker.synced(ticket).is_ok_and(|assignment| !assignment.is_empty()));
    }
    assert_eq!(broker.state(), GroupState::Stable);
}

#[test]
fn members_wait_for_room_only_until_their_rebalance_timeout() {
    let mut broker = Broker::new();
    let tickets = on_full_disks(&mut broker, REBALANCE.as_secs());
    broker.fail(NotReplicated::DiskFull, Fate::Lost);
    for ticket in tickets {
        assert_eq!(broker.synced(ticket), Err(GroupError::Unavailable));
    }
}
