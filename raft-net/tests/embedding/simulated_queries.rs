//! Remote queries are linearizable under all simulated faults, and the test kit finds a leader that answers too early.

use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;
use raft_net::testing::{Called, Cluster, Mutant, Step, Violation, all_steps};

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
