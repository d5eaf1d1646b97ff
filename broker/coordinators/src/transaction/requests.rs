//! The requests of transactions as typed calls on the runtime. [`TransactionError`] explains their errors.

use broker_core::service::ProducerIdentity;
use broker_core::service::transaction::{Protocol, TransactionError};

use super::calls::{Join, Joined};
use super::coordinator::{Delivery, Reply, Request};
use super::store::{Granted, Refusal};
use super::{TransactionPartition, TransactionRuntime};
use crate::coordinator::CoordinatorError;

impl TransactionRuntime {
    /// Passes on [`Request::Init`] or [`Request::End`], and returns the identity for the next transaction.
    pub async fn identity(&self, request: Request) -> Result<ProducerIdentity, Refusal> {
        match self.submit(request).await? {
            Granted::Producer(identity) => Ok(identity),
            _ => Err(TransactionError::Unavailable.into()),
        }
    }

    /// Adds participants to a producer's transaction.
    pub async fn add(&self, join: Join) -> Result<Joined, TransactionError> {
        match self.submit(Request::Add(join)).await {
            Ok(Granted::Member(txn)) => Ok(Joined { txn, outside: Vec::new() }),
            Err(Refusal::Error(error)) => Err(error),
            _ => Err(TransactionError::Unavailable),
        }
    }

    /// Waits for markers to deliver.
    pub async fn markers(&self) -> Result<Vec<Delivery>, CoordinatorError> {
        match self.handle(Request::Markers).await? {
            Reply::Markers(deliveries) => Ok(deliveries),
            Reply::Result(_) => Err(CoordinatorError::NotCoordinator),
        }
    }

    async fn submit(&self, request: Request) -> Result<Granted, Refusal> {
        match self.handle(request).await.map_err(TransactionError::from)? {
            Reply::Result(result) => result,
            Reply::Markers(_) => Err(TransactionError::Unavailable.into()),
        }
    }
}

impl TransactionPartition {
    /// Answers a participant. Without the read barrier, a deposed coordinator would vouch for a transaction that has ended.
    pub async fn join(&self, join: Join) -> Result<Joined, TransactionError> {
        match join.producer.protocol {
            Protocol::V1 => self.read(|store| store.verify(&join)).await?,
            Protocol::V2 => self.runtime()?.add(join).await,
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
