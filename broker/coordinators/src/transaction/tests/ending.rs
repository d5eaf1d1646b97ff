//! Every transaction ends: timeouts, markers, unknown outcomes and new coordinators.

use super::*;

const MOMENT: Duration = Duration::from_millis(300);

#[test]
fn a_marker_is_repeated_until_all_have_it_and_the_next_transaction_waits_for_that() {
    let mut broker = Broker::new();
    let producer = broker.init(None).unwrap();
    let txn = broker.add(producer, &[A, B]).unwrap();
    broker.end(producer, V1, true).unwrap();
    let impatient = broker.start(Request::Add(join(producer, &[A])));
    assert_eq!(broker.deliver(&[A])[0].1, [A, B]);
    broker.pass(Duration::from_secs(1));
    assert_eq!(broker.result(impatient), Some(Err(Concurrent)));
    let next = broker.start(Request::Add(join(producer, &[A])));
    assert_eq!((broker.result(next), broker.state()), (None, TransactionState::PrepareCommit));
    assert_eq!(broker.deliver(&[B])[0].1, [B]);
    assert_eq!(broker.result(next), Some(Ok(Granted::Member(Txn { number: 1, ..txn }))));
}

#[test]
fn a_new_instance_starts_only_once_the_old_transaction_has_ended_everywhere() {
    let mut broker = Broker::new();
    let old = broker.init(None).unwrap();
    let txn = broker.add(old, &[A]).unwrap();
    let ticket = broker.start_init(None);
    assert_eq!((broker.result(ticket), broker.end(old, V1, true)), (None, Err(Fenced)));
    assert_eq!(broker.deliver(&[A])[0].0, Marker { txn, commit: false, epoch: 1 });
    assert_eq!(broker.identity(ticket), Ok(bumped(old)));
    broker.pass(MOMENT);
    assert_eq!((broker.state(), broker.coordinator.next_deadline()), (TransactionState::Empty, None));
}

#[test]
fn a_new_coordinator_sends_all_markers_again_and_refuses_what_waited() {
    let mut broker = Broker::new();
    let producer = broker.init(None).unwrap();
    broker.add(producer, &[A, B]).unwrap();
    broker.end(producer, V1, true).unwrap();
    broker.deliver(&[A]);
    let waiting = broker.start(Request::Add(join(producer, &[A])));
    broker.take_over();
    assert_eq!(broker.result(waiting), Some(Err(NotCoordinator)));
    assert_eq!(broker.deliver(&[A, B])[0].1, [A, B]);
    broker.pass(MOMENT);
    assert_eq!(broker.state(), TransactionState::CompleteCommit);
}

#[test]
fn a_transaction_times_out_across_coordinators_and_its_producer_can_recover() {
    let mut broker = Broker::new();
    let producer = broker.init(None).unwrap();
    broker.add(producer, &[A]).unwrap();
    broker.pass(MINUTE - MOMENT);
    broker.take_over();
    assert_eq!(broker.state(), TransactionState::Ongoing);
    broker.pass(MOMENT);
    assert!(!broker.deliver(&[A])[0].0.commit);
    assert_eq!(
        (broker.end(producer, V1, true), broker.end(producer, V2, true)),
        (Err(Fenced), Err(InvalidState))
    );
    assert_eq!(broker.end(producer, V2, false), Ok(bumped(producer)));
    assert_eq!(broker.init(Some(producer)), Ok(bumped(producer)));
}

#[test]
fn a_transaction_that_began_by_a_clock_far_ahead_ends_one_timeout_after_the_takeover() {
    let mut broker = Broker::new();
    let (producer, wall) = (broker.init(None).unwrap(), broker.wall);
    broker.wall = wall.after(24 * 60 * MINUTE);
    broker.add(producer, &[A]).unwrap();
    broker.wall = wall;
    broker.take_over();
    broker.pass(MINUTE - MOMENT);
    broker.add(producer, &[B]).unwrap();
    broker.pass(MOMENT);
    assert_eq!(broker.state(), TransactionState::PrepareAbort);
}

#[test]
fn a_command_whose_outcome_is_unknown_is_followed_up() {
    let mut broker = Broker::new();
    let producer = broker.init(None).unwrap();
    broker.held = Some(VecDeque::new());
    let ticket = broker.start(Request::Add(join(producer, &[A])));
    broker.apply_unnoticed();
    assert_eq!(broker.result(ticket), Some(Err(Unavailable)));
    broker.pass(MINUTE);
    assert_eq!(broker.state(), TransactionState::PrepareAbort);
    broker.deliver(&[A]);

    let producer = broker.init(None).unwrap();
    broker.add(producer, &[B]).unwrap();
    broker.held = Some(VecDeque::new());
    let ticket = broker.start(Request::End { producer: sender(producer, V1), commit: true, spare: None });
    broker.apply_unnoticed();
    assert_eq!(broker.result(ticket), Some(Err(Unavailable)));
    broker.pass(MOMENT);
    assert!(broker.deliver(&[B])[0].0.commit);
}
