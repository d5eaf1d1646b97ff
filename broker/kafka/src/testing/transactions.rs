//! Transactions in memory: a real coordinator, whose log commits at once. No partition takes part, and every marker counts as
//! delivered.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use broker_coordinators::transaction::store::{Granted, Refusal};
use broker_coordinators::transaction::{
    Join, Reply, Request, Settings, TransactionRuntime, TransactionStore,
};
use broker_core::service::group::{CommitOffsets, GroupError, GroupName};
use broker_core::service::transaction::*;
use broker_core::service::{Admin, PartitionError, ProducerIdentity};
use parking_lot::Mutex;
use raft_core::{GroupId, NodeId};

use super::broker::{FakeBroker, broker, epoch};
use super::groups::FakeLog;

/// Stands for every participant.
const PARTICIPANT: GroupId = GroupId::new(1, 1);

/// The transactions of a [`FakeBroker`].
pub(crate) struct FakeTransactions {
    runtime: TransactionRuntime,
    store: Arc<Mutex<TransactionStore>>,
}

impl Default for FakeTransactions {
    fn default() -> Self {
        let store: Arc<Mutex<TransactionStore>> = Arc::default();
        let runtime = TransactionRuntime::start(
            Settings::default(),
            epoch(3),
            &TransactionStore::default(),
            FakeLog(store.clone()),
        );
        let sender = runtime.clone();
        tokio::spawn(async move {
            while let Ok(Reply::Markers(deliveries)) = sender.handle(Request::Markers).await {
                for it in deliveries {
                    let _ = sender.with(|coordinator, now| {
                        coordinator.marked(now, it.id, it.marker.txn, &it.participants)
                    });
                }
            }
        });
        Self { runtime, store }
    }
}

impl FakeBroker {
    fn transactions(&self) -> &FakeTransactions {
        self.transactions.get_or_init(FakeTransactions::default)
    }

    async fn ask(&self, request: Request) -> Result<Granted, TransactionError> {
        match self.transactions().runtime.handle(request).await? {
            Reply::Result(Ok(granted)) => Ok(granted),
            Reply::Result(Err(Refusal::Error(error))) => Err(error),
            _ => Err(TransactionError::Loading),
        }
    }

    async fn identity(&self, request: Request) -> Result<ProducerIdentity, TransactionError> {
        match self.ask(request).await? {
            Granted::Producer(identity) => Ok(identity),
            _ => Err(TransactionError::Unavailable),
        }
    }

    async fn join(&self, producer: TxnProducer, may_add: bool) -> Result<(), TransactionError> {
        let is_v2 = producer.protocol == Protocol::V2;
        let join = Join { producer, participants: vec![PARTICIPANT] };
        if may_add || is_v2 {
            self.ask(Request::Add(join)).await.map(drop)
        } else {
            self.transactions().store.lock().verify(&join).map(drop)
        }
    }
}

#[async_trait]
impl Transactions for FakeBroker {
    async fn transaction_coordinator(&self, _: &TransactionalId) -> Result<NodeId, TransactionError> {
        Ok(broker(1))
    }

    async fn init_transactions(
        &self,
        id: TransactionalId,
        timeout: Duration,
        expected: Option<ProducerIdentity>,
    ) -> Result<ProducerIdentity, TransactionError> {
        let spare = self.allocate_producer_id().await.ok().map(|identity| identity.id);
        self.identity(Request::Init { id, timeout, expected, spare }).await
    }

    async fn add_partitions_to_txn(
        &self,
        producer: TxnProducer,
        _: &[(&str, i32)],
    ) -> Result<(), TransactionError> {
        self.join(producer, true).await
    }

    async fn add_offsets_to_txn(&self, producer: TxnProducer, _: GroupName) -> Result<(), TransactionError> {
        self.join(producer, true).await
    }

    async fn end_txn(
        &self,
        producer: TxnProducer,
        commit: bool,
    ) -> Result<ProducerIdentity, TransactionError> {
        self.identity(Request::End { producer, commit, spare: None }).await
    }

    async fn begin_in_partitions(
        &self,
        producer: TxnProducer,
        partitions: &[(&str, i32)],
        _: Duration,
    ) -> Vec<Result<(), TransactionError>> {
        vec![self.join(producer, false).await; partitions.len()]
    }

    async fn commit_txn_offsets(&self, producer: TxnProducer, _: CommitOffsets) -> Result<(), GroupError> {
        self.join(producer, false).await.map_err(GroupError::Transaction)
    }

    async fn list_transactions(
        &self,
        filter: TransactionFilter,
    ) -> Result<Vec<ListedTransaction>, TransactionError> {
        Ok(self.transactions().store.lock().list(&filter))
    }

    async fn describe_transaction(
        &self,
        id: TransactionalId,
    ) -> Result<Option<TransactionDescription<(Arc<str>, i32)>>, TransactionError> {
        let found = self.transactions().store.lock().describe(&id);
        Ok(found.map(|TransactionDescription { producer, state, timeout, begun_ms, participants }| {
            let participants = participants.iter().map(|_| ("lines".into(), 0)).collect();
            TransactionDescription { producer, state, timeout, begun_ms, participants }
        }))
    }

    async fn abort_in_partition(
        &self,
        topic: &str,
        partition: i32,
        _: ProducerIdentity,
    ) -> Result<(), PartitionError> {
        self.find(topic, partition).map(drop)
    }
}
