//! What the status says during moves, and about a broker that only this manager cannot reach.

use manager_metadata::testing::newest_cluster;

use super::*;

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
