//! The test kit passes a sound state machine, and finds each kind of planted bug.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use proptest::prelude::*;
use proptest::test_runner::{TestError, TestRunner};
use raft_core::LogId;
use raft_net::testing::{Called, Cluster, Mutant, Step, Violation, steps};
use raft_net::{Refusal, StateMachine};
use serde::{Deserialize, Serialize};

/// Defines a machine whose commands and answers are numbers.
macro_rules! machine {
    ($name:ident, |$state:ident, $number:ident| $apply:expr) => {
        impl StateMachine for $name {
            type Command = u64;
            type Answer = u64;

            fn apply(&mut self, _: LogId, $number: u64) -> u64 {
                let $state = self;
                $apply
            }
        }
    };
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Tape(Vec<u64>);
machine!(Tape, |tape, number| {
    tape.0.push(number);
    tape.0.len() as u64
});

/// Runs a property until it fails. Returns the violation, and the steps that proptest has shrunk the failure to.
pub(crate) fn found<V: PartialEq + Debug + 'static>(
    new: impl Fn(u64) -> Cluster<u64, u64, V>,
    change: impl Fn(Step<u64>) -> Step<u64>,
) -> (Violation, Vec<Step<u64>>) {
    let run = |seed, steps: Vec<Step<u64>>| {
        let mut cluster = new(seed);
        cluster.run(steps.into_iter().map(&change));
        cluster.check().map(drop)
    };
    let config =
        ProptestConfig { failure_persistence: None, max_shrink_iters: 60, ..ProptestConfig::default() };
    let inputs = (any::<u64>().no_shrink(), steps(3, 1..9_u64, 0..30));
    match TestRunner::new(config).run(&inputs, |(seed, steps)| Ok(run(seed, steps)?)) {
        Err(TestError::Fail(_, (seed, steps))) => (run(seed, steps.clone()).unwrap_err(), steps),
        other => panic!("the bug was not found: {other:?}"),
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(30))]

    #[test]
    fn a_sound_machine_passes(seed: u64, (nodes, steps) in (1..=5_u64).prop_flat_map(|n| (Just(n), steps(n, 0..9_u64, 0..60)))) {
        let mut cluster = Cluster::new(seed, nodes, Tape::default);
        cluster.run(steps);
        cluster.check()?;
    }
}

#[test]
fn a_seed_repeats_its_history_and_seeds_differ() {
    let history = |seed| {
        let mut cluster = Cluster::new(seed, 3, Tape::default);
        cluster.run((0..9).map(|number| Step::Submit(number % 3 + 1, number)));
        cluster.check().unwrap()
    };
    assert_eq!(history(1), history(1));
    assert!((2..9).any(|seed| history(seed) != history(1)));
}

#[tokio::test]
async fn a_call_ends_as_done_refused_or_unknown() {
    let mut cluster = Cluster::new(1, 3, Tape::default);
    let leader = cluster.leader().unwrap();
    let done = cluster.submit(leader, 7);
    assert_eq!(cluster.outcome(done), None);
    cluster.run([Step::Run(500), Step::Isolate(leader)]);
    assert_eq!(cluster.outcome(done), Some(Ok(1)));
    let unknown = cluster.submit(leader, 8);
    cluster.run([Step::Run(3_000), Step::PowerCut(leader)]);
    assert!(!cluster.outcome(unknown).unwrap().unwrap_err().is_refused());
    assert_ne!(cluster.leader().unwrap(), leader);
    assert_eq!(cluster.state(leader), None);
    let refused = cluster.submit(leader, 9);
    assert_eq!(cluster.outcome(refused), Some(Err(Refusal::Stopping.into())));
    assert_eq!(cluster.check(), Ok(Tape(vec![7])));
}

