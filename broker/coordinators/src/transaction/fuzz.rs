//! Logs, snapshots and calls that no transaction coordinator writes.

use std::time::Duration;

use broker_core::record::LeaderEpoch;
use broker_core::service::ProducerIdentity;
use broker_core::service::transaction::{Protocol, TransactionFilter, TransactionalId, Txn, TxnProducer};
use broker_core::testing::edits::edited;
use raft_core::{GroupId, Time};

use super::store::{Command, Entry};
use super::{Join, Settings, TransactionCoordinator, TransactionStore};
use crate::calls::{Call, Receiver};
use crate::coordinator::{Coordinator, LogTime, Output, Store};

/// Feeds a store with entries and snapshots: for each one a number for its kind, and edits of something valid.
///
/// # Panics
/// If the store's own snapshot is another state, or a call is decoded and then encoded otherwise.
pub fn transactions(input: &[u8]) {
    let (mut store, mut rest, epoch) = (TransactionStore::new(4_000), input, LeaderEpoch::default());
    while let Some((kind, edits)) = rest.split_first() {
        let (id, timeout) = (TransactionalId::new("t"), Duration::from_secs(1));
        let identity = store.describe(&id).map_or(ProducerIdentity { id: 7, epoch: 0 }, |it| it.producer);
        let (txn, protocol) =
            (Txn { producer: identity, number: 0 }, [Protocol::V1, Protocol::V2][usize::from(kind / 8 % 2)]);
        let join = Join {
            producer: TxnProducer { id: id.clone(), identity, protocol },
            participants: vec![GroupId::new(1, 1)],
        };
        let command = match kind % 8 {
            0 => Some(Command::Init {
                id: id.clone(),
                timeout,
                expected: None,
                spare: Some(7),
                evict_after: timeout,
            }),
            1 => Some(Command::Add {
                producer: join.producer.clone(),
                participants: join.participants.clone(),
            }),
            2 => Some(Command::End { producer: join.producer.clone(), commit: *kind < 128, spare: None }),
            3 => Some(Command::TimeOut(id.clone(), txn)),
            4 => Some(Command::Completed(vec![(id.clone(), txn)])),
            5 => Some(Command::Expire(timeout)),
            _ => None,
        };
        let mut bytes = match command {
            Some(command) => {
                Entry { epoch, at: LogTime::from_millis(u64::from(*kind) * 10), command }.to_bytes().to_vec()
            }
            None if kind % 8 == 6 => snapshot(&store),
            None => Call::Join(join.clone()).to_bytes(Receiver::Leader).to_vec(),
        };
        rest = edited(&mut bytes, edits);
        match kind % 8 {
            6 => store = TransactionStore::restore(&bytes).unwrap_or(store),
            7 => {
                if let Some((call, receiver)) = Call::from_bytes(&bytes) {
                    let response = call.response(&bytes);
                    assert_eq!(response.as_ref().and_then(|it| call.response(&it.to_bytes())), response);
                    assert_eq!(Call::from_bytes(&call.to_bytes(receiver)), Some((call, receiver)));
                }
            }
            _ => drop(Entry::from_bytes(&bytes).map(|entry| store.apply(epoch, entry))),
        }
        assert_eq!(TransactionStore::restore(&snapshot(&store)).as_ref(), Ok(&store));
        let _ = (store.verify(&join), store.list(&TransactionFilter::default()));
        take_over(store.clone());
    }
}

fn snapshot(store: &TransactionStore) -> Vec<u8> {
    let mut state = Vec::new();
    store.snapshot(&mut state).expect("a vector takes everything");
    state
}

/// Runs a new coordinator until its first deadline.
fn take_over(mut store: TransactionStore) {
    let (epoch, at) = (LeaderEpoch::default(), LogTime::default());
    let mut coordinator = TransactionCoordinator::load(Settings::default(), epoch, Time::ZERO, &store);
    while let Some(Output::Replicate { proposal, command }) = coordinator.next_output() {
        coordinator.replicated(Time::ZERO, proposal, Ok(store.apply(epoch, Entry { epoch, at, command })));
    }
    if let Some(deadline) = coordinator.next_deadline() {
        coordinator.tick(deadline);
    }
}
