//! DescribeLogDirs: how much each partition takes on this broker, and how much room its disk has.
//!
//! Consoles ask every broker, and show one that does not answer as offline.

use std::collections::{BTreeSet, HashMap};

use broker_core::service::DataDir;
use bytes::Buf;
use kafka_protocol::messages::describe_log_dirs_request::DescribeLogDirsRequest;
use kafka_protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResponse, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use kafka_protocol::messages::{ApiKey, TopicName as WireTopicName};
use manager_metadata::access::Operation;

use super::call::{Call, CallError};
use crate::error_code;
use crate::need::Need;
use crate::response_budget::Response;
use crate::wire::{Api, Field, Shape, encode, text};

pub(super) const API: Api = Api {
    key: ApiKey::DescribeLogDirs,
    versions: 1..=4,
    needs: &[Need::cluster(Operation::Describe)],
    fields: &[Field::new("topics", Shape::Structs(TOPIC))],
};
const TOPIC: &[Field] = &[Field::new("topic", Shape::Text), Field::new("partitions", Shape::Numbers(4))];

pub(super) async fn answer(mut call: Call<'_>) -> Result<Response, CallError> {
    let request: DescribeLogDirsRequest = call.decode().await?;
    if let Err(denied) = call.authorizer().cluster(Operation::Describe) {
        let code = error_code::of_denied(denied).code();
        return call.answer(&DescribeLogDirsResponse::default().with_error_code(code));
    }

    // Null means all partitions.
    let wanted: Option<HashMap<&str, BTreeSet<i32>>> = request.topics.as_ref().map(|topics| {
        let mut wanted: HashMap<&str, BTreeSet<i32>> = HashMap::new();
        for topic in topics {
            wanted.entry(topic.topic.as_str()).or_default().extend(&topic.partitions);
        }
        wanted
    });
    let is_wanted = |topic: &str, partition: i32| match &wanted {
        Some(wanted) => wanted.get(topic).is_some_and(|partitions| partitions.contains(&partition)),
        None => true,
    };

    let names: Option<Vec<&str>> = wanted.as_ref().map(|wanted| wanted.keys().copied().collect());
    let DataDir { path, space, partitions } = call.backend().data_dir(names.as_deref()).await;
    let count = partitions.values().map(Vec::len).sum();
    let mut memory = call.context.responses.topics(count).await;

    let topics = partitions.iter().map(|(name, partitions)| {
        let wanted = partitions.iter().filter(|(number, _)| is_wanted(name, *number));
        let partitions = wanted.map(|(number, bytes)| {
            DescribeLogDirsPartition::default()
                .with_partition_index(*number)
                .with_partition_size(number_of(*bytes))
        });
        DescribeLogDirsTopic::default()
            .with_name(WireTopicName(text(name)))
            .with_partitions(partitions.collect())
    });
    let dir = DescribeLogDirsResult::default()
        .with_log_dir(text(path))
        .with_topics(topics.filter(|topic| !topic.partitions.is_empty()).collect());
    let dir = match space {
        Some((total, free)) => dir.with_total_bytes(number_of(total)).with_usable_bytes(number_of(free)),
        None => dir,
    };

    let reply = encode(call.request, &DescribeLogDirsResponse::default().with_results(vec![dir]))?;
    memory.shrink_to(reply.remaining());
    Ok(call.answer_encoded(reply, memory))
}

fn number_of(bytes: u64) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}

#[cfg(any(test, feature = "testing"))]
pub(super) fn full_request(_version: i16) -> DescribeLogDirsRequest {
    use kafka_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
    let topic =
        DescribableLogDirTopic::default().with_topic(text("lines").into()).with_partitions(vec![0, 1]);
    DescribeLogDirsRequest::default().with_topics(Some(vec![topic; 2]))
}
