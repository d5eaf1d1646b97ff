//! A coordinator during a cut.

use super::*;

fn start_commit(broker: &mut Broker, producer: ProducerIdentity) -> Ticket {
    broker.start(Request::End { producer: sender(producer, V1), commit: true, spare: None })
}

fn resume(broker: &mut Broker) -> Option<u64> {
    let commits = broker.coordinator.resume(broker.now);
    broker.run();
    commits
}

fn with_open_transaction() -> (Broker, ProducerIdentity) {
    let mut broker = Broker::new();
    let producer = broker.init(None).unwrap();
    broker.add(producer, &[A, B]).unwrap();
    (broker, producer)
}

#[test]
fn a_pause_waits_for_the_markers_of_earlier_commits() {
    let (mut broker, producer) = with_open_transaction();
    broker.end(producer, V1, true).unwrap();
    let pause = broker.start(Request::Pause);
    assert_eq!((broker.result(pause), broker.coordinator.settled_commits()), (None, None));

    broker.deliver(&[A, B]);
    assert_eq!(broker.result(pause), Some(Ok(Granted::Nothing)));
    assert_eq!(resume(&mut broker), Some(1));
}

#[test]
fn a_commit_waits_until_the_last_of_two_cuts_has_ended() {
    let (mut broker, producer) = with_open_transaction();
    broker.start(Request::Pause);
    broker.start(Request::Pause);
    let commit = start_commit(&mut broker, producer);

    assert_eq!((resume(&mut broker), broker.result(commit)), (Some(0), None));
    assert_eq!(resume(&mut broker), Some(0));
    assert_eq!(broker.identity(commit), Ok(producer));
}

#[test]
fn a_pause_ends_after_a_second_and_the_cut_then_sees_the_commit() {
    let (mut broker, producer) = with_open_transaction();
    broker.start(Request::Pause);
    let commit = start_commit(&mut broker, producer);
    broker.pass(Duration::from_millis(900));
    broker.start(Request::Pause);
    broker.pass(Duration::from_millis(100));

    assert_eq!(broker.identity(commit), Ok(producer));
    broker.deliver(&[A, B]);
    assert_eq!(resume(&mut broker), Some(1));
}

#[test]
fn a_marker_that_has_failed_makes_a_cut_fail_without_a_wait() {
    let (mut broker, producer) = with_open_transaction();
    broker.end(producer, V1, true).unwrap();
    broker.deliver(&[A]);

    let pause = broker.start(Request::Pause);
    assert!(broker.result(pause).is_some());
    assert_eq!(broker.coordinator.settled_commits(), None);
}

#[test]
fn nothing_is_settled_while_a_commit_has_no_outcome_or_a_new_coordinator_loads() {
    let (mut broker, producer) = with_open_transaction();
    broker.held = Some(VecDeque::new());
    start_commit(&mut broker, producer);
    assert_eq!(broker.coordinator.settled_commits(), None);
    broker.apply_unnoticed();
    assert_eq!(broker.coordinator.settled_commits(), None);

    broker.held = Some(VecDeque::new());
    broker.take_over();
    assert_eq!(broker.coordinator.settled_commits(), None);
}

#[test]
fn the_next_transaction_waits_behind_a_repeated_commit() {
    let (mut broker, producer) = with_open_transaction();
    broker.end(producer, V1, true).unwrap();
    broker.start(Request::Pause);
    start_commit(&mut broker, producer);
    broker.deliver(&[A, B]);
    let next = broker.start(Request::Add(join(producer, &[A])));
    assert_eq!(broker.result(next), None);

    resume(&mut broker);
    assert_eq!(broker.state(), TransactionState::Ongoing);
}

#[test]
fn a_deposed_coordinator_refuses_the_delayed_commits() {
    let (mut broker, producer) = with_open_transaction();
    broker.start(Request::Pause);
    let commit = start_commit(&mut broker, producer);
    broker.take_over();

    assert_eq!(broker.result(commit), Some(Err(NotCoordinator)));
}
