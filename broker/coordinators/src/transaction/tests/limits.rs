//! The size of the store, and how long it keeps ids.

use super::*;

const HOUR: Duration = Duration::from_secs(3600);
const WEEK: Duration = Duration::from_secs(7 * 24 * 3600);

fn init(broker: &mut Broker, number: u32) -> Result<ProducerIdentity, TransactionError> {
    let (id, spare) = (TransactionalId::new(&format!("flink-0-{number}")), broker.spare());
    let ticket = broker.start(Request::Init { id, timeout: MINUTE, expected: None, spare });
    broker.identity(ticket)
}

/// Flink takes a new id for each checkpoint.
#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_million_ids_pass_through_a_small_store() {
    let mut broker = Broker { store: TransactionStore::new(10_000), ..Broker::new() };
    for number in 0..1_000_000 {
        broker.wall = broker.wall.after(10 * MINUTE);
        assert_eq!(init(&mut broker, number).map(|identity| identity.epoch), Ok(0));
    }
    assert!(broker.store.bytes() <= 7_500 && broker.store.id_count() > 6);
}

#[test]
fn a_full_store_refuses_new_ids_and_still_ends_transactions() {
    let mut broker = Broker { store: TransactionStore::new(10_000), ..Broker::new() };
    let producer = broker.init(None).unwrap();
    assert_eq!((0..100).find_map(|number| init(&mut broker, number).err()), Some(Unavailable));
    broker.add(producer, &[A]).unwrap();
    let many: Vec<_> = (1..100).map(|number| GroupId::new(number, 1)).collect();
    assert_eq!(broker.add(producer, &many), Err(Unavailable));
    assert_eq!(broker.end(producer, V1, true), Ok(producer));

    broker.wall = broker.wall.after(HOUR);
    assert!((100..110).all(|number| init(&mut broker, number).is_ok()));
    assert_eq!(broker.deliver(&[A])[0].1, [A], "an id with a transaction is never forgotten");
}

#[test]
fn an_idle_id_expires_after_a_week() {
    let mut broker = Broker::new();
    let producer = broker.init(None).unwrap();
    broker.pass(HOUR);
    init(&mut broker, 0).unwrap();
    broker.pass(WEEK - HOUR);
    assert!(broker.store.has_expired(broker.wall, WEEK));
    broker.coordinator.expire(WEEK);
    assert_eq!(broker.add(producer, &[A]), Err(UnknownProducer));
    assert_eq!(broker.store.id_count(), 1);
}

#[test]
fn a_store_says_that_it_is_full_before_it_forgets_an_id_and_its_size_is_replicated() {
    let mut broker = Broker::new();
    broker.coordinator.resize(10_000);
    let mut count = 0;
    while broker.store.bytes() < broker.store.bytes_when_full() {
        broker.wall = broker.wall.after(HOUR);
        init(&mut broker, count).unwrap();
        count += 1;
    }
    assert_eq!(broker.store.id_count(), count as usize);

    broker.coordinator.resize(100_000);
    assert!((count..100).all(|number| init(&mut broker, number).is_ok()));
    let mut snapshot = Vec::new();
    broker.store.snapshot(&mut snapshot).unwrap();
    let replica = TransactionStore::restore(&snapshot).unwrap();
    assert_eq!((replica.id_count(), replica.bytes_max()), (100, 100_000));
}
