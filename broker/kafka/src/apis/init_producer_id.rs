//! InitProducerId: gives an idempotent producer its id. Any broker can do it. With a transactional id, only its coordinator
//! can, and fences all earlier producers with that id.

use broker_core::service::ProducerIdentity;
use broker_core::service::transaction::TransactionalId;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;
use kafka_protocol::messages::init_producer_id_request::InitProducerIdRequest;
use kafka_protocol::messages::init_producer_id_response::InitProducerIdResponse;
use manager_metadata::access::Operation;

use super::call::{Call, CallError};
use super::group_names::duration;
use crate::error_code;
use crate::need::Need;
use crate::response_budget::Response;
use crate::wire::{Api, Field, Shape};

pub(super) const API: Api = Api {
    key: ApiKey::InitProducerId,
    versions: 0..=5,
    needs: &[Need::cluster(Operation::IdempotentWrite), Need::transactional_id(Operation::Write)],
    fields: &[
        Field::new("transactional id", Shape::Text),
        Field::new("transaction timeout", Shape::Fixed(4)),
        Field::new("producer id", Shape::Fixed(8)).since(3),
        Field::new("producer epoch", Shape::Fixed(2)).since(3),
    ],
};

/// The first version that knows PRODUCER_FENCED.
const FENCED_FROM: i16 = 4;

pub(super) async fn answer(mut call: Call<'_>) -> Result<Response, CallError> {
    let request: InitProducerIdRequest = call.decode().await?;
    let identity = match request.transactional_id {
        _ if (request.producer_id.0 == -1) != (request.producer_epoch == -1) => {
            Err(ResponseError::InvalidRequest)
        }
        Some(id) if id.is_empty() => Err(ResponseError::InvalidRequest),
        Some(id) => {
            let expected = ProducerIdentity { id: request.producer_id.0, epoch: request.producer_epoch };
            let starting = async {
                call.authorizer().transactional_id(Operation::Write, &id)?;
                let timeout = duration(request.transaction_timeout_ms);
                let expected = Some(expected).filter(|it| it.id != -1);
                call.backend().init_transactions(TransactionalId::new(&id), timeout, expected).await
            };
            starting
                .await
                .map_err(|error| error_code::of_transaction(error, call.request.version >= FENCED_FROM))
        }
        // The id that the client had before (KIP-360) matters only to transactions, so it gets a new one.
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
