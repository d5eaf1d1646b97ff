//! CreatePartitions: adds partitions to topics, or only checks that they could be added. Any broker can do it.

use broker_core::service::{Backend, Intent, TopicError};
use kafka_protocol::messages::ApiKey;
use kafka_protocol::messages::create_partitions_request::{CreatePartitionsRequest, CreatePartitionsTopic};
use kafka_protocol::messages::create_partitions_response::{
    CreatePartitionsResponse, CreatePartitionsTopicResult,
};
use manager_metadata::TopicName;
use manager_metadata::access::Operation;

use super::call::{CHANGED_AT_ONCE, Call, CallError, RequestDeadline};
use super::repeated::distinct;
use crate::broker_id::assigned_brokers;
use crate::need::Need;
use crate::response_budget::Response;
use crate::wire::{Api, Field, Shape, text};
use crate::{error_code, gather};

pub(super) const API: Api = Api {
    key: ApiKey::CreatePartitions,
    versions: 0..=3,
    needs: &[Need::topic(Operation::Alter)],
    fields: &[
        Field::new("topics", Shape::Structs(TOPIC)),
        Field::new("timeout", Shape::Fixed(4)),
        Field::new("validate only", Shape::Fixed(1)),
    ],
};
const TOPIC: &[Field] = &[
    Field::new("name", Shape::Text),
    Field::new("count", Shape::Fixed(4)),
    Field::new("assignments", Shape::Structs(&[Field::new("broker ids", Shape::Numbers(4))])),
];

pub(super) async fn answer(mut call: Call<'_>) -> Result<Response, CallError> {
    let request: CreatePartitionsRequest = call.decode().await?;
    let topics = distinct(&request.topics, |topic| topic.name.as_str());
    let (backend, authorizer, request) = (call.backend(), call.authorizer(), &request);
    let deadline = RequestDeadline::new(request.timeout_ms);
    let results = gather::each(&topics, CHANGED_AT_ONCE, |&(topic, is_repeated)| async move {
        let grown = match authorizer.topic(Operation::Alter, &topic.name) {
            Ok(()) => grow(backend, request, topic, is_repeated, deadline).await,
            Err(denied) => Err(denied.into()),
        };
        result(topic, grown)
    });
    let results = results.await;
    call.answer(&CreatePartitionsResponse::default().with_results(results))
}

async fn grow(
    backend: &dyn Backend,
    request: &CreatePartitionsRequest,
    topic: &CreatePartitionsTopic,
    is_repeated: bool,
    deadline: RequestDeadline,
) -> Result<(), TopicError> {
    if is_repeated {
        return Err(TopicError::Unsupported { feature: "the same topic twice in one request" });
    }
    // No topic has an invalid name.
    let name = TopicName::new(topic.name.as_str())
        .map_err(|_| TopicError::Absent { name: topic.name.to_string() })?;
    let partitions = u32::try_from(topic.count).unwrap_or(0);
    let intent = if request.validate_only { Intent::Validate } else { Intent::Do };
    let Some(assignments) = &topic.assignments else {
        return backend.grow_topic(name, partitions, intent, deadline.for_next()?).await;
    };
    let assignment =
        assignments.iter().map(|it| assigned_brokers(&it.broker_ids)).collect::<Result<_, _>>()?;
    backend.grow_assigned_topic(name, partitions, assignment, intent, deadline.for_next()?).await
}

fn result(topic: &CreatePartitionsTopic, outcome: Result<(), TopicError>) -> CreatePartitionsTopicResult {
    let result = CreatePartitionsTopicResult::default().with_name(topic.name.clone());
    match outcome {
        Ok(()) => result.with_error_message(None),
        Err(error) => {
            result.with_error_code(error_code::of_topic(&error).code()).with_error_message(Some(text(&error)))
        }
    }
}

#[cfg(any(test, feature = "testing"))]
pub(super) fn full_request(_version: i16) -> CreatePartitionsRequest {
    use kafka_protocol::messages::create_partitions_request::CreatePartitionsAssignment;
    let assignment = CreatePartitionsAssignment::default().with_broker_ids(vec![1.into(), 2.into()]);
    let topic = CreatePartitionsTopic::default().with_name(text("lines").into()).with_count(3);
    let assigned = topic.clone().with_assignments(Some(vec![assignment; 2]));
    CreatePartitionsRequest::default().with_topics(vec![topic.with_assignments(None), assigned])
}