#[test]
fn a_snapshot_that_loses_a_field_is_found_and_shrinks_to_one_command() {
    #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
    struct Forgetful(#[serde(skip)] u64, u64);
    machine!(Forgetful, |state, number| std::mem::replace(&mut state.0, number));

    let (violation, steps) = found(|seed| Cluster::new(seed, 3, Forgetful::default), |step| step);
    assert!(matches!(violation, Violation::SnapshotLosesState { .. }), "{violation}");
    assert!(matches!(steps[..], [Step::Submit(_, 1)]), "{steps:?}");
}

#[test]
fn an_apply_that_reads_a_global_is_found() {
    static CLOCK: AtomicU64 = AtomicU64::new(0);
    #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
    struct Stamped(BTreeMap<u64, u64>);
    machine!(Stamped, |state, key| state
        .0
        .insert(key, CLOCK.fetch_add(1, Ordering::Relaxed))
        .map_or(0, |_| 1));

    let (violation, _) = found(|seed| Cluster::new(seed, 3, Stamped::default), |step| step);
    assert!(matches!(violation, Violation::NotDeterministic { .. }), "{violation}");
}

#[test]
fn a_state_behind_a_shared_lock_is_found() {
    #[derive(Clone, Default, Serialize, Deserialize)]
    #[serde(from = "u64", into = "u64")]
    struct Shared(Arc<Mutex<u64>>);
    impl From<u64> for Shared {
        fn from(sum: u64) -> Self {
            Self(Arc::new(Mutex::new(sum)))
        }
    }
    impl From<Shared> for u64 {
        fn from(shared: Shared) -> Self {
            *shared.0.lock().unwrap()
        }
    }
    machine!(Shared, |state, number| {
        *state.0.lock().unwrap() += number;
        0
    });

    let new = |seed| Cluster::with_view(seed, 3, Shared::default, |state| u64::from(state.clone()));
    let (violation, _) = found(new, |step| step);
    assert!(matches!(violation, Violation::SnapshotChanges { .. }), "{violation}");
}

/// The lost field reaches the view only two entries later, so only a replica that restarts from a snapshot shows it.
#[test]
fn replicas_that_diverge_are_found() {
    #[derive(Clone, Default, Serialize, Deserialize)]
    struct Numbered(#[serde(skip)] u64, Vec<u64>, u64);
    machine!(Numbered, |state, _number| {
        state.1.push(state.2);
        state.2 = state.0;
        state.0 += 1;
        0
    });

    let (violation, _) =
        found(|seed| Cluster::with_view(seed, 3, Numbered::default, |state| state.1.clone()), |step| step);
    assert!(matches!(violation, Violation::Diverged { .. }), "{violation}");
}

#[test]
fn a_service_that_reads_locally_is_not_linearizable() {
    let locally = |step| if let Step::Read(node) = step { Step::ReadLocal(node) } else { step };
    let (violation, _) = found(|seed| Cluster::new(seed, 3, Tape::default), locally);
    assert!(matches!(violation, Violation::NotLinearizable { .. }), "{violation}");
}

#[test]
fn an_answer_that_the_log_does_not_explain_is_found() {
    #[derive(Clone, Default, Serialize, Deserialize)]
    struct Tickets(#[serde(skip)] u64, ());
    machine!(Tickets, |state, _number| {
        state.0 += 1;
        state.0
    });

    let mut cluster = Cluster::with_view(1, 1, Tickets::default, |_| ());
    cluster.run([Step::Submit(1, 0), Step::Run(500), Step::Snapshot(1), Step::Run(500)]);
    cluster.run([Step::Crash(1), Step::Restart(1), Step::Submit(1, 0)]);
    assert!(matches!(cluster.check(), Err(Violation::NotLinearizable { node: 1, .. })));
}

#[test]
fn a_panic_is_reported_with_its_entry() {
    #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
    struct Divider;
    machine!(Divider, |_state, number| 100 / number);

    let mut cluster = Cluster::new(1, 3, Divider::default);
    cluster.submit(2, 0);
    let Err(Violation::ApplyFailed { index: 2, why }) = cluster.check() else { panic!("not reported") };
    assert!(why.contains("divide by zero"), "{why}");
}

#[test]
fn a_cache_that_both_the_snapshot_and_the_view_leave_out_is_found_without_a_restart() {
    #[derive(Clone, Default, Serialize, Deserialize)]
    struct Rising(#[serde(skip)] u64, Vec<u64>);
    machine!(Rising, |state, number| {
        state.1.extend((number > state.0).then_some(number));
        state.0 = state.0.max(number);
        0
    });

    let mut cluster = Cluster::with_view(1, 3, Rising::default, |state| state.1.clone());
    cluster.run([Step::Submit(1, 5), Step::Run(100), Step::Submit(1, 3)]);

    let violation = cluster.check().unwrap_err();
    assert!(matches!(violation, Violation::SnapshotLosesState { index: 2, .. }), "{violation}");
    assert!(violation.to_string().ends_with("the next entry leads to [5, 3] in place of [5]"), "{violation}");
}

/// A cluster whose first leader is cut off for two seconds. Each leader's task submits the milliseconds since its
/// start.
fn with_deposed_task(mutant: Option<Mutant>) -> Cluster<u64, u64, Tape> {
    let mut cluster = Cluster::new(1, 3, Tape::default);
    let leader = cluster.leader().unwrap();
    mutant.into_iter().for_each(|mutant| cluster.put_back(mutant));

    cluster.leaders_run(|| |now: Duration, _: &Tape| vec![now.as_millis() as u64]);
    cluster.run([Step::Run(350), Step::Isolate(leader), Step::Run(2_000)]);
    cluster
}

#[test]
fn the_commands_of_a_deposed_leader_are_refused_and_the_next_leader_has_a_new_task() {
    let mut cluster = with_deposed_task(None);
    let tape = cluster.check().unwrap();
    let refused = Some(Err(Refusal::LeadershipLost.into()));
    let outcomes = cluster.history().into_iter().map(|operation| match operation.called {
        Called::Submit(_, outcome) => outcome,
        _ => None,
    });

    let (done, failed): (Vec<_>, Vec<_>) = outcomes.partition(|outcome| matches!(outcome, Some(Ok(_))));
    assert!(!failed.is_empty() && failed.iter().all(|outcome| *outcome == refused), "{failed:?}");
    assert_eq!(done.len(), tape.0.len());
    assert_eq!(tape.0.iter().filter(|millis| **millis == 0).count(), 2, "{tape:?}");
}

#[test]
fn a_node_that_forwards_the_commands_of_its_leadership_is_found() {
    let violation = with_deposed_task(Some(Mutant::ForwardsLeaderCommands)).check().unwrap_err();
    assert!(violation.to_string().ends_with("but a later leader appended it"), "{violation}");
}
