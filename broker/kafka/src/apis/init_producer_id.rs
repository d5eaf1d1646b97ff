//! InitProducerId: gives an idempotent producer its id. Any broker can do it.

use broker_core::service::ProducerIdentity;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;
use kafka_protocol::messages::init_producer_id_request::InitProducerIdRequest;
use kafka_protocol::messages::init_producer_id_response::InitProducerIdResponse;
use manager_metadata::access::Operation;

use super::call::{Call, CallError};
use crate::error_code;
use crate::need::Need;
use crate::response_budget::Response;
use crate::wire::{Api, Field, Shape};

pub(super) const API: Api = Api {
    key: ApiKey::InitProducerId,
    versions: 0..=4,
    needs: &[Need::cluster(Operation::IdempotentWrite)],
    fields: &[
        Field::new("transactional id", Shape::Text),
        Field::new("transaction timeout", Shape::Fixed(4)),
        Field::new("producer id", Shape::Fixed(8)).since(3),
        Field::new("producer epoch", Shape::Fixed(2)).since(3),
    ],
};

pub(super) async fn answer(mut call: Call<'_>) -> Result<Response, CallError> {
    let request: InitProducerIdRequest = call.decode().await?;
    // A client may send the id that it had before (KIP-360). That matters only to transactions, so it gets a new one.
    let identity = match request.transactional_id {
        _ if (request.producer_id.0 == -1) != (request.producer_epoch == -1) => {
            Err(ResponseError::InvalidRequest)
        }
        Some(id) if id.is_empty() => Err(ResponseError::InvalidRequest),
        // The only error after which every client stops trying; see `find_coordinator`.
        Some(_) => Err(ResponseError::TransactionalIdAuthorizationFailed),
        None => match call.authorizer().idempotent_producer() {
            Ok(()) => call
                .backend()
                .allocate_producer_id()
                .await
                .map_err(|error| error_code::of_producer_id(&error)),
            Err(denied) => Err(error_code::of_denied(denied)),
        },
    };
    let response = InitProducerIdResponse::default();
    call.answer(&match identity {
        Ok(ProducerIdentity { id, epoch }) => response.with_producer_id(id.into()).with_producer_epoch(epoch),
        Err(error) => {
            response.with_error_code(error.code()).with_producer_id((-1).into()).with_producer_epoch(-1)
        }
    })
}

#[cfg(any(test, feature = "testing"))]
pub(super) fn full_request(_version: i16) -> InitProducerIdRequest {
    InitProducerIdRequest::default().with_transactional_id(Some(crate::wire::text("tx").into()))
}
