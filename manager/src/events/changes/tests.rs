//! What two looks at a cluster of three managers and some brokers tell.

use manager_metadata::reassign::balance::Imbalance;
use manager_metadata::testing::{apply_all, create, delete, disk, newest_cluster, register, replicas};
use manager_metadata::{Command, Demotion};
use raft_core::{LogIndex, RoleKind};

use super::*;
use crate::status::reassignments::ReassignmentReport;
use crate::status::reorders::Decision;
use crate::status::view::tests::cluster_view;

fn node(id: u64) -> NodeId {
    NodeId::new(id)
}

/// Brokers 1 to 4 and one topic, with `more` commands. All nodes are there.
fn cluster(more: &[Command]) -> ClusterView {
    let mut commands: Vec<Command> = (1..=4).map(register).collect();
    commands.push(create("lines", 7, &[&[1, 2, 3], &[2, 3, 1]]));
    commands.extend_from_slice(more);
    ClusterView {
        metadata: Arc::new(apply_all(&commands)),
        live: [1, 2, 3, 4, 102, 103].map(node).into(),
        leaders: [(group(1), (Term::new(2), node(1))), (group(2), (Term::new(2), node(2)))].into(),
        ..cluster_view()
    }
}

fn group(number: u32) -> GroupId {
    GroupId::new(number, 1)
}

/// The changes up to `view`, if each previous leader that is asked answers with `term`, or else not at all.
fn confirmed(before: &Seen, view: &ClusterView, term: Option<u64>) -> Changes {
    let last = LogIndex::ZERO;
    let answer = term.map(Term::new).map(|term| Progress {
        role: RoleKind::Follower,
        term,
        last,
        commit: last,
        votes: true,
        has_room: true,
        members: Vec::new(),
    });

    let mut after = before.next(view);
    let asked = after.to_confirm(before).into_iter();
    after.confirm(&asked.filter_map(|replica| Some((replica, answer.clone()?))).collect());
    Changes::between(before, &after)
}

fn said(before: &ClusterView, after: &ClusterView) -> Vec<String> {
    let changes = confirmed(&Seen::first(before), after, Some(3));
    changes.events.into_iter().map(|news| news.finding.text).collect()
}

#[test]
fn nothing_happens_without_a_change() {
    assert_eq!(said(&cluster(&[]), &cluster(&[])), [""; 0]);
}

#[test]
fn a_broker_leaves_and_its_partitions_get_another_leader() {
    let (before, mut after) = (cluster(&[]), cluster(&[]));
    after.live.remove(&node(1));
    after.leaders.insert(group(1), (Term::new(3), node(2)));
    assert_eq!(
        said(&before, &after),
        ["broker 1 is unavailable", "broker 2 now leads lines/0 (previously broker 1)"]
    );
    assert_eq!(said(&after, &before)[0], "broker 1 is back");
}

#[test]
fn each_planned_change_of_a_leader_has_its_cause() {
    let set = |brokers| Command::SetReplicas { group: group(1), epoch: 0, replicas: replicas(brokers) };
    let drain = Command::SetBrokerState { broker: node(1), state: BrokerState::Draining };
    let demote = Command::Demote { broker: node(1), before: None, after: Some(Demotion::SlowDisk) };
    let counts = ": the managers even out the number of partitions that each broker leads";

    for (command, imbalance, expected) in [
        (drain, None, ": broker 1 is draining"),
        (demote, None, ": broker 1 is demoted because its disk is slow"),
        (set(&[2, 1, 3]), Some(Imbalance::Traffic), ": the managers even out the traffic of the brokers"),
        (set(&[2, 1, 3]), Some(Imbalance::Counts), counts),
        (set(&[2, 1, 3]), None, ": the leadership returns to the preferred leader"),
        (set(&[4, 2, 3]), None, ": the previous leader's replica moves to another broker"),
        (set(&[1, 3, 2]), None, ""),
    ] {
        let mut reorders = Reorders::default();
        imbalance.into_iter().for_each(|cause| reorders.add(Decision { group: group(1), epoch: 1, cause }));
        let before = ClusterView {
            metadata: newest_cluster(4, &[create("lines", 7, &[&[1, 2, 3]]), command]).into(),
            reassignment: Some(ReassignmentReport { reorders: reorders.into(), ..Default::default() }),
            ..cluster(&[])
        };
        let mut after = before.clone();
        after.leaders.insert(group(1), (Term::new(3), node(2)));

        assert_eq!(
            said(&before, &after),
            [format!("broker 2 now leads lines/0 (previously broker 1){expected}")]
        );
    }
}

