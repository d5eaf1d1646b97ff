//! A host of a durable replica on an ordered key-value store, in which a test can plant one mistake.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use raft_core::conformance::{History, Host, Input, Output, Start};
use raft_core::durable::{Outcome, Packet, Record, Refusal};
use raft_core::{Configuration, DiskId, Message, NodeId, Raft, RoleKind, Time};

use super::memory::MemoryHost;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mistake {
    UsesDecimalKeys,
    UsesLittleEndianKeys,
    StoresLengthsIn16Bits,
    DoesNotSyncVotes,
    DeletesBeforeTheCheckpoint,
    ReportsUnknownAsRefused,
    ReadsTheLeadersStaleState,
    FoundsAGroupOnAnEmptyDisk,
    SendsOnlyToFounders,
}

thread_local! {
    /// The mistake of all hosts in this thread.
    pub(crate) static MISTAKE: Cell<Option<Mistake>> = const { Cell::new(None) };
}

fn makes(mistake: Mistake) -> bool {
    MISTAKE.get() == Some(mistake)
}

type Store = BTreeMap<Vec<u8>, Vec<u8>>;

enum Transaction {
    Put(Vec<u8>, Vec<u8>),
    DeleteAllExcept(Vec<u8>),
}

/// `JOINS` is [`Host::ACCEPTS_NEW_NODES`].
pub(crate) struct KeyedHost<const JOINS: bool = true> {
    inner: MemoryHost,
    store: Store,
    unsynced: Vec<Transaction>,
    peers: BTreeSet<NodeId>,
    stale_read: Option<u64>,
}

fn key(record: &Record<u64>) -> Vec<u8> {
    match MISTAKE.get() {
        Some(Mistake::UsesDecimalKeys) => record.sequence().to_string().into(),
        Some(Mistake::UsesLittleEndianKeys) => record.sequence().to_le_bytes().into(),
        _ => record.sequence().to_be_bytes().into(),
    }
}

fn value(record: &Record<u64>) -> Vec<u8> {
    let mut bytes = postcard::to_stdvec(record).unwrap();
    if makes(Mistake::StoresLengthsIn16Bits) {
        bytes.truncate(usize::from(bytes.len() as u16));
    }
    bytes
}

fn transactions(record: &Record<u64>) -> Vec<Transaction> {
    let put = Transaction::Put(key(record), value(record));
    let delete = Transaction::DeleteAllExcept(key(record));

    match record.is_checkpoint() {
        true if makes(Mistake::DeletesBeforeTheCheckpoint) => vec![delete, put],
        true => vec![put, delete],
        false => vec![put],
    }
}

impl<const JOINS: bool> KeyedHost<JOINS> {
    /// Carries out at most `limit` transactions of the write in progress.
    fn write(&mut self, limit: u8) {
        let Some(write) = &self.inner.write else { return };
        let record = write.record();

        self.unsynced.extend(transactions(record).into_iter().take(limit.into()));
        if makes(Mistake::DoesNotSyncVotes) && !record.is_checkpoint() && record.entries().is_empty() {
            return;
        }

        for transaction in self.unsynced.drain(..) {
            match transaction {
                Transaction::Put(key, value) => _ = self.store.insert(key, value),
                Transaction::DeleteAllExcept(kept) => self.store.retain(|key, _| *key == kept),
            }
        }
    }
}

impl<const JOINS: bool> Host for KeyedHost<JOINS> {
    type Disk = Store;
    type Packet = Packet<u64>;

    const ACCEPTS_NEW_NODES: bool = JOINS;

    fn format(node: NodeId, random: u128) -> (Store, DiskId) {
        let (records, id) = MemoryHost::format(node, random);
        (records.iter().map(|record| (key(record), value(record))).collect(), id)
    }

    fn open(store: Store, mut start: Start) -> Self {
        let records: Vec<Record<u64>> =
            store.values().map(|bytes| postcard::from_bytes(bytes).unwrap()).collect();
        if makes(Mistake::FoundsAGroupOnAnEmptyDisk) && start.founders.voters().is_empty() {
            start.founders = Configuration::new([records[0].replica()]).unwrap();
        }

        let inner = MemoryHost::open(records, start);
        let peers = (1..=3).map(NodeId::new).collect();
        Self { inner, store, unsynced: Vec::new(), peers, stale_read: None }
    }

    fn add_peer(&mut self, node: NodeId) {
        if !makes(Mistake::SendsOnlyToFounders) {
            self.peers.insert(node);
        }
    }

    fn handle(&mut self, now: Time, input: Input<Packet<u64>>) {
        let leads = self.raft().soft_state().role == RoleKind::Leader;
        match input {
            Input::Read(read) if leads && makes(Mistake::ReadsTheLeadersStaleState) => {
                self.stale_read = Some(read)
            }
            input => self.inner.handle(now, input),
        }
    }

    fn sync(&mut self, now: Time) -> bool {
        self.write(u8::MAX);
        self.inner.sync(now)
    }

    fn poll(&mut self, now: Time) -> Option<Output<Packet<u64>>> {
        if let Some(read) = self.stale_read.take() {
            return Some(Output::Read { read, state: Some(self.state().clone()) });
        }

        loop {
            match self.inner.poll(now)? {
                Output::Send { to, .. } if !self.peers.contains(&to) => {}
                Output::Proposal { command, outcome: Outcome::Unknown }
                    if makes(Mistake::ReportsUnknownAsRefused) =>
                {
                    return Some(Output::Proposal {
                        command,
                        outcome: Outcome::Refused(Refusal::Superseded),
                    });
                }
                output => return Some(output),
            }
        }
    }

    fn crash(self) -> Store {
        self.store
    }

    fn crash_within_write(mut self, operations: u8) -> Store {
        self.write(operations);
        self.store
    }

    fn raft(&self) -> &Raft {
        self.inner.raft()
    }

    fn state(&self) -> &History {
        self.inner.state()
    }

    fn message(packet: &Packet<u64>) -> Option<Message> {
        MemoryHost::message(packet)
    }
}
