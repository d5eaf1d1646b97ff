//! Starts the real steps of transactions, for the requests of producers and for the coordinator. A mutant here skips a step, or
//! changes its result.

use std::collections::BTreeMap;
use std::time::Duration;

use broker_coordinators::calls::Way;
use broker_coordinators::group::store::{Applied as GroupApplied, Command as GroupCommand};
use broker_coordinators::group::{self, GroupCoordinator, GroupStore};
use broker_coordinators::transaction::store::{Applied, Command, Granted, Refusal};
use broker_coordinators::transaction::{
    Delivery, Join, Reply, Request, Settings, TransactionCoordinator as Coordinator, markers, participant,
    requests,
};
use broker_core::partition::Answer;
use broker_core::record::LeaderEpoch;
use broker_core::service::ProducerIdentity;
use broker_core::service::group::{CommitOffsets, GroupError};
use broker_core::service::transaction::{
    Protocol, TransactionDescription, TransactionError, TransactionState, TransactionalId, TxnProducer,
};
use bytes::Bytes;
use raft_core::GroupId;

use super::runtimes::{Hosted, Runtime};
use super::tasks::Then;
use super::txn_host::{Sender, answer_in};
use super::{Cluster, What};
use crate::full::marks::Mark;
use crate::full::mutant::Mutant;
use crate::full::plan::{COORDINATOR, OFFSETS};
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
        cluster.cuts.brokers.proposed_commits +=
            u64::from(matches!(command, Command::End { commit: true, .. }));
    }

    fn started(cluster: &mut Cluster, host: usize, epoch: LeaderEpoch) -> Checked {
        let active = cluster.read_local::<Self, _>(host, |store| store.active_count());
        cluster.summary.marks.hit_if(active > Some(0), Mark::TransactionInherited);
        cluster.deliver_all(host, epoch)
    }
}

impl Hosted for GroupCoordinator {
    const GROUP: GroupId = OFFSETS;

    fn settings() -> group::Settings {
        group::Settings {
            initial_rebalance_delay: Duration::ZERO,
            session_timeout_min: Duration::ZERO,
            ..group::Settings::default()
        }
    }

    fn runtimes(cluster: &mut Cluster) -> &mut BTreeMap<usize, Runtime<Self>> {
        &mut cluster.transactions.group_coordinators
    }

    fn tampers(cluster: &Cluster, command: &mut GroupCommand) -> Option<GroupApplied> {
        cluster.tamper_with_members(command)
    }

