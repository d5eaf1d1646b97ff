//! The transactions that brokers coordinate.

use broker_core::service::transaction::TransactionState::{Ongoing, PrepareAbort, PrepareCommit};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_transactions_response::TransactionState;
use kafka_protocol::messages::{
    BrokerId, DescribeTransactionsRequest, InitProducerIdRequest, ListTransactionsRequest,
};
use kafka_protocol::protocol::StrBytes;

use crate::api::text;
use crate::client::Client;
use crate::cluster::CoordinatorType;
use crate::error::Error;

/// The states of a transaction that has begun, and of which a partition may lack the marker.
pub fn open_states() -> Vec<StrBytes> {
    [Ongoing, PrepareCommit, PrepareAbort].map(|state| StrBytes::from(state.name())).into()
}

impl Client {
    /// Up to `most` of the open transactions that a broker coordinates, and whether these are all of them.
    ///
    /// # Errors
    /// If the broker does not answer.
    pub async fn open_transactions(
        &self,
        broker: BrokerId,
        most: usize,
    ) -> Result<(Vec<TransactionState>, bool), Error> {
        let request = ListTransactionsRequest::default().with_state_filters(open_states());
        let listed = self.call(broker, &request).await?;
        let is_complete = listed.error_code == 0 && listed.transaction_states.len() <= most;
        let ids = listed.transaction_states.into_iter().take(most).map(|it| it.transactional_id);
        let describe = DescribeTransactionsRequest::default().with_transactional_ids(ids.collect());
        let mut described = self.call(broker, &describe).await?.transaction_states;
        described.retain(|it| it.error_code == 0 && request.state_filters.contains(&it.transaction_state));
        Ok((described, is_complete))
    }

    /// What its coordinator knows of a transactional id.
    ///
    /// # Errors
    /// With TRANSACTIONAL_ID_NOT_FOUND if it knows nothing.
    pub async fn describe_transaction(&self, id: &str) -> Result<TransactionState, Error> {
        let request = DescribeTransactionsRequest::default().with_transactional_ids(vec![text(id).into()]);
        let answer = self.call_coordinator(CoordinatorType::Transaction, id, &request, |it| {
            it.transaction_states
                .first()
                .map_or(ResponseError::TransactionalIdNotFound.code(), |it| it.error_code)
        });
        Ok(answer.await?.transaction_states.into_iter().next().unwrap_or_default())
    }

    /// Bumps the producer's epoch, as a restart would. The coordinator then aborts the transaction in all its partitions.
    ///
    /// # Errors
    /// With PRODUCER_FENCED if the epoch has changed since it was described.
    pub async fn abort_transaction(&self, open: &TransactionState) -> Result<(), Error> {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(open.transactional_id.clone()))
            .with_transaction_timeout_ms(open.transaction_timeout_ms)
            .with_producer_id(open.producer_id)
            .with_producer_epoch(open.producer_epoch);
        let id = &open.transactional_id;
        self.call_coordinator(CoordinatorType::Transaction, id, &request, |it| it.error_code).await.map(drop)
    }
}
