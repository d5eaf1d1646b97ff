//! Nodes on links with a limited rate, in the test kit.

use proptest::collection::vec;
use proptest::prelude::*;
use raft_core::LogId;
use raft_net::StateMachine;
use raft_net::testing::{Cluster, Step, slow_links, steps};
use serde::{Deserialize, Serialize};

const MIB: u64 = 1 << 20;

#[derive(Clone, Default, Serialize, Deserialize)]
struct Text(String);

impl StateMachine for Text {
    type Command = String;
    type Answer = ();

    fn apply(&mut self, _: LogId, text: String) {
        self.0 += &text;
    }
}

type Texts = Cluster<String, (), u64>;

fn cluster(seed: u64) -> Texts {
    Cluster::with_view(seed, 3, Text::default, |text| text.0.len() as u64)
}

fn text(bytes: u64) -> String {
    "x".repeat(bytes as usize)
}

/// Lets each node send 1 MiB per second.
fn slow_down(cluster: &mut Texts, round_trip: u64) {
    cluster.run((1..=3).map(|node| Step::LimitRate(node, MIB)));
    cluster.step(Step::RoundTrip(round_trip));
}

/// Returns the simulated milliseconds that have passed.
fn run_until(cluster: &mut Texts, holds: impl Fn(&Texts) -> bool) -> u64 {
    let mut millis = 0;
    while !holds(cluster) {
        assert!(millis < 60_000, "no progress");
        cluster.step(Step::Run(50));
        millis += 50;
    }
    millis
}

/// Runs until each node has `state_bytes`, and checks that this takes no election and little more than `useful_bytes`.
fn assert_completes(cluster: &mut Texts, state_bytes: u64, useful_bytes: u64) {
    let term = cluster.term();
    let before = cluster.sent_bytes();
    run_until(cluster, |cluster| (1..=3).all(|node| cluster.state(node) == Some(state_bytes)));
    cluster.step(Step::Run(3_000));

    let sent = cluster.sent_bytes() - before;
    assert_eq!(cluster.term(), term);
    assert!((useful_bytes..useful_bytes * 12 / 10).contains(&sent), "{sent} bytes for {useful_bytes}");
}

/// A cluster whose node 3 has just restarted, and needs a snapshot of 3 MiB.
fn with_laggard(round_trip: u64) -> Texts {
    let mut cluster = cluster(1);
    cluster.run([Step::Crash(3), Step::Run(8_000)]);
    for bytes in [3 * MIB, 0, 0] {
        cluster.run([
            Step::Submit(1, text(bytes)),
            Step::Run(500),
            Step::Snapshot(1),
            Step::Snapshot(2),
            Step::Run(500),
        ]);
    }

    slow_down(&mut cluster, round_trip);
    cluster.step(Step::Restart(3));
    cluster
}

#[test]
fn a_large_command_crosses_each_link_once_without_an_election() {
    for round_trip in [0, 200] {
        let mut cluster = cluster(round_trip);
        let leader = cluster.leader().unwrap();
        slow_down(&mut cluster, round_trip);

        cluster.step(Step::Submit(leader, text(MIB)));
        assert_completes(&mut cluster, MIB, 2 * MIB);
        cluster.step(Step::Submit(leader % 3 + 1, text(MIB)));
        assert_completes(&mut cluster, 2 * MIB, 3 * MIB);
        cluster.step(Step::SubmitRemote(leader % 3 + 1, text(MIB)));
        assert_completes(&mut cluster, 3 * MIB, 3 * MIB);
    }
}

#[test]
fn a_snapshot_arrives_without_waste() {
    for round_trip in [0, 200] {
        assert_completes(&mut with_laggard(round_trip), 3 * MIB, 3 * MIB);
    }
}

/// Each snapshot of the leader would drop the log that the follower needs after its transfer.
#[test]
fn steady_writes_and_further_snapshots_do_not_restart_a_transfer() {
    let mut cluster = with_laggard(0);
    let leader = cluster.leader().unwrap();
    let term = cluster.term();
    let before = cluster.sent_bytes();

    // The transfer takes 12 s, which is longer than a leader keeps its log for a silent follower.
    cluster.step(Step::LimitRate(leader, MIB / 4));
    let mut writes = 0;
    while cluster.state(3) < Some(3 * MIB + writes) {
        assert!(writes < 40, "node 3 has not caught up within 20 s");
        cluster.run([Step::Submit(leader, text(1)), Step::Run(250), Step::Snapshot(leader), Step::Run(250)]);
        writes += 1;
    }

    let sent = cluster.sent_bytes() - before;
    assert!(writes > 20 && sent < 3 * MIB * 12 / 10, "{sent} bytes during {writes} writes");
    assert_eq!(cluster.term(), term);
}

#[test]
fn an_interrupted_snapshot_keeps_its_bytes() {
    let mut cluster = with_laggard(0);
    let before = cluster.sent_bytes();
    run_until(&mut cluster, |cluster| cluster.sent_bytes() - before > 2 * MIB);

    cluster.run([Step::Run(200), Step::Isolate(3), Step::Run(10_000), Step::Heal]);
    assert_completes(&mut cluster, 3 * MIB, MIB);
}

#[test]
fn a_leader_that_fails_during_a_large_frame_is_replaced_as_soon_as_its_connections_are_silent() {
    for fault in [Step::Crash, Step::PowerCut, Step::Isolate] {
        let mut cluster = cluster(1);
        let leader = cluster.leader().unwrap();
        slow_down(&mut cluster, 0);
        cluster.run([Step::Submit(leader, text(3 * MIB)), Step::Run(3_000), fault(leader)]);

        let millis = run_until(&mut cluster, |cluster| cluster.leader().is_some_and(|new| new != leader));
        assert!(millis <= 1_500, "{millis} ms after {:?}", fault(leader));
    }
}

#[test]
fn a_leader_that_trickles_bytes_is_replaced() {
    let mut cluster = cluster(1);
    let leader = cluster.leader().unwrap();
    cluster.run([Step::LimitRate(leader, 10_000), Step::Submit(leader, text(MIB))]);

    let millis = run_until(&mut cluster, |cluster| cluster.leader().is_some_and(|new| new != leader));
    assert!(millis <= 3_000, "{millis} ms");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(10))]

    #[test]
    fn faults_on_slow_links_lose_nothing(
        seed: u64,
        links in vec(slow_links(3), 1..6),
        steps in steps(3, (0..60_000_u64).prop_map(text), 0..40),
    ) {
        let mut cluster = cluster(seed);
        cluster.run(links);
        cluster.run(steps);
        cluster.check()?;
    }
}
