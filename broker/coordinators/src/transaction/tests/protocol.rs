//! What producers are told: fencing, repeated requests and exhausted epochs.

use super::*;

#[test]
fn a_v1_transaction_keeps_its_epoch_and_gets_the_next_number() {
    let mut broker = Broker::new();
    let producer = broker.init(None).unwrap();
    assert_eq!(broker.end(producer, V1, false), Err(InvalidState));
    let first = broker.add(producer, &[A]).unwrap();
    assert_eq!(broker.store.verify(&join(producer, &[B, A])), Ok(Joined { txn: first, outside: vec![B] }));
    for _ in 0..2 {
        assert_eq!(broker.end(producer, V1, true), Ok(producer));
    }
    assert_eq!(broker.end(producer, V1, false), Err(InvalidState));
    assert_eq!(broker.store.verify(&join(producer, &[A])), Err(InvalidState));
    assert_eq!(broker.deliver(&[A]), [(Marker { txn: first, commit: true, epoch: 0 }, vec![A])]);
    assert_eq!(broker.add(producer, &[A]), Ok(Txn { number: 1, ..first }));
}

#[test]
fn a_v2_commit_can_be_repeated_in_either_protocol_until_the_next_transaction_begins() {
    let mut broker = Broker::new();
    let producer = broker.init(None).unwrap();
    broker.add(producer, &[A]).unwrap();
    // Flink uses V1 after a restore.
    for protocol in [V2, V2, V1] {
        assert_eq!(broker.end(producer, protocol, true), Ok(bumped(producer)));
    }
    assert_eq!(broker.end(producer, V2, false), Err(InvalidState));
    assert_eq!(broker.end(bumped(producer), V2, true), Err(InvalidState));
    broker.deliver(&[A]);
    broker.add(bumped(producer), &[A]).unwrap();
    assert_eq!(broker.end(producer, V2, true), Err(Fenced));
    assert_eq!(broker.state(), TransactionState::Ongoing);
}

#[test]
fn a_v2_abort_of_nothing_fences_the_join_that_is_on_its_way() {
    let mut broker = Broker::new();
    let producer = broker.init(None).unwrap();
    assert_eq!(broker.end(producer, V2, false), Ok(bumped(producer)));
    assert_eq!(broker.add(producer, &[A]), Err(Fenced));
}

#[test]
fn a_fenced_producer_cannot_learn_the_new_epoch() {
    let mut broker = Broker::new();
    let old = broker.init(None).unwrap();
    let last = broker.end(old, V2, false).unwrap();
    let new = broker.init(None).unwrap();
    for identity in [old, last] {
        assert_eq!(broker.end(identity, V2, false), Err(Fenced));
        assert_eq!(broker.init(Some(identity)), Err(Fenced));
    }
    for _ in 0..2 {
        assert_eq!(broker.init(Some(new)), Ok(bumped(new)));
    }
}

#[test]
fn a_refused_request_changes_nothing() {
    let mut broker = Broker::new();
    assert_eq!(broker.add(ProducerIdentity { id: 1, epoch: 0 }, &[A]), Err(UnknownProducer));
    let producer = broker.init(None).unwrap();
    broker.add(producer, &[A]).unwrap();
    broker.pass(Duration::from_secs(1));
    let (before, foreign) = (broker.store.clone(), ProducerIdentity { id: 1, ..producer });
    assert_eq!(broker.add(foreign, &[B]), Err(UnknownProducer));
    assert_eq!(broker.store.verify(&join(foreign, &[A])), Err(UnknownProducer));
    assert_eq!(broker.end(bumped(producer), V2, true), Err(Fenced));
    assert_eq!(broker.init(Some(foreign)), Err(Fenced));
    let long = TransactionalId::new(&"x".repeat(1025));
    for (id, timeout, error) in [
        (id(), Duration::ZERO, InvalidTimeout),
        (id(), 61 * MINUTE, InvalidTimeout),
        (long, MINUTE, InvalidId),
    ] {
        let ticket = broker.start(Request::Init { id, timeout, expected: None, spare: Some(1) });
        assert_eq!(broker.result(ticket), Some(Err(error)));
    }
    assert_eq!(broker.store, before);
}

#[test]
fn after_the_last_epoch_the_id_takes_a_new_producer_id() {
    for times_out in [false, true] {
        let mut broker = Broker::new();
        let mut last = broker.init(None).unwrap();
        while last.epoch < i16::MAX - 1 {
            last = broker.end(last, V2, false).unwrap();
        }
        let txn = broker.add(last, &[A]).unwrap();
        if times_out {
            broker.pass(MINUTE);
            assert_eq!(broker.store.verify(&join(bumped(last), &[A])), Err(Fenced));
        }
        let ticket =
            broker.start(Request::End { producer: sender(last, V2), commit: !times_out, spare: None });
        assert_eq!(broker.replies[&ticket], Reply::Result(Err(Refusal::NeedsProducerId)));
        let next = broker.end(last, V2, !times_out).unwrap();
        assert_eq!(next, ProducerIdentity { id: broker.last_producer, epoch: 0 });
        assert_eq!(broker.end(last, V2, !times_out), Ok(next));
        assert_eq!(broker.deliver(&[A]), [(Marker { txn, commit: !times_out, epoch: i16::MAX }, vec![A])]);
        assert_eq!(broker.add(next, &[A]), Ok(Txn { producer: next, number: 0 }));
    }
}
