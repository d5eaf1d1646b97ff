//! Tests the service and its timer in the test kit.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::time::Duration;

use proptest::prelude::*;
use raft_core::LogId;
use raft_net::testing::{Called, Cluster, Step, stories};
use raft_net::{ClientRequest, RequestTooOld, SessionId, Sessions, StateMachine};

use crate::machine::{Answer, Command, Locks};
use crate::restore::prepare;
use crate::table::{MAX_TTL_MILLIS, Operation, PositionLost, Reply, Table};
use crate::timer::Timer;

pub(crate) type Service = Cluster<Command, Answer, Locks>;

/// A state with an open session that can repeat any request of a test.
pub(crate) fn first() -> (Locks, SessionId) {
    let mut sessions = Sessions::with_limits(1, u32::MAX);
    let session = sessions.open(0);
    (Locks { table: Table::default(), sessions }, session)
}

fn request(operation: Operation) -> Command {
    thread_local!(static LAST: Cell<u64> = const { Cell::new(0) });

    let sequence = LAST.replace(LAST.get() + 1);
    Command::Request(ClientRequest { session: first().1, sequence }, operation)
}

/// Few names, so that the commands meet each other.
pub(crate) fn commands() -> impl Strategy<Value = Command> {
    let lease = || prop::sample::select(&["ann", "bob", "cem"][..]).prop_map(String::from);
    let lock = || prop::sample::select(&["door", "safe"][..]).prop_map(String::from);
    let ttl_millis = prop::sample::select(&[300, 1_000, 3_000][..]);

    let operations = prop_oneof![
        4 => (lease(), ttl_millis).prop_map(|(lease, ttl_millis)| Operation::Grant { lease, ttl_millis }),
        1 => lease().prop_map(|lease| Operation::Renew { lease }),
        5 => (lease(), lock()).prop_map(|(lease, lock)| Operation::Acquire { lease, lock }),
        1 => (lease(), lock()).prop_map(|(lease, lock)| Operation::Release { lease, lock }),
    ];
    operations.prop_map(request)
}

/// A cluster with the timer and the rules of the service. `view` returns the locks of a state.
pub(crate) fn service<M>(seed: u64, first: fn() -> M, view: fn(&M) -> Locks) -> Service
where
    M: StateMachine<Command = Command, Answer = Answer>,
{
    let mut cluster = Cluster::with_view(seed, 3, first, view);
    cluster.leaders_run(|| {
        let mut timer = Timer::default();
        move |now, locks: &Locks| Vec::from_iter(timer.check(now, &locks.table))
    });

    cluster.invariant(|Locks { table, .. }| {
        table.locks.values().all(|lock| table.leases.contains_key(&lock.holder.lease))
    });
    cluster.invariant(|Locks { table, .. }| {
        let holds = table.events.iter().filter_map(|event| event.holder.as_ref());
        holds.is_sorted_by(|earlier, later| earlier.token < later.token)
    });
    cluster
}

fn sound(seed: u64) -> Service {
    let mut cluster = service(seed, || first().0, Locks::clone);
    cluster.before_adoption(|state: &mut Locks, restores| {
        prepare(state, Duration::from_secs(restores)).unwrap();
        // The client of the test opens a new session.
        state.sessions = first().0.sessions;
    });
    cluster
}

/// A request, and the answer that its client has received.
pub(crate) struct Answered {
    earlier_restores: usize,
    request: ClientRequest,
    operation: Operation,
    answer: Answer,
}

/// Takes the steps, and returns what the clients have received.
pub(crate) fn answers(cluster: &mut Service, steps: Vec<Step<Command>>) -> Vec<Answered> {
    let mut restores = Vec::new();
    for step in steps {
        if matches!(step, Step::Restore(_)) {
            restores.push(cluster.history().len());
        }
        cluster.step(step);
    }

    let mut answers = Vec::new();
    for (position, call) in cluster.history().into_iter().enumerate() {
        if let Called::Submit(Command::Request(request, operation), Some(Ok(answer))) = call.called {
            let earlier_restores = restores.partition_point(|restore| *restore <= position);
            answers.push(Answered { earlier_restores, request, operation, answer });
        }
    }
    answers
}

/// Whether every retry has got the first answer. Only a restore may lose that answer.
pub(crate) fn retries_agree(answers: &[Answered]) -> bool {
    let mut first = BTreeMap::new();

    answers.iter().all(|Answered { earlier_restores, request, answer, .. }| {
        *first.entry((earlier_restores, request)).or_insert(answer) == answer
    })
}

/// Whether each token belongs to one lease and one lock, also across restores.
pub(crate) fn tokens_are_unique(answers: &[Answered]) -> bool {
    let mut first = BTreeMap::new();

    answers.iter().all(|Answered { operation, answer, .. }| match answer {
        Answer::Reply(Reply::Held { token }) => *first.entry(token).or_insert(operation) == operation,
        _ => true,
    })
}

pub(crate) fn config() -> ProptestConfig {
    ProptestConfig { max_shrink_iters: 1_000, ..ProptestConfig::with_cases(100) }
}

proptest! {
    #![proptest_config(config())]

    #[test]
    fn the_rules_hold_through_any_story(seed in any::<u64>().no_shrink(), steps in stories(3, commands())) {
        let mut cluster = sound(seed);
        let answers = answers(&mut cluster, steps);

        cluster.check()?;
        prop_assert!(retries_agree(&answers));
        prop_assert!(tokens_are_unique(&answers));
    }
}

fn grant(lease: &str, ttl_millis: u64) -> Command {
    request(Operation::Grant { lease: lease.into(), ttl_millis })
}

