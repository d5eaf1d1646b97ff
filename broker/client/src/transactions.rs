//! The transactions that brokers coordinate.

use broker_core::service::transaction::TransactionState::{Ongoing, PrepareAbort, PrepareCommit};
use kafka_protocol::messages::describe_transactions_response::TransactionState;
use kafka_protocol::messages::{BrokerId, DescribeTransactionsRequest, ListTransactionsRequest};
use kafka_protocol::protocol::StrBytes;

use crate::client::Client;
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
}
