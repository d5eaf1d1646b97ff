//! This broker as a participant of transactions: it asks their coordinators before it takes records or offsets, and answers the
//! calls of other brokers.

use std::sync::Arc;
use std::time::Duration;

use broker_coordinators::transaction::{Call, Join, Joined, PARTICIPANTS_PER_CALL, Response};
use broker_core::participant::Begin;
use broker_core::partition::Step;
use broker_core::service::group::{CommitOffsets, GroupError};
use broker_core::service::transaction::{Marker, TransactionError, TxnProducer};
use broker_core::service::{Leadership, PartitionError, PartitionRead, ProducerIdentity};
use flotilla_ops::task;
use futures_util::future::join_all;
use manager_metadata::InternalTopic;
use raft_net::IncomingCall;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use super::partitions::Usage;
use super::{ClusterBackend, forward, placement, share_configs, share_expiry};
use crate::links::{Receiver, Way};

/// How long a participant waits for the coordinator, which may wait a second for the last markers.
const JOIN_TIME: Duration = Duration::from_secs(3);
/// How many calls of other brokers are served at the same time.
const CALLS_AT_ONCE: usize = 4_096;

impl ClusterBackend {
    /// Answers the calls of other brokers, until the node stops.
    pub(crate) async fn serve_calls(self: Arc<Self>) {
        let (mut calls, mut serving) = (self.handle().incoming_calls(), JoinSet::new());
        while let Some(call) = calls.recv().await {
            while serving.try_join_next().is_some() {}
            if serving.len() >= CALLS_AT_ONCE {
                serving.join_next().await;
            }
            serving.spawn(task::named("calls of brokers", self.clone().serve_call(call)));
        }
    }

    async fn serve_call(self: Arc<Self>, call: IncomingCall) {
        let (receiver, request) = Receiver::of(call.request());
        let response = match Call::from_bytes(request) {
            Some(known) => self.answer(known, receiver).await.to_bytes(),
            None if request.first() == Some(&forward::PART) => {
                Box::pin(self.take_part(call.caller(), request, receiver)).await
            }
            None if request.first() == Some(&placement::HAND_OVER) => {
                Box::pin(placement::hand_over_here(&self.client, request)).await
            }
            None if request.first() == Some(&share_expiry::USES) => self.answer_uses(request),
            None => return,
        };
        self.handle().respond(call, response).await;
    }

    async fn answer(&self, call: Call, receiver: Receiver) -> Response {
        match (call, receiver) {
            (Call::Join(join), Receiver::Leader) => Response::Joined(self.join_here(join).await),
            (Call::Join(join), Receiver::Relay) => {
                Response::Joined(Box::pin(self.join(join, JOIN_TIME, Way::Direct)).await)
            }
            (Call::Mark { marker, participants }, Receiver::Leader) => {
                Response::Marked(self.courier.mark_here(marker, &participants).await)
            }
            (Call::Mark { marker, participants }, Receiver::Relay) => Response::Marked(
                Box::pin(self.courier.mark_anywhere(marker, &participants, Way::Direct)).await,
            ),
            (Call::ShareProgress(question), Receiver::Leader) => {
                Response::ShareProgress(self.progress_here(question).await)
            }
            (Call::ShareProgress(question), Receiver::Relay) => {
                Response::ShareProgress(Box::pin(self.progress_anywhere(question, Way::Direct)).await)
            }
            (Call::ShareConfigs(groups), _) => Response::ShareConfigs(
                Box::pin(share_configs::confirm(&self.courier, &groups, Way::Direct)).await,
            ),
        }
    }

    async fn join_here(&self, join: Join) -> Result<Joined, TransactionError> {
        self.transaction_partition(&join.producer.id)?.join(join).await
    }

    /// Asks the coordinator of a transaction, wherever it is.
    async fn join(&self, join: Join, timeout: Duration, way: Way) -> Result<Joined, TransactionError> {
        if !join.producer.id.is_valid() {
            return Err(TransactionError::InvalidId);
        }
        let (caller, timeout) = (self.courier.caller(way), timeout.min(JOIN_TIME));
        let deadline = Instant::now() + timeout;
        let coordinator = match self.find_transaction_coordinator(&join.producer.id) {
            Ok(coordinator) if coordinator == self.handle().id() => {
                let joined = timeout_at(deadline, self.join_here(join)).await;
                return joined.unwrap_or(Err(TransactionError::Unavailable));
            }
            Err(TransactionError::NotEnabled) => return Err(TransactionError::NotEnabled),
            found => found.ok().filter(|coordinator| caller.reaches(*coordinator)),
        };
        let (call, mut response) = (Call::Join(join), None);
        if let Some(coordinator) = coordinator {
            response = caller.ask(coordinator, &call, timeout).await;
        }
        if matches!(response, None | Some(Response::Joined(Err(TransactionError::NotCoordinator)))) {
            response = timeout_at(deadline, caller.ask_relay(&call, JOIN_TIME)).await.ok().flatten();
        }
        if let Some(Response::Joined(joined)) = response {
            joined
        } else {
            Err(TransactionError::Unavailable)
        }
    }