    fn started(cluster: &mut Cluster, host: usize, epoch: LeaderEpoch) -> Checked {
        cluster.start_expiry(host, epoch);
        Ok(())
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
        if let (Some(Mutant::InitProducerIdBeforeMarkers), false, Ok(epoch)) =
            (self.mutant, needs_id, self.serving::<Coordinator>(host))
        {
            let command = Command::Init { id, timeout, expected, spare: None, evict_after: Duration::MAX };
            return self.append::<Coordinator>(host, epoch, command, |it, applied| match applied {
                Ok(Applied::Done { result: Ok(Granted::Producer(identity)), .. }) => then(it, Ok(identity)),
                Ok(Applied::Done { result: Err(Refusal::Error(error)), .. }) => then(it, Err(error)),
                _ => then(it, Err(TransactionError::Unavailable)),
            });
        }
        let broker = self.broker(host, None);
        self.spawn(host, async move { requests::init(&broker, &id, timeout, expected).await }, then)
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
        if self.mutant == Some(Mutant::EmptyAbortKeepsEpoch)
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
                    Some(Mutant::UnknownCommitReportedAsRefused),
                    Err(TransactionError::Unavailable | TransactionError::NotCoordinator),
                ) if is_serving => {
                    result = Err(TransactionError::InvalidState);
                }
                (Some(Mutant::FencedProducerToldNewEpoch), Ok(_)) if is_v2 => {
                    it.transactions.ended.insert(id, sender);
                }
                (Some(Mutant::FencedProducerToldNewEpoch), Err(TransactionError::Fenced))
                    if it.transactions.ended.get(&id) == Some(&sender) =>
                {
                    result = it.describe(host, &id).map_or(result, |now| Ok(now.producer));
                }
                _ => {}
            }
            then(it, result)
        });
        let broker = self.broker(host, None);
        let ending = async move { requests::end(&broker, &producer, commit).await };
        if self.mutant == Some(Mutant::EndTxnOvertaken) && self.transactions.rng.chance(200) {
            let held = self.transactions.rng.below(2 * self.transactions.habits.patience);
            self.after(self.place(host), held, move |it| it.spawn(host, ending, then));
            return Ok(());
        }
        self.spawn(host, ending, then)
    }

    fn describe(&mut self, host: usize, id: &TransactionalId) -> Option<TransactionDescription> {
        self.read_local::<Coordinator, _>(host, |store| store.describe(id))?
    }

    /// AddPartitionsToTxn and AddOffsetsToTxn.
    pub(super) fn add_to_txn(&mut self, host: usize, join: Join, mut then: OnResult<()>) -> Checked {
        let is_marking = |it: TransactionDescription| {
            it.producer == join.producer.identity
                && matches!(it.state, TransactionState::PrepareCommit | TransactionState::PrepareAbort)
        };
        if self.mutant == Some(Mutant::PartitionAddedBeforeLastMarkers)
            && self.serving::<Coordinator>(host).is_ok()
            && self.describe(host, &join.producer.id).is_some_and(is_marking)
        {
            std::mem::replace(&mut then, Box::new(|_, _| Ok(())))(self, Ok(()))?;
        }
        let broker = self.broker(host, None);
        self.spawn(host, async move { requests::add(&broker, join).await.map(drop) }, then)
    }

    /// Produce. The answer is `None` if the partition has none.
    pub(super) fn produce(
        &mut self,
        at @ (host, group): (usize, GroupId),
        sender: Sender,
        batch: Bytes,
        then: OnResult<Option<Answer>>,
    ) -> Checked {
        let Some(state) = self.led(host, group) else { return then(self, Ok(None)) };
        let (broker, producer) = (self.broker(host, None), sender.producer.clone());
        let beginning =
            async move { participant::begin(&broker, producer, &[(group, &state)], Duration::MAX).await[0] };
        self.spawn(host, beginning, move |it, begun| {
            if let Err(error) = begun {
                return then(it, Err(error));
            }
            it.soon(it.place(host), move |it| match sender.is_lost() {
                true => Ok(()),
                false => {
                    it.ask_node(at, What::Propose, &batch, |it, outcome| then(it, Ok(answer_in(&outcome))))
                }
            });
            Ok(())
        })
    }

    /// TxnOffsetCommit.
    pub(super) fn commit_txn_offsets(
        &mut self,
        host: usize,
        sender: Sender,
        mut request: CommitOffsets,
        then: Then<Result<(), GroupError>>,
    ) -> Checked {
        let is_current = |store: &GroupStore| {
            let mut stored =
                store.generations().filter_map(|(_, it)| Some((it.generation, it.membership.as_ref()?)));
            stored.any(|(generation, it)| {
                request.generation == Some(generation)
                    && it.members.iter().any(|it| request.member.as_ref() == Some(&it.id))
            })
        };
        if self.mutant == Some(Mutant::GenerationCheckedBeforeJoin)
            && self.read_local::<GroupCoordinator, _>(host, is_current) == Some(true)
        {
            (request.generation, request.member) = (None, None);
        }
        let (producer, broker) = (sender.producer.clone(), self.broker(host, Some(sender)));
        self.spawn(
            host,
            async move { participant::commit_offsets(&broker, producer, OFFSETS, request).await },
            then,
        )
    }

    /// Sends the markers that the coordinator of `epoch` asks for, as long as that runs.
    fn deliver_all(&mut self, host: usize, epoch: LeaderEpoch) -> Checked {
        if self.serving::<Coordinator>(host) != Ok(epoch) {
            return Ok(());
        }
        self.pass_on::<Coordinator>(host, Request::Markers, move |it, reply| {
            let Ok(Reply::Markers(deliveries)) = reply else { return Ok(()) };
            deliveries.into_iter().try_for_each(|delivery| it.deliver_markers(host, epoch, delivery))?;
            it.deliver_all(host, epoch)
        })
    }

    fn deliver_markers(&mut self, host: usize, epoch: LeaderEpoch, delivery: Delivery) -> Checked {
        let (Delivery { id, marker, participants }, broker) = (delivery, self.broker(host, None));
        let sending = async move { markers::send(&broker, marker, &participants, Way::Any).await };
        self.spawn(host, sending, move |it, confirmed| {
            if it.serving::<Coordinator>(host) != Ok(epoch) {
                return Ok(());
            }
            it.use_driver::<Coordinator>(host, |driver, now| {
                driver.coordinator().marked(now, id, marker.txn, &confirmed)
            })
        })
    }
}
