//! Transactions: passes the requests of producers and operators to the coordinator of their transactional id.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use broker_coordinators::coordinator::CoordinatorError;
use broker_coordinators::transaction::store::Refusal;
use broker_coordinators::transaction::{Join, Request, TransactionPartition, TransactionStore};
use broker_core::service::group::{CommitOffsets, GroupError, GroupName};
use broker_core::service::transaction::*;
use broker_core::service::{PartitionError, ProducerIdentity};
use manager_metadata::{FeatureLevel, InternalTopic, PartitionId};
use raft_core::{GroupId, NodeId};

use super::ClusterBackend;

impl ClusterBackend {
    /// The refusal is fatal for a client. So it needs an old node as its cause, and not just a cluster that is a second old.
    fn check_level(&self) -> Result<(), TransactionError> {
        let metadata = self.metadata();
        if metadata.level() >= FeatureLevel::TRANSACTIONS {
            return Ok(());
        }
        let managers = self.managers.iter().filter_map(|(id, _)| metadata.manager_knows(*id));
        let mut known = managers.chain(metadata.brokers().map(|broker| broker.knows));
        let has_old_node = known.any(|level| level < FeatureLevel::TRANSACTIONS);
        Err(if has_old_node { TransactionError::NotEnabled } else { TransactionError::Unavailable })
    }

    pub(super) fn find_transaction_coordinator(
        &self,
        id: &TransactionalId,
    ) -> Result<NodeId, TransactionError> {
        self.check_level()?;
        self.find_coordinator(InternalTopic::TransactionState, id.as_str())
            .ok_or(TransactionError::Unavailable)
    }

    pub(super) fn transaction_partition(
        &self,
        id: &TransactionalId,
    ) -> Result<Arc<TransactionPartition>, TransactionError> {
        self.check_level()?;
        if !id.is_valid() {
            return Err(TransactionError::InvalidId);
        }
        let group = self.coordinating_group(InternalTopic::TransactionState, id.as_str());
        group
            .and_then(|group| self.registry.transaction_partition(group))
            .ok_or(TransactionError::NotCoordinator)
    }

    /// Passes on a request that may need a new producer id, and takes one from this broker's block only then.
    async fn identity(
        &self,
        id: &TransactionalId,
        is_init: bool,
        request: impl Fn(Option<i64>) -> Request,
    ) -> Result<ProducerIdentity, TransactionError> {
        let partition = self.transaction_partition(id)?;
        let runtime = partition.runtime()?;
        let mut needs_id = is_init && partition.read_local(|store| store.needs_producer_id(id));
        loop {
            let spare = match needs_id {
                true => Some(
                    self.producer_ids.next(&self.client).await.map_err(|_| TransactionError::Loading)?.id,
                ),
                false => None,
            };
            match runtime.identity(request(spare)).await {
                Ok(identity) => return Ok(identity),
                Err(Refusal::Error(error)) => return Err(error),
                Err(Refusal::NeedsProducerId) => needs_id = true,
            }
        }
    }

    async fn add_participants(
        &self,
        producer: TxnProducer,
        participants: Vec<GroupId>,
    ) -> Result<(), TransactionError> {
        self.transaction_partition(&producer.id)?
            .runtime()?
            .add(Join { producer, participants })
            .await
            .map(drop)
    }
}

#[async_trait]
impl Transactions for ClusterBackend {
    async fn transaction_coordinator(&self, id: &TransactionalId) -> Result<NodeId, TransactionError> {
        // This broker may merely be behind.
        if self.check_level() == Err(TransactionError::NotEnabled) {
            let _ = self.client.with_timeout(Duration::from_secs(1)).read_current().await;
        }
        self.find_transaction_coordinator(id)
    }

    async fn init_transactions(
        &self,
        id: TransactionalId,
        timeout: Duration,
        expected: Option<ProducerIdentity>,
    ) -> Result<ProducerIdentity, TransactionError> {
        self.identity(&id, true, |spare| Request::Init { id: id.clone(), timeout, expected, spare }).await
    }

    async fn add_partitions_to_txn(
        &self,
        producer: TxnProducer,
        partitions: &[(&str, i32)],
    ) -> Result<(), TransactionError> {
        let metadata = self.metadata();
        let group = |(topic, number): &(&str, i32)| {
            Some(metadata.topic(topic)?.partition(PartitionId::from_kafka(*number)?)?.group)
        };
        // A topic was deleted a moment ago. The next attempt is told so.
        let groups =
            partitions.iter().map(group).collect::<Option<_>>().ok_or(TransactionError::Concurrent)?;
        self.add_participants(producer, groups).await
    }

    async fn add_offsets_to_txn(
        &self,
        producer: TxnProducer,
        group: GroupName,
    ) -> Result<(), TransactionError> {
        self.transaction_partition(&producer.id)?;
        let Some(group) = self.coordinating_group(InternalTopic::ConsumerOffsets, group.as_str()) else {
            self.topic_changes.create_internal(InternalTopic::ConsumerOffsets);
            return Err(TransactionError::Loading);
        };
        self.add_participants(producer, vec![group]).await
    }

    async fn end_txn(
        &self,
        producer: TxnProducer,
        commit: bool,
    ) -> Result<ProducerIdentity, TransactionError> {
        self.identity(&producer.id, false, |spare| Request::End { producer: producer.clone(), commit, spare })
            .await
    }

    async fn begin_in_partitions(
        &self,
        producer: TxnProducer,
        partitions: &[(&str, i32)],
        timeout: Duration,
    ) -> Vec<Result<(), TransactionError>> {
        self.begin_in(producer, partitions, timeout).await
    }

    async fn commit_txn_offsets(
        &self,
        producer: TxnProducer,
        request: CommitOffsets,
    ) -> Result<(), GroupError> {
        self.write_txn_offsets(producer, request).await
    }

    async fn list_transactions(
        &self,
        filter: TransactionFilter,
    ) -> Result<Vec<ListedTransaction>, TransactionError> {
        let mut stores = Vec::new();
        for partition in self.registry.transaction_partitions() {
            match partition.runtime() {
                // A clone shares everything, and lets the node go on applying entries.
                Ok(_) => stores.push(partition.read_local(TransactionStore::clone)),
                Err(CoordinatorError::NotCoordinator) => {}
                Err(error) => return Err(error.into()),
            }
        }
        let listing = tokio::task::spawn_blocking(move || {
            stores.iter().flat_map(|store| store.list(&filter)).collect()
        });
        listing.await.map_err(|_| TransactionError::Unavailable)
    }

    async fn describe_transaction(
        &self,
        id: TransactionalId,
    ) -> Result<Option<TransactionDescription<(Arc<str>, i32)>>, TransactionError> {
        let found = self.transaction_partition(&id)?.read(|store| store.describe(&id)).await?;
        let metadata = self.metadata();
        let named = |group| {
            metadata
                .partition_of(group)
                .map(|(topic, number)| (topic.name.as_str().into(), number.to_kafka()))
        };
        Ok(found.map(|TransactionDescription { producer, state, timeout, begun_ms, participants }| {
            let participants = participants.into_iter().filter_map(named).collect();
            TransactionDescription { producer, state, timeout, begun_ms, participants }
        }))
    }

    async fn abort_in_partition(
        &self,
        topic: &str,
        partition: i32,
        producer: ProducerIdentity,
    ) -> Result<(), PartitionError> {
        self.abort_in(topic, partition, producer).await
    }
}
