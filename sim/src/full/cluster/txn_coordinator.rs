//! What the broker of a transaction coordinator does: it passes requests on, answers `Join`, and carries the markers.
//!
//! This mirrors `backend/transactions.rs` and `replicas/markers.rs` of `broker-server`, and `transaction/requests.rs`
//! of `broker-coordinators`.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use broker_coordinators::transaction::store::{Applied, Command, Granted, Refusal};
use broker_coordinators::transaction::{
    Delivery, Join, Reply, Request, Settings, TransactionCoordinator as Coordinator, TransactionStore,
};
use broker_core::record::LeaderEpoch;
use broker_core::service::ProducerIdentity;
use broker_core::service::transaction::{
    Protocol, TransactionDescription, TransactionError, TransactionState, TransactionalId, Txn, TxnProducer,
};
use raft_core::GroupId;

use super::Cluster;
use super::runtimes::{Hosted, Runtime};
use super::tasks::{Call, Then};
use crate::full::marks::Mark;
use crate::full::mutant::Mutant;
use crate::full::plan::COORDINATOR;
use crate::invariant::Checked;

type OnResult<T> = Then<Result<T, TransactionError>>;

impl Hosted for Coordinator {
    const GROUP: GroupId = COORDINATOR;

    fn settings() -> Settings {
        Settings::default()
    }

    fn runtimes(cluster: &mut Cluster) -> &mut BTreeMap<usize, Runtime<Self>> {
        &mut cluster.transactions.coordinators
    }

    fn proposes(cluster: &mut Cluster, command: &Command) {
        cluster.summary.marks.hit_if(matches!(command, Command::TimeOut(..)), Mark::TransactionTimedOut);
    }

    fn started(cluster: &mut Cluster, host: usize, epoch: LeaderEpoch) -> Checked {
        let active = cluster.read_local::<Self, _>(host, |store| store.active_count());
        cluster.summary.marks.hit_if(active > Some(0), Mark::TransactionInherited);
        cluster.deliver_all(host, epoch)
    }
}

impl Cluster {
    /// InitProducerId.
    pub(super) fn init_producer(
        &mut self,
        host: usize,
        (id, timeout, expected): (TransactionalId, Duration, Option<ProducerIdentity>),
        then: OnResult<ProducerIdentity>,
    ) -> Checked {
        let needs_id =
            self.read_local::<Coordinator, _>(host, |store| store.needs_producer_id(&id)) == Some(true);
        if let (Some(Mutant::M137), false, Ok(epoch)) =
            (self.mutant, needs_id, self.serving::<Coordinator>(host))
        {
            let command = Command::Init { id, timeout, expected, spare: None, evict_after: Duration::MAX };
            return self.append::<Coordinator>(host, epoch, command, |it, applied| match applied {
                Ok(Applied::Done { result: Ok(Granted::Producer(identity)), .. }) => then(it, Ok(identity)),
                Ok(Applied::Done { result: Err(Refusal::Error(error)), .. }) => then(it, Err(error)),
                _ => then(it, Err(TransactionError::Unavailable)),
            });
        }
        self.identity(
            host,
            needs_id,
            Rc::new(move |spare| Request::Init { id: id.clone(), timeout, expected, spare }),
            then,
        )
    }

    /// EndTxn.
    pub(super) fn end_txn(
        &mut self,
        host: usize,
        producer: TxnProducer,
        commit: bool,
        then: OnResult<ProducerIdentity>,
    ) -> Checked {
        let TxnProducer { id, identity: sender, protocol } = producer.clone();
        let (is_v2, is_serving) = (protocol == Protocol::V2, self.serving::<Coordinator>(host).is_ok());
        let is_idle =
            |it: TransactionDescription| it.producer == sender && it.state != TransactionState::Ongoing;
        if self.mutant == Some(Mutant::M127)
            && is_v2
            && is_serving
            && !commit
            && self.describe(host, &id).is_some_and(is_idle)
        {
            return then(self, Ok(sender));
        }
        let then: OnResult<_> = Box::new(move |it, mut result| {
            match (it.mutant, result) {
                (
                    Some(Mutant::M130),
                    Err(TransactionError::Unavailable | TransactionError::NotCoordinator),
                ) if is_serving => {
                    result = Err(TransactionError::InvalidState);
                }
                (Some(Mutant::M136), Ok(_)) if is_v2 => drop(it.transactions.ended.insert(id, sender)),
                (Some(Mutant::M136), Err(TransactionError::Fenced))
                    if it.transactions.ended.get(&id) == Some(&sender) =>
                {
                    result = it.describe(host, &id).map_or(result, |now| Ok(now.producer));
                }
                _ => {}
            }
            then(it, result)
        });
        let request = Rc::new(move |spare| Request::End { producer: producer.clone(), commit, spare });
        if self.mutant == Some(Mutant::M122) && self.transactions.rng.chance(200) {
            let held = self.transactions.rng.below(2 * self.transactions.habits.patience);
            self.after(self.place(host), held, move |it| it.identity(host, false, request, then));
            return Ok(());
        }
        self.identity(host, false, request, then)
    }

    fn describe(&mut self, host: usize, id: &TransactionalId) -> Option<TransactionDescription> {
        self.read_local::<Coordinator, _>(host, |store| store.describe(id))?
    }

