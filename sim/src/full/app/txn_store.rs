//! The store of a transaction coordinator. It has no model of its own: its decisions show in the participants.

use std::sync::LazyLock;
use std::time::Duration;

use broker_coordinators::coordinator::{LogTime, Store};
use broker_coordinators::transaction::store::{Command, Entry};
use broker_coordinators::transaction::{TransactionMachine, TransactionStore};
use broker_core::record::LeaderEpoch;
use broker_core::service::transaction::TransactionalId;
use raft_net::LogMachine;

use super::{Effect, Hosted, Model, Readers, Verdict, encode};
use crate::invariant::Invariant;

/// The snapshot with which every replica begins. In it, the first transactional id has used up all but a few epochs.
static AGED: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let (mut store, epoch, timeout) = (TransactionStore::default(), LeaderEpoch::default(), Duration::MAX);
    let command = Command::Init { id: id(0), timeout, expected: None, spare: Some(0), evict_after: timeout };
    for _ in 0..i16::MAX - 8 {
        store.apply(epoch, Entry { epoch, at: LogTime::default(), command: command.clone() });
    }
    let mut snapshot = Vec::new();
    store.snapshot(&mut snapshot).expect("memory takes all bytes");
    snapshot
});

/// The transactional id with this number.
pub(crate) fn id(number: usize) -> TransactionalId {
    format!("t{number}").into()
}

/// The real store. Clients see which ids have a transaction.
pub(super) fn host() -> Hosted {
    let (mut machine, reader) = TransactionMachine::new();
    machine.restore(&mut &AGED[..]).expect("a store reads its own snapshot");
    let store = reader.clone();
    let view = move |_: &dyn LogMachine| store.read(|store| encode(&store.active().collect::<Vec<_>>()));
    Hosted {
        readers: Readers { transactions: Some(reader), ..Readers::default() },
        ..Hosted::new(machine, view)
    }
}

#[derive(Debug)]
pub(super) struct Decisions;

impl Model for Decisions {
    fn invariant(&self) -> Invariant {
        Invariant::X12
    }

    fn applied(&mut self, _effect: &Effect) -> Verdict {
        Ok(())
    }
}