    /// See [`Transactions::begin_in_partitions`](broker_core::service::transaction::Transactions::begin_in_partitions).
    pub(super) async fn begin_in(
        &self,
        producer: TxnProducer,
        partitions: &[(&str, i32)],
        timeout: Duration,
    ) -> Vec<Result<(), TransactionError>> {
        let mut results = vec![Ok(()); partitions.len()];
        let mut closed = Vec::new();
        for (position, (topic, partition)) in partitions.iter().enumerate() {
            let Ok((group, reader)) = self.hosted((*topic).into(), *partition, Usage::Write) else {
                continue;
            };
            let leads = !matches!(reader.watch().borrow().leadership, Leadership::Elsewhere { .. });
            if leads && !reader.state().is_open(producer.identity) {
                closed.push((position, group, reader.state().markers().unwrap_or_default(), reader));
            }
        }
        // Any further partition refuses its batch, and the producer sends that again.
        closed.truncate(PARTICIPANTS_PER_CALL);
        if closed.is_empty() {
            return results;
        }
        let participants = closed.iter().map(|(_, group, ..)| *group).collect();
        let joined = self.join(Join { producer, participants }, timeout, Way::Any).await;
        let mut begins = Vec::new();
        for (position, group, asked_at, reader) in &closed {
            match joined.as_ref().map_err(|error| *error).and_then(|joined| joined.txn_of(*group)) {
                Ok(txn) => begins.push(async move {
                    self.courier.use_transactions(*group, reader).await;
                    // The batch follows in the same round. If the step is refused or lost, so is the batch.
                    let step = Step::Begin(Begin { txn, asked_at: *asked_at }).to_bytes();
                    drop(self.handle().start_propose(*group, step, timeout).await);
                }),
                Err(error) => results[*position] = Err(error),
            }
        }
        join_all(begins).await;
        results
    }

    /// See [`Transactions::commit_txn_offsets`](broker_core::service::transaction::Transactions::commit_txn_offsets).
    pub(super) async fn write_txn_offsets(
        &self,
        producer: TxnProducer,
        request: CommitOffsets,
    ) -> Result<(), GroupError> {
        self.refuse_share_group(&request.group)?;
        let group = self.coordinating_group(InternalTopic::ConsumerOffsets, request.group.as_str());
        let (group, partition) = group
            .and_then(|it| Some((it, self.registry.group_partition(it)?)))
            .ok_or(GroupError::NotCoordinator)?;
        let runtime = partition.runtime()?;
        let asked_at = partition.read_local(|store| store.markers());
        let joined = self.join(Join { producer, participants: vec![group] }, JOIN_TIME, Way::Any).await;
        let txn = joined.and_then(|joined| joined.txn_of(group)).map_err(GroupError::Transaction)?;
        runtime.commit_txn_offsets(request, Begin { txn, asked_at }).await
    }

    /// See [`Transactions::abort_in_partition`](broker_core::service::transaction::Transactions::abort_in_partition).
    pub(super) async fn abort_in(
        &self,
        topic: &str,
        partition: i32,
        producer: ProducerIdentity,
    ) -> Result<(), PartitionError> {
        let (group, reader) = self.hosted(topic.into(), partition, Usage::Read)?;
        self.confirm(group, &reader, JOIN_TIME).await?;
        let open = match self.registry.group_partition(group) {
            Some(partition) => partition.read_local(|store| store.open_transaction(producer.id)),
            None => reader.state().open_transaction(producer.id),
        };
        let Some(txn) = open else { return Ok(()) };
        if producer.epoch < txn.producer.epoch {
            return Err(PartitionError::FencedProducer {
                current: txn.producer.epoch,
                found: producer.epoch,
            });
        }
        tracing::warn!(%group, producer = producer.id, "abort a transaction in one partition, as an operator has asked");
        let marker = Marker { txn, commit: false, epoch: producer.epoch };
        if self.courier.mark_here(marker, &[group]).await.is_empty() {
            Err(PartitionError::Unknown)
        } else {
            Ok(())
        }
    }
}
