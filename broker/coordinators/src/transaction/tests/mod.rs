//! The real coordinator and store, on a log in memory.

mod ending;
mod formats;
mod limits;
mod pausing;
mod protocol;
mod steps;

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use broker_core::record::LeaderEpoch;
use broker_core::service::ProducerIdentity;
use broker_core::service::transaction::Protocol::{V1, V2};
use broker_core::service::transaction::TransactionError::*;
use broker_core::service::transaction::*;
use raft_core::{GroupId, Time};

use super::store::{Command, Entry, Granted, Refusal};
use super::*;
use crate::coordinator::{Coordinator, LogTime, NotReplicated, Output, ProposalId, Store, Ticket};

const MINUTE: Duration = Duration::from_secs(60);
const A: GroupId = GroupId::new(1, 1);
const B: GroupId = GroupId::new(2, 1);

struct Broker {
    coordinator: TransactionCoordinator,
    store: TransactionStore,
    now: Time,
    wall: LogTime,
    last_ticket: u64,
    last_producer: i64,
    replies: BTreeMap<Ticket, Reply>,
    /// While this is set, commands wait here.
    held: Option<VecDeque<(ProposalId, Command)>>,
}

fn id() -> TransactionalId {
    TransactionalId::new("payments")
}

fn sender(identity: ProducerIdentity, protocol: Protocol) -> TxnProducer {
    TxnProducer { id: id(), identity, protocol }
}

fn bumped(identity: ProducerIdentity) -> ProducerIdentity {
    ProducerIdentity { epoch: identity.epoch + 1, ..identity }
}

fn join(identity: ProducerIdentity, participants: &[GroupId]) -> Join {
    Join { producer: sender(identity, V1), participants: participants.to_vec() }
}

impl Broker {
    fn new() -> Self {
        let store = TransactionStore::default();
        Self {
            coordinator: TransactionCoordinator::load(
                Settings::default(),
                LeaderEpoch::default(),
                Time::ZERO,
                &store,
            ),
            store,
            now: Time::ZERO,
            wall: LogTime::from_millis(1 << 40),
            last_ticket: 0,
            last_producer: 100,
            replies: BTreeMap::new(),
            held: None,
        }
    }

    fn apply(&mut self, command: Command) -> store::Applied {
        let epoch = LeaderEpoch::default();
        self.store.apply(epoch, Entry { epoch, at: self.wall, command })
    }

    fn run(&mut self) {
        while let Some(output) = self.coordinator.next_output() {
            match (output, &mut self.held) {
                (Output::Answer { ticket, reply }, _) => {
                    assert!(self.replies.insert(ticket, reply).is_none())
                }
                (Output::Replicate { proposal, command }, Some(held)) => held.push_back((proposal, command)),
                (Output::Replicate { proposal, command }, None) => {
                    let applied = self.apply(command);
                    self.coordinator.replicated(self.now, proposal, Ok(applied));
                }
            }
        }
    }

    /// The held commands time out, and are applied nevertheless.
    fn apply_unnoticed(&mut self) {
        for (proposal, command) in self.held.take().unwrap() {
            self.apply(command);
            self.coordinator.replicated(self.now, proposal, Err(NotReplicated::TimedOut));
        }
        self.run();
    }

    fn pass(&mut self, time: Duration) {
        let end = self.now.after(time);
        while self.now < end {
            let next = self.coordinator.next_deadline().map_or(end, |deadline| deadline.clamp(self.now, end));
            (self.wall, self.now) = (self.wall.after(next.since(self.now)), next);
            self.coordinator.tick(self.now);
            self.run();
        }
    }

    /// Another broker takes over, from a snapshot.
    fn take_over(&mut self) {
        let mut snapshot = Vec::new();
        self.store.snapshot(&mut snapshot).unwrap();
        assert_eq!(TransactionStore::restore(&snapshot).as_ref(), Ok(&self.store));
        let next =
            TransactionCoordinator::load(Settings::default(), LeaderEpoch::default(), self.now, &self.store);
        for output in std::mem::replace(&mut self.coordinator, next).resign() {
            let Output::Answer { ticket, reply } = output else { panic!("{output:?}") };
            self.replies.insert(ticket, reply);
        }
        self.run();
    }

    fn start(&mut self, request: Request) -> Ticket {
        self.last_ticket += 1;
        self.coordinator.handle(self.now, Ticket(self.last_ticket), request);
        self.run();
        Ticket(self.last_ticket)
    }

    /// `None` while the request waits.
    fn result(&mut self, ticket: Ticket) -> Option<Result<Granted, TransactionError>> {
        match self.replies.remove(&ticket)? {
            Reply::Result(Ok(granted)) => Some(Ok(granted)),
            Reply::Result(Err(Refusal::Error(error))) => Some(Err(error)),
            other => panic!("{other:?}"),
        }
    }

    fn spare(&mut self) -> Option<i64> {
        self.last_producer += 1;
        Some(self.last_producer)
    }

    fn identity(&mut self, ticket: Ticket) -> Result<ProducerIdentity, TransactionError> {
        match self.result(ticket).expect("an answer")? {
            Granted::Producer(identity) => Ok(identity),
            other => panic!("{other:?}"),
        }
    }

    fn start_init(&mut self, expected: Option<ProducerIdentity>) -> Ticket {
        let spare = self.spare();
        self.start(Request::Init { id: id(), timeout: MINUTE, expected, spare })
    }

    fn init(&mut self, expected: Option<ProducerIdentity>) -> Result<ProducerIdentity, TransactionError> {
        let ticket = self.start_init(expected);
        self.identity(ticket)
    }

    fn add(&mut self, identity: ProducerIdentity, participants: &[GroupId]) -> Result<Txn, TransactionError> {
        let ticket = self.start(Request::Add(join(identity, participants)));
        match self.result(ticket).expect("an answer")? {
            Granted::Member(txn) => Ok(txn),
            other => panic!("{other:?}"),
        }
    }

    fn end(
        &mut self,
        identity: ProducerIdentity,
        protocol: Protocol,
        commit: bool,
    ) -> Result<ProducerIdentity, TransactionError> {
        let spare = self.spare();
        let ticket = self.start(Request::End { producer: sender(identity, protocol), commit, spare });
        self.identity(ticket)
    }

    /// Makes one attempt for the markers that are due. Only these participants confirm.
    fn deliver(&mut self, confirming: &[GroupId]) -> Vec<(Marker, Vec<GroupId>)> {
        let ticket = self.start(Request::Markers);
        let Some(Reply::Markers(deliveries)) = self.replies.remove(&ticket) else {
            panic!("no marker is due")
        };
        for Delivery { id, marker, .. } in &deliveries {
            self.coordinator.marked(self.now, id.clone(), marker.txn, confirming);
        }
        self.run();
        deliveries.into_iter().map(|it| (it.marker, it.participants)).collect()
    }

    fn state(&self) -> TransactionState {
        self.store.describe(&id()).unwrap().state
    }
}
