//! ListConfigResources: the topics and brokers, and the groups for which configs are set (KIP-1142).
//!
//! Version 0 asks for the subscriptions of client metrics. There are none here, and no loggers of brokers.

use std::collections::BTreeSet;
use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::list_config_resources_response::ConfigResource;
use kafka_protocol::messages::{ApiKey, ListConfigResourcesRequest, ListConfigResourcesResponse};
use manager_metadata::access::Operation;

use super::call::{Call, CallError};
use super::configs::{BROKER, GROUP, TOPIC};
use crate::error_code;
use crate::need::Need;
use crate::response_budget::Response;
use crate::wire::{Api, Field, Shape, text};

pub(super) const API: Api = Api {
    key: ApiKey::ListConfigResources,
    versions: 0..=1,
    needs: &[Need::cluster(Operation::DescribeConfigs)],
    fields: &[Field::new("resource types", Shape::Numbers(1)).since(1)],
};

/// Kafka's other resource types.
const BROKER_LOGGER: i8 = 8;
const CLIENT_METRICS: i8 = 16;

/// How long to wait for changes that other brokers have just confirmed.
const CATCH_UP: Duration = Duration::from_millis(500);

pub(super) async fn answer(mut call: Call<'_>) -> Result<Response, CallError> {
    let request: ListConfigResourcesRequest = call.decode().await?;
    let kinds = match request.resource_types {
        _ if call.request.version == 0 => BTreeSet::from([CLIENT_METRICS]),
        kinds if kinds.is_empty() => BTreeSet::from([TOPIC, BROKER, GROUP]),
        kinds => BTreeSet::from_iter(kinds),
    };
    let response = match list(&call, kinds).await {
        Ok(resources) => ListConfigResourcesResponse::default().with_config_resources(resources),
        Err(error) => ListConfigResourcesResponse::default().with_error_code(error.code()),
    };
    call.answer_of_any_size(&response).await
}

async fn list(call: &Call<'_>, kinds: BTreeSet<i8>) -> Result<Vec<ConfigResource>, ResponseError> {
    call.authorizer().cluster(Operation::DescribeConfigs).map_err(error_code::of_denied)?;
    let (backend, mut resources) = (call.backend(), Vec::new());
    let _ = backend.catch_up(CATCH_UP).await;
    for kind in kinds {
        let names: Vec<_> = match kind {
            TOPIC => backend.topics().keys().map(text).collect(),
            BROKER => backend.cluster().brokers.iter().map(|broker| text(broker.id.as_u64())).collect(),
            GROUP => backend.configured_groups().iter().map(text).collect(),
            BROKER_LOGGER | CLIENT_METRICS => Vec::new(),
            _ => return Err(ResponseError::UnsupportedVersion),
        };
        let resource = |name| ConfigResource::default().with_resource_name(name).with_resource_type(kind);
        resources.extend(names.into_iter().map(resource));
    }
    Ok(resources)
}

#[cfg(any(test, feature = "testing"))]
pub(super) fn full_request(version: i16) -> ListConfigResourcesRequest {
    let kinds = if version == 0 { Vec::new() } else { vec![TOPIC, GROUP] };
    ListConfigResourcesRequest::default().with_resource_types(kinds)
}
