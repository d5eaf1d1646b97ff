//! Carries the markers of transactions: from a coordinator on this broker, and into the participants that this broker leads.

use core::convert::Infallible;
use core::future::pending;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use broker_coordinators::coordinator::{CoordinatorError, LogTime};
use broker_coordinators::transaction::{
    Call, Delivery, PARTICIPANTS_PER_CALL, Response, Settings, TransactionReader, TransactionRuntime,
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
use crate::leaders;

/// How long a participant may take to commit a marker. The coordinator then sends it again.
const MARK_TIME: Duration = Duration::from_secs(2);
/// A little longer, so that one slow participant does not hide the confirmations of the others.
const CALL_TIME: Duration = Duration::from_millis(2_500);
/// The pause while the coordinator is overloaded, and between two parts of a large cleanup.
const PAUSE: Duration = Duration::from_millis(10);
const NEXT_PART: Duration = Duration::from_secs(1);
/// The pause between two searches for expired transactional ids, and before the first one. Kafka's default.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(3600);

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
            never = expire_ids(&runtime, &reader) => never,
        }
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

    /// Makes one attempt, with one call for each leader.
    async fn deliver(self, runtime: TransactionRuntime, Delivery { id, marker, participants }: Delivery) {
        let (metadata, handle) = (self.client.view().current(), self.client.handle());
        let live = leaders::live(handle);
        let (mut confirmed, mut by_leader) = (Vec::new(), BTreeMap::<NodeId, Vec<GroupId>>::new());
        for group in participants {
            match metadata.partition(group).and_then(|partition| leaders::leader(handle, partition, &live)) {
                Some((leader, _)) => by_leader.entry(leader).or_default().push(group),
                // A partition that this broker has not heard of yet does not count as deleted.
                None => confirmed.extend(metadata.is_deleted(group).then_some(group)),
            }
        }
        let parts = by_leader
            .iter()
            .flat_map(|(leader, all)| all.chunks(PARTICIPANTS_PER_CALL).map(|part| (*leader, part)));
        let calls: Vec<_> = parts.map(|(leader, part)| self.mark_on(leader, marker, part)).collect();
        confirmed.extend(join_all(calls).await.into_iter().flatten());
        let _ = runtime.with(|coordinator, now| coordinator.marked(now, id, marker.txn, &confirmed));
    }

    async fn mark_on(&self, leader: NodeId, marker: Marker, participants: &[GroupId]) -> Vec<GroupId> {
        let handle = self.client.handle();
        if leader == handle.id() {
            return self.mark_here(marker, participants).await;
        }
        let call = Call::Mark { marker, participants: participants.to_vec() };
        match handle
            .call(leader, call.to_bytes(), CALL_TIME)
            .await
            .ok()
            .and_then(|bytes| Response::from_bytes(&bytes))
        {
            Some(Response::Marked(confirmed)) => confirmed,
            _ => Vec::new(),
        }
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

async fn expire_ids(runtime: &TransactionRuntime, reader: &TransactionReader) -> Infallible {
    loop {
        sleep(EXPIRY_INTERVAL).await;
        while reader.read(|store| store.has_expired(LogTime::now(), Settings::EXPIRATION)) {
            let _ = runtime.with(|coordinator, _| coordinator.expire(Settings::EXPIRATION));
            sleep(NEXT_PART).await;
        }
    }
}