/// Broker 1 leads a partition whose preferred leader is broker 2.
fn led_by_another(more: &[Command]) -> ClusterView {
    let commands = [&[create("lines", 7, &[&[2, 1, 3]])], more].concat();
    ClusterView { metadata: newest_cluster(4, &commands).into(), ..cluster(&[]) }
}

/// Whether the events call it a return when broker 2 leads in `last`, after the `earlier` looks.
fn is_return(earlier: &[&ClusterView], last: &ClusterView) -> bool {
    let before = earlier.iter().fold(Seen::first(earlier[0]), |seen, view| seen.next(view));
    let mut last = last.clone();
    last.leaders.insert(group(1), (Term::new(3), node(2)));

    let changes = confirmed(&before, &last, Some(3));
    let text = &changes.events.last().unwrap().finding.text;
    assert!(text.starts_with("broker 2 now leads lines/0"), "{text}");
    text.contains("returns to the preferred leader")
}

#[test]
fn an_election_with_an_unfit_broker_is_no_return() {
    for ailment in [
        Command::MarkSlowDisk { broker: node(1), is_slow: true },
        Command::MarkSlowDisk { broker: node(2), is_slow: true },
        Command::Demote { broker: node(2), before: None, after: Some(Demotion::Maintenance { until_ms: 1 }) },
    ] {
        let view = led_by_another(&[ailment]);
        assert!(!is_return(&[&view], &view));
    }
}

#[test]
fn an_election_after_a_failure_is_no_return() {
    let well = led_by_another(&[]);
    let mut between = well.clone();
    between.leaders.remove(&group(1));
    assert!(is_return(&[&well, &between], &well));

    for down in [&[1][..], &[2, 3]] {
        let mut failed = between.clone();
        failed.live.retain(|id| !down.contains(&id.as_u64()));
        assert!(!is_return(&[&well, &failed, &between], &well));
    }

    let mut hung = well.clone();
    hung.behind.insert(group(1), vec![node(1)]);
    assert!(!is_return(&[&well], &hung));
}

#[test]
fn an_election_is_no_return_unless_the_previous_leader_knows_of_it() {
    let before = Seen::first(&led_by_another(&[]));
    let mut after = led_by_another(&[]);
    after.leaders.insert(group(1), (Term::new(3), node(2)));

    for (term, cause) in
        [(None, ""), (Some(2), ""), (Some(3), ": the leadership returns to the preferred leader")]
    {
        let events = confirmed(&before, &after, term).events;

        assert_eq!(
            events[0].finding.text,
            format!("broker 2 now leads lines/0 (previously broker 1){cause}")
        );
    }
}

#[test]
fn a_manager_leaves_and_another_one_leads() {
    let (before, mut between) = (cluster(&[]), cluster(&[]));
    between.live.remove(&node(102));
    between.root.as_mut().unwrap().leader = None;
    assert_eq!(said(&before, &between), ["manager 102 is unavailable"]);
    let mut after = between.clone();
    let root = after.root.as_mut().unwrap();
    (root.leader, root.term) = (Some(node(103)), Term::new(5));
    let between = Seen::first(&before).next(&between);
    let changes = Changes::between(&between, &between.next(&after));
    let text = "manager 103 was elected leader of the managers in term 5 (previously manager 102)";
    let [news] = &changes.events[..] else { panic!("{changes:?}") };
    assert_eq!((news.kind, &*news.finding), (Kind::Leader, text));
}

/// A broker registers with the leading manager before it has connected to the others.
#[test]
fn a_new_broker_is_not_away_before_it_has_connected() {
    let (before, after) = (cluster(&[]), cluster(&[register(5)]));
    assert_eq!(said(&before, &after), ["broker 5 joined the cluster"]);
    let first = Seen::first(&before).next(&after);
    let mut connected = after.clone();
    connected.live.insert(node(5));
    assert_eq!(Changes::between(&first, &first.next(&connected)), Changes::default());
}

