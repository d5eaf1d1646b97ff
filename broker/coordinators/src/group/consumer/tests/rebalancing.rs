//! Members come, go and lose answers.

use super::*;

#[test]
fn a_partition_moves_only_after_its_owner_has_given_it_up() {
    let mut cluster = Cluster::new();
    let (mut ann, mut bob) = cluster.revoking();
    let before = ann.epoch;
    assert!(bob.epoch > before, "a member keeps its epoch while it revokes");
    for request in [ann.silent(), ConsumerHeartbeat { owned: Some(lines(0..3)), ..ann.silent() }] {
        assert_eq!(cluster.place(request).epoch, before);
        cluster.beat(&mut bob);
        assert_eq!((&bob.owned, cluster.described().state), (&lines([]), GroupState::Reconciling));
    }
    cluster.beat(&mut ann);
    cluster.beat(&mut bob);
    assert_eq!((&bob.owned, ann.epoch), (&lines(2..4), bob.epoch));
    assert_eq!(cluster.described().state, GroupState::Stable);

    assert_eq!(cluster.ask(ann.leaving()), Ok(None));
    cluster.beat(&mut bob);
    assert_eq!(bob.owned, lines(0..4));
}

#[test]
fn only_a_member_that_waits_for_partitions_sends_heartbeats_often() {
    let mut cluster = Cluster::new();
    assert_eq!(cluster.join("ann").interval, Duration::from_millis(100));
    let (mut ann, mut bob) = cluster.revoking();
    assert_eq!((ann.interval, bob.interval), (secs(1), Duration::from_millis(100)));
    cluster.settle(&mut [&mut ann, &mut bob]);
    assert_eq!(bob.interval, secs(1));
}

#[test]
fn a_group_obeys_its_configs_also_after_a_takeover() {
    let mut cluster = Cluster::new();
    cluster.view.configs.consumer_heartbeat_interval = secs(15);
    cluster.view.configs.consumer_session_timeout = secs(60);
    assert_eq!(cluster.alone().interval, secs(15));
    cluster.take_over(Fate::Lost);
    cluster.broker.pass(secs(59));
    assert_eq!(cluster.member_ids(), ["ann"]);
    cluster.broker.pass(secs(1));
    assert_eq!(cluster.described().state, GroupState::Empty);
}

/// KAFKA-16147
#[test]
fn a_partition_that_returns_before_it_is_given_up_has_no_second_owner() {
    let mut cluster = Cluster::new();
    let (mut ann, bob) = cluster.revoking();
    assert_eq!(cluster.ask(bob.leaving()), Ok(None));
    assert_eq!(cluster.place(ann.silent()).assignment, None, "she must report first");
    cluster.beat(&mut ann);
    assert_eq!(ann.owned, lines(0..4));
    let mut cid = cluster.join("cid");
    cluster.beat(&mut cid);
    assert_eq!(cid.owned, lines([]), "she holds them again");
    cluster.settle(&mut [&mut cid, &mut ann]);
    assert_eq!(cid.owned.len(), 2);
}

/// KAFKA-16367
#[test]
fn after_a_lost_answer_the_previous_epoch_counts_for_a_member_that_claims_only_its_own() {
    let mut cluster = Cluster::new();
    let (ann, _) = cluster.revoking();
    let lost = cluster.place(ann.reporting());
    assert!(lost.epoch > ann.epoch);
    let greedy = ConsumerHeartbeat { owned: Some(lines(0..3)), ..ann.silent() };
    let early = Consumer { epoch: lost.epoch.next(), ..ann.clone() };
    for request in [ann.silent(), greedy, early.reporting()] {
        assert_eq!(cluster.ask(request), Err(GroupError::FencedMemberEpoch));
    }
    let again = cluster.place(ann.reporting());
    assert_eq!((again.epoch, again.assignment), (lost.epoch, Some(lines(0..2))));

    let ann = Consumer { epoch: lost.epoch, ..ann };
    assert_eq!(cluster.place(ann.reporting()).assignment, None);
    assert_eq!(cluster.place(ann.full()).assignment, Some(lines(0..2)));
}