fn acquire(lease: &str) -> Command {
    request(Operation::Acquire { lease: lease.into(), lock: "door".into() })
}

fn answer(cluster: &mut Service, node: u64, command: Command) -> Answer {
    let call = cluster.submit(node, command);
    while cluster.outcome(call).is_none() {
        cluster.step(Step::Run(10));
    }
    cluster.outcome(call).unwrap().unwrap()
}

#[test]
fn a_lock_passes_to_the_next_lease_when_its_lease_ends_and_then_nothing_is_written() {
    let mut cluster = sound(1);
    for command in [grant("ann", 1_000), grant("bob", MAX_TTL_MILLIS), acquire("ann"), acquire("bob")] {
        answer(&mut cluster, 1, command);
    }

    cluster.step(Step::Run(800));
    assert_eq!(cluster.state(1).unwrap().table.locks["door"].holder.lease, "ann");
    cluster.step(Step::Run(600));
    assert_eq!(answer(&mut cluster, 2, acquire("bob")), Answer::Reply(Reply::Held { token: 2 }));

    let applied = cluster.health(2).unwrap().applied;
    cluster.step(Step::Run(8_000));
    assert_eq!(cluster.health(2).unwrap().applied, applied);
}

#[test]
fn a_retry_at_another_node_gets_the_first_answer() {
    let mut cluster = sound(1);
    let command = grant("ann", MAX_TTL_MILLIS);
    answer(&mut cluster, 1, command.clone());
    cluster.run([Step::Snapshot(2), Step::Run(100), Step::PowerCut(1), Step::PowerCut(2), Step::Restart(2)]);

    assert_eq!(answer(&mut cluster, 2, command), Answer::Reply(Reply::Done));
    assert_eq!(answer(&mut cluster, 2, grant("ann", MAX_TTL_MILLIS)), Answer::Reply(Reply::LeaseExists));
}

#[test]
fn a_leader_that_is_cut_off_ends_no_lease_that_the_next_leader_has_extended() {
    let mut cluster = sound(1);
    let leader = cluster.leader().unwrap();
    answer(&mut cluster, leader, grant("ann", 2_000));

    // The old leader's timer ends the lease just after the cut.
    cluster.run([Step::Run(1_900), Step::Isolate(leader), Step::Run(1_500), Step::Heal, Step::Run(300)]);

    assert!(cluster.check().unwrap().table.leases.contains_key("ann"));
    assert!(cluster.history().len() > 1, "the old leader has tried to end the lease");
}

#[test]
fn a_jump_of_the_clock_ends_no_lease() {
    let mut table = Table::default();
    table.operate(Operation::Grant { lease: "ann".into(), ttl_millis: 1_000 });
    let mut timer = Timer::default();

    for seconds in [0, 3_600, 0, 86_400] {
        assert_eq!(timer.check(Duration::from_secs(seconds), &table), None);
    }
}

#[test]
fn a_watch_resumes_only_without_a_gap() {
    let mut table = Table::default();
    table.operate(Operation::Grant { lease: "ann".into(), ttl_millis: 1_000 });
    for _ in 0..501 {
        table.operate(Operation::Acquire { lease: "ann".into(), lock: "door".into() });
        table.operate(Operation::Release { lease: "ann".into(), lock: "door".into() });
    }

    assert_eq!(table.events_after(1), Err(PositionLost::Deleted));
    assert_eq!(table.events_after(2).unwrap()[0].number, 3);
    assert_eq!(table.events_after(1_002), Ok(Vec::new()));
    assert_eq!(table.events_after(1_003), Err(PositionLost::Ahead));
}

#[test]
fn a_lease_that_would_outlast_a_restore_is_refused() {
    let reply = first().0.apply(LogId::ZERO, grant("ann", 10_001));

    assert_eq!(reply, Answer::Reply(Reply::TtlTooLong { max_millis: 10_000 }));
}

/// Ann holds the door with token 1, and Bob waits.
fn backup() -> Locks {
    let mut state = first().0;
    for command in [grant("ann", 1_000), grant("bob", 1_000), acquire("ann"), acquire("bob")] {
        state.apply(LogId::ZERO, command);
    }
    state
}

#[test]
fn each_restore_of_a_backup_issues_higher_tokens_and_ends_all_earlier_watches() {
    let mut previous = backup();

    for seconds in [1, 2] {
        previous.table.operate(Operation::Release { lease: "ann".into(), lock: "door".into() });
        let mut restored = backup();
        prepare(&mut restored, Duration::from_secs(seconds)).unwrap();

        let door = &restored.table.locks["door"];
        assert_eq!(door.holder.lease, "ann");
        assert_eq!(door.waiting, ["bob"]);
        assert!(door.holder.token > previous.table.locks["door"].holder.token);
        for seen in [0, 1, previous.table.last_event] {
            assert_eq!(restored.table.events_after(seen), Err(PositionLost::Deleted));
        }
        previous = restored;
    }
}

#[test]
fn a_restore_ends_the_sessions_of_its_backup() {
    let mut restored = backup();
    prepare(&mut restored, Duration::from_secs(1)).unwrap();
    restored.apply(LogId::ZERO, Command::Open { random: 1 });

    assert_eq!(restored.apply(LogId::ZERO, acquire("ann")), Answer::TooOld(RequestTooOld::SessionEnded));
}

#[test]
fn a_restore_with_a_clock_behind_the_counters_is_refused() {
    let mut restored = backup();
    prepare(&mut restored, Duration::from_secs(2)).unwrap();

    assert!(prepare(&mut restored, Duration::from_secs(1)).is_err());
}
