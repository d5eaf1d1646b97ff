//! AddOffsetsToTxn: a producer of the older protocol names the group for which it is about to commit offsets.

use kafka_protocol::messages::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse, ApiKey};
use manager_metadata::access::Operation;

use super::call::{Call, CallError};
use super::group_names::group;
use super::transaction_names::{producer, unless_late};
use crate::error_code;
use crate::late::Step;
use crate::need::Need;
use crate::response_budget::Response;
use crate::wire::{Api, Field, Shape};

pub(super) const API: Api = Api {
    key: ApiKey::AddOffsetsToTxn,
    versions: 0..=4,
    needs: &[Need::transactional_id(Operation::Write), Need::group(Operation::Read)],
    fields: &[
        Field::new("transactional id", Shape::Text),
        Field::new("producer id", Shape::Fixed(8)),
        Field::new("producer epoch", Shape::Fixed(2)),
        Field::new("group id", Shape::Text),
    ],
};

/// The first version that knows PRODUCER_FENCED.
const FENCED_FROM: i16 = 2;

pub(super) async fn answer(mut call: Call<'_>) -> Result<Response, CallError> {
    let request: AddOffsetsToTxnRequest = call.decode().await?;
    let identity = (request.producer_id.0, request.producer_epoch);
    let sender = producer(call.authorizer(), &request.transactional_id, identity, false).and_then(|sender| {
        Ok(call.authorizer().group(Operation::Read, &request.group_id).map(|()| sender)?)
    });
    let add = |sender| call.backend().add_offsets_to_txn(sender, group(&request.group_id));
    let added = match sender {
        Ok(sender) => unless_late(&call, sender, Step::Add, add).await?,
        Err(error) => Err(error),
    };
    let error =
        added.err().map(|error| error_code::of_transaction(error, call.request.version >= FENCED_FROM));
    call.answer(&AddOffsetsToTxnResponse::default().with_error_code(error.map_or(0, |error| error.code())))
}

#[cfg(any(test, feature = "testing"))]
pub(super) fn full_request(_version: i16) -> AddOffsetsToTxnRequest {
    use crate::wire::text;
    AddOffsetsToTxnRequest::default()
        .with_transactional_id(text("tx").into())
        .with_group_id(text("group").into())
}
