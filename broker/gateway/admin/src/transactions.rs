//! Lists the open transactions of all coordinators, and aborts one.

use std::collections::BTreeMap;

use axum::Extension;
use axum::extract::{Path, State};
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use broker_client::Error;
use broker_core::service::transaction::TransactionState::Ongoing;
use broker_gateway::auth::Principal;
use broker_gateway::error::{HttpError, json};
use broker_gateway::failed::RETRY_TIMEOUT;
use broker_gateway::query::Query;
use futures_util::future::join_all;
use kafka_protocol::ResponseError;
use manager_metadata::TRANSACTION_STATE;
use manager_metadata::access::{Operation, Resource};
use serde_json::{Value, json};

use crate::admin::Admin;

/// The most transactions of one broker in a response.
const MAX_TRANSACTIONS: usize = 200;

pub(crate) async fn list(
    State(gateway): State<Admin>,
    Extension(principal): Extension<Principal>,
    uri: Uri,
) -> Result<Response, HttpError> {
    Query::parse(&uri, &[])?;
    let _turn = gateway.reading.acquire(&principal.client(), 1).await;
    let brokers = gateway.display.brokers();
    let found =
        join_all(brokers.iter().map(|broker| gateway.display.open_transactions(*broker, MAX_TRANSACTIONS)))
            .await;
    // No broker lists the transactions of a partition without a leader.
    let coordinators = gateway.backend.topic(TRANSACTION_STATE);
    let are_led = coordinators.is_none_or(|topic| topic.partitions.iter().all(|it| it.leader.is_some()));
    let complete = are_led && found.iter().all(|found| matches!(found, Ok((_, true))));
    let mut all: Vec<_> = found.into_iter().flatten().flat_map(|(transactions, _)| transactions).collect();
    all.retain(|it| {
        gateway.may(&principal, Operation::Describe, &Resource::TransactionalId(&it.transactional_id))
    });
    all.sort_by_key(|it| it.transaction_start_time_ms);
    let transactions = all.iter().map(|it| {
        let topics = it.topics.iter().filter(|it| gateway.may(&principal, Operation::Describe, &Resource::Topic(&it.topic)));
        json!({
            "id": it.transactional_id.as_str(), "state": it.transaction_state.as_str(), "producer": it.producer_id.0,
            "timeout_ms": it.transaction_timeout_ms, "start_time_ms": it.transaction_start_time_ms,
            "topics": topics.map(|it| (it.topic.as_str(), &it.partitions)).collect::<BTreeMap<_, _>>(),
        })
    });
    Ok(json(StatusCode::OK, &json!({"transactions": transactions.collect::<Value>(), "complete": complete})))
}

pub(crate) async fn abort(
    State(gateway): State<Admin>,
    Extension(principal): Extension<Principal>,
    Path(id): Path<String>,
    uri: Uri,
) -> Result<Response, HttpError> {
    let begun = Query::parse(&uri, &["start_time_ms"])?.number("start_time_ms", 0..=i64::MAX)?;
    gateway.check(&principal, Operation::Write, Resource::TransactionalId(&id))?;
    let ended =
        || HttpError::new(StatusCode::CONFLICT, format!("the transaction of '{id}' has already ended"));
    let refusal = |error: Error| match error.code() {
        Some(ResponseError::TransactionalIdNotFound) => {
            HttpError::new(StatusCode::NOT_FOUND, format!("transactional id '{id}' does not exist"))
        }
        Some(ResponseError::ProducerFenced) => ended(),
        Some(ResponseError::ConcurrentTransactions) => HttpError::new(
            StatusCode::GATEWAY_TIMEOUT,
            format!(
                "the transaction of '{id}' has ended, but its marker cannot be written to some partitions until they \
                 have a leader"
            ),
        ),
        _ => error.into(),
    };
    let client = gateway.client.with_timeout(RETRY_TIMEOUT);
    let found = client.describe_transaction(&id).await.map_err(refusal)?;
    if found.transaction_state.as_str() != Ongoing.name()
        || begun.is_some_and(|it| it != found.transaction_start_time_ms)
    {
        return Err(ended());
    }
    client.abort_transaction(&found).await.map_err(refusal)?;
    Ok(json(StatusCode::OK, &json!({"id": id})))
}
