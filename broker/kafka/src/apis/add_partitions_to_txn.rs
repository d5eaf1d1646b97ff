//! AddPartitionsToTxn: a producer of the older protocol names the partitions that it is about to write to. All are added, or
//! none. From version 4 on, the request is one between Kafka's brokers.

use broker_core::service::Denied;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;
use kafka_protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnTopic,
};
use kafka_protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResponse, AddPartitionsToTxnTopicResult,
};
use manager_metadata::access::Operation;

use super::call::{Call, CallError};
use super::transaction_names::{producer, unless_late};
use crate::error_code;
use crate::late::Step;
use crate::need::Need;
use crate::response_budget::Response;
use crate::wire::{Api, Field, Shape};

pub(super) const API: Api = Api {
    key: ApiKey::AddPartitionsToTxn,
    versions: 0..=3,
    needs: &[Need::transactional_id(Operation::Write), Need::topic(Operation::Write)],
    fields: &[
        Field::new("transactional id", Shape::Text),
        Field::new("producer id", Shape::Fixed(8)),
        Field::new("producer epoch", Shape::Fixed(2)),
        Field::new("topics", Shape::Structs(TOPIC)),
    ],
};
const TOPIC: &[Field] = &[Field::new("name", Shape::Text), Field::new("partitions", Shape::Numbers(4))];

/// The first version that knows PRODUCER_FENCED.
const FENCED_FROM: i16 = 2;

pub(super) async fn answer(mut call: Call<'_>) -> Result<Response, CallError> {
    let request: AddPartitionsToTxnRequest = call.decode().await?;
    let topics = &request.v3_and_below_topics;
    let knows_fenced = call.request.version >= FENCED_FROM;
    let identity = (request.v3_and_below_producer_id.0, request.v3_and_below_producer_epoch);
    let sender = producer(call.authorizer(), &request.v3_and_below_transactional_id, identity, false);

    let partitions: Vec<_> = topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|number| (topic.name.as_str(), *number)))
        .collect();
    let mut errors = vec![None; partitions.len()];
    if sender.is_ok() {
        errors = topics.iter().flat_map(|topic| errors_of(&call, topic)).collect();
    }

    let of_others = match sender {
        Err(error) => Some(error_code::of_transaction(error, knows_fenced)),
        Ok(_) if errors.iter().any(Option::is_some) => Some(ResponseError::OperationNotAttempted),
        Ok(_) if partitions.is_empty() => None,
        Ok(sender) => {
            let add = |sender| call.backend().add_partitions_to_txn(sender, &partitions);
            let added = unless_late(&call, sender, Step::Add, add).await?;
            added.err().map(|error| error_code::of_transaction(error, knows_fenced))
        }
    };

    let mut errors = errors.into_iter();
    let results = topics.iter().filter(|topic| !topic.partitions.is_empty()).map(|topic| {
        let results = topic.partitions.iter().zip(&mut errors).map(|(number, error)| {
            let code = error.or(of_others).map_or(0, |error| error.code());
            AddPartitionsToTxnPartitionResult::default()
                .with_partition_index(*number)
                .with_partition_error_code(code)
        });
        AddPartitionsToTxnTopicResult::default()
            .with_name(topic.name.clone())
            .with_results_by_partition(results.collect())
    });
    let response =
        AddPartitionsToTxnResponse::default().with_results_by_topic_v3_and_below(results.collect());
    call.answer(&response)
}

/// Why each partition of a topic cannot be added.
fn errors_of(call: &Call<'_>, topic: &AddPartitionsToTxnTopic) -> Vec<Option<ResponseError>> {
    let mut allowed = call.authorizer().topic(Operation::Write, &topic.name);
    if call.backend().is_internal(&topic.name) {
        allowed = Err(Denied::Topic);
    }
    let count = call.backend().topic_id(&topic.name).map_or(0, |(_, count)| count);
    let error = |number: &i32| match allowed {
        Err(denied) => Some(error_code::of_denied(denied)),
        Ok(()) if usize::try_from(*number).is_ok_and(|number| number < count) => None,
        Ok(()) => Some(ResponseError::UnknownTopicOrPartition),
    };
    topic.partitions.iter().map(error).collect()
}

#[cfg(any(test, feature = "testing"))]
pub(super) fn full_request(_version: i16) -> AddPartitionsToTxnRequest {
    use crate::wire::text;
    let topic =
        AddPartitionsToTxnTopic::default().with_name(text("lines").into()).with_partitions(vec![0, 1]);
    AddPartitionsToTxnRequest::default()
        .with_v3_and_below_transactional_id(text("tx").into())
        .with_v3_and_below_topics(vec![topic; 2])
}