    /// Passes on a request that may need a new producer id.
    fn identity(
        &mut self,
        host: usize,
        needs_id: bool,
        request: Rc<dyn Fn(Option<i64>) -> Request>,
        then: OnResult<ProducerIdentity>,
    ) -> Checked {
        self.transactions.last_producer_id += i64::from(needs_id);
        let spare = needs_id.then_some(self.transactions.last_producer_id);
        self.pass_on::<Coordinator>(host, request(spare), move |it, reply| match reply {
            Ok(Reply::Result(Ok(Granted::Producer(identity)))) => then(it, Ok(identity)),
            Ok(Reply::Result(Err(Refusal::NeedsProducerId))) => it.identity(host, true, request, then),
            Ok(Reply::Result(Err(Refusal::Error(error)))) => then(it, Err(error)),
            Ok(_) => then(it, Err(TransactionError::Unavailable)),
            Err(error) => then(it, Err(error.into())),
        })
    }

    /// AddPartitionsToTxn and AddOffsetsToTxn.
    pub(super) fn add_to_txn(&mut self, host: usize, join: Join, then: OnResult<()>) -> Checked {
        let is_marking = |it: TransactionDescription| {
            it.producer == join.producer.identity
                && matches!(it.state, TransactionState::PrepareCommit | TransactionState::PrepareAbort)
        };
        if self.mutant == Some(Mutant::M124)
            && self.serving::<Coordinator>(host).is_ok()
            && self.describe(host, &join.producer.id).is_some_and(is_marking)
        {
            return then(self, Ok(())).and_then(|()| self.add(host, join, Box::new(|_, _| Ok(()))));
        }
        self.add(host, join, Box::new(|it, added| then(it, added.map(drop))))
    }

    fn add(&mut self, host: usize, join: Join, mut then: OnResult<Txn>) -> Checked {
        if self.mutant == Some(Mutant::M125)
            && self.serving::<Coordinator>(host).is_ok()
            && let Some(Ok(joined)) = self.read_local::<Coordinator, _>(host, |store| store.verify(&join))
            && !joined.outside.is_empty()
        {
            std::mem::replace(&mut then, Box::new(|_, _| Ok(())))(self, Ok(joined.txn))?;
        }
        self.pass_on::<Coordinator>(host, Request::Add(join), |it, reply| match reply {
            Ok(Reply::Result(Ok(Granted::Member(txn)))) => then(it, Ok(txn)),
            Ok(Reply::Result(Err(Refusal::Error(error)))) => then(it, Err(error)),
            Ok(_) => then(it, Err(TransactionError::Unavailable)),
            Err(error) => then(it, Err(error.into())),
        })
    }

    /// Answers a participant.
    pub(super) fn join_here(
        &mut self,
        host: usize,
        producer: TxnProducer,
        participant: GroupId,
        then: OnResult<Txn>,
    ) -> Checked {
        let join = Join { producer, participants: vec![participant] };
        if join.producer.protocol == Protocol::V2 {
            return self.add(host, join, then);
        }
        let verify = move |store: &TransactionStore| store.verify(&join)?.txn_of(participant);
        let then = |it: &mut Self, found: Option<_>| {
            then(it, found.unwrap_or(Err(TransactionError::NotCoordinator)))
        };
        if self.mutant == Some(Mutant::M126) {
            let found = self.read_local::<Coordinator, _>(host, verify);
            return then(self, found.filter(Result::is_ok));
        }
        self.read_current::<Coordinator, _>(host, verify, then)
    }

    /// Carries the markers of the coordinator of `epoch`, as long as that runs.
    fn deliver_all(&mut self, host: usize, epoch: LeaderEpoch) -> Checked {
        if self.serving::<Coordinator>(host) != Ok(epoch) {
            return Ok(());
        }
        self.pass_on::<Coordinator>(host, Request::Markers, move |it, reply| {
            let Ok(Reply::Markers(deliveries)) = reply else { return Ok(()) };
            deliveries.into_iter().for_each(|delivery| it.deliver_markers(host, epoch, delivery));
            it.deliver_all(host, epoch)
        })
    }

    /// Makes one attempt, and reports it when all calls have ended.
    fn deliver_markers(
        &mut self,
        host: usize,
        epoch: LeaderEpoch,
        Delivery { id, marker, participants }: Delivery,
    ) {
        let attempt = Rc::new(RefCell::new((participants.len(), Vec::new())));
        for group in participants {
            let (id, attempt) = (id.clone(), attempt.clone());
            let serve = move |it: &mut Self, leader, respond| it.mark(leader, group, marker, respond);
            self.call_leader(Call::Mark, (host, group), serve, move |it, is_marked| {
                let (calls, confirmed) = &mut *attempt.borrow_mut();
                *calls -= 1;
                confirmed.extend((is_marked == Some(true)).then_some(group));
                if *calls > 0 || it.serving::<Coordinator>(host) != Ok(epoch) {
                    return Ok(());
                }
                it.use_driver::<Coordinator>(host, |driver, now| {
                    driver.coordinator().marked(now, id, marker.txn, confirmed)
                })
            });
        }
    }
}
