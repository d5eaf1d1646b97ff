//! Classic members in a group of the consumer protocol.

use bytes::Bytes;

use super::*;
use crate::group::subscription;

fn encoded(numbers: &[u32]) -> Bytes {
    let partitions = numbers.iter().copied().map(PartitionId::new).collect();
    subscription::assignment(1, &[TopicPartitions { topic: topic("lines"), partitions }])
}

/// The request of a classic member that subscribes to `lines`, and goes on using these partitions.
fn using(numbers: &[u32]) -> JoinGroup {
    let owned = encoded(numbers);
    let metadata = [b"\0\x01\0\0\0\x01\0\x05lines\xff\xff\xff\xff", &owned[2..owned.len() - 4]].concat();
    let protocols = vec![Protocol { name: ProtocolName::new("range"), metadata: metadata.into() }];
    JoinGroup { protocols, ..client("old") }
}

fn named(request: JoinGroup) -> JoinGroup {
    JoinGroup { instance: Some(InstanceId::new("one")), ..request }
}

impl Cluster {
    fn classic_join(&mut self, request: JoinGroup) -> Result<Joined, GroupError> {
        self.broker.pass(A_MOMENT);
        self.assign();
        let ticket = self.broker.start_join(request);
        self.broker.joined(ticket)
    }

    fn classic_sync(&mut self, request: SyncGroup) -> Result<Bytes, GroupError> {
        let ticket = self.broker.start_sync(request);
        self.broker.synced(ticket)
    }

    fn classic_beat(&mut self, member: &Joined) -> Result<(), GroupError> {
        self.broker.pass(A_MOMENT);
        self.assign();
        self.broker.heartbeat(member)
    }

    /// The member joins again, and gets this assignment.
    fn rejoin(&mut self, member: &mut Joined, owned: &[u32], expected: &[u32]) {
        *member = self.classic_join(again(member, using(owned))).expect("it joins");
        assert_eq!(self.classic_sync(sync(member)), Ok(encoded(expected)));
    }

    /// A stable classic group with one member.
    fn classic(&mut self, request: JoinGroup, assignment: Bytes) -> Joined {
        let old = self.classic_join(request).expect("it joins");
        let assignments = vec![(old.member.clone(), assignment)];
        self.classic_sync(SyncGroup { assignments, ..sync(&old) }).expect("it is the leader");
        old
    }
}

#[test]
fn a_running_group_is_converted_in_one_command_and_its_member_follows() {
    for is_cooperative in [false, true] {
        let mut cluster = Cluster::new();
        let mut old = cluster.classic(using(&[]), encoded(&[0, 1, 2, 3]));
        cluster.broker.is_held = true;
        cluster.start(joining("new"));
        assert_eq!(cluster.broker.held.len(), 1);
        cluster.broker.release();
        cluster.take_over(Fate::Lost);
        let mut new = cluster.join("new");
        assert_eq!(cluster.classic_beat(&old), Err(GroupError::RebalanceInProgress));
        if is_cooperative {
            cluster.rejoin(&mut old, &[0, 1, 2, 3], &[0, 1]);
        }
        cluster.beat(&mut new);
        assert_eq!(new.owned, lines([]));

        let before = old.clone();
        cluster.rejoin(&mut old, if is_cooperative { &[0, 1] } else { &[] }, &[0, 1]);
        assert_eq!((old.leader.as_str(), old.members.len()), ("", 0));
        cluster.settle(&mut [&mut new]);
        assert_eq!((cluster.classic_beat(&old), &new.owned), (Ok(()), &lines(2..4)));
        assert_eq!(cluster.classic_beat(&before), Err(GroupError::IllegalGeneration));
        assert_eq!(cluster.classic_sync(sync(&before)), Err(GroupError::IllegalGeneration));

        assert_eq!(cluster.ask(new.leaving()), Ok(None));
        assert_eq!(cluster.classic_beat(&old), Err(GroupError::RebalanceInProgress));
        cluster.rejoin(&mut old, &[], &[0, 1, 2, 3]);
        assert!(cluster.described().members[0].is_classic, "the group stays converted");
    }
}

#[test]
fn a_conversion_that_is_lost_leaves_the_classic_group_stable() {
    let mut cluster = Cluster::new();
    let old = cluster.classic(using(&[]), encoded(&[0, 1, 2, 3]));
    cluster.broker.is_held = true;
    cluster.start(joining("new"));
    cluster.take_over(Fate::Lost);
    assert_eq!((cluster.broker.state(), cluster.classic_beat(&old)), (GroupState::Stable, Ok(())));
}

