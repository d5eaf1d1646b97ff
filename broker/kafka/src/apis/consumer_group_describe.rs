//! ConsumerGroupDescribe: the members of groups of the consumer protocol, with their partitions and their targets.

use std::collections::HashSet;

use broker_core::service::Denied;
use broker_core::service::group::{
    ConsumerDescription, ConsumerGroupDescription, Generation, TopicPartitions,
};
use kafka_protocol::messages::ApiKey;
use kafka_protocol::messages::consumer_group_describe_request::ConsumerGroupDescribeRequest;
use kafka_protocol::messages::consumer_group_describe_response::{
    Assignment, ConsumerGroupDescribeResponse, DescribedGroup, Member, TopicPartitions as WirePartitions,
};
use manager_metadata::access::Operation;

use super::call::{Call, CallError};
use super::consumer_group_heartbeat::STEPS_AWAY;
use super::group_names::{GROUPS_AT_ONCE, check_named, group};
use crate::authorizer::Authorizer;
use crate::need::Need;
use crate::response_budget::Response;
use crate::wire::{Api, Field, Shape, text};
use crate::{error_code, gather};

pub(super) const API: Api = Api {
    key: ApiKey::ConsumerGroupDescribe,
    versions: 0..=1,
    needs: &[Need::group(Operation::Describe), Need::topic(Operation::Describe)],
    fields: &[
        Field::new("group ids", Shape::Texts),
        Field::new("include authorized operations", Shape::Fixed(1)),
    ],
};

pub(super) async fn answer(mut call: Call<'_>) -> Result<Response, CallError> {
    let mut request: ConsumerGroupDescribeRequest = call.decode().await?;
    // Each group is described once. Otherwise a small request could cause a huge response.
    let mut seen = HashSet::new();
    request.group_ids.retain(|name| seen.insert(name.clone()));
    let (backend, authorizer) = (call.backend(), call.authorizer());
    let wants_operations = request.include_authorized_operations;
    let groups = gather::each(&request.group_ids, GROUPS_AT_ONCE, |name| async move {
        let found = async {
            check_named(authorizer, Operation::Describe, name)?;
            let found = backend.describe_consumer_group(group(name)).await?;
            check_topics(authorizer, &found)?;
            Ok(found)
        };
        let response = match found.await {
            Ok(found) if wants_operations => {
                described(found).with_authorized_operations(authorizer.authorized_on_group(name))
            }
            Ok(found) => described(found),
            Err(error) => DescribedGroup::default()
                .with_error_code(error_code::of_group(&error).code())
                .with_error_message(Some(text(error))),
        };
        response.with_group_id(name.clone())
    });
    let groups = groups.await;
    call.answer_of_any_size(&ConsumerGroupDescribeResponse::default().with_groups(groups)).await
}

/// As in Kafka, a client sees a group only if it may see all topics that the members have or will get.
fn check_topics(authorizer: &Authorizer<'_>, found: &ConsumerGroupDescription) -> Result<(), Denied> {
    let topics = found.members.iter().flat_map(|member| member.assignment.iter().chain(&member.target));
    let names: HashSet<&str> = topics.map(|it| it.topic.name.as_str()).collect();
    names.into_iter().try_for_each(|name| authorizer.topic(Operation::Describe, name))
}

fn described(found: ConsumerGroupDescription) -> DescribedGroup {
    DescribedGroup::default()
        .with_group_state(text(found.state))
        .with_group_epoch(found.epoch.as_i32())
        .with_assignment_epoch(found.epoch.as_i32())
        .with_assignor_name(text(found.assignor.as_str()))
        .with_members(found.members.into_iter().map(member).collect())
}

fn member(member: ConsumerDescription) -> Member {
    Member::default()
        .with_member_id(text(member.member))
        .with_instance_id(member.instance.map(text))
        .with_rack_id(member.rack.map(text))
        .with_member_epoch(member.epoch.map_or(STEPS_AWAY, Generation::as_i32))
        .with_client_id(text(member.client.id))
        .with_client_host(text(member.client.host))
        .with_subscribed_topic_names(member.topics.into_iter().map(|name| text(name).into()).collect())
        .with_subscribed_topic_regex(Some(text(member.pattern.unwrap_or_default())))
        .with_assignment(assignment(member.assignment))
        .with_target_assignment(assignment(member.target))
        .with_member_type((!member.is_classic).into())
}

fn assignment(topics: Vec<TopicPartitions>) -> Assignment {
    let topics = topics.into_iter().map(|TopicPartitions { topic, partitions }| {
        WirePartitions::default()
            .with_topic_id(topic.id.as_uuid())
            .with_topic_name(text(topic.name).into())
            .with_partitions(partitions.into_iter().map(|partition| partition.to_kafka()).collect())
    });
    Assignment::default().with_topic_partitions(topics.collect())
}

#[cfg(any(test, feature = "testing"))]
pub(super) fn full_request(_version: i16) -> ConsumerGroupDescribeRequest {
    ConsumerGroupDescribeRequest::default().with_group_ids(vec![text("a").into(), text("b").into()])
}
