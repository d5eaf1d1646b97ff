//! What a broker does for transactions.

use core::time::Duration;
use std::sync::Arc;

use async_trait::async_trait;
use raft_core::NodeId;

use super::error::TransactionError;
use super::names::{TransactionalId, TxnProducer};
use super::overview::{ListedTransaction, TransactionDescription, TransactionFilter};
use crate::link::SourceCut;
use crate::service::group::{CommitOffsets, GroupError, GroupName};
use crate::service::{PartitionError, ProducerIdentity};

/// Coordinates transactions, and takes part in them.
///
/// Each broker coordinates some of the transactional ids, and refuses requests for the others with
/// [`TransactionError::NotCoordinator`]. A partition is a topic's name and a number.
#[async_trait]
pub trait Transactions: Send + Sync + 'static {
    /// Finds the broker that coordinates a transactional id. Any broker can answer.
    async fn transaction_coordinator(&self, id: &TransactionalId) -> Result<NodeId, TransactionError>;

    /// Starts a producer: fences all earlier ones with this id, and aborts their open transaction. Returns when that has
    /// ended in all its participants. With `expected`, only the producer that has this identity may do so (KIP-360).
    async fn init_transactions(
        &self,
        id: TransactionalId,
        timeout: Duration,
        expected: Option<ProducerIdentity>,
    ) -> Result<ProducerIdentity, TransactionError>;

    /// Adds partitions to the producer's transaction, and opens that if necessary.
    async fn add_partitions_to_txn(
        &self,
        producer: TxnProducer,
        partitions: &[(&str, i32)],
    ) -> Result<(), TransactionError>;

    /// Adds the coordinator of a group to the producer's transaction, and opens that if necessary.
    async fn add_offsets_to_txn(
        &self,
        producer: TxnProducer,
        group: GroupName,
    ) -> Result<(), TransactionError>;

    /// Commits or aborts the producer's transaction. Returns when a majority has the decision on disk, with the identity for
    /// the next transaction. The markers follow.
    async fn end_txn(
        &self,
        producer: TxnProducer,
        commit: bool,
    ) -> Result<ProducerIdentity, TransactionError>;

    /// Opens the producer's transaction in partitions that this broker leads, so that they take its batches. Asks the
    /// coordinator, unless it is open in all of them. Returns a result for each, in the same order. A partition that this
    /// broker does not lead counts as done, because it refuses the batch itself.
    async fn begin_in_partitions(
        &self,
        producer: TxnProducer,
        partitions: &[(&str, i32)],
        timeout: Duration,
    ) -> Vec<Result<(), TransactionError>>;

    /// Stores offsets that count once the producer's transaction is committed. This broker must coordinate the group.
    async fn commit_txn_offsets(
        &self,
        producer: TxnProducer,
        request: CommitOffsets,
    ) -> Result<(), GroupError>;

    /// Lists the transactional ids that this broker coordinates.
    async fn list_transactions(
        &self,
        filter: TransactionFilter,
    ) -> Result<Vec<ListedTransaction>, TransactionError>;

    /// Describes a transactional id; `None` if the coordinator does not know it.
    async fn describe_transaction(
        &self,
        id: TransactionalId,
    ) -> Result<Option<TransactionDescription<(Arc<str>, i32)>>, TransactionError>;

    /// Takes a [cut](crate::cut) of the cluster, which delays commits for a moment. The error says why that has failed.
    async fn take_cut(&self) -> Result<SourceCut, String> {
        Err("this broker takes no cuts".to_owned())
    }

    /// Aborts a producer's open transaction in one partition that this broker leads, without its coordinator. That can tear
    /// a live transaction. Does nothing if the producer has none open there.
    async fn abort_in_partition(
        &self,
        topic: &str,
        partition: i32,
        producer: ProducerIdentity,
    ) -> Result<(), PartitionError>;
}