#[test]
fn a_conversion_waits_for_a_rebalance_and_for_partitions_that_are_still_in_use() {
    let mut cluster = Cluster::new();
    let mut old = cluster.classic_join(using(&[0, 1, 2, 3])).expect("it joins");
    assert_eq!(cluster.ask(joining("new")), Err(GroupError::Loading));
    let assignments = vec![(old.member.clone(), encoded(&[0, 1]))];
    cluster.classic_sync(SyncGroup { assignments, ..sync(&old) }).expect("it is the leader");
    let mut new = cluster.join("new");
    cluster.beat(&mut new);
    assert_eq!(new.owned, lines([]));
    cluster.rejoin(&mut old, &[0, 1], &[0, 1]);
    cluster.beat(&mut new);
    assert_eq!(new.owned, lines(2..4));
}

/// KAFKA-18134
#[test]
fn a_group_that_the_coordinator_cannot_serve_is_not_converted() {
    let all = encoded(&[0, 1, 2, 3]);
    let with_data = [&all[..all.len() - 4], b"\0\0\0\x01x"].concat();
    for (request, assignment, cause) in [
        (using(&[]), with_data.into(), "custom user data"),
        (using(&[]), "all".into(), "cannot be read"),
        (JoinGroup { protocol_type: ProtocolType::new("connect"), ..using(&[]) }, all, "not consumers"),
    ] {
        let mut cluster = Cluster::new();
        let old = cluster.classic(request, assignment);
        let refused = cluster.ask(joining("new"));
        assert!(
            matches!(refused, Err(GroupError::NotConvertible(why)) if why.contains(cause)),
            "{refused:?}"
        );
        assert_eq!((cluster.broker.state(), cluster.classic_beat(&old)), (GroupState::Stable, Ok(())));
    }
}

#[test]
fn a_classic_member_joins_a_group_of_the_consumer_protocol() {
    let mut cluster = Cluster::new();
    let mut ann = cluster.alone();
    let connect = JoinGroup { protocol_type: ProtocolType::new("connect"), ..using(&[]) };
    assert_eq!(cluster.classic_join(connect), Err(GroupError::InconsistentProtocol));
    let asked = cluster.classic_join(JoinGroup { level: JoinLevel::MemberIdRequired, ..using(&[]) });
    let Err(GroupError::MemberIdRequired { id }) = asked else { panic!("{asked:?}") };
    let with_id = |owned| JoinGroup { member: Some(id.clone()), ..using(owned) };
    assert_eq!(cluster.classic_join(with_id(&[1])), Err(GroupError::UnknownMember));
    let mut old = cluster.classic_join(with_id(&[])).expect("it joins");
    (0..2).for_each(|_| cluster.beat(&mut ann));
    assert_eq!(cluster.classic_beat(&old), Err(GroupError::RebalanceInProgress));
    cluster.rejoin(&mut old, &[], &[2, 3]);
    assert_eq!(cluster.described().state, GroupState::Stable);
}

#[test]
fn a_classic_member_that_does_not_join_again_is_removed_after_its_rebalance_timeout() {
    let mut cluster = Cluster::new();
    let old = cluster.classic(using(&[]), encoded(&[0, 1, 2, 3]));
    let mut new = cluster.join("new");
    for _ in 0..7 {
        assert_eq!(cluster.classic_beat(&old), Err(GroupError::RebalanceInProgress));
        cluster.broker.pass(secs(9));
        cluster.beat(&mut new);
    }
    assert_eq!((cluster.classic_beat(&old), new.owned), (Err(GroupError::UnknownMember), lines(0..4)));
}

/// KAFKA-17228, KAFKA-19720
#[test]
fn a_static_member_changes_its_protocol_in_both_directions() {
    let mut cluster = Cluster::new();
    cluster.set_topic("log", 1);
    cluster.classic(named(using(&[])), encoded(&[0, 1, 2, 3]));
    let (instance, pattern) = (Some(InstanceId::new("one")), Some("l.*".to_owned()));
    let mut new = cluster.join_with("new", ConsumerHeartbeat { instance, pattern, ..joining("") });
    assert_eq!((&new.owned, cluster.member_ids()), (&lines(0..4), vec!["new".to_owned()]));
    cluster.settle(&mut [&mut new]);
    assert_eq!(new.owned.len(), 5);

    let mut old = cluster.classic_join(named(using(&[]))).expect("it takes the place");
    assert_eq!(cluster.classic_sync(sync(&old)), Ok(encoded(&[0, 1, 2, 3])));
    assert_eq!(cluster.classic_beat(&old), Err(GroupError::RebalanceInProgress));
    cluster.rejoin(&mut old, &[], &[0, 1, 2, 3]);
    let described = cluster.described();
    assert_eq!((described.state, described.members[0].assignment.len()), (GroupState::Stable, 1));
}