#[test]
fn topics_and_brokers_change() {
    let before = cluster(&[create("old", 8, &[&[1]])]);
    let drains = Command::SetBrokerState { broker: node(4), state: BrokerState::Draining };
    let replaces = Command::ReplaceDisk { broker: node(3), old: disk(3), new: disk(9) };
    let after = cluster(&[
        create("old", 8, &[&[1]]),
        delete("old"),
        create("new", 9, &[&[1, 2, 3], &[2, 3, 1]]),
        replaces,
        drains,
    ]);
    assert_eq!(
        said(&before, &after),
        [
            "broker 3 has a new disk: its partitions are copied to that disk",
            "broker 4 is draining: its partitions move to other brokers",
            "topic new was created: 2 partitions with 3 replicas",
            "topic old was deleted",
        ]
    );
}

#[test]
fn replicas_move_for_a_reason() {
    let moves = Command::SetReplicas { group: group(1), epoch: 0, replicas: replicas(&[1, 2, 4]) };
    let (before, mut after) = (cluster(&[]), cluster(&[moves]));
    let text =
        "lines/0 moves from broker 3 to broker 4, because broker 3 has more replicas than other brokers";
    assert_eq!(said(&before, &after), [text]);
    after.reassignment =
        Some(ReassignmentReport { away: [(3, 300)].into(), ..ReassignmentReport::default() });
    assert!(said(&before, &after)[0].ends_with("because broker 3 is lost"));
}

#[test]
fn a_reassignment_is_not_taken_for_balancing() {
    let change =
        manager_metadata::AssignmentChange::Reassign { group: group(1), replicas: replicas(&[1, 2, 4]) };
    let said = said(&cluster(&[]), &cluster(&[Command::Assign(change)]));
    assert_eq!(said, ["lines/0 is reassigned to brokers [1, 2, 4]"]);
}

/// A broker with thousands of partitions dies. One event for each would push all others out.
#[test]
fn many_new_leaders_at_once_are_one_event_for_each_broker() {
    let partitions = vec![&[1u64, 2, 3][..]; 20];
    let mut before = cluster(&[create("many", 8, &partitions)]);
    before.leaders =
        (3..23).map(|number| (group_of("many", &before, number - 3), (Term::new(1), node(1)))).collect();
    let mut after = before.clone();
    for (place, led) in after.leaders.values_mut().enumerate() {
        *led = (Term::new(2), node(if place == 0 { 3 } else { 2 }));
    }
    assert_eq!(
        said(&before, &after),
        [
            "broker 2 now leads many/1, many/2 and 17 more (previously broker 1)",
            "broker 3 now leads many/0 (previously broker 1)"
        ]
    );
    let seen = Seen::first(&before);
    assert_eq!(Changes::between(&seen, &seen.next(&after)).elections.len(), 20);
}

/// A rack was lost in a cluster of a thousand brokers. Its partitions went to all others, which was one event for each pair
/// of brokers, and pushed the cause out.
#[test]
fn a_lost_rack_is_a_few_events() {
    let (brokers, lost) = (1..=60, 1..=20);
    let mut commands: Vec<Command> = brokers.clone().map(register).collect();
    let sets: Vec<[u64; 2]> = (0..200).map(|number| [number % 20 + 1, number % 40 + 21]).collect();
    commands.push(create("lines", 7, &sets.iter().map(|set| &set[..]).collect::<Vec<_>>()));
    let metadata = Arc::new(apply_all(&commands));
    let led_by = |place: usize, term| {
        let groups = metadata.topics().flat_map(|topic| &topic.partitions).map(|partition| partition.group);
        groups.zip(&sets).map(|(group, set)| (group, (Term::new(term), node(set[place])))).collect()
    };
    let live = brokers.chain([102, 103]).map(node).collect();
    let before = ClusterView { metadata: metadata.clone(), live, leaders: led_by(0, 1), ..cluster_view() };
    let mut after = ClusterView { leaders: led_by(1, 2), ..before.clone() };
    after.live.retain(|id| !lost.contains(&id.as_u64()));
    assert_eq!(
        said(&before, &after),
        ["20 managers and brokers are unavailable", "200 partitions have new leaders"]
    );
}

fn group_of(topic: &str, view: &ClusterView, partition: usize) -> GroupId {
    view.metadata.topic(topic).unwrap().partitions[partition].group
}

#[test]
fn the_first_event_says_who_leads_and_who_is_away() {
    let mut view = cluster(&[]);
    view.live.remove(&node(3));
    let text = "manager 101 started recording events. The leader is manager 102. Unavailable nodes: 3";
    assert_eq!(Seen::first(&view).opening(), general(Kind::Start, text.to_owned()));
}
