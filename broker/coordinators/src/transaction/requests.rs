//! What the coordinator's broker does with the requests of producers and participants. [`TransactionError`] explains their errors.

use core::time::Duration;

use broker_core::service::ProducerIdentity;
use broker_core::service::transaction::{Protocol, TransactionError, TransactionalId, TxnProducer};

use super::coordinator::{Reply, Request};
use super::host::TransactionHost;
use super::join::{Join, Joined};
use super::store::{Granted, Refusal};
use crate::coordinator::CoordinatorError;

/// InitProducerId.
pub async fn init(
    host: &dyn TransactionHost,
    id: &TransactionalId,
    timeout: Duration,
    expected: Option<ProducerIdentity>,
) -> Result<ProducerIdentity, TransactionError> {
    let needs_id = host.needs_producer_id(id).await?;
    identity(host, id, needs_id, |spare| Request::Init { id: id.clone(), timeout, expected, spare }).await
}

/// EndTxn. Returns the identity for the next transaction.
pub async fn end(
    host: &dyn TransactionHost,
    producer: &TxnProducer,
    commit: bool,
) -> Result<ProducerIdentity, TransactionError> {
    identity(host, &producer.id, false, |spare| Request::End { producer: producer.clone(), commit, spare })
        .await
}

/// AddPartitionsToTxn and AddOffsetsToTxn.
pub async fn add(host: &dyn TransactionHost, join: Join) -> Result<Joined, TransactionError> {
    match host.ask_coordinator(&join.producer.id.clone(), Request::Add(join)).await? {
        Reply::Result(Ok(Granted::Member(txn))) => Ok(Joined { txn, outside: Vec::new() }),
        Reply::Result(Err(Refusal::Error(error))) => Err(error),
        _ => Err(TransactionError::Unavailable),
    }
}

/// Answers a participant.
pub(super) async fn join(host: &dyn TransactionHost, join: Join) -> Result<Joined, TransactionError> {
    match join.producer.protocol {
        Protocol::V1 => host.verify(&join).await,
        Protocol::V2 => add(host, join).await,
    }
}

/// Passes on a request that may need a new producer id, and takes one only then.
async fn identity(
    host: &dyn TransactionHost,
    id: &TransactionalId,
    mut needs_id: bool,
    request: impl Fn(Option<i64>) -> Request,
) -> Result<ProducerIdentity, TransactionError> {
    loop {
        let spare = match needs_id {
            true => Some(host.allocate_producer_id().await.ok_or(TransactionError::Loading)?),
            false => None,
        };
        match host.ask_coordinator(id, request(spare)).await? {
            Reply::Result(Ok(Granted::Producer(identity))) => return Ok(identity),
            Reply::Result(Err(Refusal::Error(error))) => return Err(error),
            Reply::Result(Err(Refusal::NeedsProducerId)) => needs_id = true,
            _ => return Err(TransactionError::Unavailable),
        }
    }
}

impl From<CoordinatorError> for TransactionError {
    fn from(error: CoordinatorError) -> Self {
        match error {
            CoordinatorError::NotCoordinator => Self::NotCoordinator,
            CoordinatorError::Loading => Self::Loading,
            CoordinatorError::Overloaded => Self::Unavailable,
        }
    }
}
