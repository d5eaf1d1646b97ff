//! Members with a `group.instance.id`.

use super::*;

fn named(request: ConsumerHeartbeat) -> ConsumerHeartbeat {
    ConsumerHeartbeat { instance: Some(InstanceId::new("one")), ..request }
}

fn away(member: &Consumer) -> ConsumerHeartbeat {
    named(ConsumerHeartbeat { presence: Presence::StepsAway, ..member.silent() })
}

/// The static member `old` and the dynamic member `bob` share `lines`.
fn pair(cluster: &mut Cluster, assignor: Assignor) -> (Consumer, Consumer) {
    let mut old =
        cluster.join_with("old", named(ConsumerHeartbeat { assignor: Some(assignor), ..joining("") }));
    let mut bob = cluster.join("bob");
    cluster.settle(&mut [&mut old, &mut bob]);
    (old, bob)
}

#[test]
fn a_static_member_returns_to_its_partitions_and_nothing_moves() {
    for assignor in [Assignor::Uniform, Assignor::Range] {
        let mut cluster = Cluster::new();
        let (old, mut bob) = pair(&mut cluster, assignor);
        let before = bob.clone();
        assert_eq!(cluster.ask(named(joining("a-new"))), Err(GroupError::UnreleasedInstance));
        assert_eq!(cluster.ask(away(&old)), Ok(None));
        assert_eq!(cluster.ask(named(old.silent())), Err(GroupError::FencedMemberEpoch));
        cluster.take_over(Fate::Lost);
        cluster.beat(&mut bob);

        let request = named(ConsumerHeartbeat { assignor: Some(assignor), ..joining("") });
        let mut new = cluster.join_with("a-new", request);
        assert_eq!((&new.owned, cluster.described().state), (&old.owned, GroupState::Stable));
        assert_eq!(cluster.ask(named(old.silent())), Err(GroupError::FencedInstance));
        cluster.take_over(Fate::Lost);
        cluster.settle(&mut [&mut new, &mut bob]);
        assert_eq!((bob.epoch, bob.owned), (before.epoch, before.owned));
    }
}

#[test]
fn a_static_member_that_stays_away_loses_its_partitions_after_its_session_timeout() {
    let mut cluster = Cluster::new();
    let (old, mut bob) = pair(&mut cluster, Assignor::Uniform);
    assert_eq!(cluster.ask(away(&old)), Ok(None));
    for expected in [2, 4] {
        cluster.broker.pass(secs(30));
        cluster.beat(&mut bob);
        assert_eq!(bob.owned.len(), expected);
    }
}

#[test]
fn an_operator_removes_a_static_member_by_its_name() {
    let mut cluster = Cluster::new();
    pair(&mut cluster, Assignor::Uniform);
    let leaving = ["one", "two"].map(|name| Leaving {
        member: None,
        instance: Some(InstanceId::new(name)),
        reason: None,
    });
    let left = cluster.broker.coordinator.leave(cluster.broker.now, &group(), &leaving);
    assert_eq!(
        (left, cluster.member_ids()),
        (vec![Ok(()), Err(GroupError::UnknownMember)], vec!["bob".to_owned()])
    );
}

#[test]
fn a_static_member_that_returns_with_other_topics_gets_none_of_the_old_ones() {
    let mut cluster = Cluster::new();
    cluster.set_topic("log", 1);
    let (old, mut bob) = pair(&mut cluster, Assignor::Uniform);
    assert_eq!(cluster.ask(away(&old)), Ok(None));
    let mut new =
        cluster.join_with("new", named(ConsumerHeartbeat { topics: names(&["log"]), ..joining("") }));
    assert_eq!(new.owned, lines([]));
    cluster.settle(&mut [&mut new, &mut bob]);
    assert_eq!((new.owned, bob.owned), (partitions("log", [0]), lines(0..4)));
}
