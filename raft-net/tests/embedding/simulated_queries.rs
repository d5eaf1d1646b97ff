//! Remote queries are linearizable under all simulated faults, and the test kit finds a leader that answers too early.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;
use raft_core::LogId;
use raft_net::StateMachine;
use raft_net::testing::{Called, Cluster, Mutant, Step, Violation, all_steps};
use serde::{Deserialize, Serialize};

use super::queries::{Account, Request};

type Bank = Cluster<Request, (u64, String), Account>;

fn bank(seed: u64, mutant: Option<Mutant>) -> Bank {
    let mut cluster = Cluster::new(seed, 3, Account::default);
    mutant.into_iter().for_each(|mutant| cluster.put_back(mutant));
    cluster
}

fn answered_queries(cluster: &Bank) -> usize {
    cluster.history().iter().filter(|call| matches!(call.called, Called::Query(_, Some(Ok(_))))).count()
}

/// Lets each node send a query before time passes.
fn run(seed: u64, steps: &[Step<Request>], mutant: Option<Mutant>) -> Result<usize, Violation> {
    let mut cluster = bank(seed, mutant);
    for step in steps {
        if matches!(step, Step::Run(_)) {
            for node in 1..=3 {
                cluster.query(node, Request::Balance);
            }
        }
        cluster.step(step.clone());
    }

    cluster.check()?;
    Ok(answered_queries(&cluster))
}

/// Always the same histories.
fn histories() -> impl Iterator<Item = (u64, Vec<Step<Request>>)> {
    let mut runner = TestRunner::deterministic();
    let cases = (any::<u64>(), all_steps(3, (1..9_u64).prop_map(Request::Deposit), 40..80));

    std::iter::repeat_with(move || cases.new_tree(&mut runner).unwrap().current())
}

#[test]
fn queries_are_linearizable_under_all_faults() {
    let cases = std::env::var("QUERIES").map_or(20, |cases| cases.parse().unwrap());
    let mut answered = 0;

    for (seed, steps) in histories().take(cases) {
        answered +=
            run(seed, &steps, None).unwrap_or_else(|violation| panic!("{violation}: seed {seed}, {steps:?}"));
    }
    assert!(answered > 5 * cases, "only {answered} queries were answered");
}

fn is_stale(result: &Result<Account, Violation>) -> bool {
    matches!(result, Err(Violation::NotLinearizable { seen, .. }) if seen.contains("for a query"))
}

/// The others elect a leader and commit a deposit, while the old leader still takes itself for the leader.
fn query_a_deposed_leader(seed: u64, mutant: Option<Mutant>) -> Result<Account, Violation> {
    let mut cluster = bank(seed, mutant);
    let old = cluster.leader().unwrap();

    cluster.step(Step::Isolate(old));
    cluster.submit(old % 3 + 1, Request::Deposit(1));
    for _ in 0..200 {
        cluster.query(old, Request::Balance);
        cluster.step(Step::Run(10));
    }
    cluster.check()
}

#[test]
fn the_kit_finds_a_deposed_leader_that_answers_without_a_majority() {
    let mutant = Some(Mutant::QueriesWithoutReadIndex);
    let seed =
        (0..50).find(|seed| is_stale(&query_a_deposed_leader(*seed, mutant))).expect("the mutant survives");

    assert_eq!(query_a_deposed_leader(seed, None), Ok(Account(1)));
}

/// A follower has acknowledged deposits that the slow leader has not applied yet.
fn query_a_slow_leader(mutant: Option<Mutant>) -> Result<Account, Violation> {
    let mut cluster = bank(1, mutant);
    let leader = cluster.leader().unwrap();
    let follower = leader % 3 + 1;

    cluster.step(Step::SlowApply(leader, 300));
    for _ in 0..2 {
        cluster.run([Step::Submit(follower, Request::Deposit(1)), Step::Run(50)]);
    }
    cluster.query(follower, Request::Balance);
    cluster.check()
}

#[test]
fn the_kit_finds_a_leader_that_answers_before_it_has_applied() {
    assert!(is_stale(&query_a_slow_leader(Some(Mutant::QueriesBeforeApplying))));
    assert_eq!(query_a_slow_leader(None), Ok(Account(2)));
}

/// Counts the queries that all its replicas have run. Each command answers with that count.
#[derive(Clone, Serialize, Deserialize)]
struct Queried {
    #[serde(skip)]
    count: Arc<AtomicUsize>,
}

impl StateMachine for Queried {
    type Command = ();
    type Answer = usize;

    fn apply(&mut self, _: LogId, (): ()) -> usize {
        self.count.load(Ordering::Relaxed)
    }

    fn query(&self, (): ()) -> Option<usize> {
        Some(self.count.fetch_add(1, Ordering::Relaxed))
    }
}

/// A cluster whose leader has begun a command that takes `millis`. Returns the leader too.
fn busy_for(millis: u64) -> (Cluster<(), usize, ()>, u64) {
    let machine = Queried { count: Arc::default() };
    let mut cluster = Cluster::with_view(1, 3, move || machine.clone(), |_| ());
    let leader = cluster.leader().unwrap();

    cluster.run([Step::SlowApply(leader, millis), Step::Submit(leader, ()), Step::Run(50)]);
    (cluster, leader)
}

/// How many queries run before a command that is submitted now.
fn queries_before_a_command(cluster: &mut Cluster<(), usize, ()>, leader: u64) -> usize {
    let command = cluster.submit(leader, ());
    cluster.step(Step::Run(2_000));
    cluster.outcome(command).unwrap().unwrap()
}

#[test]
fn a_command_does_not_wait_for_all_earlier_queries() {
    let (mut cluster, leader) = busy_for(300);
    let queries: Vec<_> = (0..300).map(|_| cluster.query(leader % 3 + 1, ())).collect();
    cluster.step(Step::Run(100));

    // The simulated worker ends a run after five queries on average.
    let earlier = queries_before_a_command(&mut cluster, leader);
    assert!((1..50).contains(&earlier), "the command has waited for {earlier} queries");
    assert!(queries.into_iter().all(|query| matches!(cluster.outcome(query), Some(Ok(_)))));
}

#[test]
fn queries_whose_callers_have_timed_out_or_crashed_are_dropped() {
    // A caller on another node may be only delayed. One run begins before the leader has ruled that out.
    for (distance, crashes, most) in [(0, false, 0), (1, true, 0), (1, false, 49)] {
        let (mut cluster, leader) = busy_for(7_000);
        let caller = (leader - 1 + distance) % 3 + 1;
        for _ in 0..300 {
            cluster.query(caller, ());
        }

        cluster.step(Step::Run(100));
        cluster.run(crashes.then_some(Step::Crash(caller)));
        cluster.step(Step::Run(8_000));

        let ran = queries_before_a_command(&mut cluster, leader);
        assert!(ran <= most, "{ran} queries of node {caller} have run at leader {leader}");
    }
}

#[test]
fn a_query_keeps_its_place_while_its_caller_waits() {
    let (mut cluster, leader) = busy_for(4_000);
    let first = cluster.query(leader % 3 + 1, ());
    cluster.step(Step::Run(3_000));
    let later: Vec<_> = (0..100).map(|_| cluster.query(leader, ())).collect();
    let last = cluster.query(leader % 3 + 1, ());
    cluster.step(Step::Run(1_900));

    let order = [first].into_iter().chain(later).chain([last]).map(|query| cluster.outcome(query));
    assert_eq!(order.collect::<Vec<_>>(), (0..102).map(|nth| Some(Ok(nth))).collect::<Vec<_>>());
}
