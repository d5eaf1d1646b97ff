//! What the status says about moves, pins and slow disks, and about a broker that only this manager cannot reach.

use manager_metadata::reassign::balance::Imbalance;
use manager_metadata::testing::newest_cluster;
use manager_metadata::{AssignmentChange, Demotion};

use super::*;
use crate::status::reorders::{Decision, Reorders};

const GROUP: GroupId = GroupId::new(1, 1);

/// A partition that broker 1 leads, on its way from `original` to `target`.
fn moving(original: &[u64], target: &[u64], behind: &[u64]) -> ClusterView {
    let moved = Command::SetReplicas { group: GROUP, epoch: 0, replicas: replicas(target) };
    let mut view = cluster_view();
    view.metadata = newest_cluster(4, &[create("lines", 7, &[original]), moved]).into();
    view.live.insert(NodeId::new(4));
    view.behind.insert(GROUP, behind.iter().copied().map(NodeId::new).collect());
    view
}

fn must_run(view: &ClusterView) -> Vec<u64> {
    Status::of(view).brokers.iter().filter(|broker| !broker.may_stop).map(|broker| broker.id).collect()
}

#[test]
fn a_move_is_a_notice_and_any_broker_may_stop() {
    let mut view = moving(&[1, 2, 3], &[1, 2, 4], &[4]);
    let progress = MoveProgress {
        partitions: 1,
        remaining_bytes: 9_000_000_000,
        bytes_per_second: 30_000_000,
        remaining_seconds: Some(300),
        ..MoveProgress::default()
    };
    view.reassignment = Some(ReassignmentReport { progress: Some(progress), ..Default::default() });

    let status = Status::of(&view);
    assert_eq!(status.problems, [""; 0]);
    assert_eq!(status.notices, ["1 partition is moving: 9.0 GB left at 30.0 MB/s, about 5 min"]);
    assert_eq!(must_run(&view), [0; 0]);
    assert_eq!(ClusterCounts::of(&view).without_all_copies, 0);
}

#[test]
fn the_old_replica_counts_until_the_move_ends() {
    let view = moving(&[1, 2, 3], &[1, 2, 4], &[3, 4]);
    let status = Status::of(&view);
    assert_eq!(status.problem_details[0].kind, ProblemKind::UnderReplicated);
    assert_eq!(must_run(&view), [1, 2]);

    let text = Partitions(&status.partitions).to_string();
    assert!(text.contains("1,2,4 (adding 4) (removing 3)") && text.contains("under-replicated"), "{text}");
}

#[test]
fn a_new_replica_that_may_vote_already_must_run_too() {
    assert_eq!(must_run(&moving(&[1, 2, 3], &[1, 2, 4], &[2])), [1, 3, 4]);
    assert_eq!(must_run(&moving(&[1], &[1, 2, 3], &[2, 3])), [1]);
    assert_eq!(must_run(&moving(&[1, 2, 3], &[1], &[])), [1]);
}

#[test]
fn a_broker_that_only_this_manager_cannot_reach_still_leads() {
    let kinds = |witnesses: &[u64]| -> Vec<ProblemKind> {
        let mut view = cluster_view();
        let cut_off = [(NodeId::new(1), witnesses.iter().copied().map(NodeId::new).collect())].into();
        view.live.remove(&NodeId::new(1));
        view.reassignment = Some(ReassignmentReport { cut_off, ..Default::default() });
        Status::of(&view).problem_details.iter().map(|problem| problem.kind).collect()
    };

    assert_eq!(kinds(&[2, 3]), [ProblemKind::BrokerDown]);
    assert_eq!(kinds(&[2]), [ProblemKind::NoLeader, ProblemKind::BrokerDown], "broker 3 lacks a leader");
}

/// Brokers 1 to 4 with one partition on the first three, after these commands.
fn after(commands: &[Command]) -> ClusterView {
    let commands = [&[create("lines", 7, &[&[1, 2, 3]])], commands].concat();
    let mut view = cluster_view();
    view.metadata = newest_cluster(4, &commands).into();
    view.live.insert(NodeId::new(4));
    view
}

fn pin(brokers: &[u64]) -> Command {
    Command::Assign(AssignmentChange::Reassign { group: GROUP, replicas: replicas(brokers) })
}

#[test]
fn a_pause_is_a_notice_even_while_nothing_moves() {
    let changes = vec![ConfigChange::set("replica.copy.rate", "0")];
    let status =
        Status::of(&after(&[Command::AlterConfigs { resource: ConfigResource::Broker(None), changes }]));

    assert_eq!(status.notices, [crate::status::moves::PAUSED]);
    assert!(status.is_healthy() && status.move_progress.is_none());
}

#[test]
fn a_move_has_a_progress_before_the_manager_has_measured_it() {
    for reassignment in [None, Some(ReassignmentReport::default())] {
        let status = Status::of(&ClusterView { reassignment, ..moving(&[1, 2, 3], &[1, 2, 4], &[4]) });

        assert_eq!(status.move_progress.map(|progress| progress.partitions), Some(1));
        assert_eq!(status.notices, ["1 partition is moving: size not measured yet"]);
    }
}

