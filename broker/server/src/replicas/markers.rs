//! Carries the markers of transactions: from a coordinator on this broker, and into the participants that this broker leads.

use core::convert::Infallible;
use core::future::pending;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use broker_coordinators::coordinator::CoordinatorError;
use broker_coordinators::transaction::{
    Call, Delivery, PARTICIPANTS_PER_CALL, Response, TransactionReader, TransactionRuntime,
};
use broker_core::participant::CLOSED_MAX;
use broker_core::partition::{Answer, PartitionReader, Step, UseTransactions};
use broker_core::record::now_ms;
use broker_core::service::transaction::Marker;
use broker_core::service::{Leadership, PartitionRead};
use flotilla_ops::task;
use futures_util::future::join_all;
use manager_metadata::ManagerClient;
use raft_core::{GroupId, NodeId};
use raft_net::Outcome;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::registry::Registry;
use super::transaction_limits;
use crate::links::{Caller, Way};
use crate::overdue::place;

/// How long a participant may take to commit a marker. The coordinator then sends it again.
const MARK_TIME: Duration = Duration::from_secs(2);
/// A little longer, so that one slow participant does not hide the confirmations of the others.
const CALL_TIME: Duration = Duration::from_millis(2_500);
/// The pause while the coordinator is overloaded.
const PAUSE: Duration = Duration::from_millis(10);

/// Delivers markers. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Courier {
    pub(crate) client: ManagerClient,
    pub(crate) registry: Arc<Registry>,
}

impl Courier {
    /// The background work of one coordinator, as long as it is polled.
    pub(super) async fn run(self, runtime: TransactionRuntime, reader: TransactionReader) -> Infallible {
        tokio::select! {
            never = self.deliver_all(&runtime) => never,
            never = transaction_limits::keep(&runtime, &reader, self.client.view().clone()) => never,
        }
    }

    /// Begins one attempt to call other leaders.
    pub(crate) fn caller(&self, way: Way) -> Caller<'_> {
        self.registry.links.caller(&self.client, way)
    }

    async fn deliver_all(&self, runtime: &TransactionRuntime) -> Infallible {
        let mut attempts = JoinSet::new();
        loop {
            match runtime.markers().await {
                Ok(deliveries) => deliveries.into_iter().for_each(|delivery| {
                    attempts.spawn(task::named(
                        "transaction markers",
                        self.clone().deliver(runtime.clone(), delivery),
                    ));
                }),
                Err(CoordinatorError::Overloaded) => sleep(PAUSE).await,
                Err(_) => return pending().await,
            }
            while attempts.try_join_next().is_some() {}
        }
    }

    /// Makes one attempt, and reports it.
    async fn deliver(self, runtime: TransactionRuntime, Delivery { id, marker, participants }: Delivery) {
        let confirmed = self.mark_anywhere(marker, &participants, Way::Any).await;
        let waiting = &self.registry.overdue.markers;
        match without(&participants, &confirmed).first() {
            Some(missing) => waiting.failed(id.clone(), || {
                let place = place(&self.client.view().current(), self.client.handle(), *missing);
                format!("one is for {place}. Check the network, and the disks of its replicas")
            }),
            None => waiting.done(&id),
        }
        let _ = runtime.with(|coordinator, now| coordinator.marked(now, id, marker.txn, &confirmed));
    }

    /// Makes one call for each leader, and passes what is left to a relay. Returns the participants that have committed the
    /// marker, or are deleted.
    pub(crate) async fn mark_anywhere(
        &self,
        marker: Marker,
        participants: &[GroupId],
        way: Way,
    ) -> Vec<GroupId> {
        let caller = &self.caller(way);
        // A partition that this broker has not heard of yet does not count as deleted.
        let (mut confirmed, existing): (Vec<_>, Vec<_>) =
            participants.iter().partition(|group| caller.metadata.is_deleted(**group));
        let by_leader = caller.by_leader(&existing);
        let parts = by_leader
            .iter()
            .flat_map(|(leader, all)| all.chunks(PARTICIPANTS_PER_CALL).map(|part| (*leader, part)));
        let calls: Vec<_> = parts.map(|(leader, part)| self.mark_on(caller, leader, marker, part)).collect();
        confirmed.extend(join_all(calls).await.into_iter().flatten());

        let mut left = without(&existing, &confirmed);
        left.truncate(PARTICIPANTS_PER_CALL);
        if !left.is_empty() {
            confirmed.extend(marked(
                caller.ask_relay(&Call::Mark { marker, participants: left }, CALL_TIME).await,
            ));
        }
        confirmed
    }

    async fn mark_on(
        &self,
        caller: &Caller<'_>,
        leader: NodeId,
        marker: Marker,
        participants: &[GroupId],
    ) -> Vec<GroupId> {
        if leader == self.client.handle().id() {
            return self.mark_here(marker, participants).await;
        }
        marked(
            caller.ask(leader, &Call::Mark { marker, participants: participants.to_vec() }, CALL_TIME).await,
        )
    }

    /// Writes a marker to participants that this broker leads. Returns those that have committed it.
    ///
    /// A marker needs none of the permits of batches, which may be waiting for it.
    pub(crate) async fn mark_here(&self, marker: Marker, participants: &[GroupId]) -> Vec<GroupId> {
        let attempts: Vec<_> = participants
            .iter()
            .map(|group| tokio::time::timeout(MARK_TIME, self.mark(marker, *group)))
            .collect();
        let results = participants.iter().zip(join_all(attempts).await);
        results.filter(|(_, result)| *result == Ok(true)).map(|(group, _)| *group).collect()
    }

    async fn mark(&self, marker: Marker, group: GroupId) -> bool {
        let Some(reader) = self.registry.get(group) else {
            let Some(runtime) = self.registry.group_partition(group).and_then(|it| it.runtime().ok()) else {
                return false;
            };
            return runtime.end_txn(marker).await.is_ok();
        };
        if matches!(reader.watch().borrow().leadership, Leadership::Elsewhere { .. }) {
            return false;
        }
        self.use_transactions(group, &reader).await;
        let step = Step::End { marker, time_ms: now_ms() }.to_bytes();
        let Outcome::Done(answer) = self.client.handle().propose(group, step, MARK_TIME).await else {
            return false;
        };
        matches!(Answer::from_bytes(&answer), Some(Answer::Appended { .. } | Answer::Stepped))
    }

    /// Prepares a partition for its first transaction. If that fails, the partition refuses the next step.
    pub(crate) async fn use_transactions(&self, group: GroupId, reader: &PartitionReader) {
        if reader.state().markers().is_none() {
            let command = UseTransactions { closed_max: CLOSED_MAX }.to_bytes();
            let _ = self.client.handle().submit(group, command, MARK_TIME).await;
        }
    }
}

fn marked(response: Option<Response>) -> Vec<GroupId> {
    if let Some(Response::Marked(confirmed)) = response { confirmed } else { Vec::new() }
}

fn without(all: &[GroupId], some: &[GroupId]) -> Vec<GroupId> {
    let some: BTreeSet<_> = some.iter().collect();
    all.iter().filter(|group| !some.contains(group)).copied().collect()
}
