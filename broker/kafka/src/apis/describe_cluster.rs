//! DescribeCluster: the brokers and the id of the cluster (KIP-700).

use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;
use kafka_protocol::messages::describe_cluster_request::DescribeClusterRequest;
use kafka_protocol::messages::describe_cluster_response::{DescribeClusterBroker, DescribeClusterResponse};

use super::call::{Call, CallError};
use crate::broker_id::broker_id;
use crate::response_budget::Response;
use crate::wire::{Api, Field, Shape, text};

pub(super) const API: Api = Api {
    key: ApiKey::DescribeCluster,
    versions: 0..=2,
    needs: &[], // Metadata says the same to everyone.
    fields: &[
        Field::new("include cluster authorized operations", Shape::Fixed(1)),
        Field::new("endpoint type", Shape::Fixed(1)).since(1),
        Field::new("include fenced brokers", Shape::Fixed(1)).since(2),
    ],
};

/// Kafka's number for a request that wants to know the brokers.
const BROKERS: i8 = 1;
/// Kafka's number for a request that wants to know the controllers.
const CONTROLLERS: i8 = 2;

pub(super) async fn answer(mut call: Call<'_>) -> Result<Response, CallError> {
    let request: DescribeClusterRequest = call.decode().await?;
    let refused = match request.endpoint_type {
        BROKERS => None,
        CONTROLLERS => Some((
            ResponseError::MismatchedEndpointType,
            "this endpoint is a broker, and can describe only brokers",
        )),
        _ => Some((ResponseError::UnsupportedEndpointType, "unknown endpoint type: use 1 for brokers")),
    };
    let response = DescribeClusterResponse::default().with_endpoint_type(BROKERS);
    if let Some((error, message)) = refused {
        let response = response.with_error_code(error.code()).with_error_message(Some(text(message)));
        return call.answer(&response);
    }

    let cluster = call.backend().cluster();
    let brokers = call.session.reachable(cluster.brokers).into_iter();
    let brokers = brokers.map(|broker| (call.backend().is_fenced(broker.id), broker));
    let brokers = brokers.filter(|(is_fenced, _)| request.include_fenced_brokers || !is_fenced);
    let brokers = brokers.map(|(is_fenced, broker)| {
        DescribeClusterBroker::default()
            .with_is_fenced(is_fenced)
            .with_broker_id(broker_id(broker.id))
            .with_host(text(&broker.host))
            .with_port(broker.port.into())
            .with_rack(broker.rack.as_ref().map(text))
    });

    let mut response = response
        .with_error_message(None)
        .with_cluster_id(text(&cluster.cluster_id))
        .with_controller_id(broker_id(cluster.controller))
        .with_brokers(brokers.collect());
    if request.include_cluster_authorized_operations {
        response.cluster_authorized_operations = call.authorizer().authorized_on_cluster();
    }
    call.answer(&response)
}

#[cfg(any(test, feature = "testing"))]
pub(super) fn full_request(_version: i16) -> DescribeClusterRequest {
    DescribeClusterRequest::default()
}
