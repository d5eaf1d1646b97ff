//! WriteTxnMarkers: `kafka-transactions.sh abort` ends a transaction in one partition, without its coordinator (KIP-664).
//!
//! It is for transactions that `log recover` has left hanging. It can tear a live one, and it never commits. Coordinators send
//! their markers over the peer port instead.

use broker_core::service::ProducerIdentity;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;
use kafka_protocol::messages::write_txn_markers_request::WriteTxnMarkersRequest;
use kafka_protocol::messages::write_txn_markers_response::*;
use manager_metadata::access::Operation;
use tokio::time::Instant;

use super::call::{ADMIN_TIMEOUT, Call, CallError};
use crate::error_code;
use crate::need::Need;
use crate::response_budget::Response;
use crate::wire::{Api, Field, Shape};

pub(super) const API: Api = Api {
    key: ApiKey::WriteTxnMarkers,
    versions: 1..=1,
    needs: &[Need::cluster(Operation::Alter)],
    fields: &[Field::new("markers", Shape::Structs(MARKER))],
};
const MARKER: &[Field] = &[
    Field::new("producer id", Shape::Fixed(8)),
    Field::new("producer epoch", Shape::Fixed(2)),
    Field::new("transaction result", Shape::Fixed(1)),
    Field::new("topics", Shape::Structs(TOPIC)),
    Field::new("coordinator epoch", Shape::Fixed(4)),
];
const TOPIC: &[Field] =
    &[Field::new("name", Shape::Text), Field::new("partition indexes", Shape::Numbers(4))];

pub(super) async fn answer(mut call: Call<'_>) -> Result<Response, CallError> {
    let request: WriteTxnMarkersRequest = call.decode().await?;
    let allowed = call.authorizer().cluster(Operation::Alter);
    let deadline = Instant::now() + ADMIN_TIMEOUT;

    let mut markers = Vec::with_capacity(request.markers.len());
    for marker in request.markers {
        let producer = ProducerIdentity { id: marker.producer_id.0, epoch: marker.producer_epoch };
        let mut topics = Vec::with_capacity(marker.topics.len());
        for topic in marker.topics {
            let mut partitions = Vec::with_capacity(topic.partition_indexes.len());
            for number in topic.partition_indexes {
                let error = match allowed {
                    Err(denied) => Some(error_code::of_denied(denied)),
                    Ok(()) if marker.transaction_result => Some(ResponseError::InvalidRequest),
                    Ok(()) if Instant::now() >= deadline => Some(ResponseError::RequestTimedOut),
                    Ok(()) => {
                        let aborted = call.backend().abort_in_partition(&topic.name, number, producer).await;
                        aborted.err().map(|error| error_code::of_partition(&error))
                    }
                };

                let code = error.map_or(0, |error| error.code());
                partitions.push(
                    WritableTxnMarkerPartitionResult::default()
                        .with_partition_index(number)
                        .with_error_code(code),
                );
            }
            topics.push(
                WritableTxnMarkerTopicResult::default().with_name(topic.name).with_partitions(partitions),
            );
        }
        markers.push(
            WritableTxnMarkerResult::default().with_producer_id(marker.producer_id).with_topics(topics),
        );
    }

    call.answer(&WriteTxnMarkersResponse::default().with_markers(markers))
}

#[cfg(any(test, feature = "testing"))]
pub(super) fn full_request(_version: i16) -> WriteTxnMarkersRequest {
    use kafka_protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
    let topic = WritableTxnMarkerTopic::default()
        .with_name(crate::wire::text("lines").into())
        .with_partition_indexes(vec![0, 1]);
    WriteTxnMarkersRequest::default().with_markers(vec![
        WritableTxnMarker::default()
            .with_topics(vec![topic; 2]);
        2
    ])
}