#[test]
fn a_new_preferred_leader_is_a_notice_with_its_cause() {
    let mut reorders = Reorders::default();
    reorders.add(Decision { group: GROUP, epoch: 1, cause: Imbalance::Traffic });
    let reassignment = Some(ReassignmentReport { reorders: reorders.into(), ..Default::default() });

    assert_eq!(
        Status::of(&ClusterView { reassignment, ..after(&[]) }).notices,
        [
            "the managers have chosen another preferred leader for lines/0, to even out the traffic of the brokers"
        ]
    );
}

#[test]
fn an_empty_broker_may_hold_the_only_replica_only_while_one_leaves_it() {
    let warns = |mut view: ClusterView, down| {
        view.live.remove(&NodeId::new(down));
        view.behind.insert(GROUP, vec![NodeId::new(2)]);
        Status::of(&view).to_string().contains("may hold the only replica")
    };

    assert!(!warns(after(&[]), 4));
    assert!(warns(moving(&[1, 2, 3], &[1, 2, 4], &[]), 3));
}

fn with_slow_disks(view: &ClusterView, brokers: &[u64]) -> Status {
    let slow = |id: &u64| (NodeId::new(*id), Alerts { has_slow_disk: true, ..Alerts::default() });
    Status::with_alerts(view, &brokers.iter().map(slow).collect())
}

#[test]
fn a_broker_may_not_stop_if_writes_would_then_wait_for_a_slow_disk() {
    let may_stop = |status: &Status| status.brokers.iter().map(|it| it.may_stop).collect::<Vec<_>>();

    let status = with_slow_disks(&after(&[]), &[3]);
    assert_eq!(may_stop(&status), [false, false, true, true]);
    assert_eq!(
        status.notices,
        ["do not stop broker 1 or 2 now, because writes would then wait for the slow disk of broker 3"]
    );

    assert_eq!(may_stop(&with_slow_disks(&after(&[]), &[2, 3])), [true; 4], "writes are slow as it is");
}

#[test]
fn the_network_is_not_blamed_for_a_slow_or_hanging_disk() {
    let mut view = after(&[]);
    view.behind.insert(GROUP, vec![NodeId::new(3)]);
    let [behind] = &with_slow_disks(&view, &[3]).problems[..] else { panic!("one problem") };
    assert!(
        behind.contains("because the disk of broker 3 is slow") && !behind.contains("network"),
        "{behind}"
    );

    let mut view = after(&[Command::Demote {
        broker: NodeId::new(3),
        before: None,
        after: Some(Demotion::HangingDisk),
    }]);
    view.reassignment = Some(ReassignmentReport { away: [(3, 20)].into(), ..Default::default() });
    let [away] = &Status::of(&view).problems[..] else { panic!("one problem") };
    assert!(away.starts_with("broker 3 is unavailable (for 20 s) because its disk hangs"), "{away}");
}

#[test]
fn slow_disks_are_named_as_the_cause_of_a_missing_leader() {
    let view = ClusterView { leaders: BTreeMap::new(), ..after(&[]) };
    let stalled = [(NodeId::new(2), Alerts { sync_ms: Some(1_000), ..Alerts::default() })].into();

    for (status, brokers) in
        [(with_slow_disks(&view, &[1, 2, 3]), "1, 2 or 3"), (Status::with_alerts(&view, &stalled), "2")]
    {
        let [only] = &status.problems[..] else { panic!("{:?}", status.problems) };
        assert!(only.contains(&format!("no leader, probably because the disk of broker {brokers} is slow")));
        assert!(!only.contains("recover") && !only.contains("delete"), "{only}");
    }

    let elsewhere = with_slow_disks(&view, &[4]);
    assert!(elsewhere.problems[0].contains("no leader: wait for an election"), "{:?}", elsewhere.problems);
}

#[test]
fn a_pin_with_a_broker_that_the_user_never_chose_is_a_notice() {
    let replace = Command::SetReplicas { group: GROUP, epoch: 1, replicas: replicas(&[4, 2, 1]) };
    let complete = Command::Assign(AssignmentChange::Complete { group: GROUP, epoch: 2 });

    let [notice] = &Status::of(&after(&[pin(&[3, 2, 1]), replace, complete])).notices[..] else {
        panic!("one notice")
    };
    assert!(notice.contains("lines/0 is pinned to brokers [4, 2, 1], although you chose brokers [3, 2, 1]"));
}

#[test]
fn a_pin_that_keeps_two_replicas_in_one_rack_names_the_risk() {
    let notices = |racks: [&str; 4]| {
        let in_rack = |(id, rack): (u64, &str)| {
            let rack = Some(rack.parse().unwrap());
            Command::RegisterBroker(BrokerRegistration {
                rack,
                knows: FeatureLevel::NEWEST,
                ..registration(id)
            })
        };
        let commands: Vec<Command> = (1..).zip(racks).map(in_rack).chain([pin(&[1, 2, 3])]).collect();
        Status::of(&after(&commands)).notices
    };

    assert!(matches!(&notices(["a", "a", "b", "c"])[..], [only] if only.contains("in one rack")));
    assert_eq!(notices(["a", "a", "b", "b"]), [""; 0], "no other rack is better");
}