#[test]
fn a_member_that_loses_several_answers_is_not_fenced() {
    let mut cluster = Cluster::new();
    let ann = cluster.alone();
    for count in 5..8 {
        cluster.set_topic("lines", count);
        assert_eq!(cluster.place(ann.full()).assignment, Some(lines(0..count)));
    }
}

/// KAFKA-19233
#[test]
fn a_fenced_member_joins_again_in_each_state() {
    let mut cluster = Cluster::new();
    cluster.alone();
    assert_eq!(cluster.join("ann").owned, lines(0..4), "at its target");
    cluster.revoking();
    let mut bob = cluster.join("bob");
    assert_eq!(bob.owned, lines([]), "waiting");
    assert_eq!(cluster.join("ann").owned, lines(0..2), "revoking");
    cluster.beat(&mut bob);
    assert_eq!(bob.owned, lines(2..4));
}

#[test]
fn a_member_that_keeps_a_partition_is_removed_after_its_rebalance_timeout() {
    for takes_over in [false, true] {
        let mut cluster = Cluster::new();
        let (ann, mut bob) = cluster.revoking();
        if takes_over {
            cluster.take_over(Fate::Lost);
        }
        for _ in 0..5 {
            cluster.broker.pass(secs(11));
            cluster.place(ann.silent());
            cluster.beat(&mut bob);
        }
        assert_eq!(bob.owned, lines([]));
        cluster.broker.pass(secs(3));
        assert_eq!(cluster.ask(ann.silent()), Err(GroupError::UnknownMember));
        cluster.beat(&mut bob);
        assert_eq!(bob.owned, lines(0..4));
    }
}

#[test]
fn a_silent_member_is_removed_after_its_session_timeout() {
    let mut cluster = Cluster::new();
    let (mut ann, mut bob) = cluster.revoking();
    cluster.settle(&mut [&mut ann, &mut bob]);
    cluster.broker.pass(secs(44));
    cluster.beat(&mut bob);
    assert_eq!(bob.owned.len(), 2);
    cluster.broker.pass(secs(1));
    cluster.beat(&mut bob);
    assert_eq!((bob.owned, cluster.member_ids()), (lines(0..4), vec!["bob".to_owned()]));
}

#[test]
fn most_members_choose_the_assignor() {
    let mut cluster = Cluster::new();
    let mut chosen = Vec::new();
    for (id, assignor) in [("a", None), ("b", Some(Assignor::Range)), ("c", Some(Assignor::Uniform))] {
        cluster.join_with(id, ConsumerHeartbeat { assignor, ..joining(id) });
        chosen.push(cluster.described().assignor);
    }
    assert_eq!(chosen, [Assignor::Uniform, Assignor::Range, Assignor::Uniform]);
}

#[test]
fn the_assignor_runs_once_at_a_time_and_pauses_between_runs() {
    let mut cluster = Cluster::new();
    cluster.join("ann");
    let now = cluster.broker.now;
    let job = cluster.broker.coordinator.begin_assignment(now, &group()).expect("a new member");
    cluster.start(joining("bob"));
    let coordinator = &mut cluster.broker.coordinator;
    assert!(coordinator.begin_assignment(now.after(secs(1)), &group()).is_none());
    let now = now.after(secs(1));
    coordinator.end_assignment(now, &job, Some(job.run(&cluster.view, true)));
    assert!(coordinator.begin_assignment(now.after(Duration::from_millis(199)), &group()).is_none());
    let job = coordinator.begin_assignment(now.after(A_MOMENT), &group()).expect("bob has no target");
    coordinator.end_assignment(now.after(A_MOMENT), &job, Some(job.run(&cluster.view, true)));
    assert!(coordinator.begin_assignment(now.after(secs(9)), &group()).is_none(), "nothing has changed");
}
