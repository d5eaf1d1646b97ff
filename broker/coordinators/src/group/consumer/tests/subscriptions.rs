//! Topics and patterns change.

use manager_metadata::access::{
    Access, AccessChange, AclBinding, Effect, Operation, Pattern, Resource, UserName, Who,
};
use manager_metadata::testing::apply_all;
use manager_metadata::{Command, FeatureLevel};
use raft_core::NodeId;

use super::*;

fn matching(pattern: &str, request: ConsumerHeartbeat) -> ConsumerHeartbeat {
    ConsumerHeartbeat { pattern: Some(pattern.to_owned()), ..request }
}

fn by_pattern(pattern: &str) -> ConsumerHeartbeat {
    matching(pattern, ConsumerHeartbeat { topics: None, ..joining("") })
}

#[test]
fn a_pattern_follows_the_topics_that_come_grow_and_go() {
    let mut cluster = Cluster::new();
    let mut ann = cluster.join_with("ann", by_pattern("log-.*"));
    for (name, count) in [("log-1", 1), ("log-1", 3), ("log-1", 0), ("log-2", 2)] {
        cluster.set_topic(name, count);
        cluster.settle(&mut [&mut ann]);
        assert_eq!(ann.owned, partitions(name, 0..count));
    }
}

/// KAFKA-19899
#[test]
fn an_empty_pattern_removes_the_pattern() {
    let mut cluster = Cluster::new();
    let (mut ann, mut bob) = (cluster.join_with("ann", by_pattern("l.*")), cluster.join("bob"));
    cluster.settle(&mut [&mut ann, &mut bob]);
    assert_eq!(ann.owned.len(), 2);
    cluster.place(matching("", ann.silent()));
    cluster.settle(&mut [&mut ann, &mut bob]);
    assert_eq!((ann.owned, bob.owned), (lines([]), lines(0..4)));
}

/// KAFKA-19431, KAFKA-16930
#[test]
fn a_member_that_unsubscribes_while_the_assignor_runs_gets_nothing() {
    let mut cluster = Cluster::new();
    let mut ann = cluster.join("ann");
    let now = cluster.broker.now;
    let job = cluster.broker.coordinator.begin_assignment(now, &group()).expect("a new member");
    cluster.start(ConsumerHeartbeat { topics: names(&[]), ..ann.silent() });
    cluster.broker.coordinator.end_assignment(now, &job, Some(job.run(&cluster.view, true)));
    let ticket = cluster.start(ann.reporting());
    assert_eq!(cluster.placed(ticket).map(|place| place?.assignment), Ok(None));
    cluster.settle(&mut [&mut ann]);
    assert_eq!(ann.owned, lines([]));
}

#[test]
fn a_member_that_unsubscribes_while_it_waits_gets_nothing() {
    let mut cluster = Cluster::new();
    let (mut ann, bob) = cluster.revoking();
    cluster.beat(&mut ann);
    assert_eq!(
        cluster.place(ConsumerHeartbeat { topics: names(&["nope"]), ..bob.silent() }).assignment,
        None
    );
}

#[test]
fn a_pattern_finds_only_topics_that_the_user_may_describe() {
    let user = UserName::new("ann").expect("a name");
    let rule = AclBinding {
        who: Who::User(user.clone()),
        resource: Resource::Topic(Pattern::exactly("lines").expect("a name")),
        operation: Operation::Describe,
        from: None,
        effect: Effect::Allow,
    };
    let mut cluster = Cluster::new();
    cluster.set_topic("secret", 1);
    let viewer = Some(Viewer { user: Some(user), address: [127, 0, 0, 1].into() });
    let mut ann = cluster.join_with("ann", ConsumerHeartbeat { viewer: viewer.clone(), ..by_pattern(".*") });
    let root = AccessChange::Superuser { user: UserName::new("root").expect("a name"), is_superuser: true };
    let mut changes = vec![root, AccessChange::Required(true)];
    for (add, remove, expected) in
        [(vec![rule.clone()], vec![], lines(0..4)), (vec![], vec![rule], lines([]))]
    {
        changes.push(AccessChange::Rules { add, remove });
        cluster.view.access = access(&changes);
        cluster.view.version += 1;
        ann.take(cluster.place(ConsumerHeartbeat { viewer: viewer.clone(), ..ann.reporting() }));
        assert_eq!(ann.owned, expected);
    }
}

fn access(changes: &[AccessChange]) -> Access {
    let (manager, level) = (NodeId::new(1), FeatureLevel::NEWEST);
    let mut commands = vec![
        Command::RegisterManager { manager, knows: level },
        Command::RaiseLevel { to: level, managers: vec![manager] },
    ];
    commands.extend(changes.iter().cloned().map(Command::ChangeAccess));
    (**apply_all(&commands).access()).clone()
}

#[test]
fn old_metadata_takes_no_partition_away() {
    let mut cluster = Cluster::new();
    cluster.set_topic("new", 1);
    let mut ann = cluster.join_with("ann", by_pattern(".*"));
    cluster.settle(&mut [&mut ann]);
    cluster.take_over(Fate::Lost);
    let old = FixedView {
        topics: vec![KnownTopic { topic: topic("lines"), partitions: 2 }],
        ..FixedView::default()
    };
    for (is_current, expected) in
        [(false, ann.owned.clone()), (false, ann.owned.clone()), (true, lines(0..2))]
    {
        cluster.broker.pass(A_MOMENT);
        let Broker { coordinator, now, .. } = &mut cluster.broker;
        let job = coordinator.begin_assignment(*now, &group()).expect("it asks again until it knows");
        let target = job.run(&old, is_current);
        assert_eq!(target.is_in_doubt(), !is_current);
        coordinator.end_assignment(*now, &job, Some(target));
        let ticket = cluster.start(ann.reporting());
        ann.take(cluster.placed(ticket).expect("accepted").expect("she stays"));
        assert_eq!(ann.owned, expected);
    }
}
