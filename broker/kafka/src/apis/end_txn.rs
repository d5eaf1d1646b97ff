//! EndTxn: commits or aborts a transaction. The response leaves once a majority has the decision on disk.

use kafka_protocol::messages::{ApiKey, EndTxnRequest, EndTxnResponse};
use manager_metadata::access::Operation;

use super::call::{Call, CallError};
use super::transaction_names::{producer, unless_late};
use crate::error_code;
use crate::late::Step;
use crate::need::Need;
use crate::response_budget::Response;
use crate::wire::{Api, Field, Shape};

pub(super) const API: Api = Api {
    key: ApiKey::EndTxn,
    versions: 0..=5,
    needs: &[Need::transactional_id(Operation::Write)],
    fields: &[
        Field::new("transactional id", Shape::Text),
        Field::new("producer id", Shape::Fixed(8)),
        Field::new("producer epoch", Shape::Fixed(2)),
        Field::new("committed", Shape::Fixed(1)),
    ],
};

/// The first version that knows PRODUCER_FENCED.
const FENCED_FROM: i16 = 2;
/// The first version that bumps the epoch, and returns the new one (KIP-890).
const V2_FROM: i16 = 5;

pub(super) async fn answer(mut call: Call<'_>) -> Result<Response, CallError> {
    let request: EndTxnRequest = call.decode().await?;
    let (version, identity) = (call.request.version, (request.producer_id.0, request.producer_epoch));
    let ended = match producer(call.authorizer(), &request.transactional_id, identity, version >= V2_FROM) {
        Ok(sender) => {
            unless_late(&call, sender, Step::End, |it| call.backend().end_txn(it, request.committed)).await?
        }
        Err(error) => Err(error),
    };
    let response = EndTxnResponse::default();
    call.answer(&match ended {
        Ok(next) if version >= V2_FROM => {
            response.with_producer_id(next.id.into()).with_producer_epoch(next.epoch)
        }
        Ok(_) => response,
        Err(error) => {
            response.with_error_code(error_code::of_transaction(error, version >= FENCED_FROM).code())
        }
    })
}

#[cfg(any(test, feature = "testing"))]
pub(super) fn full_request(_version: i16) -> EndTxnRequest {
    EndTxnRequest::default().with_transactional_id(crate::wire::text("tx").into()).with_committed(true)
}
