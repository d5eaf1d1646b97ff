//! The test kit's stories repeat commands and lose commands in a restore, and so find the bugs that need either.

use std::cell::Cell;
use std::collections::BTreeSet;

use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::{RngSeed, TestCaseResult, TestError, TestRunner};
use raft_core::LogId;
use raft_net::testing::{Called, Cluster, Step, stories};
use raft_net::{ClientRequest, SessionId, Sessions, StateMachine};
use serde::{Deserialize, Serialize};

/// Gives each command a new request id, so that only the story can repeat one.
fn requests() -> impl Strategy<Value = u64> {
    thread_local!(static LAST: Cell<u64> = const { Cell::new(0) });

    Just(()).prop_map(|()| LAST.replace(LAST.get() + 1))
}

fn repeats_at_another_node(story: &[Step<u64>]) -> bool {
    let submits = story.iter().filter_map(|step| match step {
        Step::Submit(node, request) => Some((*request, *node)),
        _ => None,
    });

    let submits = Vec::from_iter(BTreeSet::from_iter(submits));
    submits.windows(2).any(|pair| pair[0].0 == pair[1].0)
}

fn submits_between_backup_and_restore(story: &[Step<u64>]) -> bool {
    let mut since_backups = story.split(|step| matches!(step, Step::Backup(_))).skip(1);

    since_backups.any(|steps| {
        let mut since_submit = steps.iter().skip_while(|step| !matches!(step, Step::Submit(..)));
        since_submit.any(|step| matches!(step, Step::Restore(_)))
    })
}

#[test]
fn a_tenth_of_the_stories_repeat_a_command_and_a_tenth_lose_commands_in_a_restore() {
    let mut runner = TestRunner::deterministic();
    let strategy = stories(3, requests());
    let drawn: Vec<_> = (0..1_000).map(|_| strategy.new_tree(&mut runner).unwrap().current()).collect();

    let repeating = drawn.iter().filter(|story| repeats_at_another_node(story)).count();
    let losing = drawn.iter().filter(|story| submits_between_backup_and_restore(story)).count();
    println!("{repeating} stories repeat a command, and {losing} lose commands");
    assert!(repeating >= 100 && losing >= 100, "{repeating} and {losing} of 1,000");
}

/// Sells one numbered ticket for each request.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Tickets {
    forgets_requests: bool,
    sessions: Sessions<u64>,
    session: SessionId,
    last_ticket: u64,
    served: Vec<u64>,
}

impl StateMachine for Tickets {
    type Command = u64;
    type Answer = u64;

    fn apply(&mut self, _: LogId, sequence: u64) -> u64 {
        let mut sell = || {
            self.served.push(sequence);
            self.last_ticket += 1;
            self.last_ticket
        };

        if self.forgets_requests {
            return sell();
        }
        self.sessions.apply(ClientRequest { session: self.session, sequence }, sell).unwrap()
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Bug {
    ForgetsRequests,
    KeepsCounterAtRestore,
    RaisesCounterByFixedMargin,
}

/// Checks that no request is served twice, and that no two requests get the same ticket.
fn play(seed: u64, nodes: u64, bug: Option<Bug>, steps: Vec<Step<u64>>) -> TestCaseResult {
    let mut cluster = Cluster::new(seed, nodes, move || {
        let mut sessions = Sessions::with_limits(1, u32::MAX);
        let session = sessions.open(0);
        let forgets_requests = bug == Some(Bug::ForgetsRequests);
        Tickets { forgets_requests, sessions, session, last_ticket: 0, served: Vec::new() }
    });
    cluster.invariant(|tickets| BTreeSet::from_iter(&tickets.served).len() == tickets.served.len());
    cluster.before_adoption(move |tickets: &mut Tickets, restore| match bug {
        Some(Bug::KeepsCounterAtRestore) => {}
        Some(Bug::RaisesCounterByFixedMargin) => tickets.last_ticket += 1_000,
        _ => tickets.last_ticket = restore * 1_000,
    });

    cluster.run(steps);
    cluster.check()?;

    let sales = cluster.history().into_iter().filter_map(|operation| match operation.called {
        Called::Submit(request, Some(Ok(ticket))) => Some((ticket, request)),
        _ => None,
    });
    let sales = Vec::from_iter(BTreeSet::from_iter(sales));
    prop_assert!(sales.windows(2).all(|pair| pair[0].0 != pair[1].0), "a ticket is sold twice");
    Ok(())
}

/// Searches with the settings of the guide. Returns the message of the failure, and the steps that it has shrunk to.
fn found(search: u64, bug: Bug) -> (String, Vec<Step<u64>>) {
    let config = ProptestConfig {
        max_shrink_iters: 1_000,
        rng_seed: RngSeed::Fixed(search),
        failure_persistence: None,
        ..ProptestConfig::with_cases(100)
    };
    let inputs = (any::<u64>().no_shrink(), stories(3, requests()));

    match TestRunner::new(config).run(&inputs, |(seed, steps)| play(seed, 3, Some(bug), steps)) {
        Err(TestError::Fail(why, (_, steps))) => (why.to_string(), steps),
        other => panic!("the bug was not found with seed {search}: {other:?}"),
    }
}

#[test]
fn a_machine_that_forgets_request_ids_is_found() {
    for search in 0..3 {
        let (why, steps) = found(search, Bug::ForgetsRequests);

        assert!(why.starts_with("invariant 1 does not hold"), "{why}");
        assert!(steps.len() <= 10 && repeats_at_another_node(&steps), "{steps:?}");
    }
}

#[test]
fn numbers_that_repeat_after_a_restore_are_found() {
    for search in 0..3 {
        let (why, steps) = found(search, Bug::KeepsCounterAtRestore);

        assert!(why.starts_with("a ticket is sold twice"), "{why}");
        assert!(steps.len() <= 15 && steps.iter().any(|step| matches!(step, Step::Restore(_))), "{steps:?}");
    }
}

#[test]
fn a_backup_that_is_restored_twice_needs_a_higher_counter_each_time() {
    let sale = |request| [Step::Restore(1), Step::Run(1_000), Step::Submit(1, request), Step::Run(1_000)];
    let steps = || [Step::Backup(1)].into_iter().chain(sale(1)).chain(sale(2)).collect();

    play(1, 3, None, steps()).unwrap();

    let why = play(1, 3, Some(Bug::RaisesCounterByFixedMargin), steps()).unwrap_err();
    assert!(why.to_string().contains("a ticket is sold twice"), "{why}");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(20))]

    #[test]
    fn a_sound_machine_passes(
        seed in any::<u64>().no_shrink(),
        (nodes, steps) in (1..=5_u64).prop_flat_map(|nodes| (Just(nodes), stories(nodes, requests()))),
    ) {
        play(seed, nodes, None, steps)?;
    }
}
