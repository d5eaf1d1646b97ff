//! FindCoordinator: which broker coordinates a group or a transaction. Any broker can answer.

use broker_core::service::group::{GroupError, GroupName};
use broker_core::service::transaction::TransactionalId;
use broker_core::service::{Backend, BrokerAddress};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;
use kafka_protocol::messages::find_coordinator_request::FindCoordinatorRequest;
use kafka_protocol::messages::find_coordinator_response::{Coordinator, FindCoordinatorResponse};
use kafka_protocol::protocol::StrBytes;
use manager_metadata::access::Operation;

use super::call::{Call, CallError};
use super::group_names::GROUPS_AT_ONCE;
use crate::authorizer::Authorizer;
use crate::broker_id::{NO_BROKER, broker_id};
use crate::need::Need;
use crate::response_budget::Response;
use crate::session::Session;
use crate::wire::{Api, Field, Shape, text};
use crate::{error_code, gather};

pub(super) const API: Api = Api {
    key: ApiKey::FindCoordinator,
    versions: 0..=6,
    needs: &[Need::group(Operation::Describe), Need::transactional_id(Operation::Describe)],
    fields: &[
        Field::new("key", Shape::Text).until(3),
        Field::new("key type", Shape::Fixed(1)).since(1),
        Field::new("coordinator keys", Shape::Texts).since(4),
    ],
};

/// The key types of a group and of a transaction. Only Kafka's brokers ask for the third, a share coordinator. We have none:
/// the state of a share group is in its partitions.
const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;

/// Why there is no coordinator.
struct Refused {
    code: ResponseError,
    message: String,
}

pub(super) async fn answer(mut call: Call<'_>) -> Result<Response, CallError> {
    let request: FindCoordinatorRequest = call.decode().await?;
    let (backend, session, version) = (call.backend(), call.session, call.request.version);
    let authorizer = call.authorizer();
    let find = |key: &'_ StrBytes| {
        let key = key.clone();
        async move {
            let found = find(backend, authorizer, request.key_type, key.as_str()).await;
            coordinator(key, found, session)
        }
    };
    if version >= 4 {
        let coordinators = gather::each(&request.coordinator_keys, GROUPS_AT_ONCE, find).await;
        return call.answer(&FindCoordinatorResponse::default().with_coordinators(coordinators));
    }
    let found = find(&request.key).await;
    let response = FindCoordinatorResponse::default()
        .with_error_code(found.error_code)
        .with_error_message(found.error_message.filter(|_| version >= 1))
        .with_node_id(found.node_id)
        .with_host(found.host)
        .with_port(found.port);
    call.answer(&response)
}

async fn find(
    backend: &dyn Backend,
    authorizer: &Authorizer<'_>,
    key_type: i8,
    key: &str,
) -> Result<BrokerAddress, Refused> {
    let refused =
        |error: GroupError| Refused { code: error_code::of_group(&error), message: error.to_string() };
    let node = match key_type {
        GROUP => {
            authorizer.group(Operation::Describe, key).map_err(|denied| refused(denied.into()))?;
            backend.coordinator(GroupName::new(key)).await.map_err(refused)?
        }
        TRANSACTION => {
            let refused =
                |error| Refused { code: error_code::of_transaction(error, true), message: error.to_string() };
            authorizer.transactional_id(Operation::Describe, key).map_err(|denied| refused(denied.into()))?;
            backend.transaction_coordinator(&TransactionalId::new(key)).await.map_err(refused)?
        }
        _ => {
            return Err(Refused {
                code: ResponseError::InvalidRequest,
                message: format!("unknown key type {key_type}"),
            });
        }
    };
    let broker = backend.cluster().brokers.into_iter().find(|broker| broker.id == node);
    broker.ok_or_else(|| refused(GroupError::Unavailable))
}

fn coordinator(key: StrBytes, found: Result<BrokerAddress, Refused>, session: &Session) -> Coordinator {
    let coordinator = Coordinator::default().with_key(key);
    match found {
        Ok(broker) => {
            let (host, port) = session.address_of(&broker);
            coordinator
                .with_node_id(broker_id(broker.id))
                .with_host(text(host))
                .with_port(port.into())
                .with_error_message(None)
        }
        Err(refused) => coordinator
            .with_node_id(NO_BROKER)
            .with_port(-1)
            .with_error_code(refused.code.code())
            .with_error_message(Some(text(refused.message))),
    }
}

#[cfg(any(test, feature = "testing"))]
pub(super) fn full_request(version: i16) -> FindCoordinatorRequest {
    if version >= 4 {
        FindCoordinatorRequest::default().with_coordinator_keys(vec![text("a"), text("b")])
    } else {
        FindCoordinatorRequest::default().with_key(text("group"))
    }
}
